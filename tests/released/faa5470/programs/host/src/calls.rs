//! Typed operations, called over the network.

use std::sync::atomic::Ordering;

use futures::TryStreamExt;
use nexus_api::{
    Asks, CreateZone, DestroyZone, GetJob, Grep, JobKind, JobState, ListDirectory, ListWorkflows, ListZones, Operation,
    Quota, Recall, Remember, Right, Row, StartJob, StatPath, Streamed, Verb, ask,
};
use nexus_client::{At, Client, Kind, ReadOptions, Result, WriteOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::server::Server;

/// An operation of the host's own, described like those of Nexus.
struct CountVisits;

impl Operation for CountVisits {
    type Answer = u64;
    const ROW: Row =
        Row::new("count_visits", Verb::Post, "/host/visits", "Host/CountVisits", "host").reading().with_query();
}

const RESET_VISITS: Row = Row {
    name: "reset_visits",
    right: Right::Change,
    verb: Verb::Delete,
    address: "/host/visits",
    asks: Asks::Query,
    method: "Host/ResetVisits",
    group: "host",
};

/// A line of the host's reference manual.
fn describe(row: Row) -> String {
    let Row { name, right, verb, address, asks, method, group } = row;
    let right = match right {
        Right::Read => "read",
        Right::Change => "change",
        Right::Admin => "admin",
    };
    let verb = match verb {
        Verb::Get => "GET",
        Verb::Post => "POST",
        Verb::Put => "PUT",
        Verb::Patch => "PATCH",
        Verb::Delete => "DELETE",
    };
    let asks = match asks {
        Asks::Query => "query",
        Asks::Body => "body",
    };
    format!("{group}.{name}: {verb} {address} ({asks}), {method}, {right}")
}

pub fn descriptors() {
    assert_eq!(describe(StatPath::ROW), "read.stat: GET /api/v2/stat (query), Files/Stat, read");
    assert_eq!(describe(StartJob::ROW), "jobs.start_job: POST /api/v2/jobs (body), Jobs/Start, admin");
    assert_eq!(describe(CountVisits::ROW), "host.count_visits: POST /host/visits (query), Host/CountVisits, read");
    assert_eq!(RESET_VISITS.for_admins().right, Right::Admin);

    assert!(StatPath::ROW.is_plain_read() && <Grep as Streamed>::ROW.is_plain_read());
    assert!(!ListZones::ROW.is_plain_read() && !CountVisits::ROW.is_plain_read());
    assert!(nexus_api::SetTags::ROW.is_recognised_again());
    assert!(!StartJob::ROW.is_recognised_again() && !RESET_VISITS.is_recognised_again());
}

pub async fn files(client: &Client) -> Result<()> {
    let options = WriteOptions { parents: true, ..WriteOptions::default() };
    client.write("/notes/plan.txt", "first\nsecond\n".into(), options).await?;

    let path = "/notes/plan.txt".to_owned();
    let stat: <StatPath as Operation>::Answer = client.call(ask!(StatPath { path, no_follow: true })).await?;
    assert_eq!(stat.size, 13);
    let page = client.call(ask!(ListDirectory { path: "/notes".into(), limit: Some(10) })).await?;
    assert_eq!(page.entries.iter().map(|entry| entry.name()).collect::<Vec<_>>(), ["plan.txt"]);
    let matches = client.stream(ask!(Grep { pattern: "sec".into(), path: "/notes".into() })).await?;
    let matches: Vec<_> = matches.try_collect().await?;
    assert_eq!(matches.iter().map(|found| found.line).collect::<Vec<_>>(), [2]);

    let missing = client.call(ask!(StatPath { path: "/missing".into() })).await;
    assert_eq!(missing.unwrap_err().kind(), Kind::NotFound);
    Ok(())
}

pub async fn system_files(client: &Client) -> Result<()> {
    let page = client.call(ask!(ListDirectory { path: "/__sys__/settings".into() })).await?;
    assert_eq!(page.entries[0].name(), "region");
    assert_eq!(client.read("/__sys__/settings/region", ReadOptions::default()).await?.bytes, "north\n");
    Ok(())
}

pub async fn jobs(client: &Client) -> Result<()> {
    let started = client.call(ask!(StartJob { kind: JobKind::Verify })).await?;
    let job = client.call(ask!(GetJob { id: started.id, wait_ms: Some(20_000) })).await?;
    assert_eq!((job.state, job.problems), (JobState::Succeeded, Vec::new()));
    Ok(())
}

pub async fn memories_and_workflows(client: &Client) -> Result<()> {
    let text = "The warehouse closes on Fridays.";
    client.call(ask!(Remember { text: text.into() })).await?;
    let recalled = client.call(ask!(Recall { query: Some("warehouse".into()) })).await?;
    assert_eq!(recalled.memories[0].text.trim(), text);
    assert!(client.call(ListWorkflows::default()).await?.is_empty());
    Ok(())
}

pub async fn zones(client: &Client, server: &Server) -> Result<()> {
    let quota = Quota { files: Some(100), bytes: None, requests_per_second: None };
    let key = client.call(ask!(CreateZone { name: "acme".into(), quota })).await?;
    assert_eq!(server.tenants.open.lock().unwrap().len(), 1);
    assert!(client.call(ListZones::default()).await?.iter().any(|zone| zone.name == "acme" && zone.quota == quota));

    let tenant = Client::connect(&server.url, &key.secret).await?;
    tenant.write("/private.txt", "ours".into(), WriteOptions::default()).await?;
    assert_eq!(tenant.stat("/private.txt", At::latest()).await?.size, 4);
    assert_eq!(client.stat("/private.txt", At::latest()).await.unwrap_err().kind(), Kind::NotFound);

    client.call(ask!(DestroyZone { name: "acme".into(), confirm: "acme".into() })).await?;
    assert!(server.tenants.open.lock().unwrap().is_empty());
    Ok(())
}

/// Without `Services::sandboxes` this method of JSON-RPC fails.
pub async fn sandboxes(server: &Server) -> Result<()> {
    let body = r#"{"jsonrpc":"2.0","id":1,"method":"sandbox_list","params":{}}"#;
    let address = server.url.trim_start_matches("http://");
    let request = format!(
        "POST /api/nfs/sandbox_list HTTP/1.1\r\nhost: {address}\r\nauthorization: Bearer {}\r\n\
         content-type: application/json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        server.root.admin_key,
        body.len(),
    );
    let mut connection = tokio::net::TcpStream::connect(address).await.unwrap();
    connection.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).await.unwrap();
    assert!(response.contains(r#""sandboxes":[]"#), "{response}");
    Ok(())
}

pub async fn gate(client: &Client, server: &Server) -> Result<()> {
    server.gate.0.store(true, Ordering::SeqCst);
    assert_eq!(client.stat("/", At::latest()).await.unwrap_err().kind(), Kind::Unavailable);
    server.gate.0.store(false, Ordering::SeqCst);
    client.stat("/", At::latest()).await.map(drop)
}
