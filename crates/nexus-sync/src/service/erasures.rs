//! Publishes this site's erasures, and repeats those of the others.
//!
//! A site applies the files of another only while both have applied the same erasures. Erased contents
//! therefore cannot return from a site that has not heard yet, and no later file reaches a site first.
//!
//! Locks are taken in this order: that of the kind of rule, the zone's lock for erasures, the engine, and then
//! the pause of commits or the rulebook.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join;
use nexus_federation::mechanisms::{RuleKind, SiteId};
use nexus_fs::TreeErasure;
use nexus_kernel::{Entry, Error, Op, Result};
use tokio::sync::OwnedRwLockReadGuard;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Site;
use super::fetching::Remote;
use super::rulebook::Kept;
use crate::messages::{Erasures, Response, SharedRule};
use crate::records::Version;
use crate::store::Store;
use crate::vector::Dot;

/// How often a site looks again while one of the two is still erasing.
const WHILE_ERASING: Duration = Duration::from_millis(250);

/// What the log knows about erased files.
#[derive(Default)]
struct Logged {
    /// The inode and the modification time of each loser.
    losers: BTreeSet<(u64, i64)>,
    /// By the revision of an erasure, the first change since.
    next: BTreeMap<u64, Dot>,
}

#[nexus_macros::declare_send]
impl Site {
    /// To describe a page of changes, call this afterwards, under the same lock of the engine.
    pub(super) async fn erasures(&self) -> Result<Erasures> {
        let idle = self.zone.erasing().try_read_owned().ok();
        let is_unpublished = !self.files().undescribed_erasures().await?.is_empty();
        Ok(self.rules.read(|book| {
            let mut rules = book.rules.values();
            let is_pending = rules.any(|it| !it.is_applied && it.rule.is(RuleKind::Erasure));
            Erasures {
                vector: book.position.erasures.clone(),
                is_erasing: idle.is_none() || is_unpublished || is_pending,
            }
        }))
    }

    /// Returns whether the first page of a pull may be applied.
    pub(super) async fn begin_in_step(&self, from: SiteId, page: &Response) -> Result<bool> {
        let own = self.erasures().await?;
        self.other(from, |it| it.in_step_at = (!own.is_erasing).then_some(own));
        self.check_step(from, page);
        Ok(self.other(from, |it| it.in_step_at.is_some()))
    }

    /// Keeps the rest of a pull from being applied if a page follows other erasures than the first one.
    pub(super) fn check_step(&self, from: SiteId, page: &Response) {
        self.other(from, |it| {
            if page.erasures.is_some() && page.erasures != it.in_step_at {
                it.in_step_at = None;
            }
        });
    }

    /// Returns a guard under which the updates of a pull may be applied. It does not wait for an erasure, so
    /// that the pull goes on to look for revocations.
    pub(super) async fn stay_in_step(&self, from: SiteId) -> Result<OwnedRwLockReadGuard<()>> {
        let guard = self.zone.erasing().try_read_owned().ok();
        let own = Some(self.erasures().await?);
        match guard.filter(|_| self.other(from, |it| it.in_step_at == own)) {
            Some(guard) => Ok(guard),
            None => Err(Error::unavailable(
                "one of the sites is erasing files; the exchange resumes when both have finished",
            )),
        }
    }

    /// Takes the place of a pull while the sites have different erasures. Returns whether anything changed.
    #[nexus_macros::compile_once]
    pub(super) async fn get_in_step(&self, remote: &Remote) -> Result<bool> {
        self.try_to_revoke_ahead(remote).await;
        let before = self.erasures().await?;
        let has_news = self.exchange_rules(&remote.site).await.unwrap_or(false);
        // After a failure, the task for erasures retries at its own pace.
        let pending = self.rules.read(|book| book.pending(RuleKind::Erasure));
        if pending.iter().all(|it| it.problem.is_none()) {
            let done = CancellationToken::new();
            let erasing = async {
                let erased = self.reconcile(RuleKind::Erasure).await;
                done.cancel();
                erased
            };
            let revoking = async {
                while timeout(WHILE_ERASING, done.cancelled()).await.is_err() {
                    self.try_to_revoke_ahead(remote).await;
                }
            };
            join(erasing, revoking).await.0?;
        }
        if has_news || self.erasures().await? != before {
            return Ok(true);
        }
        sleep(WHILE_ERASING).await;
        Ok(false)
    }

    async fn try_to_revoke_ahead(&self, remote: &Remote) {
        if let Err(error) = self.revoke_ahead(remote).await {
            tracing::debug!(%error, "the revocations of another site could not be applied");
        }
    }

