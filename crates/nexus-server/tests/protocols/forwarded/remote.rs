//! Tests which parts of a request the remote dispatcher forwards, and which results and errors it
//! returns.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use nexus_api::{
    AcquireLock, Append, Changed, Delegate, Edit, EditFile, Find, GetRevision, Grep, ReadLog,
    Record, ReleaseLock, ask,
};
use nexus_app::Local;
use nexus_dispatch::{AnyRequest, Client, Idempotency, Remote, ZoneClient};
use nexus_kernel::{Error, Kind, Outcome, Result};
use nexus_server::{Limits, Services};
use nexus_service_api::{Clock, Context, Fence, KeyService, PrincipalKind, Rights, SystemClock};

use crate::support::Server;

const MINUTE_NANOS: i64 = 60_000_000_000;

async fn server() -> Server {
    Server::with_services(Limits::default(), Services::default()).await
}

async fn context_of(server: &Server, key: &str) -> Context {
    Context::new(Arc::new(server.keys.authenticate(key).await.unwrap()))
}

/// Returns a client through which the holder of `key` reaches the zone from another node. `amend`
/// adds the request's details to the context.
async fn remote(server: &Server, key: &str, amend: impl FnOnce(&mut Context)) -> ZoneClient {
    let client = Client::connect(&server.url, key).await.unwrap();
    let remote = Remote::new(Arc::new(SystemClock), move |_| Ok(client.clone()));
    let mut context = context_of(server, key).await;
    amend(&mut context);
    ZoneClient::new(Arc::new(remote), context)
}

async fn append(zone: &ZoneClient, text: &'static str) -> Result<Changed> {
    let (path, content) = ("/log".into(), text.into());
    zone.call(ask!(Append { path, content })).await
}

async fn last_record(zone: &ZoneClient) -> Record {
    let log = zone.call(ask!(ReadLog { newest_first: true })).await;
    log.unwrap().records.remove(0)
}

fn verdict(error: &Error) -> (Kind, Outcome) {
    (error.kind(), error.outcome())
}

/// The node that has the zone records who asked, for whom, and in which run, program and request.
#[tokio::test]
async fn the_log_of_the_other_node_names_the_caller() {
    let server = server().await;
    let zone = remote(&server, &server.admin, |context| {
        context.on_behalf_of = Some("user:ada".into());
        context.session = Some("run-7".into());
        context.program = Some("editor".into());
        context.request_id = Some("request-9".into());
    })
    .await;
    append(&zone, "a").await.unwrap();
    let record = last_record(&zone).await;
    assert_eq!(record.actor, "user:admin");
    let names = [
        record.on_behalf_of,
        record.session,
        record.program,
        record.request_id,
    ];
    assert_eq!(
        names.map(Option::unwrap),
        ["user:ada", "run-7", "editor", "request-9"]
    );
}

#[tokio::test]
async fn a_name_that_cannot_be_sent_is_refused() {
    let server = server().await;
    let zone = remote(&server, &server.admin, |it| {
        it.program = Some("a\nb".into());
    })
    .await;
    let refused = append(&zone, "a").await.unwrap_err();
    assert_eq!(refused.fact("header"), Some("x-nexus-program"));
    assert_eq!(server.get("/api/v2/files/log").await.status, 404);
}

#[tokio::test]
async fn a_delegated_key_acts_for_its_delegator_and_nobody_else() {
    let server = server().await;
    let ada = server
        .key(PrincipalKind::User, "ada", Rights::ReadWrite)
        .await;
    let delegation = ask!(Delegate {
        agent: "helper".into(),
        rights: Rights::ReadWrite,
        path: "/".into(),
        until: SystemClock.now().plus_nanos(10 * MINUTE_NANOS),
    });
    let ada = context_of(&server, &ada).await;
    let key = server.keys.delegate(&ada, delegation).await.unwrap().secret;
    let zone = remote(&server, &key, |it| {
        it.on_behalf_of = Some("user:ada".into());
    })
    .await;
    append(&zone, "a").await.unwrap();
    assert_eq!(last_record(&zone).await.on_behalf_of.unwrap(), "user:ada");
    let zone = remote(&server, &key, |it| {
        it.on_behalf_of = Some("user:bob".into());
    })
    .await;
    let refused = append(&zone, "b").await.unwrap_err();
    assert_eq!(refused.kind(), Kind::PermissionDenied);
}

