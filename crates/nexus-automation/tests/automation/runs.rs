//! Tests when workflow executions start, and how they are ordered, retried, cancelled and pruned.

use nexus_api::RunState::{Cancelled, Failed, Queued, Refused, Running, Succeeded, Waiting};
use nexus_api::{RunWorkflow, StepState, ask};
use nexus_fs::At;
use nexus_service_api::Clock;
use serde_json::json;

use crate::world::{World, answer, assert_says, header, pass};

const HANGS: &str = "steps: [{timeout: 10s, continue_on_error: true, http: {url: 'http://a/'}}]";

fn logs(what: &str) -> String {
    format!("{{write: {{path: /log, append: true, content: '{what} '}}}}")
}

#[tokio::test(start_paused = true)]
async fn a_file_that_arrives_goes_through_the_steps() {
    let world = World::new().await;
    world.write("/p/inbox/before.txt", "x").await;
    let text = "
on: {files: {paths: inbox/*.txt, ignore: '**/draft*'}}
if: event.size > 0
steps:
  - tag: {add: [seen, 'by {{ event.actor }}']}
  - move: {to: done/}
  - {name: never, if: 'event.extension == \"pdf\"', tag: {add: pdf}}
  - write: {path: '{{ steps.move.path }}.note', content: \"{{ event.name }}\\n\"}";
    world
        .enable_as(&world.admin, "/p/.nexus/workflows/w.yml", text)
        .await
        .unwrap();
    for (path, text) in [
        ("/p/inbox/a.txt", "x"),
        ("/p/inbox/empty.txt", ""),
        ("/p/inbox/draft.txt", "x"),
        ("/inbox/b.txt", "x"),
    ] {
        world.write(path, text).await;
    }
    pass(1).await;
    assert_eq!(world.states().await, [Succeeded]);
    assert_eq!(world.read("/p/done/a.txt.note").await, "a.txt\n");
    assert_eq!(
        world.admin.tags("/p/done/a.txt", At::Latest).await.unwrap(),
        ["by user:admin", "seen"]
    );
    let run = world
        .automation
        .workflows
        .get(&world.admin, 1, 0)
        .await
        .unwrap();
    assert_eq!(
        (&*run.steps[2].name, run.steps[2].state),
        ("never", StepState::Skipped)
    );
}

#[tokio::test(start_paused = true)]
async fn runs_about_one_file_are_in_order() {
    let world = World::new().await;
    let mut asked = 0;
    world.outside().answers(move |_| {
        asked += 1;
        answer(if asked == 1 { 503 } else { 200 }, "")
    });
    world.enable("w", &format!("on: {{files: in}}\nsteps: [{{retry: {{attempts: 2}}, http: {{url: 'http://a/'}}}}, {}]", logs("{{ event.name }}{{ event.version }}"))).await;
    for path in ["/in/a", "/in/a", "/in/b"] {
        world
            .write(path, &world.admin.revision().await.unwrap().to_string())
            .await;
    }
    pass(5).await;
    assert_eq!(world.read("/log").await, "b1 a1 a2 ");
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_writes_in_a_burst_are_one_run() {
    let world = World::new().await;
    world
        .enable(
            "w",
            &format!(
                "on: {{files: {{paths: in, debounce: 2s}}}}\nsteps: [{}]",
                logs("{{ event.count }}")
            ),
        )
        .await;
    for number in 0..10_000 {
        world
            .write(&format!("/in/{}", number % 500), &number.to_string())
            .await;
        if number % 1_000 == 0 {
            pass(1).await;
        }
    }
    pass(1).await;
    assert_eq!(world.states().await, [Waiting]);
    let world = world.stop().await.open().await;
    pass(2).await;
    assert_eq!(
        (world.states().await, world.read("/log").await),
        (vec![Succeeded], "10000 ".into())
    );
}

#[tokio::test(start_paused = true)]
async fn each_file_settles_by_itself() {
    let world = World::new().await;
    world
        .enable(
            "w",
            &format!(
                "on: {{files: {{paths: in, settle: 3s}}}}\nsteps: [{}]",
                logs("{{ event.name }}{{ event.count }}")
            ),
        )
        .await;
    for (path, text) in [("/in/a", "1"), ("/in/b", "1"), ("/in/a", "2")] {
        world.write(path, text).await;
        pass(1).await;
    }
    pass(5).await;
    assert_eq!(world.read("/log").await, "b1 a2 ");
}

#[tokio::test(start_paused = true)]
async fn two_workflows_that_start_each_other_stop_at_the_limit_and_say_so() {
    let world = World::new().await;
    for (name, other) in [("ping", "pong"), ("pong", "ping")] {
        world.enable(name, &format!("on: {{files: {name}}}\nsteps: [{{write: {{path: {other}, content: '{{{{ run.id }}}}'}}}}]")).await;
    }
    world.write("/ping", "go").await;
    pass(5).await;
    let runs = world.runs().await;
    assert_eq!(
        world.states().await,
        [&[Succeeded; 8][..], &[Refused]].concat()
    );
    assert!(
        runs[8]
            .reason
            .as_ref()
            .unwrap()
            .contains("cycle: /.nexus/workflows/ping.yaml > /.nexus/workflows/pong.yaml >")
    );
}

#[tokio::test(start_paused = true)]
async fn its_own_changes_start_a_workflow_only_if_it_says_so() {
    for (own_changes, runs) in [(false, 1), (true, 9)] {
        let world = World::new().await;
        world
            .enable(
                "w",
                &format!(
                    "on: {{files: {{paths: log, own_changes: {own_changes}}}}}\nsteps: [{}]",
                    logs("x")
                ),
            )
            .await;
        world.write("/log", "").await;
        pass(5).await;
        assert_eq!(world.runs().await.len(), runs);
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_is_tried_again_with_the_same_key_and_longer_pauses() {
    let world = World::new().await;
    world.outside().answers(|_| answer(500, "broken"));
    let text = |attempts: u32| {
        format!(
            "on: {{manual: true}}\nsteps: [{}, {{retry: {{attempts: {attempts}, delay: 10s}}, http: {{url: 'http://a/'}}}}]",
            logs("first")
        )
    };
    world.enable("w", &text(4)).await;
    world
        .enable(
            "then",
            &format!("on: {{after: w}}\nsteps: [{}]", logs("then")),
        )
        .await;
    world
        .enable(
            "else",
            &format!(
                "on: {{after_failure: w}}\nsteps: [{}]",
                logs("else{{ event.run }}")
            ),
        )
        .await;
    let run = world.run("w").await;
    assert_eq!(
        (run.state, run.reason.unwrap().ends_with("500: broken")),
        (Failed, true)
    );
    let pauses = run
        .failures
        .windows(2)
        .map(|two| (two[1].time.0 - two[0].time.0) as f64 / 1e9);
    assert!(
        pauses
            .zip([10.0, 20.0, 40.0])
            .filter(|(pause, meant)| (pause / meant - 1.0).abs() < 0.11)
            .count()
            == 3
    );
    pass(1).await;
    world.outside().answers(|_| answer(200, ""));
    world.enable("w", &text(1)).await;
    world
        .automation
        .workflows
        .retry(&world.admin, run.id)
        .await
        .unwrap();
    pass(1).await;
    assert_eq!(world.read("/log").await, "first else1 then ");
    assert_says(
        world.automation.workflows.retry(&world.admin, run.id).await,
        "only a failed or cancelled execution",
    );
    let heard = world.outside().heard.lock();
    assert_eq!(
        heard
            .iter()
            .filter(|request| header(request, "idempotency-key")
                == header(&heard[0], "idempotency-key"))
            .count(),
        5
    );
}

#[tokio::test(start_paused = true)]
async fn a_group_queues_cancels_or_refuses() {
    let cases = [
        ("queue", [Running, Queued, Queued]),
        ("cancel", [Cancelled, Cancelled, Running]),
        ("refuse", [Running, Refused, Refused]),
    ];
    for (policy, states) in cases {
        let world = World::new().await;
        world.outside().answers(|_| None);
        world
            .enable(
                "w",
                &format!(
                    "on: {{manual: true}}\nconcurrency: {{group: g, policy: {policy}}}\n{HANGS}"
                ),
            )
            .await;
        for _ in 0..3 {
            world.start(RunWorkflow::default(), "w").await;
        }
        assert_eq!(world.states().await, states);
        let world = world.stop().await.open().await;
        pass(1).await;
        assert_eq!(world.states().await, states);
        pass(40).await;
        assert_eq!(
            world.states().await,
            states.map(|state| if [Running, Queued].contains(&state) {
                Succeeded
            } else {
                state
            })
        );
    }
}

#[tokio::test(start_paused = true)]
async fn steps_that_hang_hold_up_no_other_workflow_and_can_be_cancelled() {
    let world = World::new().await;
    world.outside().answers(|_| None);
    world
        .enable(
            "slow",
            "on: {files: in}\nsteps: [{timeout: 1h, http: {url: 'http://a/'}}]",
        )
        .await;
    world
        .enable(
            "quick",
            &format!("on: {{manual: true}}\nsteps: [{}]", logs("quick")),
        )
        .await;
    for number in 0..300 {
        world.write(&format!("/in/{number}"), "").await;
    }
    pass(1).await;
    assert_eq!(world.run("quick").await.state, Succeeded);
    assert_eq!(
        world
            .automation
            .workflows
            .cancel(&world.admin, 1)
            .await
            .unwrap()
            .state,
        Cancelled
    );
    world
        .automation
        .workflows
        .disable(&world.admin, "slow")
        .await
        .unwrap();
    pass(1).await;
    assert_eq!(world.states().await[..300], [Cancelled; 300]);
}

#[tokio::test(start_paused = true)]
async fn a_higher_priority_goes_first_unless_the_lower_has_waited_long() {
    let world = World::new().await;
    world
        .outside()
        .answers(|request| answer(200, "").filter(|_| !request.url.ends_with("hang")));
    world.enable("w", "on: {manual: true}\ninputs: {n: {}}\nsteps: [{timeout: 10m, http: {url: 'http://a/{{ inputs.n }}'}}]").await;
    let start = async |name: &str, priority| {
        world
            .start(
                ask!(RunWorkflow {
                    inputs: Some(json!({ "n": name })),
                    priority: Some(priority)
                }),
                "w",
            )
            .await
    };
    for _ in 0..64 {
        start("hang", 0).await;
    }
    start("old", 0).await;
    pass(200).await;
    for (name, priority) in [("low", -1), ("high", 3), ("urgent", 4)] {
        start(name, priority).await;
    }
    world
        .automation
        .workflows
        .cancel(&world.admin, 1)
        .await
        .unwrap();
    pass(1).await;
    let heard = world.outside().heard.lock();
    assert_eq!(
        heard[64..]
            .iter()
            .map(|request| &request.url[9..])
            .collect::<Vec<_>>(),
        ["urgent", "old", "high", "low"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_run_for_later_is_made_once_and_outlasts_a_restart() {
    let world = World::new().await;
    world
        .enable(
            "w",
            &format!("on: {{manual: true}}\nsteps: [{}]", logs("now")),
        )
        .await;
    let later = || {
        ask!(RunWorkflow {
            at: Some(world.lasting.clock.now().plus_nanos(60_000_000_000)),
            key: Some("k".into())
        })
    };
    let (one, other) = tokio::join!(world.start(later(), "w"), world.start(later(), "w"));
    assert_eq!((one.id, one.state), (other.id, Waiting));
    let again = later();
    let world = world.stop().await.open().await;
    assert_eq!(world.start(again, "w").await.id, one.id);
    pass(59).await;
    assert_eq!(world.read("/log").await, "");
    pass(2).await;
    assert_eq!(world.read("/log").await, "now ");
}

#[tokio::test(start_paused = true)]
async fn the_oldest_runs_are_forgotten() {
    let world = World::new().await;
    world
        .enable(
            "w",
            "on: {manual: true}\nif: 'false'\nsteps: [{tag: {add: a}}]",
        )
        .await;
    let first = || {
        ask!(RunWorkflow {
            key: Some("first".into())
        })
    };
    world.start(first(), "w").await;
    for _ in 0..102 {
        futures::future::join_all((0..100).map(|_| world.start(RunWorkflow::default(), "w"))).await;
    }
    assert_says(
        world.automation.workflows.get(&world.admin, 1, 0).await,
        "execution 1 does not exist",
    );
    assert_eq!(
        world
            .automation
            .workflows
            .get(&world.admin, 202, 0)
            .await
            .unwrap()
            .state,
        Refused
    );
    assert_eq!(world.start(first(), "w").await.id, 10_202);
}

#[tokio::test(start_paused = true)]
async fn a_file_settles_only_once_it_is_closed_and_still_there() {
    let world = World::new().await;
    world
        .enable(
            "w",
            &format!(
                "on: {{files: {{paths: in, settle: 1s}}}}\nsteps: [{}]",
                logs("{{ event.size }}")
            ),
        )
        .await;
    world.write("/in/slow", "").await;
    world.write("/in/gone", "").await;
    world
        .admin
        .remove("/in/gone", nexus_fs::RemoveOptions::default())
        .await
        .unwrap();
    let ino = world.admin.stat("/in/slow", At::Latest).await.unwrap().ino;
    let file = world
        .admin
        .open_handle(ino, nexus_fs::OpenMode::ReadWrite)
        .await
        .unwrap();
    pass(10).await;
    file.write(0, "whole".into()).await.unwrap();
    file.close().await.unwrap();
    pass(3).await;
    assert_eq!(
        (world.states().await, world.read("/log").await),
        (vec![Succeeded, Cancelled], "5 ".into())
    );
}

#[tokio::test(start_paused = true)]
async fn no_run_outlasts_the_disabling_of_its_workflow() {
    let world = World::new().await;
    let text = format!(
        "on: {{files: {{paths: in, settle: 1h}}}}\nsteps: [{}]",
        logs("x")
    );
    world.enable("w", &text).await;
    for number in 0..900 {
        world.write(&format!("/in/{number}"), "").await;
    }
    pass(1).await;
    world
        .automation
        .workflows
        .disable(&world.admin, "w")
        .await
        .unwrap();
    world.enable("w", &text).await;
    pass(1).await;
    assert_eq!(world.states().await, [Cancelled; 900]);
}
