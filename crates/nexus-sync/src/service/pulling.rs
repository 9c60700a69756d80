//! Receives the changes that another site has, from its log or by a comparison.

use std::time::Duration;

use nexus_federation::mechanisms::SiteInfo;
use nexus_fs::{Reach, WHOLE_BYTES_MAX};
use nexus_kernel::{Kind, Result};
use nexus_service_api::Context;
use tokio::time::{Instant, sleep, timeout};

use super::Site;
use super::fetching::Remote;
use crate::engine::Comparison;
use crate::messages::{FETCH_BYTES_MAX, Pull, Question, Response, Rows, refused};
use crate::records::Update;
use crate::store::Store;
use crate::vector::Vector;
use crate::zone::GONE;

/// How long the log of a third site gets to make a comparison unnecessary.
const BEFORE_COMPARING: Duration = Duration::from_secs(2);
/// A waiting pull is repeated if it has not returned this long after its site is known to have news.
const OVERDUE: Duration = Duration::from_secs(1);
const COMPARED: &str = "no longer had all the changes that this site lacked, as after a restore, \
                        an erasure or an absence of 30 days, so all files were compared; check \
                        `nexus conflicts`, and undo sessions of that time at that site";

#[nexus_macros::declare_send]
impl Site {
    /// Applies one page of changes, and returns whether there were any.
    pub(crate) async fn pull(&self, from: &SiteInfo, waits: bool) -> Result<bool> {
        let pulled = self.try_pull(from, waits).await;
        let needs_room = pulled
            .as_ref()
            .is_err_and(|it| it.kind() == Kind::LimitExceeded);
        self.other(from.id, |it| it.needs_room = needs_room);
        let failure = pulled.as_ref().err().map(ToString::to_string);
        let earlier = self.other(from.id, |it| {
            std::mem::replace(&mut it.failure, failure.clone())
        });
        if let (Some(error), None) = (failure, earlier) {
            tracing::warn!(
                site = from.name,
                error,
                "the changes of another site cannot be received; retrying"
            );
        }
        pulled
    }

    #[nexus_macros::compile_once]
    async fn try_pull(&self, from: &SiteInfo, waits: bool) -> Result<bool> {
        let remote = Remote {
            link: self.link()?,
            site: from.clone(),
            store: self.store.clone(),
        };
        let vector = self.scan().await.state.vector.clone();
        self.flush().await?;
        let problem = self
            .other(from.id, |it| it.failure.clone())
            .or_else(|| self.problem.lock().clone());
        let has_news = || self.other(from.id, |it| !vector.covers_all(&it.acknowledged));
        let is_idle = waits && !has_news();
        let pull = Pull {
            vector: vector.clone(),
            waits: is_idle,
            time: self.store.now(),
            problem,
        };
        // The request may wait on a dead connection, while the site is back and pulls on a new one.
        let overdue = async {
            while !has_news() {
                sleep(OVERDUE).await;
            }
            sleep(OVERDUE).await;
        };
        let page = tokio::select! {
            page = self.page(&remote, Question::Pull(pull)) => page?,
            () = overdue, if is_idle => return Ok(false),
        };
        self.catch_up(remote, page, waits).await
    }

    async fn catch_up(&self, remote: Remote, page: Response, waits: bool) -> Result<bool> {
        let from = &remote.site;
        let is_familiar = {
            let engine = self.engine.lock().await;
            page.vector
                .dots()
                .any(|dot| dot.origin != engine.origin && engine.state.vector.of(dot.origin) > 0)
        };
        match &page.horizon {
            None if page.updates.is_empty() => return Ok(false),
            Some(horizon) if waits && is_familiar => {
                let mut vector = self.vector.subscribe();
                _ = timeout(
                    BEFORE_COMPARING,
                    vector.wait_for(|it| it.covers_all(horizon)),
                )
                .await
                .is_ok();
            }
            _ => {}
        }
        let mut received = self.receiving.lock().await;
        let must_compare = match &page.horizon {
            Some(horizon) => !self.present_vector().await.covers_all(horizon),
            None => match self.receive(&remote, &page.updates).await {
                Err(error) if error.fact(GONE).is_some() => true,
                applied => applied.map(|()| false)?,
            },
        };
        if must_compare {
            self.compare(&remote).await?;
            // What an earlier, failed comparison left unfinished is not worth waiting for.
            let theirs = self.other(from.id, |it| it.vector.clone().unwrap_or_default());
            *received = self
                .engine
                .lock()
                .await
                .check_ready_for(&theirs)
                .is_ok()
                .then(Instant::now);
            if is_familiar {
                self.other(from.id, |it| it.notice = Some((COMPARED, Instant::now())));
            }
        }
        Ok(true)
    }

    async fn present_vector(&self) -> Vector {
        self.engine.lock().await.state.vector.clone()
    }

    /// Asks for updates, and checks them.
    async fn page(&self, remote: &Remote, question: Question) -> Result<Response> {
        let is_of_log = matches!(question, Question::Pull(_));
        let mut page = remote.ask(question).await?;
        for update in &mut page.updates {
            update.accept_from(&remote.site.name)?;
            if update.id.is_some() != is_of_log {
                return Err(refused("a change with the wrong number"));
            }
        }
        self.engine.lock().await.check_vector(&page.vector)?;
        self.other(remote.site.id, |it| {
            it.vector.get_or_insert_default().add(page.vector.dots());
        });
        Ok(page)
    }

    async fn compare(&self, remote: &Remote) -> Result<()> {
        let mut comparison = Comparison::default();
        while !comparison.is_done {
            let rows = Rows {
                vector: self.present_vector().await,
                after: comparison.after.clone(),
            };
            let page = self.page(remote, Question::Rows(rows)).await?;
            let updates = self.scan().await.compare(&mut comparison, page).await?;
            self.receive(remote, &updates).await?;
        }
        self.engine.lock().await.finish(comparison).await
    }

    #[nexus_macros::compile_once]
    async fn receive(&self, remote: &Remote, mut updates: &[Update]) -> Result<()> {
        while !updates.is_empty() {
            let (segment, rest) = updates.split_at(segment_length(updates));
            let applied = self.receive_segment(remote, segment).await;
            self.store.staged.lock().clear();
            applied?;
            updates = rest;
        }
        Ok(())
    }

    async fn receive_segment(&self, remote: &Remote, mut updates: &[Update]) -> Result<()> {
        let wants = self.engine.lock().await.wanted(updates).await?;
        remote.stage(wants).await?;
        let files = self.zone.session(Context::system());
        if files.may_miss_deferred_changes() {
            let reach: Vec<_> = updates
                .iter()
                .map(|update| Reach::Path(&update.path))
                .collect();
            files.recall_subtrees(Some(&reach)).await;
        }
        while !updates.is_empty() {
            let count = self.engine.lock().await.apply(updates).await?;
            updates = &updates[count..];
        }
        Ok(())
    }
}

/// Returns the number of updates whose contents are staged together. A large file ends a segment, so
/// that its next version can build on it.
fn segment_length(updates: &[Update]) -> usize {
    let mut bytes = 0;
    let last = updates.iter().position(|update| {
        let size: u64 = update.heads.iter().map(|head| head.value.size).sum();
        bytes += size;
        size > WHOLE_BYTES_MAX as u64 || bytes > FETCH_BYTES_MAX - WHOLE_BYTES_MAX as u64
    });
    last.map_or(updates.len(), |last| last + 1)
}
