use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{HookCall, Plugin, PluginEngine, PluginFiles, Verdict};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::Engine;
use crate::config::{ANSWER_BYTES_MAX, CALLS_MAX, CALLS_OF_ONE_PLUGIN_MAX};

const GUARD: &str = include_str!("../samples/guard.wat");
/// The instruction that the sample plugin executes when the content is `trap`.
const TRAP: &str = "(unreachable)";
const MAIN: &str = "(func $answer";

struct Files;

#[async_trait]
impl PluginFiles for Files {
    async fn read(&self, path: &str) -> Result<Bytes> {
        tokio::task::yield_now().await;
        match path {
            "/a.txt" => Ok("grüß dich".into()),
            "/large" => Ok(vec![b'a'; ANSWER_BYTES_MAX + 1].into()),
            _ => Err(Error::not_found("there is no such file")),
        }
    }
}

/// Loads the sample plugin with the given text replacements.
async fn changed(engine: &Engine, changes: &[(&str, &str)]) -> Result<Arc<dyn Plugin>> {
    let mut text = GUARD.to_owned();
    for (old, new) in changes {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    engine.load(text.into()).await
}

async fn guard(changes: &[(&str, &str)]) -> Arc<dyn Plugin> {
    changed(&Engine::new().unwrap(), changes).await.unwrap()
}

async fn write(plugin: &Arc<dyn Plugin>, content: impl Into<Bytes>) -> Result<Verdict> {
    let content: Bytes = content.into();
    let call = HookCall {
        before: true,
        action: "write",
        path: "/a.txt".into(),
        old_path: None,
        actor: "user:ada".into(),
        size: content.len() as u64,
        content: (!content.is_empty()).then_some(content),
    };
    plugin.hook(&call, Arc::new(Files)).await
}

async fn run(plugin: &Arc<dyn Plugin>, name: &str, path: &str) -> Result<String> {
    plugin.command(name, &[path.into()], Arc::new(Files)).await
}

#[track_caller]
fn assert_fails<T>(result: Result<T>, kind: Kind, says: &str) {
    let error = result.err().expect(says);
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains(says), "{error}");
}

#[tokio::test]
async fn a_hook_allows_refuses_and_rewrites() {
    let plugin = guard(&[]).await;
    for (content, verdict) in [
        ("", Verdict::Allow),
        ("SECRE", Verdict::Allow),
        ("loops", Verdict::Allow),
        ("SECRET plan", Verdict::Refuse("no secrets here".into())),
        ("shout a-z, é", Verdict::Rewrite("SHOUT A-Z, é".into())),
    ] {
        assert_eq!(write(&plugin, content).await.unwrap(), verdict);
    }
    let long = write(&plugin, "shout".repeat(1 << 20)).await.unwrap();
    assert!(long == Verdict::Rewrite("SHOUT".repeat(1 << 20).into()));
}

#[tokio::test]
async fn a_command_reads_files_and_refuses_in_its_own_words() {
    let plugin = guard(&[]).await;
    assert_eq!(run(&plugin, "cat", "/a.txt").await.unwrap(), "grüß dich");
    let missing = run(&plugin, "cat", "/b.txt").await;
    assert_fails(missing, Kind::InvalidArgument, "no such file");
    let error = run(&plugin, "dog", "/a.txt").await.unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument);
    assert_eq!(error.message(), "the only command is: cat PATH");
}

#[tokio::test]
async fn a_trap_or_too_much_memory_fails_that_call_only() {
    let plugin = guard(&[]).await;
    for (content, says) in [("trap", "unreachable"), ("grow", "growing memory")] {
        assert_fails(write(&plugin, content).await, Kind::Unavailable, says);
        assert_eq!(write(&plugin, "hello").await.unwrap(), Verdict::Allow);
    }
}

#[tokio::test]
async fn answers_and_reasons_are_bounded() {
    let reason = "(i32.const 64) (i32.const 15)";
    let plugin = guard(&[(reason, "(i32.const 64) (i32.const 5000)")]).await;
    let large = run(&plugin, "cat", "/large").await;
    assert_fails(large, Kind::Unavailable, "fuel");
    let verdict = write(&plugin, "SECRET").await.unwrap();
    assert!(matches!(verdict, Verdict::Refuse(reason) if reason.len() == 1000));
}

