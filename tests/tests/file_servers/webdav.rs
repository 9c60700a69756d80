//! Tests WebDAV with TLS and with a bearer token.

use std::fs;

use axum::body::Bytes;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use nexus_service_api::HttpRequest;
use nexus_tests::{Cli, Home, WAIT_MAX};

use super::commands::{set_credential, start, work_beside};
use super::loopback;
use super::servers::{BASIC, PASSWORD, WebDav, outlast_cache};
use crate::sharing::{ok, refused};

const TOKEN: &str = "a.b-c_d+e/f==";

fn work(cli: &Cli, server: &WebDav) {
    work_beside(cli, &|text| {
        fs::write(server.files.path().join("f/a"), text).unwrap();
        outlast_cache();
    });
}

/// A WebDAV server needs a certificate for its own name from an authority that the node trusts.
#[test]
fn certificates_are_checked() {
    let (home, other) = (Home::new(), Home::new());
    let file = |home: &Home, name: &str| home.folder().join(name).display().to_string();
    let [server, stranger] = [&home, &other].map(|home| {
        crate::tls::issue(home.folder(), "127.0.0.1");
        WebDav::start_with(&[
            "--cert",
            &file(home, "node.pem"),
            "--key",
            &file(home, "node.key"),
        ])
    });
    fs::create_dir(server.files.path().join("f")).unwrap();
    let node = home.start_with(&[
        ("NEXUS_MASTER_KEY", "env:MASTER"),
        ("MASTER", &"m".repeat(32)),
        ("NEXUS_OUTBOUND_HOSTS", "127.0.0.1,localhost"),
        ("SSL_CERT_FILE", &file(&home, "authority.pem")),
    ]);
    let cli = node.cli();
    let attach = |host: &str| {
        let login = format!("WEBDAV_USER=ana\nWEBDAV_PASSWORD={PASSWORD}");
        set_credential(&cli, &format!("WEBDAV_SERVER=https://{host}\n{login}"));
        format!("stores attach webdavs://{host}/dav/f?credentials=c /m --fresh 1h")
    };
    refused(&cli, &attach(&stranger.host), "SSL_CERT_FILE");
    let other_name = server.host.replace("127.0.0.1", "localhost");
    refused(&cli, &attach(&other_name), "not valid for name");
    assert!(!ok(&cli, &attach(&server.host)).contains("not encrypted"));
    work(&cli, &server);
}

/// rclone has no bearer tokens, so a proxy checks the token of each request.
#[test]
fn a_bearer_token_is_sent_with_every_request() {
    let (server, home) = (WebDav::start(), Home::new());
    server.folder("f");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime
        .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
        .unwrap();
    let (host, target) = (
        listener.local_addr().unwrap().to_string(),
        server.host.clone(),
    );
    let proxy = axum::Router::new().fallback(
        move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| {
            forward(target.clone(), method, uri, headers, body)
        },
    );
    runtime.spawn(async move { axum::serve(listener, proxy).await });
    let node = start(&home, &host);
    let cli = node.cli();
    let attach = |token: &str| {
        set_credential(
            &cli,
            &format!("WEBDAV_SERVER=http://{host}\nWEBDAV_TOKEN={token}"),
        );
        format!("stores attach webdav://{host}/dav/f?credentials=c /m --fresh 1h")
    };
    refused(&cli, &attach("wrong"), "rejected the store's credential");
    ok(&cli, &attach(TOKEN));
    work(&cli, &server);
    assert!(!node.process().log().contains(TOKEN));
}

async fn forward(
    target: String,
    method: Method,
    uri: Uri,
    given: HeaderMap,
    body: Bytes,
) -> (StatusCode, Bytes) {
    let header = |name: &str| {
        given
            .get(name)
            .map(|value| value.to_str().unwrap().to_owned())
    };
    if header("authorization") != Some(format!("Bearer {TOKEN}")) {
        return (StatusCode::UNAUTHORIZED, Bytes::new());
    }
    let mut headers = vec![("authorization".to_owned(), BASIC.to_owned())];
    let host = header("host").unwrap();
    for name in ["depth", "destination", "overwrite"] {
        headers.extend(header(name).map(|value| (name.to_owned(), value.replace(&host, &target))));
    }
    let request = HttpRequest {
        method: method.to_string(),
        url: format!("http://{target}{uri}"),
        headers,
        body,
        timeout: WAIT_MAX,
        answer_bytes_max: 1 << 20,
    };
    let answer = loopback().send(request).await.unwrap();
    (StatusCode::from_u16(answer.status).unwrap(), answer.body)
}
