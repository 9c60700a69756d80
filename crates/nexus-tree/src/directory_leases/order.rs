//! Tracks the commits that may already be visible, but whose recalls have not begun.

use std::collections::BTreeMap;
use std::sync::Arc;

use nexus_service_api::Context;
use tokio::sync::watch;

#[derive(Default)]
struct Commits {
    next: u64,
    /// The request id of each commit, by its number.
    sent: BTreeMap<u64, Option<Arc<str>>>,
}

#[derive(Default)]
pub(super) struct CommitOrder(watch::Sender<Commits>);

/// A commit's place in the order. It is dropped when the recalls have begun, or the commit has failed.
pub(crate) struct Ticket {
    commits: watch::Sender<Commits>,
    pub(super) number: u64,
}

impl CommitOrder {
    pub(super) fn enter(&self, author: &Context) -> Ticket {
        let mut number = 0;
        // Nobody waits for a later commit, so nobody is woken.
        self.0.send_if_modified(|commits| {
            number = commits.next;
            commits.next += 1;
            commits.sent.insert(number, author.request_id.clone());
            false
        });
        let commits = self.0.clone();
        Ticket { commits, number }
    }

    /// Waits until no commit of another client is left before the one with this number.
    pub(super) async fn await_earlier(&self, author: &Context, number: u64) {
        let mut commits = self.0.subscribe();
        let is_first = |commits: &Commits| {
            let mut earlier = commits.sent.range(..number);
            earlier.all(|(_, id)| *id == author.request_id)
        };
        // The channel is open for as long as `self` exists.
        _ = commits.wait_for(is_first).await;
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.commits
            .send_if_modified(|commits| commits.sent.remove(&self.number).is_some());
    }
}
