//! Manages the directories whose reads are recorded: their rules, retention and health. The tree writes
//! the record; see [`nexus_tree::read_log`].

use std::sync::Arc;
use std::time::Duration;

use nexus_api::quoting::shell_word;
use nexus_api::time::nanos;
use nexus_api::{Component, HealthProblem, ReadAudit, SetReadAudit};
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Context, Expect, PrincipalKind, RowChange, Service, ServiceRows};
use nexus_tree::read_log::{INHERITED, ReadRecord, Rule, directory_of};

use crate::caller::{ContentRead, ReadKind};
use crate::path;
use crate::places::gone;
use crate::records::unreadable;
use crate::services::service_rows::{ZoneRows, stored_service_rows};
use crate::session::Session;
use crate::shared::Shared;
use crate::steps::not_a_directory;
use crate::tree::{Tree, format_with_subzones};
use crate::types::{At, Ino};

mod listing;

/// Each row is a [`Rule`], named by its id. It outlasts the directory, whose past can still be read.
const SERVICE: Service = Service {
    name: "read-audits",
    secret: false,
};
const RULES_MAX: usize = 100;
const KEEP_MS: std::ops::RangeInclusive<u64> = 1_000..=3_153_600_000_000;
const DEFAULT_MAX_BYTES: u64 = 1 << 30;
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The action of the entry that stands for lost reads.
const GAP: &str = "gap";
const GAP_REPORTED_FOR: Duration = Duration::from_hours(24);

async fn load_rules(tree: &Tree) -> Result<()> {
    for row in stored_service_rows(&*tree.metastore, SERVICE).await? {
        let parsed = row
            .name
            .parse()
            .ok()
            .zip(serde_json::from_slice(&row.value).ok());
        let (id, rule) = parsed.ok_or_else(|| unreadable("rule of a record of reads"))?;
        tree.reads.set_rule(id, Some(rule));
    }
    Ok(())
}

/// Puts the stored rules in force in a zone that is being opened, and marks the reads that a crash lost.
#[compile_once]
pub(crate) async fn load(zone: &Shared) -> Result<()> {
    let loading = async {
        load_rules(zone).await?;
        let rules = zone.reads.rules();
        if rules.is_empty() || !zone.reads.resume().await? {
            return Ok(());
        }
        for (id, rule) in rules.into_iter().filter(|(_, it)| !it.stopped) {
            let (path, chain) = place_of(zone, id, &rule).await?;
            let (action, actor) = (GAP.to_owned(), Context::system().principal.actor());
            let gap = ReadRecord {
                action,
                path,
                chain,
                actor,
                ..ReadRecord::default()
            };
            zone.reads.note_gap(id, gap, zone.clock.now());
        }
        Ok::<_, Error>(())
    };
    match loading.await {
        // A damaged zone must open, so that it can be verified and its files can be saved.
        Err(error) if error.kind() == Kind::Corrupt => {
            zone.damaged_audits
                .get_or_init(|| error.message().to_owned());
            Ok(())
        }
        loaded => loaded,
    }
}

/// Puts the stored rules in force in a zone that is being opened read-only.
#[compile_once]
pub(crate) async fn follow(tree: &Tree) -> Result<()> {
    tree.reads.set_read_only();
    load_rules(tree).await
}

/// Commits recorded reads, and deletes the expired ones.
#[compile_once]
pub(crate) async fn run(zone: Arc<Shared>) {
    let system = Session::new(&zone, Context::system());
    let sweeping = async {
        loop {
            if let Err(error) = system.expire_reads().await {
                tracing::warn!(
                    ?error,
                    "cannot delete expired reads from their record; will retry"
                );
            }
            tokio::time::sleep(SWEEP_INTERVAL).await;
        }
    };
    futures::future::join(zone.reads.commit_in_background(), sweeping).await;
}

/// Returns the place that a rule's directory has, or last had.
async fn place_of(tree: &Tree, id: u64, rule: &Rule) -> Result<(String, Vec<u64>)> {
    let (view, directory) = (tree.view(At::Latest).await?, directory_of(id));
    Ok(match view.last_path_of(directory).await? {
        Some((_, chain)) if directory == Ino::ROOT.0 => ("/".to_owned(), chain),
        Some(place) => place,
        None => (rule.path.clone(), vec![Ino::ROOT.0, directory]),
    })
}

