//! Calls running nodes: zone mounts, undo across zones, work queues, peers and sites.

use nexus_api::{
    Batch, CancelTask, CompleteTask, Consistency, CreateZone, FailTask, GetZoneStatus, HeartbeatTask, JoinReplica,
    ListConflicts, ListPeers, ListTasks, MountUndo, NextTask, ReplicationLevel, RetryTask, Role, SetConsistency,
    ShareReplica, ShareZone, SplitZone, SubmitTask, Undo, WaitForReplication, ZoneMount, ask,
};
use nexus_client::{BatchStep, Changed, Client, Federation, Kind, ReadOptions, Result, Task, TaskState, WriteOptions};
use serde_json::json;

pub async fn read(client: &Client, path: &str) -> Result<String> {
    Ok(String::from_utf8(client.read(path, ReadOptions::default()).await?.bytes.to_vec()).unwrap())
}

pub async fn write(client: &Client, path: &str, text: &'static str) -> Result<Changed> {
    client.write(path, text.into(), WriteOptions { parents: true, ..WriteOptions::default() }).await
}

fn write_step(path: &str, text: &'static str) -> BatchStep {
    BatchStep::Write { path: path.into(), content: text.into(), options: WriteOptions::default() }
}

pub async fn mounts(client: &Client) -> Result<()> {
    client.call(ask!(CreateZone { name: "eng".into(), at: Some("/eng".into()) })).await?;
    client.call(ask!(CreateZone { name: "design".into(), storage_quota: Some(1 << 30) })).await?;
    write(&client.in_zone("design")?, "/public/logo.md", "blue").await?;

    let federation: Federation<'_> = client.federation();
    let mount: ZoneMount = federation.mount("design:/public", "/design", true).await?;
    assert!(mount.read_only && mount.problem.is_none());
    assert_eq!(read(client, "/design/logo.md").await?, "blue");
    assert_eq!(write(client, "/design/logo.md", "red").await.unwrap_err().kind(), Kind::PermissionDenied);
    assert_eq!(federation.unmount("/design").await?.path, "/design");

    write(client, "/sales/leads.md", "Acme").await?;
    let split = client.call(ask!(SplitZone { path: "/sales".into(), name: Some("sales".into()) })).await?;
    assert_eq!((split.mount.path.as_str(), split.entries), ("/sales", 1));
    assert_eq!(read(&client.in_zone("sales")?, "/leads.md").await?, "Acme");
    let mounts = federation.mounts().await?;
    assert_eq!(mounts.len(), 2);
    let sales = mounts.iter().find(|mount| mount.path == "/sales").unwrap();
    assert_eq!(read(&client.through_mount(sales.via[0]), "/leads.md").await?, "Acme");
    Ok(())
}

pub async fn undo_across_zones(client: &Client) -> Result<()> {
    let agent = client.acting_for(Some("launch"), None);
    let steps = vec![write_step("/eng/plan.md", "ship"), write_step("/sales/leads.md", "nobody")];
    assert_eq!(agent.call(ask!(Batch { steps })).await?.changes.len(), 2);
    assert_eq!(read(&client.in_zone("eng")?, "/plan.md").await?, "ship");

    let mounts: Vec<MountUndo> = client.call(ask!(Undo { session: Some("launch".into()) })).await?.mounts;
    assert!(["/eng", "/sales"].iter().all(|path| mounts.iter().any(|mount| mount.path == *path)));
    assert_eq!(read(client, "/sales/leads.md").await?, "Acme");
    assert_eq!(read(client, "/eng/plan.md").await.unwrap_err().kind(), Kind::NotFound);
    Ok(())
}

