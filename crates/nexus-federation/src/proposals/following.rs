//! Keeps a proposal up to date with the shared tree. Each zone updates its own fork or subfork, when a
//! request is about to use it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::proposal_paths::{self, fork_path};
use nexus_api::{FeedPosition, Rights, UpdateFork, ask};
use nexus_dispatch::requests::{Feed, FeedBatch, Silent};
use nexus_fs::Ino;
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Context};
use nexus_types::Record;
use nexus_types::feed::Segment;
use tokio::time::Instant;

use super::IN_USE;
use crate::mounts::router::Router;
use crate::site::Site;

#[compile_once]
impl Site {
    /// Updates the fork or subfork of a proposal in this zone, if its origin has changed. The request goes
    /// on if that fails, so the result is a warning for its response.
    pub(crate) async fn follow_fork(&self, who: &Context, path: &str, top: Ino) -> Option<String> {
        let error = match self.update_if_behind(path, top).await {
            Ok(earlier) => earlier?,
            Err(error) => error,
        };
        // The update's own advice is for somebody who can run an update.
        let reason = match error.fact("conflict") {
            Some(_) => format!(
                "your change{} conflicts with a change that somebody else made to the same name; take \
                 yours back, for example by moving it back, or ask for a review with `nexus proposals \
                 submit TITLE`",
                self.place_of_conflict(who, &error)
                    .await
                    .unwrap_or_default()
            ),
            None => match self.place_of_conflict(who, &error).await {
                Some(place) => format!("{} (the entry{place})", error.message()),
                None => error.message().to_owned(),
            },
        };
        Some(format!(
            "the proposal does not show the latest changes of others: {reason}"
        ))
    }

    /// Says where an update met a conflict, if the caller may read that path on either side.
    async fn place_of_conflict(&self, who: &Context, error: &Error) -> Option<String> {
        let (files, in_fork) = (self.state.files(who), error.fact("path")?);
        let path = proposal_paths::ordinary(in_fork);
        if files.check_may(Action::Read, in_fork).await.is_err() {
            files.check_may(Action::Read, path).await.ok()?;
        }
        // No mount rewrites the paths in a warning.
        Some(match proposal_paths::id_of(in_fork) {
            Some(_) => format!(" at {path}"),
            None => format!(" at {} in a subzone", path.trim_start_matches('/')),
        })
    }

    /// Returns the reason of an earlier failure instead, if it is too soon to try again.
    async fn update_if_behind(&self, path: &str, top: Ino) -> Result<Option<Error>> {
        let files = self.state.files(&Context::system());
        let stalls = &self.state.proposals.stalls;
        if !self.state.is_read_only && files.is_fork_behind(top).await? {
            let began = Instant::now();
            if let Some(reason) = stalls.reason_to_wait(top, began) {
                return Ok(Some(reason));
            }
            let update = ask!(UpdateFork {
                fork: path.to_owned(),
                durability: Durability::Relaxed
            });
            if let Err(error) = Box::pin(files.update_fork(update)).await {
                // The time spent waiting for a store says nothing about the cost of the next attempt.
                if error.kind() != Kind::Unavailable {
                    stalls.record(top, &error, began, Instant::now());
                }
                return Err(error);
            }
        }
        stalls.forget(top);
        Ok(None)
    }

    /// Prepares a directory for a guest's request, if it is the subfork of a proposal.
    pub(crate) async fn follow_subfork(
        &self,
        who: &Context,
        (path, top): (&str, Ino),
        is_update: bool,
    ) -> Option<String> {
        proposal_paths::split(path).filter(|(_, rest)| *rest == "/")?;
        // The zone above sends this after a decision.
        if is_update && who.principal.rights == Rights::Admin {
            self.state.files(who).forget_proposed_load(top);
            self.state.proposals.stalls.forget(top);
            return None;
        }
        self.follow_fork(who, path, top).await
    }

    /// Updates an accepted proposal in all its zones.
    pub(crate) async fn follow_proposal(&self, id: &str) {
        if let Err(error) = self.update_proposal(id, false).await {
            tracing::warn!(zone = self.state.name, id, %error, "cannot update an accepted proposal; its next request does");
        }
    }

    /// Drops the changes of a proposal in all its zones. Its fork stays, so mounts keep working, unless an
    /// update cannot discard them, for example because they do not fit into one commit.
    pub(crate) async fn reset_proposal(&self, id: &str) -> Result<()> {
        match self.update_proposal(id, true).await {
            Err(error) if error.kind() != Kind::Unavailable => {
                tracing::info!(zone = self.state.name, id, %error, "cannot reset a rejected proposal; replacing its fork");
                Box::pin(self.replace_fork(id)).await
            }
            reset => reset,
        }
    }

    async fn update_proposal(&self, id: &str, discard: bool) -> Result<()> {
        let (fork, system) = (fork_path(id), Context::system());
        let Some(top) = self.top_of_fork(&fork).await? else {
            return Ok(());
        };
        self.state.proposals.stalls.forget(top);
        let router = Router::new(Arc::new(self.clone()));
        router
            .call(&system, ask!(UpdateFork { fork, discard }))
            .await?;
        self.state.files(&system).forget_proposed_load(top);
        Ok(())
    }

    /// Gives the changes of others the inode numbers that their files have in a proposal.
    async fn renumbered(&self, top: Ino, mut records: Vec<Record>) -> Result<Vec<Record>> {
        let files = self.state.files(&Context::system());
        for record in &mut records {
            for change in &mut record.changes {
                if change.kind.leaves_files() || proposal_paths::contains(&change.path) {
                    continue;
                }
                let (ino, parent) = (change.ino, change.parent);
                change.ino = files.inode_in_fork(top, ino).await?.unwrap_or(ino);
                change.parent = files.inode_in_fork(top, parent).await?.unwrap_or(parent);
                if let Some(old) = change.old_parent {
                    change.old_parent = files.inode_in_fork(top, old).await?.or(Some(old));
                }
            }
        }
        Ok(records)
    }
}

/// Makes a proposing key's feed describe the tree that the key sees, and keep its proposal open.
pub(super) fn follow_with(feed: &mut Box<dyn Feed>, site: Site, id: &str, top: Ino) {
    let inner = std::mem::replace(feed, Box::new(Silent(FeedPosition::default())));
    *feed = Box::new(Following {
        position: inner.position(),
        inner,
        site,
        id: id.to_owned(),
        top,
        unsent: None,
    });
}

struct Following {
    inner: Box<dyn Feed>,
    position: FeedPosition,
    site: Site,
    id: String,
    top: Ino,
    /// A batch that was read by a call that was then cancelled.
    unsent: Option<FeedBatch>,
}

#[async_trait]
impl Feed for Following {
    fn position(&self) -> FeedPosition {
        self.position
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        self.site.state.proposals.live(&self.id).touch();
        if self.unsent.is_none() {
            self.unsent = self.inner.next_within(wait.min(IN_USE * 2 / 3)).await?;
        }
        let Some(batch) = &self.unsent else {
            self.position = self.inner.position();
            return Ok(None);
        };
        let (until, records) = (batch.position().revision, batch.records().to_vec());
        let records = self.site.renumbered(self.top, records).await?;
        let segment = Segment::new(self.position.whole_until(), until, records);
        (self.position, self.unsent) = (self.inner.position(), None);
        Ok(Some(FeedBatch::new(Arc::new(segment), None)))
    }
}