/// Returns the time of the oldest read that a rule keeps.
fn kept_since(tree: &Tree, rule: &Rule) -> i64 {
    tree.clock
        .now()
        .0
        .saturating_sub(nanos(Duration::from_millis(rule.keep_ms)))
}

/// Returns the rule that a request makes of the present one.
fn changed(old: Option<&Rule>, request: &SetReadAudit, path: &str) -> Result<Rule> {
    if request.stop && old.is_none() {
        let message = "this directory has no record of reads of its own; see `nexus audit list`";
        return Err(Error::not_found(message).with("path", path));
    }
    if request.max_bytes == Some(0) {
        return Err(Error::invalid(
            "a record of reads needs some room; give it a size such as 1GiB",
        ));
    }
    let keep_ms = request.keep_ms.or(old.map(|it| it.keep_ms));
    let keep_ms = keep_ms.filter(|it| KEEP_MS.contains(it)).ok_or_else(|| {
        Error::invalid("a record of reads needs a retention from one second to 100 years, such as `--keep 90d`")
    })?;
    let max_bytes = request.max_bytes.or(old.map(|it| it.max_bytes));
    Ok(Rule {
        keep_ms,
        max_bytes: max_bytes.unwrap_or(DEFAULT_MAX_BYTES),
        stopped: request.stop,
        path: path.to_owned(),
    })
}

#[compile_once]
impl Session {
    /// Admits only a person who administers the zone.
    async fn check_is_auditor(&self) -> Result<()> {
        self.caller.administer().await?;
        match self.context().principal.kind {
            PrincipalKind::Agent => Err(Error::denied(
                "an agent cannot read or change a record of reads; ask a person to do it",
            )),
            _ => Ok(()),
        }
    }

    /// Fails on a follower of a zone that has an audited directory.
    #[doc(hidden)]
    pub fn check_can_record_reads(&self) -> Result<()> {
        self.zone.reads.check_can_record()
    }

    /// Starts, changes or stops the record of reads of a directory.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` for an agent or without administrator rights, `WrongType` for a file,
    /// `InvalidArgument` without a retention, and `LimitExceeded` for more than 100 directories.
    pub async fn set_read_audit(&self, request: &SetReadAudit) -> Result<ReadAudit> {
        self.check_is_auditor().await?;
        let view = self.view(At::Latest).await?;
        let place = self.caller.resolve(&view, &request.path, true).await?;
        self.caller.permit_at(Action::Stat, &place).await?;
        let former = self.set_former_read_audits(request, &place.path).await?;
        let present = match place.found() {
            Ok(entry) if entry.is_dir() => {
                self.change_read_audit(entry.ino, request, &place.path)
                    .await
            }
            Ok(_) => Err(not_a_directory(&place.path)),
            Err(error) => Err(error),
        };
        match present {
            Err(error) if matches!(error.kind(), Kind::NotFound | Kind::WrongType) => {
                former.ok_or(error)
            }
            present => present,
        }
    }

    /// Applies a request to the directories that were at a path until they were removed or split off.
    #[doc(hidden)]
    pub async fn set_former_read_audits(
        &self,
        request: &SetReadAudit,
        path: &str,
    ) -> Result<Option<ReadAudit>> {
        self.check_is_auditor().await?;
        let (view, mut last) = (self.view(At::Latest).await?, None);
        for (id, rule) in self.zone.reads.rules() {
            if view.path_of(directory_of(id)).await?.is_none()
                && place_of(&self.zone, id, &rule).await?.0 == path
            {
                last = Some(self.change_read_audit(id, request, path).await?);
            }
        }
        Ok(last)
    }

    async fn change_read_audit(
        &self,
        id: u64,
        request: &SetReadAudit,
        path: &str,
    ) -> Result<ReadAudit> {
        let (session, request, path) = (self.clone(), request.clone(), path.to_owned());
        // The row and the rule in force must agree even if the caller goes away.
        let changing = tokio::spawn(async move {
            let (zone, _alone) = (&session.zone, session.zone.changing_audits.lock().await);
            let rules = zone.reads.rules();
            let rule = changed(rules.get(&id), &request, &path)?;
            if !rules.contains_key(&id) && rules.len() >= RULES_MAX {
                return Err(Error::limit(
                    "at most 100 directories of a zone can have a record of reads; end one with `nexus audit \
                     stop DIRECTORY --keep 1s`",
                ));
            }
            session.store_read_audit(id, Some(rule.clone())).await?;
            let actor = session.caller.actor();
            tracing::info!(actor, ?rule, "a record of reads was changed");
            let expired = zone.reads.expire(id, kept_since(zone, &rule)).await;
            expired.map_err(Error::outcome_unknown)?;
            Ok(session.describe_read_audit(id, &rule, path))
        });
        changing.await.map_err(|why| {
            let error =
                Error::unavailable("changing the record of reads was interrupted; try again");
            error.because(why).outcome_unknown()
        })?
    }

