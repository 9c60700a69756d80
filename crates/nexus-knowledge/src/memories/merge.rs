//! Decides which memories may be combined, and replaces several of them by one in a single commit.

use std::collections::BTreeSet;

use nexus_api::{Memory, MemoryChange, MemoryScope, MemoryState};
use nexus_fs::{At, BatchStep, Session, Stat, WriteOptions};
use nexus_kernel::{Error, Result};
use nexus_service_api::Action;
use serde_json::Value;

use super::remember::SOURCES_MAX;
use super::{Roots, memory, read};
use crate::files::{lost_race, over};
use crate::note::{self, Facts, Note};

const FILE_BYTES_MAX: u64 = 16 << 10;

/// A memory that can be consolidated, as it was read.
pub(super) struct Member {
    pub memory: Memory,
    pub stat: Stat,
    note: Note,
}

/// What supersedes some memories.
pub(super) enum Successor<'m> {
    /// A new memory with this text.
    Merged(String),
    Existing(&'m Member),
}

impl Member {
    pub(super) async fn read(files: &Session, roots: &Roots, path: &str) -> Result<Self> {
        roots.check(path)?;
        let refused = |why: &str| {
            let message =
                format!("this memory cannot be consolidated, because {why}; leave it out");
            Error::invalid(message).with("path", path)
        };
        if files.stat(path, At::Latest).await?.size > FILE_BYTES_MAX || !path.ends_with(".md") {
            return Err(refused("it is not a .md file of at most 16 KiB"));
        }
        let ((note, stat), now) = (read(files, path).await?, files.now());
        let memory = memory(roots, path, &note, now, stat.modified)?;
        if memory.superseded_by.is_some()
            || memory.valid_from > now
            || memory.valid_until.is_some_and(|end| end <= now)
        {
            return Err(refused("it is superseded or not valid now"));
        }
        if stat.links > 1 || files.has_own_readers(path).await? {
            return Err(refused(
                "it is linked, or shared separately from its directory",
            ));
        }
        Ok(Self { memory, stat, note })
    }

    fn directory(&self) -> &str {
        self.memory.path.rsplit_once('/').unwrap_or_default().0
    }

    /// Names a difference that keeps two memories apart. The directory determines the scope, the
    /// namespace, the readers, and the owner of a personal memory.
    pub(super) fn difference(&self, other: &Self) -> Option<&'static str> {
        let (a, b) = (&self.memory, &other.memory);
        let is_shared = matches!(a.scope, MemoryScope::Zone | MemoryScope::Global);
        let differences = [
            (self.directory() != other.directory(), "directories"),
            (is_shared && self.stat.owner != other.stat.owner, "owners"),
            (
                (self.stat.mode ^ other.stat.mode) & 0o444 != 0,
                "file modes",
            ),
            (a.state != b.state, "approval states"),
            (a.kind != b.kind, "kinds"),
            (a.forget_after != b.forget_after, "expiry times"),
            (a.valid_until != b.valid_until, "ends of validity"),
        ];
        differences.into_iter().find(|it| it.0).map(|it| it.1)
    }
}

pub(super) fn changed_meanwhile() -> Error {
    Error::conflict("a memory has changed since it was read; consolidate again")
}

