//! Fuzzes the gRPC server, which must return a status for any message. An input is a method such as
//! `Files/Stat`, a newline, an encoded message and an optional final newline.
#![no_main]

use bytes::Bytes;
use http::{Request, StatusCode};
use libfuzzer_sys::fuzz_target;
use nexus_fuzz::{ask, first_line};

fuzz_target!(|input: &[u8]| {
    let Some((method, message)) = first_line(input) else {
        return;
    };
    let message = message.strip_suffix(b"\n").unwrap_or(message);
    let length = u32::try_from(message.len()).expect("a fuzz input is smaller than 4 GiB");
    let mut frame = vec![0];
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(message);
    let request = Request::post(format!("/nexus.v1.{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Bytes::from(frame));
    let Some(answer) = request.ok().and_then(ask) else {
        return;
    };
    if answer.status != StatusCode::OK {
        assert!(answer.status.is_client_error(), "{}", answer.status);
        return;
    }
    let fact = |name: &str| {
        let value = answer.trailers.get(name).or(answer.headers.get(name));
        value
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    // gRPC libraries report a message that cannot be decoded as an internal error.
    let is_expected = match fact("grpc-status") {
        "13" => fact("grpc-message").contains("decode"),
        status => !status.is_empty(),
    };
    assert!(
        is_expected,
        "{method}: {} {}",
        fact("grpc-status"),
        fact("grpc-message")
    );
});