    async fn store_read_audit(&self, id: u64, rule: Option<Rule>) -> Result<()> {
        let (tree, old) = (&self.zone.tree, self.zone.reads.rule(id));
        if old == rule {
            return Ok(());
        }
        if old.is_none() {
            let format = vec![format_with_subzones(tree.content.algorithm())];
            tree.commit_rows(Vec::new(), format, Durability::Sync)
                .await?;
        }
        let change = RowChange {
            name: id.to_string(),
            value: rule
                .as_ref()
                .map(|it| serde_json::to_vec(it).expect("plain data").into()),
            expect: Expect::Any,
        };
        let rows = ZoneRows {
            tree: Arc::clone(tree),
            service: SERVICE,
        };
        rows.commit(self.context(), &[change]).await?;
        tree.reads.set_rule(id, rule);
        Ok(())
    }

    fn describe_read_audit(&self, id: u64, rule: &Rule, path: String) -> ReadAudit {
        ReadAudit {
            path,
            keep_ms: rule.keep_ms,
            bytes: self.zone.reads.bytes_of(id),
            max_bytes: rule.max_bytes,
            stopped: rule.stopped,
            inherited: id == INHERITED,
        }
    }

    /// Returns the directories at, above and below a path that have a record of reads.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights.
    pub async fn read_audits(&self, near: &str) -> Result<Vec<ReadAudit>> {
        self.caller.administer().await?;
        let (near, mut found) = (path::normalize(near)?, Vec::new());
        for (id, rule) in self.zone.reads.rules() {
            let (path, _) = place_of(&self.zone, id, &rule).await?;
            if path::is_within(&path, near) || path::is_within(near, &path) {
                found.push(self.describe_read_audit(id, &rule, path));
            }
        }
        found.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(found)
    }

    /// Deletes expired reads, and the stopped rules that have none left.
    async fn expire_reads(&self) -> Result<()> {
        let (log, _alone) = (&self.zone.reads, self.zone.changing_audits.lock().await);
        for (id, rule) in log.rules() {
            log.expire(id, kept_since(&self.zone, &rule)).await?;
            if rule.stopped && log.bytes_of(id) == 0 {
                self.store_read_audit(id, None).await?;
            }
        }
        Ok(())
    }

    /// Returns whether opening a file would be recorded.
    #[doc(hidden)]
    pub async fn records_reads_of(&self, ino: Ino) -> Result<bool> {
        if !self.zone.reads.is_recording() {
            return Ok(false);
        }
        let (path, chain) = self.caller.place_of(ino).await?;
        let inode = self.view(At::Latest).await?.inode(ino.0).await?;
        let inode = inode.ok_or_else(|| gone(ino.0))?;
        let read = ContentRead::of_file(ReadKind::Open, &path, &chain, &inode.record);
        self.caller.would_record(read).await
    }

    /// Returns the rule for the root of a zone that is mounted at the end of a chain. A stopped rule counts
    /// too, because its retention still applies.
    #[doc(hidden)]
    #[must_use]
    pub fn read_audit_on(&self, chain: &[u64]) -> Option<Rule> {
        let rules = [INHERITED]
            .iter()
            .chain(chain)
            .filter_map(|id| self.zone.reads.rule(*id));
        let rule = rules.max_by_key(|it| (!it.stopped, it.keep_ms, it.max_bytes))?;
        Some(Rule {
            path: "/".to_owned(),
            ..rule
        })
    }

    /// Follows what [`read_audit_on`](Self::read_audit_on) returned in the parent zone.
    #[doc(hidden)]
    pub async fn inherit_read_audit(&self, rule: Option<Rule>) -> Result<()> {
        self.caller.administer().await?;
        let _alone = self.zone.changing_audits.lock().await;
        let ended = self.zone.reads.rule(INHERITED).map(|it| Rule {
            stopped: true,
            ..it
        });
        self.store_read_audit(INHERITED, rule.or(ended)).await
    }

