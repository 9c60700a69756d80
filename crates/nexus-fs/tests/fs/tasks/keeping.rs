//! Tests who can reach the tasks of a queue, and how long they are kept.

use nexus_api::{ClearQueue, ListQueues, ListTasks, SetQuota, ShareQueue, TaskQueue};
use nexus_fs::{RemoveOptions, UndoOptions, UndoWhat};
use nexus_kernel::Kind::{LimitExceeded, NotFound, PermissionDenied};

use super::*;

const DAY: Duration = Duration::from_hours(24);

async fn queues(by: &Session) -> Vec<TaskQueue> {
    by.list_queues(ListQueues::default()).await.unwrap().queues
}

async fn has_rows(zone: &Zone) -> bool {
    let rows = zone.settings().list("work/", None, 9).await.unwrap();
    rows.iter()
        .any(|row| row.name != "work/bytes" || row.value[..] != [0; 8])
}

/// A submitter cannot take tasks or see those of others, and a worker gets tasks only from submitters.
#[tokio::test(start_paused = true)]
async fn each_role_in_a_queue_allows_only_its_part() {
    let (zone, me) = &open(&memory_stores()).await;
    let [ann, bob, worker, eve] =
        &["ann", "bob", "worker", "eve"].map(|it| caller(zone, it, Rights::ReadWrite));
    let share = |workers| in_queue!(ShareQueue, submitters: words("agent:ann agent:bob"), workers: words(workers));
    me.share_queue(share("agent:worker")).await.unwrap();
    let id = &submit(ann, [task("secret", "", 0, 0)]).await[0];
    for who in [eve, worker, &caller(zone, "ann", Rights::ReadOnly)] {
        assert_eq!(
            kind(who.submit_task(task(1, "", 0, 0)).await),
            PermissionDenied
        );
        assert_eq!(
            kind(who.cancel_task(in_queue!(CancelTask, id: id.clone())).await),
            PermissionDenied
        );
    }
    for who in [eve, ann, &caller(zone, "worker", Rights::ReadOnly)] {
        assert_eq!(
            kind(who.next_task(in_queue!(NextTask)).await),
            PermissionDenied
        );
    }
    for who in [eve, ann, worker] {
        assert_eq!(
            kind(who.share_queue(share("everyone")).await),
            PermissionDenied
        );
        assert_eq!(
            kind(who.clear_queue(in_queue!(ClearQueue)).await),
            PermissionDenied
        );
    }
    assert_eq!(
        (kind(get(eve, id).await), queues(eve).await),
        (PermissionDenied, vec![])
    );
    assert_eq!(kind(get(bob, id).await), NotFound);
    assert_eq!(
        kind(bob.cancel_task(in_queue!(CancelTask, id: id.clone())).await),
        NotFound
    );
    assert_eq!(
        kind(bob.retry_task(in_queue!(RetryTask, id: id.clone())).await),
        NotFound
    );
    assert_eq!(drain(worker, "").await, "secret");

    submit(bob, vec![task("b", "rare", 0, 0); 300]).await;
    for (who, state, count) in [
        (ann, None, 1),
        (bob, None, 300),
        (worker, None, 301),
        (me, Some(Waiting), 300),
    ] {
        let (mut request, mut listed) = (in_queue!(ListTasks, state), 0);
        while listed == 0 || request.cursor.is_some() {
            let page = who.list_tasks(request.clone()).await.unwrap();
            assert!(!page.tasks.is_empty());
            (listed, request.cursor) = (listed + page.tasks.len(), page.next);
        }
        assert_eq!(listed, count);
    }
    let (waited, _) = tokio::join!(
        worker.next_task(in_queue!(NextTask, wait_ms: 60_000)),
        async {
            me.share_queue(share("")).await.unwrap();
            submit(ann, [task("secret", "", 0, 0)]).await
        }
    );
    assert_eq!(kind(waited), PermissionDenied);
}

