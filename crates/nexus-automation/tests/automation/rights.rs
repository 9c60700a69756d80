//! Tests that a workflow has only the rights of the user who enabled it, and that its executions
//! reveal nothing that the viewer may not see.

use nexus_api::{
    EnableWorkflow, ListWorkflows, RunState, RunWorkflow, SetCredential, WorkflowState, ask,
};
use nexus_service_api::Context;

use crate::world::{World, answer, assert_says, header, pass, write};

const ANNS: &str = "/ann/.nexus/workflows/w.yaml";

async fn state(world: &World) -> WorkflowState {
    world
        .automation
        .workflows
        .list(&world.admin, ListWorkflows::default())
        .await
        .unwrap()[0]
        .state
}

#[tokio::test(start_paused = true)]
async fn it_hears_and_changes_only_what_its_owner_may_and_ends_with_the_key() {
    let world = World::new().await;
    let ann = world.user("ann", "/ann").await;
    world
        .enable_as(
            &ann,
            ANNS,
            "on: {files: '/*/in'}\nsteps: [{write: {path: /bob/stolen, content: x}}]",
        )
        .await
        .unwrap();
    world.write("/bob/in", "hidden").await;
    world.write("/ann/in", "seen").await;
    pass(1).await;
    let runs = world.runs().await;
    assert_eq!(
        (runs.len(), runs[0].state, runs[0].event["path"].as_str()),
        (1, RunState::Failed, Some("/ann/in"))
    );
    assert_eq!(world.read("/bob/stolen").await, "");
    world.revoke(&ann).await;
    world.write("/ann/in", "again").await;
    pass(1).await;
    assert_eq!(
        (world.runs().await.len(), state(&world).await),
        (1, WorkflowState::Halted)
    );
}

#[tokio::test(start_paused = true)]
async fn whoever_edits_the_file_does_not_get_those_rights() {
    let world = World::new().await;
    let ann = world.user("ann", "/ann").await;
    let text =
        |to: &str| format!("on: {{files: in}}\nsteps: [{{write: {{path: {to}, content: x}}}}]");
    world
        .enable_as(&world.admin, ANNS, &text("/meant"))
        .await
        .unwrap();
    let read = world
        .admin
        .stat(ANNS, nexus_fs::At::Latest)
        .await
        .unwrap()
        .etag
        .map(|etag| etag.to_string());
    write(&ann, ANNS, &text("/stolen")).await.unwrap();
    let world = world.stop().await.open().await;
    world.write("/ann/in", "").await;
    pass(1).await;
    assert_eq!(
        (world.read("/meant").await, world.read("/stolen").await),
        ("x".into(), String::new())
    );
    assert_eq!(state(&world).await, WorkflowState::Edited);
    let unread = ask!(EnableWorkflow {
        path: ANNS.into(),
        if_match: read
    });
    assert_says(
        world
            .automation
            .workflows
            .enable(&world.admin, unread)
            .await,
        "changed since you read it",
    );
    world
        .admin
        .remove(ANNS, nexus_fs::RemoveOptions::default())
        .await
        .unwrap();
    world.write("/ann/in", "more").await;
    pass(1).await;
    assert_eq!(
        (world.runs().await.len(), state(&world).await),
        (1, WorkflowState::Halted)
    );
}

#[tokio::test(start_paused = true)]
async fn who_starts_a_run_sees_its_outputs_and_not_its_steps() {
    let world = World::new().await;
    let (ann, bob) = (
        world.user("ann", "/ann").await,
        world.user("bob", "/bob").await,
    );
    world.outside().answers(|_| answer(200, "inner"));
    world.enable_as(&world.admin, ANNS, "on: {tool: true}\nsteps: [{http: {url: 'http://a/'}}]\noutputs: {status: '{{ steps.http.status }}'}").await.unwrap();
    let (workflows, ask) = (&world.automation.workflows, || {
        ask!(RunWorkflow {
            workflow: ANNS.into(),
            wait_ms: 1_000
        })
    });
    let run = workflows.run(&ann, ask()).await.unwrap();
    assert_eq!(
        (run.outputs["status"].as_u64(), run.steps.len()),
        (Some(200), 0)
    );
    world.outside().answers(|_| answer(500, "inner"));
    assert!(!format!("{:?}", workflows.run(&ann, ask()).await.unwrap()).contains("inner"));
    assert!(
        workflows.run(&bob, ask()).await.is_err() && workflows.disable(&bob, ANNS).await.is_err()
    );
    assert_says(
        workflows.get(&bob, run.id, 0).await,
        "execution 1 does not exist",
    );
    assert_says(
        workflows.cancel(&bob, run.id).await,
        "execution 1 does not exist",
    );
    assert_says(workflows.retry(&ann, 2).await, "start a new one");
    assert_eq!(
        (
            workflows.tools(&ann).await.len(),
            workflows.tools(&bob).await.len()
        ),
        (1, 0)
    );
    assert!(
        workflows
            .list(&bob, ListWorkflows::default())
            .await
            .unwrap()
            .is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn a_secret_is_sent_and_stored_nowhere() {
    let world = World::new().await;
    let secret = "s3/cr\"et-0123456789";
    world
        .vault
        .set(
            &Context::system(),
            ask!(SetCredential {
                name: "token".into(),
                secret: secret.into()
            }),
        )
        .await
        .unwrap();
    world.outside().answers(|request| {
        answer(
            if request.url.contains('?') { 400 } else { 200 },
            &format!("{} {}", request.url, header(request, "x")),
        )
    });
    let text = "
on: {manual: true}
secrets: token
steps:
  - http: {url: 'http://a/', headers: {x: '{{ secrets.token }}'}}
  - http: {url: 'http://a/?{{ secrets.token }}', headers: {x: '{{ secrets.token | tojson }}'}}";
    assert_says(
        world
            .enable_as(&world.user("ann", "/ann").await, ANNS, text)
            .await,
        "only an administrator can enable",
    );
    world.enable("w", text).await;
    let run = world.run("w").await;
    assert_eq!(header(&world.outside().heard.lock()[0], "x"), secret);
    assert_eq!(run.steps[0].output["body"], "http://a/ ***");
    assert!(run.reason.unwrap().ends_with("http://a/?*** \"***\""));
    let stored = world.zone.journal().all("").await.unwrap();
    assert!(
        stored
            .iter()
            .all(|(_, entry)| !String::from_utf8_lossy(entry).contains("0123456789"))
    );
}
