use std::pin::pin;

use futures::poll;
use nexus_kernel::Kind;
use tokio::time::advance;

use super::*;

fn client(request_id: &str) -> Context {
    let mut context = Context::system();
    context.request_id = Some(request_id.into());
    context
}

fn change(inos: &[u64]) -> Changed {
    Changed {
        inos: inos.to_vec(),
        entries: Vec::new(),
        moves_directory: false,
        permissions: false,
        parts: Vec::new(),
    }
}

/// Returns how long a commit waits.
async fn wait_of(leases: &DirectoryLeases, author: &Context, changed: &Changed) -> Duration {
    let began = Instant::now();
    leases.recall(author, changed).await;
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn every_commit_to_a_recalled_inode_waits_for_the_confirmation() {
    let (leases, holder, other) = (DirectoryLeases::default(), client("a"), client("b"));
    assert!(leases.cover(&holder, &[5, 6], &[1, 2]));
    let changed = change(&[5, 9]);
    let mut first = pin!(leases.recall(&other, &changed));
    let mut second = pin!(leases.recall(&other, &changed));
    assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
    let recall = leases.await_recall(&holder, 0).await.unwrap();
    assert_eq!((&recall.inos[..], recall.everything), (&[5][..], false));
    assert!(poll!(&mut first).is_pending());
    let mut confirming = pin!(leases.await_recall(&holder, recall.sequence));
    assert!(poll!(&mut confirming).is_pending());
    assert!(poll!(first).is_ready() && poll!(second).is_ready());
    assert_eq!(wait_of(&leases, &other, &changed).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_stalls_delays_one_commit_by_a_second() {
    let (leases, holder, other) = (DirectoryLeases::default(), client("a"), client("b"));
    leases.cover(&holder, &[5, 6], &[1, 2]);
    assert_eq!(
        wait_of(&leases, &other, &change(&[5])).await,
        RECALL_TIMEOUT
    );
    assert_eq!(
        wait_of(&leases, &other, &change(&[6])).await,
        Duration::ZERO
    );
    let ended = leases.await_recall(&holder, 0).await.unwrap_err();
    assert_eq!(
        (ended.kind(), ended.fact("leases")),
        (Kind::NotFound, Some("0"))
    );
    assert!(!leases.cover(&client("another id"), &[5], &[]));
    advance(10 * RECALL_TIMEOUT).await;
    assert!(leases.cover(&holder, &[5], &[]));
    let of_the_earlier_leases = 7;
    let recall = leases.await_recall(&holder, of_the_earlier_leases).await;
    assert!(recall.unwrap().everything);
}

/// A request that has waited for a holder's subtree lease must not wait for that holder again.
#[tokio::test(start_paused = true)]
async fn nobody_waits_for_a_holder_that_has_been_silent_for_a_second() {
    let (leases, holder, other) = (DirectoryLeases::default(), client("a"), client("b"));
    leases.cover(&holder, &[5, 6], &[1, 2]);
    advance(RECALL_TIMEOUT).await;
    assert_eq!(
        wait_of(&leases, &other, &change(&[5])).await,
        Duration::ZERO
    );
    assert_eq!(leases.await_recall(&holder, 0).await.unwrap().inos, [5]);
    assert_eq!(
        wait_of(&leases, &other, &change(&[6])).await,
        RECALL_TIMEOUT
    );
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_a_holder_that_has_released_its_leases_or_whose_term_is_over() {
    let (leases, holder, other) = (DirectoryLeases::default(), client("a"), client("b"));
    leases.cover(&holder, &[5], &[1, 2]);
    leases.release(&holder);
    assert!(leases.is_empty());

    leases.cover(&holder, &[5], &[1, 2]);
    advance(TERM / 2).await;
    leases.cover(&holder, &[6], &[1, 2]);
    advance(TERM / 2).await;
    assert_eq!(
        wait_of(&leases, &other, &change(&[5])).await,
        Duration::ZERO
    );
}

#[tokio::test(start_paused = true)]
async fn what_the_holder_adds_to_a_directory_is_covered_and_not_recalled() {
    let (leases, holder, other) = (DirectoryLeases::default(), client("a"), client("b"));
    leases.cover(&holder, &[5], &[1, 2]);
    let created = Changed {
        entries: vec![(5, 7), (4, 8)],
        ..change(&[4, 5, 7, 8])
    };
    assert_eq!(wait_of(&leases, &holder, &created).await, Duration::ZERO);
    assert_eq!(
        wait_of(&leases, &other, &change(&[8])).await,
        Duration::ZERO
    );
    assert_eq!(
        wait_of(&leases, &other, &change(&[7])).await,
        RECALL_TIMEOUT
    );
}

#[tokio::test(start_paused = true)]
async fn a_commit_of_a_holder_waits_for_the_recalls_of_earlier_commits() {
    let (leases, holder, other) = (DirectoryLeases::default(), client("a"), client("b"));
    leases.cover(&holder, &[5], &[1, 2]);
    let (earlier, changed) = (leases.begin_commit(&other), change(&[5]));
    let mut own = pin!(leases.recall(&holder, &changed));
    assert!(poll!(&mut own).is_pending());
    let mut theirs = pin!(leases.end_commit(earlier, &other, &changed));
    assert!(poll!(&mut theirs).is_pending() && poll!(&mut own).is_pending());
    let recall = leases.await_recall(&holder, 0).await.unwrap();
    let mut confirming = pin!(leases.await_recall(&holder, recall.sequence));
    assert!(poll!(&mut confirming).is_pending());
    assert!(poll!(own).is_ready() && poll!(theirs).is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_change_of_permissions_recalls_everything() {
    let (leases, holder, other) = (DirectoryLeases::default(), client("a"), client("b"));
    leases.cover(&holder, &[5], &[1, 2]);
    let changed = Changed {
        permissions: true,
        ..change(&[])
    };
    let mut commit = pin!(leases.recall(&other, &changed));
    assert!(poll!(&mut commit).is_pending());
    assert!(leases.await_recall(&holder, 0).await.unwrap().everything);
}

#[tokio::test(start_paused = true)]
async fn moving_a_directory_above_a_leased_one_recalls_everything() {
    let (leases, holder, other) = (DirectoryLeases::default(), client("a"), client("b"));
    leases.cover(&holder, &[5], &[1, 2]);
    let moved = |ino| Changed {
        moves_directory: true,
        ..change(&[ino])
    };
    assert_eq!(wait_of(&leases, &other, &moved(3)).await, Duration::ZERO);
    let moved = moved(2);
    assert!(poll!(pin!(leases.recall(&other, &moved))).is_pending());
    assert!(leases.await_recall(&holder, 0).await.unwrap().everything);
}