pub async fn tasks(client: &Client) -> Result<()> {
    let queue = || "/eng/jobs".to_owned();
    write(client, "/eng/jobs/README.md", "Summaries").await?;
    let submit = ask!(SubmitTask { queue: queue(), payload: json!({"page": 1}), capabilities: vec!["english".into()] });
    let id = client.call(submit.clone()).await?.id;
    assert!(client.next_task(ask!(NextTask { queue: queue() })).await?.is_none());

    let next = ask!(NextTask { queue: queue(), capabilities: vec!["english".into()] });
    let task: Task = client.next_task(next.clone()).await?.expect("a task is waiting");
    assert_eq!((&task.id, &task.payload, task.attempts), (&id, &json!({"page": 1}), 1));
    let fail =
        ask!(FailTask { queue: queue(), id: id.clone(), token: task.token, error: "no model".into(), permanent: true });
    assert_eq!(client.call(fail).await?.state, TaskState::Failed);
    let heartbeat = ask!(HeartbeatTask { queue: queue(), id: id.clone(), token: task.token });
    assert_eq!(client.call(heartbeat).await.unwrap_err().kind(), Kind::Conflict);
    client.call(ask!(RetryTask { queue: queue(), id: id.clone() })).await?;

    let task = client.next_task(next).await?.expect("the task was retried");
    let steps = vec![write_step("/eng/jobs/1.md", "summary")];
    let complete = ask!(CompleteTask { queue: queue(), id, token: task.token, result: Some(json!(7)), steps });
    tokio::select! {
        completed = client.call(complete) => assert_eq!(completed?.task.result, Some(json!(7))),
        lost = client.keep_task(&task) => return Err(lost),
    }
    assert_eq!(read(client, "/eng/jobs/1.md").await?, "summary");

    let id = client.call(submit).await?.id;
    client.call(ask!(CancelTask { queue: queue(), id })).await?;
    let page = client.call(ask!(ListTasks { queue: queue() })).await?;
    assert_eq!((page.queue.done, page.queue.cancelled, page.tasks.len()), (1, 1, 2));
    Ok(())
}

pub async fn peers(office: &Client, url: &str, partner: &Client) -> Result<()> {
    write(office, "/specs/api.md", "draft").await?;
    let share =
        ask!(ShareZone { path: "/specs".into(), peer: Some("acme".into()), role: Role::Editor, url: Some(url.into()) });
    let invitation = office.federation().share(share).await?.invitation;
    assert_eq!(partner.federation().join(&invitation, "/theirs", "office").await?.path, "/theirs");
    write(partner, "/theirs/api.md", "reviewed").await?;
    assert_eq!(read(office, "/specs/api.md").await?, "reviewed");
    assert_eq!(partner.call(ListPeers::default()).await?[0].name, "office");
    assert!(!office.federation().unshare("/specs").await?.is_empty());
    assert!(read(partner, "/theirs/api.md").await.is_err());
    Ok(())
}

pub async fn sites(office: &Client, office_url: &str, laptop: &Client, laptop_url: &str) -> Result<()> {
    office.call(ask!(CreateZone { name: "wiki".into(), at: Some("/wiki".into()) })).await?;
    office.call(ask!(SetConsistency { zone: "wiki".into(), mode: Consistency::Eventual })).await?;
    let share =
        ask!(ShareReplica { path: "/wiki".into(), known_as: Some("office".into()), url: Some(office_url.into()) });
    let invitation = office.call(share).await?.invitation;
    let (path, known_as) = (Some("/wiki".into()), Some("laptop".into()));
    laptop.call(ask!(JoinReplica { invitation, path, known_as, url: Some(laptop_url.into()) })).await?;

    let revision = write(laptop, "/wiki/home.md", "welcome").await?.revision;
    let wait = ask!(WaitForReplication { path: "/wiki".into(), level: ReplicationLevel::All, wait_ms: Some(60_000) });
    assert_eq!(laptop.call(wait).await?.reached, 2);
    assert_eq!(laptop.replication("/wiki", revision).await?.level, ReplicationLevel::All);
    assert_eq!(read(office, "/wiki/home.md").await?, "welcome");
    let status = office.call(ask!(GetZoneStatus { zone: "wiki".into() })).await?;
    assert_eq!(status.mode, Consistency::Eventual);
    assert!(status.copies.iter().any(|copy| copy.name == "laptop" && !copy.here));
    assert!(office.call(ask!(ListConflicts { path: "/wiki".into() })).await?.conflicts.is_empty());
    Ok(())
}