    #[nexus_macros::compile_once]
    async fn read_log(&self, notices: &[Entry]) -> Result<Logged> {
        let (mut logged, engine) = (Logged::default(), self.scan().await);
        let mut position = engine.state.trimmed;
        loop {
            let entries = self.store.entries(position, 256).await?;
            if entries.is_empty() {
                break;
            }
            position += entries.len() as u64;
            for entry in entries {
                for (value, aside) in entry.update.heads.iter().flat_map(Version::asides) {
                    logged.losers.insert((aside.inode, value.modified));
                }
                for revision in notices.iter().map(|it| it.value.revision.0) {
                    if let Some(id) = entry.update.id.filter(|_| entry.revision >= revision) {
                        logged.next.entry(revision).or_insert(id);
                    }
                }
            }
        }
        for notice in notices {
            let next = engine.state.vector.next_of(engine.origin);
            logged.next.entry(notice.value.revision.0).or_insert(next);
        }
        Ok(logged)
    }

    #[nexus_macros::compile_once]
    pub(super) async fn reconcile_erasures(&self) -> Result<()> {
        let pending = self.rules.read(|book| book.pending(RuleKind::Erasure));
        if pending.is_empty() && self.files().undescribed_erasures().await?.is_empty() {
            return Ok(());
        }
        let files = self.files();
        if !pending.is_empty() && files.may_miss_deferred_changes() {
            files.recall_subtrees(None).await;
        }
        let erasing = self.zone.erasing().write_owned().await;
        let losers = self.publish_erasures().await?;
        // Only a site without rules can have passed on a change that follows the erasure.
        let own = self.present_vector().await;
        let (late, timely): (Vec<Kept>, Vec<Kept>) = pending
            .into_iter()
            .partition(|it| it.rule.change.is_some_and(|it| own.covers(it)));
        let mut groups = Vec::new();
        for (rules, is_late) in [(late, true), (timely, false)] {
            if !rules.is_empty() {
                let erased = self.repeat(&rules, &losers, is_late).await;
                groups.push((rules, erased));
            }
        }
        drop(erasing);
        for (rules, erased) in groups {
            self.finish_erasure(rules, erased).await?;
        }
        Ok(())
    }

    /// Replaces the notices of this site's erasures by rules. Returns the losers that the log knows.
    #[nexus_macros::compile_once]
    async fn publish_erasures(&self) -> Result<BTreeSet<(u64, i64)>> {
        let files = self.files();
        let notices = files.undescribed_erasures().await?;
        let logged = self.read_log(&notices).await?;
        for notice in notices {
            let change = logged.next.get(&notice.value.revision.0).copied();
            let mut rules = Vec::new();
            for part in files.describe_erasure(&notice, &logged.losers).await? {
                rules.push(SharedRule {
                    value: Some(part),
                    change,
                    ..SharedRule::default()
                });
            }
            let (_engine, done) = (self.scan().await, Some(Op::Delete(notice.key)));
            self.rules
                .publish(RuleKind::Erasure, rules, Vec::new(), done)
                .await?;
        }
        Ok(logged.losers)
    }

    async fn repeat(
        &self,
        rules: &[Kept],
        losers: &BTreeSet<(u64, i64)>,
        is_late: bool,
    ) -> Result<TreeErasure> {
        let parts = Vec::from_iter(rules.iter().filter_map(|it| it.rule.value.clone()));
        self.files().repeat_erasure(&parts, losers, is_late).await
    }

    /// Erases the derived data, and records the outcome. Once the files are empty, a failure is only
    /// reported, because it must not stop the exchange.
    #[nexus_macros::compile_once]
    async fn finish_erasure(
        &self,
        mut rules: Vec<Kept>,
        erased: Result<TreeErasure>,
    ) -> Result<()> {
        let is_applied = erased.is_ok();
        let problem = match erased {
            Ok(mut erasure) => {
                let mut remains = std::mem::take(&mut erasure.report.unfinished);
                if let Some(keeper) = self.keeper.get().filter(|_| erasure.report.files > 0) {
                    let failed = keeper.erase_derived(erasure).await;
                    remains.extend(failed.unwrap_or_else(|error| vec![error.to_string()]));
                }
                let advice = "check this, and run 'nexus erase' at that site";
                (!remains.is_empty()).then(|| format!("{}; {advice}", remains.join("; ")))
            }
            Err(error) => Some(format!("{error}; that site exchanges no files meanwhile")),
        };
        for kept in &mut rules {
            (kept.is_applied, kept.problem) = (is_applied, problem.clone());
        }
        // No page from before the erasure may be sent as one that follows it.
        let _engine = self.scan().await;
        self.rules.settle(rules).await
    }
}
