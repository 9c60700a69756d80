//! Tests that the tools work on a large text outside the threads that serve requests.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, poll};
use nexus_resources::{Tenant, cpu};
use nexus_service_api::{PrincipalKind, Rights};
use serde_json::{Value, json};
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tokio::time::timeout;

use super::{Agent, Server, put, text};

const PATH: &str = "/memories/log";
const PATIENCE: Duration = Duration::from_secs(60);

/// Jobs of other tenants, which hold every slot for heavy work until they are dropped. One more
/// job is waiting.
struct Neighbours {
    _gate: OwnedRwLockWriteGuard<()>,
    jobs: Vec<BoxFuture<'static, nexus_kernel::Result<()>>>,
}

impl Neighbours {
    async fn start() -> Self {
        let gate = Arc::new(RwLock::new(()));
        let mut neighbours = Self {
            _gate: Arc::clone(&gate).write_owned().await,
            jobs: Vec::new(),
        };
        loop {
            let gate = Arc::clone(&gate);
            let job = cpu::compute(move || drop(gate.blocking_read()));
            let tenant = Tenant::new(usize::MAX - neighbours.jobs.len(), 0);
            let mut job = tenant.scope(job).boxed();
            assert!(poll!(&mut job).is_pending());
            neighbours.jobs.push(job);
            if tenant.sync_scope(|| cpu::GENERAL.waiting_in_zone()) > 0 {
                return neighbours;
            }
        }
    }

    /// Frees the slots as soon as another job waits for one, unless that job is charged to the node.
    async fn give_way(self) {
        let of_node = || cpu::GENERAL.waiting_in_zone() as u64;
        while cpu::load().waiting == 1 + of_node() {
            tokio::task::yield_now().await;
        }
    }
}

/// Returns a call for each tool that loads a text, with its address and a part of its result.
fn calls() -> [(&'static str, &'static str, Value, &'static str); 4] {
    let read = json!({ "path": PATH, "limit": 1 });
    let view = json!({ "path": PATH, "command": "view", "view_range": [1, 1] });
    let head = json!({ "path": PATH, "head": 1 });
    let edits = json!([{ "oldText": "first", "newText": "1st" }]);
    let edit = json!({ "path": PATH, "edits": edits, "dryRun": true });
    [
        ("/mcp", "read", read, "1\tfirst"),
        ("/mcp/memory", "memory", view, "1\tfirst"),
        ("/mcp/filesystem", "read_text_file", head, "first"),
        ("/mcp/filesystem", "edit_file", edit, "-first\n+1st"),
    ]
}

#[tokio::test]
async fn only_a_large_text_waits_for_its_turn_among_heavy_work() {
    let server = Server::start().await;
    let key = server.key(PrincipalKind::Agent, "bob", Rights::ReadWrite);
    let key = key.await;
    let agent = Agent::start_at(&server, "/mcp/filesystem", key.clone()).await;
    let folder = json!({ "path": "/memories" });
    agent.call("create_directory", folder).await.unwrap();
    for (lines, is_large) in [(10, false), (100_000, true)] {
        let rest = "a line of the log\r\n".repeat(lines);
        put(&server, PATH, &format!("first\r\n{rest}")).await;
        // Loading a content into the cache is heavy work of its own.
        text(&server, PATH).await;
        for (address, tool, arguments, expected) in calls() {
            let agent = Agent::start_at(&server, address, key.clone()).await;
            let neighbours = Neighbours::start().await;
            let mut call = timeout(PATIENCE, agent.call(tool, arguments)).boxed();
            if is_large {
                tokio::select! {
                    _ = &mut call => panic!("{tool} did not wait for its zone's turn"),
                    () = neighbours.give_way() => {}
                }
            }
            let result = call.await.unwrap().unwrap();
            assert!(result.contains(expected), "{tool}: {result}");
        }
        let edits = json!([{ "oldText": "first", "newText": "1st" }]);
        let edit = json!({ "path": PATH, "edits": edits });
        agent.call("edit_file", edit).await.unwrap();
        assert!(text(&server, PATH).await == format!("1st\r\n{rest}"));
    }
}
