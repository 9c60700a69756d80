//! Tests the rate limit of API keys in each protocol.

use http::StatusCode;
use nexus_proto::v1::StatRequest;
use nexus_service_api::{PrincipalKind, Rate, Rights};
use serde_json::json;
use tonic::Code;

use crate::support::{Answer, Server};

/// The maximum number of requests to send before one must be rejected. Each request takes less than
/// the second after which the limit admits another.
const TRIES_MAX: usize = 100;

const RATE: Rate = Rate {
    per_second: 1,
    burst: 3,
};

/// Every protocol reports how long a key that exceeds its rate limit must wait. Other keys are not
/// affected.
#[tokio::test]
async fn a_key_that_asks_too_often_is_told_to_wait_by_every_protocol() {
    let server = Server::with_rate(RATE).await;
    for (method, path) in [
        ("GET", "/api/v2/stat?path=/"),
        ("POST", "/api/nfs/exists"),
        ("POST", "/mcp"),
    ] {
        let refused = until_refused(&server, method, path).await;
        assert_eq!(refused.header("retry-after"), "1", "{path}");
        let error = &refused.json()["error"];
        assert_eq!(error["kind"], "limit_exceeded");
        assert_eq!(error["context"]["requests_per_second"], "1");
    }
    let mut files = server.files().await;
    let ask = || StatRequest {
        path: "/".into(),
        ..StatRequest::default()
    };
    let mut refused = None;
    for _ in 0..TRIES_MAX {
        refused = refused.or(files.stat(ask()).await.err());
    }
    let refused = refused.expect("a burst is 3 requests");
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert_eq!(refused.metadata().get("retry-after").unwrap(), "1");

    let other = server
        .key(PrincipalKind::User, "other", Rights::ReadOnly)
        .await;
    server.files_with(other).await.stat(ask()).await.unwrap();
    assert_eq!(server.get("/health").await.status, StatusCode::OK);
}

async fn until_refused(server: &Server, method: &str, path: &str) -> Answer {
    for _ in 0..TRIES_MAX {
        let body = json!({ "params": { "path": "/" } }).to_string();
        let answer = server.send(server.request(method, path), body).await;
        if answer.status == StatusCode::TOO_MANY_REQUESTS {
            return answer;
        }
    }
    panic!("{path} answers however often it is asked");
}
