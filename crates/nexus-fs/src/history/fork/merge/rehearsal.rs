//! Applies a whole merge to a transaction that is never committed, to learn its result.
//!
//! The system does this, so that the result does not depend on who asks. Entries that the caller may not read
//! in the target are then marked as hidden.

use std::collections::HashSet;

use nexus_api::NewReaders;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::Action;

use super::MergeOptions;
use super::commit::{Job, may_be_outdated};
use super::contents::Texts;
use super::entries::{self, Entry, digest};
use super::new_readers;
use super::pending::changes_since;
use super::plan::{Plan, Restricted};
use super::resolutions::check_current;
use super::sides::Sides;
use crate::history::diff_tree::TreeChange;
use crate::session::Session;
use crate::tx::Tx;
use crate::types::At;

/// The maximum number of paths that an error names.
const NAMED_MAX: usize = 20;

pub(super) struct Rehearsal {
    pub changes: Vec<TreeChange>,
    pub entries: Vec<Entry>,
    /// The backups that the caller may read.
    pub backups: Vec<String>,
    pub copied_links: Vec<String>,
    pub new_readers: Vec<NewReaders>,
    restricted: Vec<Restricted>,
}

impl Rehearsal {
    /// Tears the caller's transaction `own` if another attempt may succeed.
    pub(super) async fn of(
        job: &Job<'_>,
        sides: &Sides<'_>,
        own: &mut Tx<'_>,
        attempt: usize,
    ) -> Result<Self> {
        for path in job.resolutions.keys() {
            if !may_read_path(job.session, path).await? {
                let message = "you cannot resolve a conflict at a path that you may not read";
                return Err(Error::denied(message).with("path", path));
            }
        }
        let mut tx = Tx::begin(&job.system.caller, attempt);
        let done = Box::pin(Self::run(job, sides, &mut tx)).await;
        if let Err(error) = &done
            && (tx.is_torn() || may_be_outdated(&tx, sides.merged, error).await?)
        {
            own.tear();
        }
        // Until it is dropped, the transaction keeps the files that it removes from being opened.
        drop(tx);
        let mut rehearsal = done?;
        rehearsal.hide(job.session, sides).await?;
        rehearsal.drop_hidden_warnings();
        Ok(rehearsal)
    }

