//! Fails a node at each commit of an acceptance or a rejection, and checks that the verdict and its event
//! agree with the files afterwards.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use async_trait::async_trait;
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_kernel::{Error, Metastore, Op};
use nexus_node::{Config, Node, Opened, RunningNode};
use nexus_testkit::metastore::{Call, WatchedMetastore, Watcher};
use nexus_tests::{Cli, Home, Http};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use crate::automation::{enable, until};
use crate::sharing::ok;

const FILES: [&str; 3] = ["/p/f", "/p/g", "/p/sub/f"];
const WORKFLOW: &str = "on: { files: { paths: /p, kinds: [proposal_decided] } }\nsteps:\n\
    - write: { path: /seen, append: true, content: '{{ event.proposal.verdict }} ' }";

/// Counts down at each commit of a fork's records or a review, in any zone. Below zero, those commits fail.
struct Countdown(Arc<AtomicI64>);

#[async_trait]
impl Watcher for Countdown {
    async fn before(&self, call: Call<'_>) -> nexus_kernel::Result<()> {
        let counts = |op: &Op| match op {
            Op::Put(key, _) | Op::PutStamped(key, _) => {
                key.starts_with(b"w") || key.windows(7).any(|it| it == b"reviews")
            }
            _ => false,
        };
        if let Call::Commit(txn) = call
            && txn.ops.iter().any(counts)
            && self.0.fetch_sub(1, Ordering::SeqCst) <= 0
        {
            return Err(Error::unavailable("the test has failed this commit"));
        }
        Ok(())
    }
}

struct Embedded {
    node: RunningNode,
    runtime: Runtime,
    commits_left: Arc<AtomicI64>,
}

impl Embedded {
    fn start(home: &Home) -> Self {
        let data = home.data();
        let settings = [
            ("data", data.to_str().unwrap()),
            ("listen", "127.0.0.1:0"),
            ("metastore", "failing:"),
            ("record_store", "none"),
        ];
        let mut config = Config::with(settings).unwrap();
        let commits_left = Arc::new(AtomicI64::new(i64::MAX));
        let shared = Arc::clone(&commits_left);
        let added = config.drivers.metastore("failing", move |at| {
            let store = RedbMetastore::open(&RedbConfig::new(at.path_or("failing.rows")))?;
            let watched = WatchedMetastore::new(store.clone(), Countdown(Arc::clone(&shared)));
            let opened: Opened<dyn Metastore> = (Arc::new(watched), Some(store));
            Ok(opened)
        });
        added.unwrap();
        let mut builder = Builder::new_multi_thread();
        // An unoptimised node needs more than the default stack.
        builder.enable_all().thread_stack_size(16 << 20);
        let runtime = builder.build().unwrap();
        let node = runtime.block_on(Box::pin(Node::start(config))).unwrap();
        Self {
            node,
            runtime,
            commits_left,
        }
    }

    fn stop(self) {
        let Self { node, runtime, .. } = self;
        runtime.block_on(Box::pin(node.shutdown())).unwrap();
    }

    fn cli(&self, key: &str) -> Cli {
        Cli::new(&format!("http://{}", self.node.address()), key)
    }

    fn http(&self, key: &str) -> Http {
        Http::new(&self.node.address().to_string(), key)
    }

    /// Returns which of the [`FILES`] have this content for a key.
    fn has(&self, key: &str, content: &str) -> [bool; 3] {
        FILES.map(|path| self.http(key).read(path).ok().text() == content)
    }
}

/// Decides with the comment `text`. Returns `false` if the node has failed.
fn decide(admin: &Http, (verb, only): (&str, &[&str]), id: &str, text: &str) -> bool {
    let shown = admin.post("/api/v2/proposals/review", &json!({"id": id}));
    let shown = shown.ok().json();
    let mut request = json!({"id": id, "comment": text});
    match verb {
        "reject" => request["version"] = shown["proposal"]["version"].clone(),
        _ => request["reviewed"] = shown["review"]["token"].clone(),
    }
    if !only.is_empty() {
        request["only"] = only.iter().map(|path| json!({"path": path})).collect();
    }
    let answer = admin.post(&format!("/api/v2/proposals/{verb}"), &request);
    assert!(matches!(answer.status, 200 | 500..), "{}", answer.text());
    answer.status == 200
}