#[tokio::test]
async fn stacks_and_tables_are_bounded() {
    let more = "(table 1 funcref) (func $deep (call $deep)) (func $answer";
    let grow = "(drop (table.grow (ref.null func) (i32.const 1000000)))";
    for (code, says) in [("(call $deep)", "stack"), (grow, "growing table")] {
        let plugin = guard(&[(MAIN, more), (TRAP, code)]).await;
        assert_fails(write(&plugin, "trap").await, Kind::Unavailable, says);
    }
}

#[tokio::test]
async fn an_unknown_import_traps_when_it_is_called() {
    let plugin = guard(&[(r#"(import "read""#, r#"(import "dial""#)]).await;
    assert_eq!(write(&plugin, "hello").await.unwrap(), Verdict::Allow);
    let called = run(&plugin, "cat", "/a.txt").await;
    assert_fails(called, Kind::Unavailable, "unknown import: `dial`");
}

#[tokio::test]
async fn a_call_sees_nothing_of_the_one_before() {
    let mark = "(if (i32.load (i32.const 900)) (then (unreachable))) \
                (i32.store (i32.const 900) (i32.const 1))";
    let plugin = guard(&[(TRAP, mark)]).await;
    for _ in 0..3 {
        assert_eq!(write(&plugin, "trap").await.unwrap(), Verdict::Allow);
    }
}

/// On one thread, and more often than the pool has places.
#[tokio::test]
async fn an_endless_loop_yields_and_ends_when_it_is_dropped() {
    let at_start = "(func $spin (loop $again (br $again))) (start $spin) (func $answer";
    let engine = Engine::new().unwrap();
    let plugin = changed(&engine, &[]).await.unwrap();
    let never_starts = changed(&engine, &[(MAIN, at_start)]).await.unwrap();
    for looping in [&plugin, &never_starts] {
        for _ in 0..=CALLS_MAX {
            tokio::select! {
                biased;
                _ = write(looping, "loop") => panic!("the loop has ended"),
                verdict = write(&plugin, "hello") => assert_eq!(verdict.unwrap(), Verdict::Allow),
            }
        }
    }
}

/// Files that are read only when the test lets them be.
struct Gate {
    waiting: Semaphore,
    open: Semaphore,
}

#[async_trait]
impl PluginFiles for Gate {
    async fn read(&self, _: &str) -> Result<Bytes> {
        self.waiting.add_permits(1);
        drop(self.open.acquire().await);
        Ok("through".into())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_beyond_the_limit_wait_and_one_plugin_cannot_take_all_turns() {
    let engine = Engine::new().unwrap();
    let gate = Arc::new(Gate {
        waiting: Semaphore::new(0),
        open: Semaphore::new(0),
    });
    let mut calls = JoinSet::new();
    for others in 0..=CALLS_MAX / CALLS_OF_ONE_PLUGIN_MAX {
        let plugin = changed(&engine, &[]).await.unwrap();
        for _ in 0..CALLS_MAX {
            let (plugin, gate) = (plugin.clone(), gate.clone());
            calls.spawn(async move { plugin.command("cat", &["/a".into()], gate).await });
        }
        if others * CALLS_OF_ONE_PLUGIN_MAX < CALLS_MAX {
            let begun = gate.waiting.acquire_many(CALLS_OF_ONE_PLUGIN_MAX).await;
            begun.unwrap().forget();
        }
        assert_eq!(gate.waiting.available_permits(), 0);
    }
    gate.open.add_permits(1);
    for answer in calls.join_all().await {
        assert_eq!(answer.unwrap(), "through");
    }
}

#[tokio::test]
async fn what_is_not_of_the_world_is_refused_when_it_is_loaded() {
    let engine = Engine::new().unwrap();
    for bytes in ["", "hello", "\0asm\x01\0\0\0", "(module)", "(component)"] {
        let loaded = engine.load(bytes.into()).await;
        assert_fails(loaded, Kind::InvalidArgument, "invalid plugin");
    }
    // An empty component in binary is read, and lacks only the exports.
    let binary = engine.load("\0asm\x0d\0\x01\0".into()).await;
    assert_fails(binary, Kind::InvalidArgument, "no export");
    let memory = r#"(memory (export "memory") 1)"#;
    let second = "(core instance (instantiate $heap)) (core module $main";
    for (change, says) in [
        ((r#""size" u64"#, r#""size" s64"#), "type-checking"),
        ((memory, r#"(memory (export "memory") 1025)"#), "exceeds"),
        (("(core module $main", second), "exceeds"),
        ((MAIN, "(table 1000000 funcref) (func $answer"), "exceeds"),
    ] {
        let loaded = changed(&engine, &[change]).await;
        assert_fails(loaded, Kind::InvalidArgument, says);
    }
}
