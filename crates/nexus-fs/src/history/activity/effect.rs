//! Replays the changes of a session to find their net effect on each path.
//!
//! The log usually shows whether a path existed before a change. History is read only where it does
//! not: for the target of a move or copy, and for a file that an undo or restore wrote.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use nexus_api::{ChangedFile, ChangedFileKind};
use nexus_kernel::{Kind, Result, Revision};

use super::{moved_from, previous};
use crate::etag::Etag;
use crate::history::hidden_versions::is_note;
use crate::history::identity::{Identity, Name, Verdict};
use crate::history::log::{Change, ChangeKind, Record};
use crate::path;
use crate::session::Session;
use crate::types::{At, FileKind, Ino};
use crate::view::View;

/// The total length of the paths that directory moves may rewrite, after which the replay stops.
const MOVED_BYTES_MAX: usize = 16 << 20;

/// A file or directory that the session changed.
#[derive(Clone)]
struct Entry {
    /// The path at `before`, or `None` if the session created the entry.
    origin: Option<String>,
    before: Revision,
    after: Revision,
    ino: u64,
    file_kind: FileKind,
    etag: Option<Etag>,
    size: u64,
    /// Whether more than the name changed.
    is_modified: bool,
    /// Whether this is a directory that was empty when the session created it.
    began_empty: bool,
    interleaved: bool,
}

impl Entry {
    fn new(origin: Option<&str>, change: &Change, revision: Revision) -> Self {
        Self {
            origin: origin.map(str::to_owned),
            before: previous(revision),
            after: revision,
            ino: change.ino.0,
            file_kind: change.file_kind,
            etag: change.etag,
            size: change.size,
            is_modified: false,
            began_empty: change.kind == ChangeKind::DirCreate,
            interleaved: false,
        }
    }

    fn is_dir(&self) -> bool {
        self.file_kind == FileKind::Directory
    }

    fn listed(&self, path: &str, kind: ChangedFileKind) -> ChangedFile {
        ChangedFile {
            path: path.to_owned(),
            old_path: self
                .origin
                .clone()
                .filter(|_| kind == ChangedFileKind::Renamed),
            kind,
            file_kind: self.file_kind,
            size: self.size,
            before: self.before,
            after: self.after,
            interleaved: self.interleaved,
        }
    }
}

#[derive(Default)]
pub(super) struct Effect {
    /// The entries that still exist, by their latest paths.
    live: BTreeMap<String, Entry>,
    /// The entries that existed before the session and were removed, by their original paths.
    gone: BTreeMap<String, Entry>,
    /// The paths that the current commit has freed.
    freed: HashSet<String>,
    /// The name at each path that a file has left, and the first revision at which one did.
    left: HashMap<String, (Name, Revision)>,
    /// The revision before the session first created a file that had each path.
    created: HashMap<String, Revision>,
    moved_bytes: usize,
    /// Whether a bound was reached, or retention has removed a state that the replay needed.
    pub is_incomplete: bool,
}

/// Returns the range of the paths below a directory. `0` is the character after `/`.
fn below(directory: &str) -> Range<String> {
    format!("{directory}/")..format!("{directory}0")
}

