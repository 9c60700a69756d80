//! Tests that erasing a file also removes its content from the packs in a bucket.

use nexus_tests::Home;

use super::{CREDENTIALS, S3, lose_cache};
use crate::erase::{MARKER, assert_nowhere, write_versions};

#[test]
fn an_erased_file_leaves_the_packs_that_it_shares_with_others() {
    let s3 = S3::start();
    let store = s3.uri("contents");
    let settings = [&CREDENTIALS[..], &[("NEXUS_OBJECT_STORE", &store)]].concat();
    let home = Home::new();
    let node = home.start_with(&settings);
    let cli = node.cli();
    write_versions(&cli, "/a");
    // These two relaxed writes are uploaded in the same pack, most of which remains in use after
    // the erasure.
    let kept = nexus_tests::Random::new(1).content(500_000);
    cli.ok_with_input(
        ["write", "--relaxed", "/a"],
        MARKER.repeat(1_000).as_bytes(),
    );
    cli.ok_with_input(["write", "--relaxed", "/kept"], &kept);
    cli.ok(["sync"]);
    let packs_with_it = || {
        let packs = s3.keys().into_iter().filter(|key| key.contains("packs/"));
        packs.filter(|key| s3.stored(key).contains(MARKER)).count()
    };
    assert!(packs_with_it() > 0);

    assert!(cli.ok(["erase", "--yes", "/a"]).contains("versioning"));
    assert_eq!(packs_with_it(), 0);
    assert_nowhere(&home, MARKER);
    node.kill();
    lose_cache(&home);
    let node = home.start_with(&settings);
    assert!(
        node.cli()
            .command(["cat", "/kept"])
            .output()
            .unwrap()
            .stdout
            == kept
    );
}
