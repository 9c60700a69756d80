//! Tests the retrying of calls to a node.

use super::*;

#[tokio::test(start_paused = true)]
async fn only_a_try_whose_answer_was_lost_may_have_done_it() {
    let away = || Error::unavailable("no connection");
    let mut answers = [
        Err(away()),
        Err(away().outcome_unknown()),
        Err(away()),
        Ok(()),
    ]
    .into_iter();
    let mut told = Vec::new();
    let call = |again| {
        told.push(again);
        std::future::ready(answers.next().expect("it has ended before"))
    };
    with_retries(Duration::from_secs(9), call).await.unwrap();
    assert_eq!(told, [false, false, true, true]);
}

/// When a mount's API key exceeds its rate limit, the calling program waits and gets no error.
#[tokio::test(start_paused = true)]
async fn a_call_that_came_too_early_is_made_again() {
    let early = || Error::limit("too often").with(RETRY_AFTER_MS, 300);
    let mut answers = [Err(early()), Err(early()), Ok(7)].into_iter();
    let call = |_| std::future::ready(answers.next().expect("it has ended before"));
    assert_eq!(with_retries(Duration::from_secs(9), call).await.unwrap(), 7);
    let full = |_| std::future::ready(Err::<(), _>(Error::limit("the disk is full")));
    assert!(with_retries(Duration::from_secs(9), full).await.is_err());
}
