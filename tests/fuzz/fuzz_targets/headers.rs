//! Fuzzes the parsers of the HTTP headers `Range`, `If-Match`, `If-None-Match` and `If-Range`.
#![no_main]

use http::header::{IF_MATCH, IF_NONE_MATCH, IF_RANGE, RANGE};
use http::{HeaderMap, HeaderValue};
use libfuzzer_sys::fuzz_target;
use nexus_api::Precondition;
use nexus_fs::{Etag, HashAlgorithm};
use nexus_server::for_tests::{
    Wanted, if_match, not_modified, precondition, range_applies, wanted,
};

fuzz_target!(|input: (u64, &[u8])| {
    let (size, bytes) = input;
    let Ok(value) = HeaderValue::from_bytes(bytes) else {
        return;
    };
    if let Wanted::Part(part) = wanted(&with(RANGE, &value), size) {
        assert!(part.start < part.end && part.end <= size);
    }
    let etag = Etag::of(HashAlgorithm::Blake3, bytes).to_string();
    for name in [IF_MATCH, IF_NONE_MATCH] {
        if let Ok(Precondition::Etag(etag)) = precondition(&with(name, &value)) {
            for text in [etag.clone(), format!("\"{etag}\"")] {
                let again = if_match(&text).ok();
                assert_eq!(again, Some(Precondition::Etag(etag.clone())));
            }
        }
    }
    let _ = not_modified(&with(IF_NONE_MATCH, &value), Some(&etag));
    let _ = range_applies(&with(IF_RANGE, &value), Some(&etag));
});

fn with(name: http::HeaderName, value: &HeaderValue) -> HeaderMap {
    HeaderMap::from_iter([(name, value.clone())])
}
