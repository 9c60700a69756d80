use std::pin::pin;

use futures::poll;
use tokio::time::advance;

use super::*;

fn client(request_id: &str) -> Context {
    let mut context = Context::system();
    context.request_id = Some(request_id.into());
    context
}

/// Returns how long a request waits.
async fn wait_of(leases: &SubtreeLeases, who: &Context, inos: Option<&[u64]>) -> Duration {
    let began = Instant::now();
    leases.recall(who, inos).await;
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn only_another_client_in_the_subtree_waits_for_the_release() {
    let (leases, holder, other) = (SubtreeLeases::default(), client("a"), client("b"));
    assert!(leases.grant(&holder, 5) && !leases.grant(&other, 5));
    assert_eq!(wait_of(&leases, &holder, None).await, Duration::ZERO);
    assert_eq!(
        wait_of(&leases, &other, Some(&[1, 6])).await,
        Duration::ZERO
    );
    assert!(!leases.await_recall(&holder).await);

    let mut request = pin!(leases.recall(&other, Some(&[1, 5, 9])));
    assert!(poll!(&mut request).is_pending());
    assert!(leases.await_recall(&holder).await);
    assert!(!leases.grant(&holder, 6));
    assert!(poll!(&mut request).is_pending());
    leases.release(&holder);
    assert!(poll!(request).is_ready());
    assert!(!leases.are_held_by_others(&other));
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_stalls_delays_others_once_and_is_then_banned() {
    let (leases, holder, other) = (SubtreeLeases::default(), client("a"), client("b"));
    leases.grant(&holder, 5);
    assert_eq!(wait_of(&leases, &other, None).await, RECALL_TIMEOUT);
    assert_eq!(wait_of(&leases, &other, None).await, Duration::ZERO);
    assert!(leases.await_recall(&holder).await);
    assert!(!leases.grant(&client("another id"), 6));
    advance(10 * RECALL_TIMEOUT).await;
    assert!(leases.grant(&holder, 6));
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_a_holder_that_has_gone_or_is_silent() {
    let (leases, holder, other) = (SubtreeLeases::default(), client("a"), client("b"));
    leases.grant(&holder, 5);
    assert!(poll!(pin!(leases.await_recall(&holder))).is_pending());
    assert!(!leases.are_held_by_others(&other));
    leases.grant(&holder, 5);
    advance(TERM).await;
    assert!(!leases.are_held_by_others(&other));
    leases.grant(&holder, 5);
    leases.withdraw(&holder, 5);
    assert!(!leases.are_held_by_others(&other));
}
