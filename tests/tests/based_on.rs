//! Tests for `based_on`, which merges a write that was made from an outdated copy of a file.

use nexus_tests::Home;

/// A write that passes the etag of the version it read keeps the changes that others have made
/// since, over HTTP and from the command line. The write fails if both sides changed the same
/// lines.
#[test]
fn a_stale_copy_is_merged_through_every_protocol() {
    let home = Home::new();
    let node = home.start();
    let (http, cli) = (node.http(), node.cli());
    let etag = |answer: &nexus_tests::http::Answer| {
        let etag = answer.json()["stat"]["etag"].as_str().map(str::to_owned);
        etag.expect("a file has one")
    };
    let read = etag(&http.write("/f", "a\nb\nc\nd\ne\n"));
    http.write("/f", "a\nb\nC\nd\ne\n");
    let target = format!("/api/v2/files/f?based_on={read}");
    let merged = http.request("PUT", &target).body("A\nb\nc\nd\ne\n").send();
    assert_eq!(merged.json()["merged"], true);
    cli.ok_with_input(["write", "/f", "--based-on", &read], b"a\nb\nc\nd\nE\n");
    assert_eq!(cli.ok(["cat", "/f"]), "A\nb\nC\nd\nE\n");
    let refused = http
        .request("PUT", &target)
        .body("a\nb\nours\nd\ne\n")
        .send();
    assert_eq!(refused.status, 409);
    let refused = cli.fails(["write", "/f", "--based-on", &read, "a\nb\nours\nd\ne\n"]);
    assert!(refused.contains("the same lines"), "{refused}");
    assert_eq!(cli.ok(["cat", "/f"]), "A\nb\nC\nd\nE\n");
}
