//! Tests the rotation of credentials while a store is open.

use std::process::Command;

use nexus_kernel::Kind;
use nexus_store_api::{Condition, ExternalStore};
use nexus_testkit::object_store::body;

use super::*;

const FILE: &str = "credentials";
/// The environment variable that is set in the isolated child process.
const IS_APART: &str = "NEXUS_TEST_IS_APART";

/// Returns whether this is the isolated process, which has an empty home folder and environment. If
/// it is not, first runs `test` in such a process.
pub(super) fn is_apart(test: &str, variables: &[(&str, &str)]) -> bool {
    if std::env::var_os(IS_APART).is_some() {
        return true;
    }
    let home = tempfile::tempdir().unwrap();
    let apart = Command::new(std::env::current_exe().unwrap())
        .arg(test)
        .current_dir(&home)
        .env_clear()
        .env("HOME", home.path())
        .envs([(IS_APART, "1"), ("AWS_EC2_METADATA_DISABLED", "true")])
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&apart.stdout);
    assert!(said.contains("ok. 1 passed"), "{apart:?}");
    false
}

/// The credentials file is read again when the server rejects the current credentials.
#[tokio::test]
async fn rotated_credentials_are_used_at_once() {
    let file = [("AWS_SHARED_CREDENTIALS_FILE", FILE)];
    if is_apart("rotated_credentials_are_used_at_once", &file) {
        rotate().await;
    }
}

fn issue(access_key: &str, token: &str) {
    let profile = format!(
        "[default]\naws_access_key_id={access_key}\naws_secret_access_key={SECRET}\naws_session_token={token}\n"
    );
    std::fs::write(FILE, profile).unwrap();
}

async fn rotate() {
    let server = Server::start().await;
    let expire = |token| *server.backend.expired_token.lock() = Some(token);
    issue(ACCESS_KEY, "first");
    let mut config = config(server.address);
    config.keys = None;
    let store = S3Bucket::open(config, Arc::new(SystemEntropy))
        .await
        .unwrap();
    let put = |key| store.put(key, body("x"), &Condition::Absent);

    expire("first");
    issue(ACCESS_KEY, "second");
    tokio::try_join!(put("a"), put("b")).unwrap();

    expire("second");
    issue(ACCESS_KEY, "third");
    assert!(store.head("a").await.unwrap().is_some());

    expire("third");
    let error = put("c").await.unwrap_err();
    assert!(error.message().contains("expired"), "{error}");
    std::fs::write(FILE, "[defau").unwrap();
    assert_eq!(put("c").await.unwrap_err().kind(), Kind::PermissionDenied);
    issue("AKUNKNOWN", "fourth");
    assert_eq!(put("c").await.unwrap_err().kind(), Kind::PermissionDenied);
    issue(ACCESS_KEY, "fifth");
    put("c").await.unwrap();
}