/// A forwarded change with an idempotency key is applied once, and the key cannot name another change.
#[tokio::test]
async fn a_retry_with_the_same_key_is_applied_once() {
    let server = server().await;
    let name = Idempotency {
        key: "first".into(),
        request: b"append".into(),
    };
    let zone = remote(&server, &server.admin, |_| {}).await;
    let zone = zone.with_idempotency(Some(name));
    let first = append(&zone, "a").await.unwrap();
    assert_eq!(append(&zone, "a").await.unwrap().revision, first.revision);
    let another = append(&zone, "b").await.unwrap_err();
    assert_eq!(another.kind(), Kind::InvalidArgument);
    assert_eq!(server.get("/api/v2/files/log").await.body, "a");
}

fn lock(wait_ms: u64) -> AcquireLock {
    ask!(AcquireLock {
        resource: "name:deploy".into(),
        ttl_ms: 600_000,
        wait_ms,
    })
}

#[tokio::test]
async fn a_fenced_change_fails_once_the_lease_has_ended() {
    let server = server().await;
    let holder = remote(&server, &server.admin, |_| {}).await;
    let lease = holder.call(lock(0)).await.unwrap();
    let (token, resource) = (lease.token, lease.resource);
    let fence = Fence {
        token,
        resource: resource.as_str().into(),
    };
    let fenced = remote(&server, &server.admin, |it| it.fences.push(fence)).await;
    append(&fenced, "a").await.unwrap();
    holder
        .call(ask!(ReleaseLock { resource, token }))
        .await
        .unwrap();
    let refused = append(&fenced, "b").await.unwrap_err();
    assert_eq!(verdict(&refused), (Kind::Conflict, Outcome::NotApplied));
    assert_eq!(server.get("/api/v2/files/log").await.body, "a");
}

#[tokio::test]
async fn a_call_ends_at_its_deadline() {
    let server = server().await;
    let ending_in = |nanos| {
        remote(&server, &server.admin, move |context| {
            context.deadline = Some(SystemClock.now().plus_nanos(nanos));
        })
    };
    let late = append(&ending_in(0).await, "a").await.unwrap_err();
    assert_eq!(verdict(&late), (Kind::Unavailable, Outcome::NotApplied));
    ending_in(MINUTE_NANOS).await.call(lock(0)).await.unwrap();
    let impatient = ending_in(200_000_000).await;
    let waiting = tokio::time::timeout(Duration::from_secs(30), impatient.call(lock(60_000)));
    let ended = waiting.await.expect("the wait ends with the deadline");
    assert_eq!(ended.unwrap_err().kind(), Kind::Unavailable);
}

#[tokio::test]
async fn a_change_for_a_node_that_is_down_was_not_applied() {
    let server = server().await;
    let zone = remote(&server, &server.admin, |_| {}).await;
    append(&zone, "a").await.unwrap();
    server.stop().await;
    // This read may still meet the old connection.
    let read = zone.call(GetRevision::default()).await.unwrap_err();
    for error in [read, append(&zone, "b").await.unwrap_err()] {
        assert_eq!(verdict(&error), (Kind::Unavailable, Outcome::NotApplied));
    }
}

#[tokio::test]
async fn an_operation_without_a_method_of_grpc_is_refused_by_name() {
    let server = server().await;
    let zone = remote(&server, &server.admin, |_| {}).await;
    let find = zone.dispatch(AnyRequest::local(Find::default())).await;
    let log = zone.stream(ReadLog::default()).await;
    for (refused, name) in [(find.err(), "find"), (log.err(), "log")] {
        let refused = refused.unwrap();
        assert_eq!(refused.kind(), Kind::Unsupported);
        assert_eq!(refused.fact("operation"), Some(name));
    }
}

/// An error from another node reads as a local one does, also with facts that the client does not know, and in a stream.
#[tokio::test]
async fn errors_are_the_same_as_from_the_local_dispatcher() {
    let server = server().await;
    let forwarded = remote(&server, &server.admin, |_| {}).await;
    append(&forwarded, "a").await.unwrap();
    let local = Arc::new(Local::of_files(server.zone.clone()));
    let local = ZoneClient::new(local, forwarded.context().clone());
    let errors = async |zone: &ZoneClient| {
        let edit = ask!(EditFile {
            path: "/log".into(),
            edits: vec![ask!(Edit { old: "a".into() })],
            fuzzy_threshold: Some(7.0),
        });
        let edit = zone.call(edit).await.unwrap_err();
        assert!(edit.fact("fuzzy_threshold").is_some(), "{edit}");
        let grep = ask!(Grep {
            pattern: "a".into(),
            before: 1_000_000
        });
        let grep = zone
            .stream(grep)
            .await
            .unwrap()
            .try_next()
            .await
            .unwrap_err();
        assert!(grep.fact("lines_max").is_some(), "{grep}");
        [edit, grep].map(|error| (verdict(&error), error.to_string()))
    };
    assert_eq!(errors(&forwarded).await, errors(&local).await);
}
