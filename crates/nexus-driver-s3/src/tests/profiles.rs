//! Tests AWS profiles that get their credentials from a program or from SSO.

use std::fs;

use nexus_kernel::{Kind, Result};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::rotation::is_apart;
use super::*;

async fn open_with_profile(server: &Server, profile: &str) -> Result<S3Store> {
    fs::create_dir_all(".aws").unwrap();
    fs::write(".aws/config", profile).unwrap();
    let mut config = config(server.address);
    config.keys = None;
    open(config).await
}

/// A `credential_process` is run once, and the error mentions it if it fails.
#[tokio::test]
async fn a_profile_runs_its_credential_process() {
    if !is_apart("a_profile_runs_its_credential_process", &[]) {
        return;
    }
    let server = Server::start().await;
    let profile = "[default]\ncredential_process = echo run >> runs && cat keys.json\n";
    let error = open_with_profile(&server, profile).await.err().unwrap();
    assert_eq!(error.kind(), Kind::PermissionDenied);
    assert!(error.message().contains("credential_process"), "{error}");

    let keys =
        format!(r#"{{"Version":1,"AccessKeyId":"{ACCESS_KEY}","SecretAccessKey":"{SECRET}"}}"#);
    fs::write("keys.json", keys).unwrap();
    open_with_profile(&server, profile).await.unwrap();
    assert_eq!(fs::read_to_string("runs").unwrap(), "run\nrun\n");
}

/// The token that `aws sso login` caches is exchanged for credentials. Without a token, the error
/// advises logging in.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_profile_uses_its_sso_session() {
    let portal = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", portal.local_addr().unwrap());
    let asked = tokio::spawn(answer_once(portal));
    let endpoints = ["AWS_ENDPOINT_URL_SSO", "AWS_ENDPOINT_URL_SSO_OIDC"].map(|name| (name, &*url));
    if is_apart("a_profile_uses_its_sso_session", &endpoints) {
        return open_with_sso().await;
    }
    let asked = asked.await.unwrap();
    for part in [
        "GET /federation/credentials?",
        "role_name=Writer",
        "bearer_token: a-token",
    ] {
        assert!(asked.contains(part), "{asked}");
    }
}

async fn open_with_sso() {
    let server = Server::start().await;
    let profile = "[default]\nsso_session = admin\nsso_account_id = 123456789012\nsso_role_name = Writer\n\
        [sso-session admin]\nsso_region = us-east-1\nsso_start_url = http://127.0.0.1/start\n";
    let error = open_with_profile(&server, profile).await.err().unwrap();
    assert!(error.message().contains("aws sso login"), "{error}");

    fs::create_dir_all(".aws/sso/cache").unwrap();
    // The SHA-1 of the session's name.
    let cached = ".aws/sso/cache/d033e22ae348aeb5660fc2140aec35850c4da997.json";
    let token = r#"{"accessToken":"a-token","expiresAt":"2200-01-01T00:00:00Z"}"#;
    fs::write(cached, token).unwrap();
    open_with_profile(&server, profile).await.unwrap();
}

/// Answers one `GetRoleCredentials`, and returns the request.
async fn answer_once(portal: TcpListener) -> String {
    let mut socket = BufReader::new(portal.accept().await.unwrap().0);
    let mut request = String::new();
    while socket.read_line(&mut request).await.unwrap() > 2 {}
    let body = format!(
        r#"{{"roleCredentials":{{"accessKeyId":"{ACCESS_KEY}","secretAccessKey":"{SECRET}","sessionToken":"t","expiration":7258118400000}}}}"#
    );
    let answer = format!(
        "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    socket.write_all(answer.as_bytes()).await.unwrap();
    request
}
