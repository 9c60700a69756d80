//! Tests that an upload resumes after a restart, and can be listed and cancelled.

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

/// An administrator sees and cancels the unfinished uploads of other keys.
#[test]
fn unfinished_uploads_are_listed_and_cancelled() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let key = admin.ok(["keys", "create", "ada", "--rights", "read-write", "--json"]);
    let key: serde_json::Value = serde_json::from_str(&key).expect("it is JSON");
    let key = key["secret"].as_str().expect("a new key has a secret");
    let (ada, http) = (node.cli_with(key), node.http().with_key(key));
    let begin = |path: &str, size: &str| {
        let begun = http
            .request("POST", "/api/v2/uploads")
            .header("Tus-Resumable", "1.0.0")
            .header("Content-Type", "application/offset+octet-stream")
            .header("Upload-Length", size)
            .header(
                "Upload-Metadata",
                &format!("path {}", STANDARD.encode(path)),
            )
            .body(&b"12345"[..])
            .send()
            .ok();
        begun.header("location").replace("/api/v2/uploads/", "")
    };
    let (first, second, done) = (begin("/a", "9"), begin("/b", "9"), begin("/done", "5"));
    assert_eq!(admin.ok(["uploads"]), "");
    let listed = ada.ok(["uploads"]);
    assert!(
        listed.lines().count() == 2 && listed.contains("/b"),
        "{listed}"
    );
    assert_eq!(admin.ok(["uploads", "list", "--all"]), listed);

    let page = http.get("/api/v2/uploads?limit=1").ok().json();
    let next = page["next"].as_str().expect("there is a second page");
    let rest = http
        .get(&format!("/api/v2/uploads?cursor={next}"))
        .ok()
        .json();
    assert_ne!(rest["uploads"][0]["id"], page["uploads"][0]["id"]);
    assert_eq!(rest["uploads"][0]["received"], 5);

    admin.ok(["uploads", "cancel", &first]);
    ada.ok(["uploads", "cancel", &second]);
    assert!(
        ada.fails(["uploads", "cancel", &done])
            .contains("no such unfinished upload")
    );
    assert_eq!(admin.ok(["uploads", "--all"]), "");
}
