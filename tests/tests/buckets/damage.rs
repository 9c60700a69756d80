//! Tests for repairing a file's content after its copy in the local cache, its copy in the bucket,
//! or both are lost.

use nexus_tests::{Home, sh};

use super::{CREDENTIALS, Files, S3, lose_cache};

/// A read repairs a damaged cache from the bucket, and `verify` uploads a lost object again from
/// the cache. If both copies are lost, writing the same content again repairs it.
#[test]
fn a_lost_copy_is_made_anew() {
    let (s3, home) = (S3::start(), Home::new());
    let store = s3.uri("c");
    let settings = [&CREDENTIALS[..], &[("NEXUS_OBJECT_STORE", &store)]].concat();
    let lose_packs = || {
        for key in s3.keys().iter().filter(|key| key.contains("/packs/")) {
            s3.runtime.block_on(s3.server.backend.lose(key));
        }
    };
    let node = home.start_with(&settings);
    let files = Files::write_to(&node);
    node.stop();
    let damage = "find bucket-cache -type f -path '*b3-*' -print -exec dd status=none if=/dev/zero of={} count=1 conv=notrunc ';' | grep b3";
    sh(&home.data(), damage);

    let node = home.start_with(&settings);
    files.assert_on(&node);
    node.cli().ok(["sync"]);
    lose_packs();
    node.cli().ok(["verify"]);
    node.stop();
    lose_cache(&home);

    let node = home.start_with(&settings);
    files.assert_on(&node);
    node.stop();
    lose_cache(&home);
    lose_packs();

    let node = home.start_with(&settings);
    node.cli().fails(["verify"]);
    Files::write_to(&node);
    node.cli().ok(["verify"]);
}