    async fn run<'a>(job: &Job<'_>, sides: &Sides<'a>, tx: &mut Tx<'a>) -> Result<Self> {
        let options = MergeOptions {
            dry_run: true,
            ..job.options.clone()
        };
        let (changes, mut texts) = (sides.changes().await?, Texts::default());
        let mut plan =
            Plan::make(tx, sides, &changes, &options, &job.resolutions, &mut texts).await?;
        check_current(tx, &job.resolutions, &plan.conflicts).await?;
        let new_readers = Box::pin(new_readers::of(&plan, tx, sides)).await?;
        let copied_links = plan.copied_links();
        let conflicts = std::mem::take(&mut plan.conflicts);
        let backups = std::mem::take(&mut plan.backups).into_iter().collect();
        let restricted = std::mem::take(&mut plan.restricted);
        let (_, causes) = plan.apply(tx, &sides.target.path).await?;
        Ok(Self {
            entries: entries::list(tx, sides, &changes, &causes, &conflicts).await?,
            changes,
            backups,
            copied_links,
            new_readers,
            restricted,
        })
    }

    async fn hide(&mut self, session: &Session, sides: &Sides<'_>) -> Result<()> {
        let (caller, top) = (&session.caller, &sides.target);
        let mut closed = HashSet::new();
        for one in &self.restricted {
            if !is_allowed(caller.permit(Action::Read, &one.path, &one.chain).await)? {
                closed.insert(one.cause);
            }
        }
        for entry in &mut self.entries {
            entry.is_hidden = entry.causes.iter().any(|it| closed.contains(it));
        }
        if is_allowed(caller.permit(Action::Read, &top.path, &top.chain).await)?
            && is_allowed(
                caller
                    .permit_below(Action::Read, &top.path, &top.chain)
                    .await,
            )?
        {
            return Ok(());
        }
        for entry in &mut self.entries {
            entry.is_hidden = entry.is_hidden || !may_read(session, entry).await?;
        }
        self.backups = readable_paths(session, std::mem::take(&mut self.backups)).await?;
        Ok(())
    }

    fn drop_hidden_warnings(&mut self) {
        if self.hidden() == 0 {
            return;
        }
        let visible = self.entries.iter().filter(|it| !it.is_hidden);
        let paths: HashSet<&String> = visible
            .flat_map(|it| it.old_path().into_iter().chain([&it.path]))
            .collect();
        self.copied_links.retain(|it| paths.contains(it));
        self.new_readers.retain(|it| paths.contains(&it.path));
    }

    pub(super) fn visible(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|it| !it.is_hidden)
    }

    pub(super) fn hidden(&self) -> usize {
        self.entries.len() - self.visible().count()
    }

    /// Returns this zone's part of a token: which merge it is for, when it was made, and the result. The parts
    /// of a fork's zones are joined with dots.
    pub(super) fn token(&self, sides: &Sides<'_>) -> String {
        format!("{}-{}-{}", merge_id(sides), sides.merged.0, self.digest())
    }

    fn digest(&self) -> String {
        let mut all = self.hidden().to_string();
        for entry in self.visible() {
            all.push(' ');
            all.push_str(&entry.digest);
        }
        digest(all.as_bytes())
    }

    /// Checks that a token stands for this result, and otherwise tells what has changed.
    pub(super) async fn check(&self, sides: &Sides<'_>, token: &str) -> Result<()> {
        let id = merge_id(sides);
        let part = token.split('.').find_map(|part| {
            let (at, result) = part.strip_prefix(&id)?.strip_prefix('-')?.split_once('-')?;
            Some((Revision(at.parse().ok()?), result))
        });
        let Some((at, result)) = part else {
            return Err(Error::conflict(
                "this is not a review of this fork and target; review the merge again",
            ));
        };
        if result == self.digest() {
            return Ok(());
        }
        let mut paths = Vec::new();
        let is_written = self.entries.iter().any(|it| it.written > at);
        for entry in Vec::from_iter(self.visible()) {
            let ours = match &entry.before {
                Some(before) => sides.view.inode(before.ino).await?.map(|it| it.revision),
                None => None,
            };
            if entry.written > at || ours.is_some_and(|it| it > at) {
                paths.push(entry.path.as_str());
            }
        }
        let paths = named(paths);
        // Only the explanation depends on this, and retention may have removed that state.
        let has_changed = match sides.is_before_update(at) {
            true => is_written,
            false => changes_since(sides.session, sides, at.min(sides.merged))
                .await
                .is_ok_and(|it| !it.is_empty()),
        };
        let reason = if sides.history.written > at {
            "the fork has been merged, wholly or in part, since the review"
        } else if has_changed {
            "the fork has changed since the review"
        } else {
            "the target has changed since the review, or the conflicts are resolved differently"
        };
        let error = Error::conflict(format!("{reason}, so nothing was merged; review it again"));
        Err(match paths.is_empty() {
            true => error,
            false => error.with("changed", paths),
        })
    }
}

fn merge_id(sides: &Sides<'_>) -> String {
    let (fork, target) = (sides.root(), sides.target.ino);
    let id = format!("{fork} {} {target}", sides.part.record.time);
    digest(id.as_bytes())[..12].to_owned()
}

/// Lists paths for an error.
pub(super) fn named(mut paths: Vec<&str>) -> String {
    paths.sort_unstable();
    paths.dedup();
    nexus_text::short_list(&paths, NAMED_MAX)
}

async fn may_read(session: &Session, entry: &Entry) -> Result<bool> {
    for state in [&entry.before, &entry.after] {
        let Some(state) = state else { continue };
        let chain = &state.chain[..state.existing];
        if !is_allowed(
            session
                .caller
                .permit(Action::Read, &state.path, chain)
                .await,
        )? {
            return Ok(false);
        }
    }
    for conflict in &entry.conflicts {
        if !may_read_path(session, &conflict.path).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) async fn readable_paths(session: &Session, paths: Vec<String>) -> Result<Vec<String>> {
    let mut readable = Vec::new();
    for path in paths {
        if may_read_path(session, &path).await? {
            readable.push(path);
        }
    }
    Ok(readable)
}

async fn may_read_path(session: &Session, path: &str) -> Result<bool> {
    let view = session.zone.view(At::Latest).await?;
    let place = session.caller.resolve(&view, path, false).await?;
    is_allowed(session.caller.permit_at(Action::Read, &place).await)
}

fn is_allowed(checked: Result<()>) -> Result<bool> {
    match checked {
        Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound) => Ok(false),
        checked => checked.map(|()| true),
    }
}