/// Returns the verdicts that have this comment.
fn verdicts(agent: &Http, text: &str) -> Vec<String> {
    let own: Value = agent.get("/api/v2/proposals/own").ok().json();
    let all = own["decisions"].as_array().unwrap().iter();
    all.filter(|it| it["comment"] == text)
        .map(|it| it["verdict"].as_str().unwrap().to_owned())
        .collect()
}

/// Each round lets one more commit succeed, until the decision does. With `restarts`, the node then starts
/// again, and otherwise its stores recover.
fn interrupt_everywhere(splits: &str, decision: (&str, &[&str]), restarts: bool) {
    let home = Home::new();
    let mut node = Embedded::start(&home);
    let admin = node.node.admin_key().unwrap().secret.clone();
    let cli = node.cli(&admin);
    for line in ["mkdir -p /p/sub", splits] {
        ok(&cli, line);
    }
    enable(&cli, "/.nexus/workflows/note.yaml", WORKFLOW);
    let agent = ok(&cli, "keys create coder --agent --rights propose");
    let id = agent.split('-').nth(1).unwrap();
    for path in FILES {
        node.http(&admin).write(path, "old").ok();
    }
    let (mut events, mut recovered) = (String::new(), 0);
    for round in 0.. {
        let text = format!("round{round}");
        for path in FILES {
            node.http(&agent).write(path, text.as_str()).ok();
        }
        ok(&node.cli(&agent), &format!("proposals submit {text}"));
        node.commits_left.store(round, Ordering::SeqCst);
        let is_done = decide(&node.http(&admin), decision, id, &text);
        if restarts {
            node.stop();
            node = Embedded::start(&home);
        }
        node.commits_left.store(i64::MAX, Ordering::SeqCst);

        // A rejection that is finished now must not drop this.
        node.http(&agent).write("/later", text.as_str()).ok();
        let found = verdicts(&node.http(&agent), &text);
        assert_eq!(node.http(&agent).read("/later").ok().text(), text);
        let (shared, own) = (node.has(&admin, &text), node.has(&agent, &text));
        let expected = match (shared, own) {
            ([false, false, false], [true, true, true]) => None,
            ([false, false, false], [false, false, false]) => Some("rejected"),
            ([true, true, true], [true, true, true]) => Some("accepted"),
            (_, [true, true, true]) => Some("partly_accepted"),
            _ => panic!("{text}: {shared:?} {own:?}"),
        };
        assert_eq!(found, Vec::from_iter(expected), "{text}");
        if let Some(verdict) = expected {
            events = format!("{events}{verdict} ");
            recovered += usize::from(!is_done);
            until(&node.cli(&admin), "cat /seen", |seen| seen == events);
        }
        if is_done {
            assert!(expected.is_some() && recovered > 0, "{events}");
            break;
        }
    }
    node.stop();
}

#[test]
fn an_acceptance_gets_its_verdict_once_if_it_has_merged() {
    interrupt_everywhere("sync", ("accept", &[]), true);
}

#[test]
fn an_acceptance_in_two_zones_says_whether_both_have_merged() {
    interrupt_everywhere("zones split /p/sub", ("accept", &[]), true);
}

#[test]
fn a_partial_acceptance_gets_its_verdict_from_either_zone() {
    for only in ["/p/f", "/p/sub"] {
        interrupt_everywhere("zones split /p/sub", ("accept", &[only]), false);
    }
}

#[test]
fn a_rejection_that_has_begun_is_finished_and_drops_no_later_change() {
    for restarts in [true, false] {
        interrupt_everywhere("zones split /p/sub", ("reject", &[]), restarts);
    }
}
