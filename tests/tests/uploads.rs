//! Tests resuming an upload after the node restarts.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nexus_tests::{Home, Random};

use crate::federation::mount_both;

const HALF: usize = 5 << 20;

/// The data that an upload has received survives when the node is killed.
#[test]
fn an_upload_goes_on_after_a_kill() {
    for path in ["/big", "/local/big", "/remote/big"] {
        upload_with_a_kill(path);
    }
}

fn upload_with_a_kill(path: &str) {
    let (home, other, content) = (Home::new(), Home::new(), Random::new(12).content(2 * HALF));
    let (node, peer) = (home.start(), other.start());
    if path != "/big" {
        mount_both(&node, &peer);
    }
    let begin = node.http().request("POST", "/api/v2/uploads");
    let begun = begin
        .header("Tus-Resumable", "1.0.0")
        .header("Upload-Length", &content.len().to_string())
        .header(
            "Upload-Metadata",
            &format!("path {}", STANDARD.encode(path)),
        )
        .send()
        .ok();
    let upload = begun.header("location");
    let add = |http: nexus_tests::http::Http, offset: usize, part: &[u8]| {
        http.request("PATCH", upload)
            .header("Tus-Resumable", "1.0.0")
            .header("Content-Type", "application/offset+octet-stream")
            .header("Upload-Offset", &offset.to_string())
            .body(part)
            .send()
            .ok()
    };
    add(node.http(), 0, &content[..HALF]);
    node.kill();
    let node = home.start();
    let head = node.http().request("HEAD", upload);
    let head = head.header("Tus-Resumable", "1.0.0").send().ok();
    assert_eq!(head.header("upload-offset"), HALF.to_string());
    add(node.http(), HALF, &content[HALF..]);
    assert!(node.http().read(path).ok().body == content);
}
