//! Tests that an execution record is deleted on request, and when a file whose content it may hold
//! is erased.

use nexus_api::{RunWorkflow, ask};

use crate::world::{World, assert_says, pass};

async fn ids(world: &World) -> Vec<u64> {
    world.runs().await.iter().map(|run| run.id).collect()
}

#[tokio::test(start_paused = true)]
async fn a_run_that_has_ended_is_deleted_by_its_owner_and_leaves_nothing() {
    let world = World::new().await;
    let (ann, workflows) = (world.user("ann", "/").await, &world.automation.workflows);
    let text = "on: {manual: true}\nsteps: [{model: {instructions: a, input: rosebud}}]";
    world.enable("w", text).await;
    let once = ask!(RunWorkflow {
        workflow: "w".into(),
        key: Some("once".into()),
        wait_ms: 1_000
    });
    let run = workflows.run(&ann, once).await.unwrap();
    assert_says(
        workflows.delete(&ann, run.id).await,
        "only the user who enabled",
    );
    workflows.delete(&world.admin, run.id).await.unwrap();
    assert_says(
        workflows.delete(&world.admin, run.id).await,
        "execution 1 does not exist",
    );
    let left = world.zone.journal().all("workflows/").await.unwrap();
    assert_eq!((left.len(), &*left[0].0), (1, "progress"));

    let at = Some(world.admin.now().plus_nanos(3_600_000_000_000));
    let later = world.start(ask!(RunWorkflow { at }), "w").await;
    assert_says(
        workflows.delete(&world.admin, later.id).await,
        "cancel it first",
    );
    assert_eq!(ids(&world).await, [2]);
}

#[tokio::test(start_paused = true)]
async fn an_erasure_takes_the_runs_of_all_former_paths_and_those_that_came_after() {
    let world = World::new().await;
    let filing = "on: {files: in/*}\nsteps: [{move: {to: filed/}}, {write: {path: 'notes/{{ event.name }}', content: x}}]";
    world.enable("file", filing).await;
    let telling = "on: {after: file}\nsteps: [{http: {url: 'http://a/'}}]";
    world.enable("tell", telling).await;
    let waiting = "on: {files: {paths: filed/a, settle: 30m}}\nsteps: [{http: {url: 'http://a/'}}]";
    world.enable("wait", waiting).await;
    for path in ["/in/b", "/in/a"] {
        world.write(path, path).await;
        pass(1).await;
    }
    assert_eq!(ids(&world).await, [1, 2, 3, 4, 5]);

    for (dry_run, left) in [(true, 5), (false, 2)] {
        let mut erasure = world.admin.erase_tree("/filed/a", dry_run).await.unwrap();
        let erasing = world.automation.workflows.erase(&world.admin, &mut erasure);
        erasing.await.unwrap();
        assert_eq!(erasure.report.workflow_runs, [3, 4, 5]);
        assert_eq!(erasure.report.copies, ["/notes/a"]);
        assert_eq!(ids(&world).await.len(), left);
    }
}
