//! Repeats the attempt at one commit until it has what it needs and wins against other writers.

use std::collections::BTreeSet;
use std::time::Duration;

use nexus_kernel::Result;
use nexus_macros::compile_once;
use tokio::time::{Instant, sleep};

use super::busy;
use super::parents::Parents;
use super::selection::{DeletedTree, Part};
use super::texts::Texts;
use super::work::{Attempt, Choices, Outcome, Work};
use crate::session::Session;
use crate::steps::ATTEMPTS_MAX;

/// How long to wait for open databases. A mount reports a close only after the program has gone on.
const CLOSE_WAIT: Duration = Duration::from_secs(1);
const CLOSE_POLL: Duration = Duration::from_millis(10);

/// What earlier attempts have found out.
#[derive(Default)]
pub(super) struct Attempts {
    pub parents: Parents,
    trees: Vec<DeletedTree>,
    texts: Texts,
    count: usize,
    has_waited: bool,
}

impl Attempts {
    /// Makes one attempt, and returns `None` if another is needed.
    #[compile_once]
    pub(super) async fn next(
        &mut self,
        session: &Session,
        part: &Part<'_>,
        choices: &Choices,
        discarded: &BTreeSet<u64>,
    ) -> Result<Option<Outcome>> {
        if self.count == ATTEMPTS_MAX {
            return Err(busy());
        }
        part.check_readable(session).await?;
        let touched = part.touched();
        let preview = match choices.dry_run && !touched.deleted.is_empty() {
            true => Some(session.preview_rebuild(&touched.deleted).await?),
            false => None,
        };
        let trees = touched.deleted.iter().filter(|_| !choices.dry_run);
        let trees = Vec::from_iter(trees.chain(&self.trees).copied());
        let held = session.rebuild_deleted(trees.iter()).await?;
        let mut lost = Vec::new();
        for held in held.iter().filter(|_| !part.is_restore()) {
            lost.extend(held.lost_paths(&touched));
        }
        for (top, paths) in preview.iter().flat_map(|preview| &preview.lost) {
            lost.extend(touched.below(*top, paths.clone()));
        }
        let work = Work {
            ours: part,
            touched: &touched,
            parents: &self.parents,
            held: &held,
            preview: preview.as_ref(),
            lost,
            choices,
            discarded,
            has_waited: self.has_waited,
        };
        let attempt = work.attempt(session, self.count, &mut self.texts).await?;
        drop(held);
        match attempt {
            Attempt::Done(mut outcome) => {
                if let Some(budget) = &choices.diffs {
                    let pairs = std::mem::take(&mut outcome.to_compare);
                    outcome.report.diffs = budget.diffs(session, pairs).await;
                }
                return Ok(Some(*outcome));
            }
            Attempt::Deleted(more) => self.trees.extend(more),
            Attempt::Parents(parents) => {
                for directory in parents.deleted() {
                    session.await_purge(directory).await?;
                }
                (self.parents, self.trees) = (parents, Vec::new());
            }
            Attempt::Open(databases) => {
                wait_for_close(session, &databases).await;
                self.has_waited = true;
            }
            Attempt::Lost => tokio::task::yield_now().await,
        }
        self.count += 1;
        Ok(None)
    }
}

async fn wait_for_close(session: &Session, databases: &[u64]) {
    let is_open = |ino: &u64| session.zone.handles.is_being_written(*ino);
    let end = Instant::now() + CLOSE_WAIT;
    while databases.iter().any(is_open) && Instant::now() < end {
        sleep(CLOSE_POLL).await;
    }
}