/// Supersedes `old`, which is sorted from the oldest to the newest, unless a memory has changed
/// since it was read. A new memory gets the file name `name`.
pub(super) async fn supersede(
    files: &Session,
    roots: &Roots,
    (old, successor): (Vec<&Member>, Successor<'_>),
    name: &str,
    dry_run: bool,
) -> Result<MemoryChange> {
    let (now, newest) = (files.now(), old[old.len() - 1]);
    let (path, mut new, before) = match successor {
        Successor::Merged(text) => {
            let path = format!("{}/{name}.md", newest.directory());
            files.check_may(Action::Create, &path).await?;
            let mut note = merged(&old, newest, &text)?;
            note.set("merged_by", files.context().principal.actor_in_tree());
            (path, note, None)
        }
        Successor::Existing(kept) => {
            let mut note = kept.note.clone();
            note.keep_times(kept.stat.modified)?;
            (kept.memory.path.clone(), note, Some(&kept.stat))
        }
    };
    let write = |path: &str, note: &Note, before: Option<&Stat>| BatchStep::Write {
        path: path.to_owned(),
        content: note.written().into(),
        options: WriteOptions {
            mode: before.is_none().then_some(newest.stat.mode),
            ..over(before)
        },
    };
    let by = memory(roots, &path, &new, now, now)?;
    let (mut steps, mut sources) = (Vec::new(), Vec::new());
    for Member { memory, stat, note } in old.iter().copied() {
        let (mut note, is_older) = (note.clone(), memory.valid_from <= by.valid_from);
        let end = if is_older { by.valid_from } else { now };
        note.supersede(stat.modified, &roots.placement.in_tree(&path), end)?;
        new.add_superseded(&roots.placement.in_tree(&memory.path));
        steps.push(write(&memory.path, &note, Some(stat)));
        sources.push((memory.path.clone(), stat.clone()));
    }
    steps.push(write(&path, &new, before));
    let superseded = sources.iter().map(|it| it.0.clone()).collect();
    let owner = before.is_none().then(|| newest.stat.owner.clone());
    let revision = match dry_run {
        true => None,
        false => match files.batch_merging(steps, sources, owner).await {
            Err(error) if lost_race(&error) => return Err(changed_meanwhile()),
            written => written?.last().map(|it| it.revision),
        },
    };
    Ok(MemoryChange {
        superseded,
        by,
        merged: before.is_none(),
        revision,
    })
}

/// Builds a merged memory. It takes its times from its sources, so that merging neither stops decay
/// nor makes old facts look newer than a later correction.
fn merged(old: &[&Member], newest: &Member, text: &str) -> Result<Note> {
    if !text.contains(char::is_alphanumeric) {
        return Err(Error::invalid("the merged text contains no words"));
    }
    let mut new = Note {
        body: text.trim().to_owned(),
        ..Note::default()
    };
    for name in ["tags", "entities"] {
        let all = old
            .iter()
            .flat_map(|it| note::words(it.note.front.get(name)));
        new.set(name, Vec::from_iter(BTreeSet::from_iter(all)));
    }
    let distinct = |name: &str| {
        let mut all = Vec::from_iter(old.iter().flat_map(|it| it.note.list(name)).cloned());
        all.sort_by_cached_key(|it| (note::time(&it["time"]), it.to_string()));
        all.dedup();
        all
    };
    new.set("relations", distinct("relations"));
    let mut sources = distinct("sources");
    if sources.len() > SOURCES_MAX {
        sources.drain(1..=sources.len() - SOURCES_MAX);
    }
    for source in sources.iter_mut().filter_map(Value::as_object_mut) {
        source.remove("wording");
    }
    new.set("sources", sources);
    let (like, importances) = (&newest.memory, old.iter().map(|it| it.memory.importance));
    new.set("importance", importances.reduce(f64::max));
    new.set("pinned", old.iter().any(|it| it.memory.pinned));
    new.set("kind", like.kind.clone());
    new.set(
        "state",
        (like.state == MemoryState::Pending).then_some("pending"),
    );
    new.set_time("valid_from", Some(like.valid_from));
    new.set_time("valid_until", like.valid_until);
    new.set_time("forget_after", like.forget_after);
    let dated = old
        .iter()
        .copied()
        .rfind(|it| !it.memory.periods.is_empty());
    let dated = dated.unwrap_or(newest);
    let stated = Facts::of(&dated.note.front)?.first_stated();
    new.set_time("stated", stated.or(Some(dated.stat.modified)));
    if new.written().len() as u64 > FILE_BYTES_MAX {
        return Err(Error::limit(
            "a merged memory can have at most 16 KiB with its attributes; merge fewer memories",
        ));
    }
    Ok(new)
}