/// Ended tasks are purged by size and by age, oldest first. Waiting tasks never are.
#[tokio::test(start_paused = true)]
async fn ended_tasks_are_purged_by_size_and_age() {
    let (zone, me) = &open(&memory_stores()).await;
    let quota = ask!(SetQuota {
        path: "/".into(),
        bytes: Some(1 << 20)
    });
    zone.session(Context::system())
        .set_quota(quota)
        .await
        .unwrap();
    let large = task("x".repeat(60_000), "", 0, 0);
    let ids = submit(me, vec![large.clone(); 17]).await;
    assert_eq!(kind(me.submit_task(large).await), LimitExceeded);
    for _ in 0..15 {
        complete(me, &take(me, "", 0).await.unwrap(), "")
            .await
            .unwrap();
        sleep(Duration::from_secs(1)).await;
    }
    get(me, &ids[0]).await.unwrap();
    sleep(30 * MINUTE).await;
    assert_eq!(kind(get(me, &ids[10]).await), NotFound);
    let Task { id, token, .. } = take(me, "", 0).await.unwrap();
    me.fail_task(in_queue!(FailTask, id, token, permanent: true))
        .await
        .unwrap();
    for (days, counts) in [(6, (1, 4, 1)), (2, (1, 0, 1)), (23, (1, 0, 0))] {
        pass(days).await;
        let queue = &queues(me).await[0];
        assert_eq!((queue.waiting, queue.done, queue.failed), counts);
    }
}

/// Jumps ahead, and lets retention run.
async fn pass(days: u32) {
    tokio::time::advance(days * DAY).await;
    sleep(11 * MINUTE).await;
}

/// Undoing the deletion of a directory brings back its queue, and erasing it leaves no task.
#[tokio::test(start_paused = true)]
async fn a_queue_goes_and_returns_with_its_directory() {
    for erases in [true, false] {
        let (zone, me) = &open(&memory_stores()).await;
        let system = zone.session(Context::system());
        submit(me, vec![task("a", "", 0, 0); 200]).await;
        assert_eq!(kind(system.check_split("/q").await), Kind::Conflict);
        let remove = || me.remove("/q", RemoveOptions::default());
        let from = remove().await.unwrap().revision;
        pass(0).await;
        assert_eq!(queues(me).await, []);
        system
            .undo(UndoOptions::new(UndoWhat::Range { from, to: from }))
            .await
            .unwrap();
        pass(8).await;
        take(me, "", 0).await.unwrap();
        remove().await.unwrap();
        pass(0).await;
        assert!(has_rows(zone).await);
        match erases {
            true => {
                for dry_run in [true, false] {
                    let erasure = system.erase_tree("/q", dry_run).await.unwrap();
                    assert_eq!(erasure.report.tasks, 200);
                }
            }
            false => pass(8).await,
        }
        assert!(!has_rows(zone).await);
    }
}

#[tokio::test(start_paused = true)]
async fn the_kinds_of_waiting_task_are_limited_for_each_submitter() {
    let (zone, me) = &open(&memory_stores()).await;
    let kinds = |name: String| (0..200).map(move |n| task(0, &format!("{name}-{n}"), 0, 0));
    let one_more = async |name: &str| {
        caller(zone, name, Rights::Admin)
            .submit_task(task(0, "new", 0, 0))
            .await
    };
    for name in ["a", "b", "c", "d", "e"] {
        submit(&caller(zone, name, Rights::Admin), kinds(name.into())).await;
        assert_eq!(kind(one_more(name).await), LimitExceeded);
    }
    assert_eq!(kind(one_more("f").await), LimitExceeded);
    zone.session(Context::system())
        .clear_queue(in_queue!(ClearQueue))
        .await
        .unwrap();
    for needs in 0..10 {
        submit(
            me,
            (0..1000).map(|priority| task(0, &needs.to_string(), priority, 1)),
        )
        .await;
    }
    assert_eq!(kind(one_more("creator").await), LimitExceeded);
    one_more("f").await.unwrap();
}
