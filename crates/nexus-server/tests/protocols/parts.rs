//! Tests that the operation log and the change feed work with a gRPC client that has the default
//! message size limit of 4 MiB.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use nexus_fs::{BatchStep, MkdirOptions};
use nexus_kernel::Durability;
use nexus_proto::v1::{LogRequest, Record, WatchRequest};
use nexus_service_api::Context;
use tonic::Code;

use crate::support::Server;

/// Makes one commit for each entry of `counts`, creating that many directories with paths of about
/// 4 KB. Returns the revision and sequence number of each change.
async fn commit(server: &Server, counts: &[u32]) -> Vec<(u64, u32)> {
    let files = server.zone.session(Context::system());
    let top = format!("/{}", "d".repeat(250)).repeat(15);
    let parents = MkdirOptions {
        parents: true,
        ..MkdirOptions::default()
    };
    files.mkdir(&top, parents).await.unwrap();
    let mut changes = Vec::new();
    for (commit, count) in counts.iter().enumerate() {
        let step = |number| BatchStep::Mkdir {
            path: format!("{top}/{commit}-{number}"),
            options: MkdirOptions::default(),
        };
        let steps = (0..*count).map(step).collect();
        let revision = files.batch(steps, Durability::Relaxed).await.unwrap()[0].revision;
        changes.extend((0..*count).map(|sequence| (revision.0, sequence)));
    }
    changes
}

fn places(record: &Record) -> impl Iterator<Item = (u64, u32)> {
    let changes = record.changes.iter();
    changes.map(|change| (record.revision, change.sequence))
}

fn since(changes: &[(u64, u32)]) -> LogRequest {
    LogRequest {
        since: (changes[0].0 - 1).to_string(),
        ..LogRequest::default()
    }
}

async fn read(server: &Server, mut ask: LogRequest) -> Result<Vec<(u64, u32)>, Code> {
    let (mut files, mut read) = (server.files().await, Vec::new());
    loop {
        let page = files.log(ask.clone()).await;
        let page = page.map_err(|status| status.code())?.into_inner();
        read.extend(page.records.iter().flat_map(places));
        ask.cursor = page.next;
        if ask.cursor.is_empty() {
            return Ok(read);
        }
    }
}

#[tokio::test]
async fn a_page_of_many_commits_fits_a_message() {
    let server = Server::start().await;
    let changes = commit(&server, &[600, 600, 1]).await;
    assert_eq!(read(&server, since(&changes)).await, Ok(changes));
}

#[tokio::test]
async fn a_commit_that_fits_no_message_comes_in_parts() {
    let server = Server::start().await;
    let mut changes = commit(&server, &[1, 1_700, 2]).await;
    let whole = since(&changes);
    assert_eq!(read(&server, whole.clone()).await, Err(Code::OutOfRange));

    let watch = WatchRequest {
        after: Some(changes[0].0 - 1),
        in_parts: true,
        ..WatchRequest::default()
    };
    let watched = server.files().await.watch(watch).await;
    let (mut watched, mut told) = (watched.unwrap().into_inner(), Vec::new());
    while told.len() < changes.len() {
        told.extend(places(&watched.message().await.unwrap().unwrap()));
    }
    assert_eq!(told, changes);

    let mut in_parts = LogRequest {
        in_parts: true,
        ..whole
    };
    assert_eq!(read(&server, in_parts.clone()).await.unwrap(), changes);
    in_parts.newest_first = true;
    changes.sort_by_key(|(revision, _)| std::cmp::Reverse(*revision));
    assert_eq!(read(&server, in_parts).await.unwrap(), changes);
}
