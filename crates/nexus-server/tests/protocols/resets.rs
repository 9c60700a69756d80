//! Tests that an HTTP/2 upload changes nothing if the client resets it, whatever reason it gives.

use std::time::Duration;

use nexus_server::for_tests::PREFACE;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::support::Server;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const MOMENT: Duration = Duration::from_millis(100);

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let (length, stream) = (payload.len().to_be_bytes(), u8::from(kind != SETTINGS));
    [&length[5..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}

/// Sends the body `part` to `/a`, and then `last` once the server is waiting for more.
async fn upload(server: &Server, method: &str, last: &[u8]) -> TcpStream {
    let literal = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    let headers = [
        (":method", method),
        (":scheme", "http"),
        (":authority", "localhost"),
        (":path", "/api/v2/files/a?durability=relaxed"),
        ("authorization", &format!("Bearer {}", server.admin)),
    ]
    .map(|(name, value)| [vec![0], literal(name), literal(value)].concat());
    let start = [
        PREFACE.to_vec(),
        frame(SETTINGS, 0, b""),
        frame(HEADERS, END_HEADERS, &headers.concat()),
        frame(DATA, 0, b"part"),
    ];
    let mut connection = TcpStream::connect(server.url.strip_prefix("http://").unwrap())
        .await
        .unwrap();
    for bytes in [&start.concat()[..], last] {
        connection.write_all(bytes).await.unwrap();
        sleep(MOMENT).await;
    }
    connection
}

#[tokio::test]
async fn a_body_counts_only_if_its_stream_ends_properly() {
    let server = Server::start().await;
    server.put("/a", "whole").await;
    let content = async || server.get("/api/v2/files/a").await.body;
    for method in ["PUT", "POST"] {
        // The codes are `NO_ERROR` and `CANCEL`.
        for code in [0, 8] {
            let _open = upload(&server, method, &frame(RESET, 0, &[0, 0, 0, code])).await;
            assert_eq!(content().await, "whole", "{method}, code {code}");
        }
    }
    let _open = upload(&server, "PUT", &frame(DATA, END_STREAM, b"")).await;
    while content().await != "part" {
        sleep(MOMENT).await;
    }
}
