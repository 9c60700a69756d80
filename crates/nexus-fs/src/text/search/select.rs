//! Selects the entries that a search examines, applying ignore rules, patterns and permissions.

use nexus_kernel::Result;
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use super::ignores::Ignores;
use crate::files::list::{PAGE, Walk};
use crate::mounts::outages::Outages;
use crate::path;
use crate::session::Session;
use crate::text::pattern::PathPattern;
use crate::types::{DirEntry, FileKind, Ino};
use crate::view::View;

/// The maximum number of entries returned at a time.
const MANY: usize = 256;

/// A file that the caller may read, and the inodes along its path.
pub(super) type Readable = (DirEntry, Vec<u64>);

/// A walk that skips ignored entries and directories in which nothing can match.
pub(super) struct Selection<'a> {
    session: &'a Session,
    view: View<'a>,
    walk: Walk<'a>,
    ignores: Option<Ignores>,
    prune: Option<&'a PathPattern>,
    /// The starting directory as the caller wrote it. `called` is its path with symbolic links
    /// resolved.
    written: String,
    called: String,
}

impl<'a> Selection<'a> {
    /// Starts a walk below the directory `from`, or returns `None` if it is missing or hidden.
    pub(super) async fn begin(
        session: &'a Session,
        view: View<'a>,
        from: &str,
        ignore: bool,
    ) -> Result<Option<Self>> {
        let place = session.caller.resolve(&view, from, true).await?;
        if session.caller.is_hidden(&place).await? || place.kind() != Some(FileKind::Directory) {
            return Ok(None);
        }
        let ignores = if ignore {
            Some(Ignores::above(session, &view, &place.path, &place.chain).await?)
        } else {
            None
        };
        let mut walk = Walk::begin(session, view, &place, true).await?;
        walk.outages = Some(Outages::default());
        let (written, called) = (prefix(from), prefix(&place.path));
        Ok(Some(Self {
            session,
            view,
            walk,
            ignores,
            prune: None,
            written,
            called,
        }))
    }

    /// Skips the directories in which the pattern cannot match.
    pub(super) fn prune_by(&mut self, pattern: &'a PathPattern) {
        self.prune = Some(pattern);
    }

    /// Returns the next entries that `wanted` accepts, given their kind and their path as the
    /// caller would write it. The result is empty only at the end.
    pub(super) async fn next_many(
        &mut self,
        wanted: impl Fn(&str, FileKind) -> bool,
    ) -> Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        while entries.len() < MANY {
            let Some(entry) = self.next().await? else {
                break;
            };
            if wanted(&self.as_written(&entry.path), entry.kind) {
                entries.push(entry);
            }
        }
        Ok(entries)
    }

    /// As [`next_many`](Self::next_many), for files the caller may read.
    pub(super) async fn next_readable(
        &mut self,
        wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<Readable>> {
        let mut entries = Vec::new();
        while entries.len() < MANY {
            let Some(entry) = self.next().await? else {
                break;
            };
            let wanted = entry.kind == FileKind::File && wanted(&self.as_written(&entry.path));
            if wanted && may_read(self.session, &entry.path, self.walk.chain(), entry.ino).await? {
                let chain = [self.walk.chain(), &[entry.ino.0]].concat();
                entries.push((entry, chain));
            }
        }
        Ok(entries)
    }

    /// Ends the walk, and returns the attached stores that it left out.
    pub(super) fn finish(self) -> Outages {
        self.walk.outages.unwrap_or_default()
    }

    async fn next(&mut self) -> Result<Option<DirEntry>> {
        while let Some(entry) = self.walk.next(PAGE).await? {
            let is_dir = entry.kind == FileKind::Directory;
            let is_ignored = match self.ignored(&entry).await {
                Ok(is_ignored) => is_ignored,
                Err(error) => {
                    self.walk.skip_store(error)?;
                    continue;
                }
            };
            if is_ignored {
                if is_dir {
                    self.walk.leave();
                }
                continue;
            }
            if is_dir && !self.may_match_below(&entry.path) {
                self.walk.leave();
            }
            return Ok(Some(entry));
        }
        Ok(None)
    }

    async fn ignored(&mut self, entry: &DirEntry) -> Result<bool> {
        let Some(ignores) = &mut self.ignores else {
            return Ok(false);
        };
        let chain = self.walk.chain();
        let is_dir = entry.kind == FileKind::Directory;
        let above = &chain[..chain.len() - usize::from(is_dir)];
        let (dir, _) = path::split(&entry.path).expect("the root is no entry");
        ignores.enter(self.session, &self.view, dir, above).await?;
        Ok(ignores.ignored(&entry.path, is_dir))
    }

    fn may_match_below(&self, path: &str) -> bool {
        self.prune
            .is_none_or(|pattern| pattern.may_match_below(&self.as_written(path)))
    }

    fn as_written<'p>(&self, path: &'p str) -> std::borrow::Cow<'p, str> {
        match path.strip_prefix(&self.called) {
            Some(rest) if self.written != self.called => format!("{}{rest}", self.written).into(),
            _ => path.into(),
        }
    }
}

fn prefix(dir: &str) -> String {
    dir.trim_end_matches('/').to_owned()
}

/// Returns whether the caller may read the file `ino` in the directory at the end of `above`.
pub(super) async fn may_read(
    session: &Session,
    path: &str,
    above: &[u64],
    ino: Ino,
) -> Result<bool> {
    let chain = [above, &[ino.0]].concat();
    is_permitted(session.caller.permit(Action::Read, path, &chain).await)
}

/// Returns the entry at `path` if it is a file, for a search that starts at a single file.
pub(super) async fn single_file(
    session: &Session,
    view: &View<'_>,
    path: &str,
) -> Result<Option<Readable>> {
    let place = session.caller.resolve(view, path, true).await?;
    let file = place.kind() == Some(FileKind::File);
    let action = if file { Action::Read } else { Action::Stat };
    session.caller.permit_at(action, &place).await?;
    let dentry = place.found()?;
    let entry = DirEntry {
        path: place.path.to_string(),
        ino: Ino(dentry.ino),
        kind: FileKind::File,
        stat: None,
    };
    Ok(file.then(|| (entry, place.chain.to_vec())))
}