impl Effect {
    /// Replays `records`, which are ordered newest first.
    pub(super) async fn of(
        session: &Session,
        records: &[Record],
        finds_interleaved: bool,
    ) -> Result<Self> {
        let latest = session.view(At::Latest).await?;
        let mut effect = Self::default();
        // The newest revisions so far that are, and that are not, part of the session.
        let (mut own, mut foreign) = (Revision::ZERO, Revision::ZERO);
        'replay: for record in records.iter().rev() {
            session.caller.check_may_continue()?;
            let before = previous(record.revision);
            if before != own {
                foreign = before;
            }
            own = record.revision;
            let view = latest.as_of(before);
            effect.freed.clear();
            for change in record.changes.iter().filter(|it| !is_note(it)) {
                if effect.moved_bytes > MOVED_BYTES_MAX {
                    effect.is_incomplete = true;
                    break 'replay;
                }
                if finds_interleaved {
                    let checked = effect.find_interleaved(&view, change, foreign).await;
                    effect.if_retained(checked)?;
                }
                let existed = effect.existed(&view, record, change).await;
                let existed = effect.if_retained(existed)?.unwrap_or(change.version > 1);
                effect.apply(change, own, existed);
            }
        }
        effect.join_saves(&mut Identity::new(session)).await?;
        Ok(effect)
    }

    fn if_retained<T>(&mut self, read: Result<T>) -> Result<Option<T>> {
        match read {
            Err(error) if error.kind() == Kind::NotFound => {
                self.is_incomplete = true;
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    /// Marks the files of a change whose content is no longer as the session left it.
    async fn find_interleaved(
        &mut self,
        view: &View<'_>,
        change: &Change,
        foreign: Revision,
    ) -> Result<()> {
        for path in [Some(change.path.as_str()), moved_from(change)] {
            if let Some(path) = path
                && let Some(entry) = self.live.get_mut(path)
                && entry.after < foreign
                && !entry.interleaved
                && let Some(etag) = entry.etag
            {
                let found = view.inode(entry.ino).await?;
                entry.interleaved =
                    found.is_none_or(|inode| inode.record.etag[..] != etag.to_bytes()[..]);
            }
        }
        Ok(())
    }

    /// Returns whether the path of a change had an entry that the replay does not know yet.
    async fn existed(&self, view: &View<'_>, record: &Record, change: &Change) -> Result<bool> {
        if self.live.contains_key(&change.path) || self.freed.contains(&change.path) {
            return Ok(false);
        }
        Ok(match change.kind {
            ChangeKind::FileWrite if record.operation.is_none() && change.version <= 1 => false,
            ChangeKind::FileWrite if record.operation.is_none() && record.changes.len() == 1 => {
                true
            }
            ChangeKind::FileWrite | ChangeKind::FileCopy | ChangeKind::FileRename => {
                let name = path::split(&change.path).map_or("", |(_, name)| name);
                view.dentry(change.parent.0, name).await?.is_some()
            }
            ChangeKind::FileDelete
            | ChangeKind::DirDelete
            | ChangeKind::AttributeChange
            | ChangeKind::MetadataChange => true,
            _ => false,
        })
    }

    fn apply(&mut self, change: &Change, revision: Revision, existed: bool) {
        let path = change.path.as_str();
        let here = self.live.remove(path);
        let mut entry =
            here.unwrap_or_else(|| Entry::new(existed.then_some(path), change, revision));
        if matches!(change.kind, ChangeKind::FileDelete | ChangeKind::DirDelete) {
            self.remove(entry, revision);
            for (_, child) in self.take_below(path) {
                self.remove(child, revision);
            }
            self.freed.insert(path.to_owned());
            self.leave(path, Some(change.parent), revision);
            return;
        }
        if let Some(old) = moved_from(change) {
            self.leave(old, change.old_parent, revision);
            self.leave(path, entry.origin.as_ref().map(|_| change.parent), revision);
            let interleaved = entry.interleaved;
            self.remove(entry, revision);
            entry = self.take_moved(old, change, revision);
            entry.interleaved |= interleaved;
        } else {
            entry.is_modified = true;
        }
        (entry.after, entry.ino, entry.file_kind) = (revision, change.ino.0, change.file_kind);
        (entry.etag, entry.size) = (change.etag, change.size);
        if entry.origin.is_none() && !entry.is_dir() {
            // A save may replace a file that the session created, and that others have changed since.
            let first = self.created.entry(path.to_owned()).or_insert(entry.before);
            entry.before = entry.before.min(*first);
        }
        self.live.insert(path.to_owned(), entry);
    }

    /// Takes the source of a move out of its place, and moves the entries below it.
    fn take_moved(&mut self, old: &str, change: &Change, revision: Revision) -> Entry {
        let there = self.live.get(old);
        if there.is_some_and(|other| other.after == revision && other.ino != change.ino.0) {
            // This is the second half of an exchange, whose first half replaced the source.
            return self
                .gone
                .remove(old)
                .unwrap_or_else(|| Entry::new(None, change, revision));
        }
        for (path, mut child) in self.take_below(old) {
            let path = format!("{}{}", change.path, &path[old.len()..]);
            self.moved_bytes += path.len();
            child.after = revision;
            self.live.insert(path, child);
        }
        self.freed.insert(old.to_owned());
        self.live
            .remove(old)
            .unwrap_or_else(|| Entry::new(Some(old), change, revision))
    }

    fn take_below(&mut self, directory: &str) -> Vec<(String, Entry)> {
        let inside = self.live.range(below(directory));
        let paths: Vec<String> = inside.map(|(path, _)| path.clone()).collect();
        paths
            .iter()
            .filter_map(|path| self.live.remove_entry(path))
            .collect()
    }

    fn remove(&mut self, mut entry: Entry, revision: Revision) {
        if let Some(origin) = entry.origin.take() {
            (entry.after, entry.size) = (revision, 0);
            self.gone.entry(origin).or_insert(entry);
        }
    }

    fn leave(&mut self, path: &str, parent: Option<Ino>, revision: Revision) {
        if let (Some(parent), Some((_, name))) = (parent, path::split(path)) {
            let left = ((parent.0, name.to_owned()), revision);
            self.left.entry(path.to_owned()).or_insert(left);
        }
    }

    /// Makes one entry of each original file and the inode that continues it. What is left of the
    /// original under another name is a backup, which the session added.
    async fn join_saves(&mut self, identity: &mut Identity<'_>) -> Result<()> {
        let files = || self.live.iter().filter(|(_, entry)| !entry.is_dir());
        let by_inode: HashMap<u64, String> =
            files().map(|(path, it)| (it.ino, path.clone())).collect();
        let moved = files().filter_map(|(path, it)| Some((it.origin.clone()?, path.clone())));
        let moved: BTreeMap<String, String> = moved.filter(|(from, to)| from != to).collect();
        let originals = Vec::from_iter(moved.keys().chain(self.gone.keys()).cloned());
        let Some(until) = files().map(|(_, entry)| entry.after).max() else {
            return Ok(());
        };
        for origin in originals {
            let Some((name, freed)) = self.left.get(&origin) else {
                continue;
            };
            let chain = identity
                .successors_at(name, [previous(*freed), until])
                .await?;
            let saves = chain.iter().take_while(|it| it.verdict == Verdict::Same);
            let Some(path) = saves.last().and_then(|last| by_inode.get(&last.new)) else {
                continue;
            };
            if let Some(backup) = moved.get(&origin).filter(|backup| *backup != path)
                && let Some(backup) = self.live.get_mut(backup)
            {
                self.gone.insert(origin.clone(), backup.clone());
                backup.origin = None;
            }
            self.join(origin, path);
        }
        // Two files that had one path in turn can only be compared with each other.
        let mut paths: Vec<String> = self.gone.keys().cloned().collect();
        while let Some(path) = paths.pop() {
            paths.extend(self.join(path.clone(), &path));
        }
        Ok(())
    }

    /// Lists the file at `path` as the new state of the removed file `origin`. If that file came from
    /// another path, returns that path, which now counts as removed.
    fn join(&mut self, origin: String, path: &str) -> Option<String> {
        let entry = self.live.get_mut(path).filter(|it| !it.is_dir())?;
        self.gone.get(&origin).filter(|old| !old.is_dir())?;
        let old = self.gone.remove(&origin)?;
        let (source, revision) = (entry.clone(), entry.after);
        (entry.before, entry.is_modified) = (old.before, true);
        entry.interleaved |= old.interleaved;
        entry.origin = Some(origin);
        let came_from = source
            .origin
            .clone()
            .filter(|_| source.origin != entry.origin)?;
        self.remove(source, revision);
        Some(came_from)
    }

    pub(super) fn into_files(self) -> Vec<ChangedFile> {
        let mut files = Vec::new();
        for (path, entry) in &self.gone {
            files.push(entry.listed(path, ChangedFileKind::Removed));
        }
        for (path, entry) in &self.live {
            let kind = match &entry.origin {
                None if entry.began_empty && self.live.range(below(path)).next().is_some() => {
                    continue;
                }
                None => ChangedFileKind::Added,
                Some(origin) if origin != path => ChangedFileKind::Renamed,
                Some(_) if entry.is_modified && !entry.is_dir() => ChangedFileKind::Modified,
                Some(_) => continue,
            };
            files.push(entry.listed(path, kind));
        }
        files.sort_by(|one, other| one.path.cmp(&other.path));
        files
    }
}