    /// Gives the directories that a split has copied into the zone of `target` their rules, and its root
    /// the rule `above`, if it will not inherit that.
    #[doc(hidden)]
    pub async fn copy_read_audits(
        &self,
        split: &crate::PausedSplit<'_>,
        target: &Self,
        above: Option<Rule>,
    ) -> Result<()> {
        let rules = self.zone.reads.rules();
        for (id, copy) in split.copies_of(&|ino| rules.contains_key(&ino)).await? {
            let (path, _) = target.caller.place_of(Ino(copy)).await?;
            target
                .store_read_audit(
                    copy,
                    Some(Rule {
                        path,
                        ..rules[&id].clone()
                    }),
                )
                .await?;
        }
        if above.is_some() {
            target.store_read_audit(Ino::ROOT.0, above).await?;
        }
        Ok(())
    }

    /// Reports a directory without a record that has taken the path of a removed one with a record.
    async fn unrecorded_successor(&self, id: u64, rule: &Rule) -> Result<Option<HealthProblem>> {
        let (path, _) = place_of(&self.zone, id, rule).await?;
        let view = self.view(At::Latest).await?;
        let place = self.caller.resolve(&view, &path, false).await?;
        let entry = place.found()?;
        if rule.stopped
            || !entry.is_dir()
            || self.zone.tree.mounts.contains(entry.ino)
            || self.zone.reads.rule_on(&place.chain).is_some()
        {
            return Ok(None);
        }
        let problem =
            format!("Reads of {path} are not recorded, because it was removed and created again.");
        let (word, seconds) = (shell_word(&path), rule.keep_ms.div_ceil(1_000));
        let fix = format!("nexus audit start {word} --keep {seconds}s");
        Ok(Some(HealthProblem::new(
            Component::Audit,
            problem,
            fix.as_str(),
        )))
    }

    /// Returns what is wrong with the zone's records of reads.
    #[doc(hidden)]
    pub async fn read_audit_problems(&self) -> Vec<HealthProblem> {
        let (log, mut problems) = (&self.zone.reads, Vec::new());
        let mut report = |problem: String, fix: &str| {
            problems.push(HealthProblem::new(Component::Audit, problem, fix));
        };
        if let Some(why) = self.zone.damaged_audits.get() {
            report(
                format!("Reads may go unrecorded, because the zone is damaged: {why}."),
                "nexus verify",
            );
        }
        if let Some(why) = log.failure().filter(|_| log.is_recording()) {
            let problem =
                format!("Audited reads are refused, because they cannot be recorded: {why}.");
            report(
                problem,
                "Let the zone accept writes again, or end the record with `nexus audit stop`.",
            );
        }
        if log
            .gap_found()
            .is_some_and(|it| self.zone.clock.now() < it.plus_nanos(nanos(GAP_REPORTED_FOR)))
        {
            let problem = "A crash, failover or restore in the last 24 hours may have left a gap in the record of reads.";
            report(
                problem.to_owned(),
                "nexus audit reads --actor system:system",
            );
        }
        for (id, rule) in log.rules() {
            let bytes = log.bytes_of(id);
            if rule.stopped || bytes < rule.max_bytes - rule.max_bytes / 10 {
                continue;
            }
            let place = place_of(&self.zone, id, &rule).await;
            let (path, chain) = place.unwrap_or_else(|_| (rule.path.clone(), vec![id]));
            if log.rule_on(&chain) != Some(id) {
                continue;
            }
            let state = match bytes < rule.max_bytes {
                true => "nearly full, and reads will then be",
                false => "full, so reads are",
            };
            let (word, seconds, mebibytes) = (
                shell_word(&path),
                rule.keep_ms.div_ceil(1_000),
                (2 * bytes).div_ceil(1 << 20),
            );
            let fix =
                format!("nexus audit start {word} --keep {seconds}s --max-size {mebibytes}MiB");
            report(
                format!("The record of reads of {path} is {state} refused."),
                &fix,
            );
        }
        for (id, rule) in log.rules() {
            problems.extend(self.unrecorded_successor(id, &rule).await.ok().flatten());
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::Rule;

    #[test]
    fn a_rule_keeps_its_stored_form() {
        let row = include_str!("../../../../tests/samples/read-audit-row.json");
        let rule: Rule = serde_json::from_str(row).unwrap();
        assert_eq!(serde_json::to_string(&rule).unwrap(), row.trim_end());
    }
}
