//! Tests that a grep at default settings counts the documents that it skips.

use http_body_util::BodyExt;
use nexus_proto::v1::GrepRequest;

use crate::support::Server;

const SKIPPED: &str = "x-nexus-skipped-documents";

/// Starts a server with a text between two documents.
async fn server_with(text: String) -> Server {
    let server = Server::start().await;
    for path in ["/a.pdf", "/z.pdf"] {
        assert!(server.put(path, "%PDF-1.4\n").await.status.is_success());
    }
    assert!(server.put("/m.txt", text).await.status.is_success());
    server
}

#[tokio::test]
async fn rest_has_the_count_in_a_header() {
    let server = server_with("needle\n".into()).await;
    for (query, entries, skipped) in [
        ("needle", 1, "2"),
        ("absent", 0, "2"),
        ("needle&path=/m.txt", 1, "0"),
        ("needle&notices=true", 3, ""),
    ] {
        let found = server.get(&format!("/api/v2/grep?pattern={query}")).await;
        assert_eq!(
            (found.lines().len(), found.header(SKIPPED)),
            (entries, skipped),
            "{query}"
        );
    }
}

#[tokio::test]
async fn a_long_rest_response_has_the_final_count_in_a_trailer() {
    const LINES: usize = 20_000;
    let server = server_with("needle\n".repeat(LINES)).await;
    let request = || server.request("GET", "/api/v2/grep?pattern=needle");
    let found = server.send(request(), "").await;
    assert_eq!((found.lines().len(), found.header(SKIPPED)), (LINES, "1+"));

    let found = server.open(request().header("te", "trailers"), "").await;
    let body = found.into_body().collect().await.unwrap();
    assert_eq!(body.trailers().unwrap()[SKIPPED], "2");
}

#[tokio::test]
async fn grpc_has_the_count_in_its_trailing_metadata() {
    let server = server_with("needle\n".into()).await;
    let mut files = server.files().await;
    for (pattern, expected) in [("needle", vec!["/m.txt"]), ("absent", vec![])] {
        let grep = GrepRequest {
            pattern: pattern.into(),
            path: "/".into(),
            ..Default::default()
        };
        let (mut found, mut paths) = (files.grep(grep).await.unwrap().into_inner(), Vec::new());
        while let Some(entry) = found.message().await.unwrap() {
            paths.push(entry.path);
        }
        assert_eq!(paths, expected);
        let trailers = found.trailers().await.unwrap().unwrap();
        assert_eq!(trailers.get(SKIPPED).unwrap().to_str().unwrap(), "2");
    }
}
