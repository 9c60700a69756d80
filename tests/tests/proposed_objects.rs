//! Tests the merge of an object that an agent and a person have both put through S3.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::process::Command;

use nexus_tests::{Cli, Home, run};
use serde_json::Value;

use crate::proposing::proposing_key;
use crate::sharing::{ok, refused};

/// Sends a request for the object `/bucket/f` with curl.
fn s3(cli: &Cli, url: &str, options: &[&str]) -> String {
    let made: Value = serde_json::from_str(&ok(cli, "s3 credentials --json")).unwrap();
    let user = ["access_key_id", "secret_access_key"].map(|it| made[it].as_str().unwrap());
    run(Command::new("curl")
        .args(["-sf", "--noproxy", "*"])
        .args(["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", &user.join(":")])
        .args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
        .args(options)
        .arg(format!("{url}/bucket/f")))
}

/// Uploads a text with metadata like rclone's, which differs for each content.
fn put(cli: &Cli, url: &str, kind: &str, text: &str) {
    let kind = format!("content-type: text/{kind}");
    let sum = format!("x-amz-meta-md5chksum: {}", text.replace('\n', ""));
    let options = ["-X", "PUT", "-H", &kind, "-H", &sum, "--data-binary", text];
    s3(cli, url, &options);
}

#[test]
fn uploads_that_change_distant_lines_conflict_only_if_their_headers_do() {
    for kind in ["plain", "html"] {
        let home = Home::new();
        let node = home.start();
        let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
        let url = node.url();
        ok(&admin, "mkdir /bucket");
        put(&admin, url, "plain", "1\n2\n3\n4\n5\n");
        put(&agent, url, "csv", "A\n2\n3\n4\n5\n");
        put(&admin, url, kind, "1\n2\n3\n4\nP\n");
        // The second upload meets the description that following has merged.
        assert_eq!(ok(&agent, "cat /bucket/f"), "A\n2\n3\n4\nP");
        put(&admin, url, kind, "1\n2\n3\n4\nQ\n");
        let listed = ok(&admin, "proposals");
        let id = listed.split(' ').next().unwrap();
        ok(&admin, &format!("proposals show {id}"));
        if kind == "html" {
            refused(&admin, &format!("proposals accept {id}"), "conflicts");
            continue;
        }
        ok(&admin, &format!("proposals accept {id}"));
        let found = s3(&admin, url, &["-i"]);
        assert!(found.trim().ends_with("A\n2\n3\n4\nQ"), "{found}");
        assert!(found.contains("content-type: text/csv"), "{found}");
        assert!(!found.contains("md5chksum"), "{found}");
        // The dash tells clients that the ETag is no MD5.
        assert!(found.contains("etag: \"b3-"), "{found}");
    }
}
