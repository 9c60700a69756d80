//! Tests that the records of workflows and webhooks stay small in a small zone, and that a busy
//! workflow holds up no other.

use nexus_api::{CreateWebhook, Quota, ReplayWebhook, RunState, RunWorkflow, ask};

use crate::world::{Lasting, World, answer, assert_says, pass};

/// The space for each kind of records in a zone of 1 MiB.
const SHARE: usize = 128 << 10;

async fn small_zone() -> World {
    let quota = Some(Quota {
        bytes: Some(1 << 20),
        ..Quota::default()
    });
    Lasting {
        quota,
        ..Lasting::new()
    }
    .open()
    .await
}

async fn assert_within_share(world: &World) {
    let entries = world.zone.journal().all("").await.unwrap();
    let bytes: usize = entries
        .iter()
        .map(|(name, value)| name.len() + value.len())
        .sum();
    assert!(bytes <= SHARE, "{bytes} bytes of records");
}

/// The records of a busy workflow stay within a share of the quota, and displace no others.
#[tokio::test(start_paused = true)]
async fn a_busy_workflow_purges_its_own_records() {
    let mut world = small_zone().await;
    world
        .outside()
        .answers(|_| answer(200, &"x".repeat(20_000)));
    world
        .enable(
            "busy",
            "on: {manual: true}\nsteps: [{http: {url: 'http://a/'}}]",
        )
        .await;
    world
        .enable(
            "rare",
            "on: {manual: true}\nsteps: [{write: {path: a, content: x}}]",
        )
        .await;
    world.run("rare").await;
    for _ in 0..2 {
        // Every caller gets its result, although only a few records fit.
        for run in futures::future::join_all((0..20).map(|_| world.run("busy"))).await {
            assert_eq!((run.state, run.steps.len()), (RunState::Succeeded, 1));
        }
        pass(2).await;
        assert_within_share(&world).await;
        assert_eq!(world.runs().await[0].id, 1);
        world = world.stop().await.open().await;
    }
}

/// Changes wait for a workflow that has no room, while other workflows go on. Each change starts it
/// exactly once, also across restarts, and its own changes never do, even if their records are gone.
#[tokio::test(start_paused = true)]
async fn a_full_workflow_blocks_no_other_and_loses_no_change() {
    let mut world = small_zone().await;
    world.outside().answers(|_| None);
    let slow = "
on: {files: in}
concurrency: {policy: queue}
steps:
  - {timeout: 1s, continue_on_error: true, http: {url: 'http://a/'}}
  - write: {path: in/log, append: true, content: '{{ event.name }} '}";
    world.enable("slow", slow).await;
    world
        .enable(
            "quick",
            "on: {files: other}\nsteps: [{write: {path: done, content: x}}]",
        )
        .await;
    for number in 0..400 {
        world.write(&format!("/in/{number}"), "").await;
    }
    world.write("/other", "").await;
    pass(1).await;
    assert_eq!(world.read("/done").await, "x");
    assert_within_share(&world).await;
    for _ in 0..5 {
        world = world.stop().await.open().await;
        pass(90).await;
    }
    world.write("/in/400", "").await;
    pass(2).await;
    let all: Vec<_> = (0..=400).map(|number| format!("{number} ")).collect();
    assert_eq!(world.read("/in/log").await, all.concat());
    assert_within_share(&world).await;
}

/// A caller who starts executions until it is refused leaves room for other callers.
#[tokio::test(start_paused = true)]
async fn one_caller_cannot_take_all_open_executions() {
    let world = small_zone().await;
    world.outside().answers(|_| None);
    world
        .enable(
            "w",
            "on: {manual: true}\nsteps: [{timeout: 1h, http: {url: 'http://a/'}}]",
        )
        .await;
    let (greedy, workflows) = (world.user("greedy", "/").await, &world.automation.workflows);
    let start = || {
        workflows.run(
            &greedy,
            ask!(RunWorkflow {
                workflow: "w".into()
            }),
        )
    };
    futures::future::join_all((0..200).map(|_| start())).await;
    assert_says(start().await, "too many unfinished executions");
    for _ in 0..10 {
        world.start(RunWorkflow::default(), "w").await;
    }
    assert_within_share(&world).await;
}

/// The deliveries of webhooks stay within a share of the quota, and no event is lost for that.
#[tokio::test(start_paused = true)]
async fn events_wait_in_the_log_when_deliveries_fill_their_share() {
    let world = small_zone().await;
    let webhooks = &world.automation.webhooks;
    let new = ask!(CreateWebhook {
        name: "w".into(),
        url: "http://a/".into(),
        kinds: vec!["file_write".into()]
    });
    webhooks.create(&world.admin, new).await.unwrap();
    world.outside().answers(|_| answer(500, "down"));
    for number in 0..300 {
        world.write(&format!("/{number}"), "").await;
    }
    pass(10).await;
    assert_within_share(&world).await;
    world.outside().answers(|_| answer(200, ""));
    world.outside().heard.lock().clear();
    let replay = ask!(ReplayWebhook {
        name: "w".into(),
        dead: true
    });
    webhooks.replay(&world.admin, replay).await.unwrap();
    pass(10).await;
    assert_eq!(world.outside().heard.lock().len(), 300);
    assert_within_share(&world).await;
}
