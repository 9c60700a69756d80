//! A light tree with history under the real engine. The etag of a content is the content itself, but a
//! site can use a content only if it has stored or staged it.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_tree::path;
use parking_lot::Mutex;

use crate::records::{DIRECTORY, Entry, Location, Row, Source, State, Value, key_of};
use crate::store::{Batch, LocalCommit, Observed, Pause, Store, Touched};
use crate::zone::gone;

/// Pages are short, so that comparisons take several of them.
const PAGE: usize = 3;

pub(super) type File = Arc<Observed>;

#[derive(Clone, Default)]
pub(super) struct Disk {
    pub revision: u64,
    pub now: i64,
    history: BTreeMap<String, Vec<(u64, Option<File>)>>,
    pub commits: Vec<LocalCommit>,
    aside: Vec<Bytes>,
    pub staged: Vec<Bytes>,
    /// The contents that the other site has offered without having them.
    pub withheld: Vec<Bytes>,
    state: State,
    pub rows: BTreeMap<String, (String, Arc<Row>)>,
    log: Vec<Arc<Entry>>,
    /// The number of commits that succeed before the site crashes.
    pub fuse: Option<usize>,
    pub replays: usize,
    /// The path of the file that a program has open for writing.
    pub handle: Option<String>,
}

impl Disk {
    pub(super) fn at(&self, path: &str, revision: u64) -> Option<&File> {
        self.history
            .get(path)?
            .iter()
            .rfind(|it| it.0 <= revision)?
            .1
            .as_ref()
    }

    pub(super) fn get(&self, path: &str) -> Option<&File> {
        self.at(path, u64::MAX)
    }

    pub(super) fn tree(&self) -> impl DoubleEndedIterator<Item = (&str, &File)> {
        self.history
            .iter()
            .filter_map(|(path, states)| Some((&**path, states.last()?.1.as_ref()?)))
    }

    /// Changes a path, and insists that the result is a tree.
    pub(super) fn set(&mut self, path: &str, file: Option<Observed>) {
        let is_directory = |it: &Observed| it.value.kind == DIRECTORY;
        if let Some((parent, _)) = path::split(path) {
            assert!(
                self.get(parent).is_some_and(|it| is_directory(it)),
                "{path} has no parent"
            );
        }
        if self.get(path).is_some_and(|it| is_directory(it))
            && !file.as_ref().is_some_and(is_directory)
        {
            assert!(
                self.entries(path, u64::MAX).is_empty(),
                "{path} is not empty"
            );
        }
        self.history
            .entry(path.to_owned())
            .or_default()
            .push((self.revision, file.map(Arc::new)));
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) {
        self.handle.take_if(|it| it == to);
        if let Some(open) = self.handle.as_mut().filter(|it| path::is_within(it, from)) {
            *open = open.replacen(from, to, 1);
        }
        let moved = self.tree().filter(|it| path::is_within(it.0, from));
        let moved: Vec<_> = moved.map(|it| (it.0.to_owned(), it.1.clone())).collect();
        for (path, file) in &moved {
            self.set(&path.replacen(from, to, 1), Some(Observed::clone(file)));
        }
        for (path, _) in moved.iter().rev() {
            self.set(path, None);
        }
    }

    fn entries(&self, directory: &str, revision: u64) -> Vec<Touched> {
        let inside = self
            .history
            .keys()
            .filter(|it| path::split(it).is_some_and(|it| it.0 == directory));
        inside
            .filter(|it| self.at(it, revision).is_some())
            .map(|it| Touched::tree(it))
            .collect()
    }

    pub(super) fn has(&self, source: &Source) -> bool {
        Some(&source.etag)
            == match source.location {
                Location { inode: 0, revision } => {
                    self.at(&source.path, revision).map(|it| &it.value.etag)
                }
                Location { inode, .. } => self.aside.get(inode as usize - 1),
            }
    }

    /// Fails as a zone does if the other site could not send a content. Any other must have been staged.
    fn require(&self, source: &Source) -> Result<()> {
        if source.etag.is_empty() || self.can_read(source) {
            return Ok(());
        }
        assert!(
            self.withheld.contains(&source.etag),
            "{source:?} was not staged"
        );
        Err(gone(&source.path))
    }

    fn can_read(&self, source: &Source) -> bool {
        self.staged.contains(&source.etag) || self.has(source)
    }

    /// Returns every content that any path has or had in the tree, or has as a loser.
    pub(super) fn versions(&self) -> Vec<(String, Bytes)> {
        let states = self.history.iter().flat_map(|(path, states)| {
            let files = states.iter().flat_map(|it| &it.1);
            files.map(move |it| (path, &it.value))
        });
        let heads = self.rows.iter().flat_map(|(path, (_, row))| {
            let sources = row.heads.iter().flat_map(|it| it.sources(path, 0));
            sources.map(|(it, _)| (it.path, it.etag))
        });
        let states = states.map(|(path, it)| (path.clone(), it.etag.clone()));
        states.chain(heads).collect()
    }

    fn keep(&mut self, content: Bytes) -> Location {
        self.aside.push(content);
        Location {
            inode: self.aside.len() as u64,
            revision: self.revision,
        }
    }
}

#[async_trait]
impl Store for Mutex<Disk> {
    fn now(&self) -> i64 {
        self.lock().now
    }

    async fn state(&self) -> Result<State> {
        Ok(self.lock().state.clone())
    }

    async fn row(&self, path: &str) -> Result<Arc<Row>> {
        Ok(self
            .lock()
            .rows
            .get(path)
            .map_or_else(|| Arc::new(Row::empty(path)), |it| it.1.clone()))
    }

    async fn rows(&self, prefix: &str, after: &str) -> Result<(Vec<Arc<Row>>, bool)> {
        let disk = self.lock();
        let mut rows: Vec<_> = disk
            .rows
            .values()
            .filter(|it| it.0.starts_with(prefix) && &*it.0 > after)
            .collect();
        rows.sort_by(|one, other| one.0.cmp(&other.0));
        Ok((
            rows.iter().take(PAGE).map(|it| it.1.clone()).collect(),
            rows.len() > PAGE,
        ))
    }

    async fn entries(&self, after: u64, _: usize) -> Result<Vec<Entry>> {
        let disk = self.lock();
        assert!(after >= disk.state.trimmed, "a trimmed entry was read");
        Ok(vec![Entry::clone(&disk.log[after as usize])])
    }

    async fn revision(&self) -> Result<u64> {
        Ok(self.lock().revision)
    }

    async fn commits(&self, after: u64, until: u64) -> Result<(Vec<LocalCommit>, u64)> {
        Ok((
            self.lock()
                .commits
                .iter()
                .filter(|it| it.revision > after)
                .cloned()
                .collect(),
            until,
        ))
    }

    async fn look(&self, at: &Touched, revision: u64) -> Result<Option<Observed>> {
        Ok(self
            .lock()
            .at(&at.path, revision)
            .map(|it| Observed::clone(it)))
    }

    async fn list(&self, directory: &str, revision: u64) -> Result<Vec<Touched>> {
        Ok(self.lock().entries(directory, revision))
    }

    async fn read(&self, source: &Source) -> Result<Option<Bytes>> {
        Ok(self.lock().can_read(source).then(|| source.etag.clone()))
    }

    async fn has(&self, source: &Source) -> Result<bool> {
        Ok(self.lock().has(source))
    }

    async fn extends(&self, source: &Source, earlier: &Value) -> Result<bool> {
        Ok(source.etag.starts_with(&earlier.etag))
    }

    async fn starts_with(&self, source: &Source, bytes: &[u8]) -> Result<bool> {
        Ok(source.etag.starts_with(bytes))
    }

    async fn is_being_written(&self, path: &str) -> Result<bool> {
        Ok(self.lock().handle.as_deref() == Some(path))
    }

    async fn lock_out(&self, _: &str) -> Result<Option<Pause>> {
        Ok(Some(Box::new(())))
    }

    fn stage(&self, content: Bytes) -> Bytes {
        self.lock().staged.push(content.clone());
        content
    }

    async fn locate(&self, path: &str, revision: u64) -> Result<Location> {
        let mut disk = self.lock();
        let content = disk.at(path, revision).unwrap().value.etag.clone();
        Ok(disk.keep(content))
    }

    async fn set_aside(&self, source: &Source, _: &str, _: Option<Location>) -> Result<Location> {
        self.lock().require(source)?;
        Ok(self.lock().keep(source.etag.clone()))
    }

    async fn pause(&self) -> Pause {
        Box::new(())
    }

    async fn commit(&self, batch: &Batch, _: Option<Pause>) -> Result<Option<u64>> {
        let disk = &mut *self.lock();
        if let Some(left) = &mut disk.fuse {
            *left = left
                .checked_sub(1)
                .ok_or_else(|| Error::unavailable("the site has crashed"))?;
        }
        for effect in &batch.effects {
            disk.require(&effect.source)?;
        }
        disk.revision += 1;
        let mut state = batch.state.clone();
        if let Some(rename) = state.renaming.as_mut().filter(|_| batch.by.is_some()) {
            rename.revision = disk.revision;
            disk.rename(&rename.from, &rename.to);
            disk.replays += 1;
        }
        for effect in &batch.effects {
            if let Some(open) = disk.handle.as_ref().filter(|it| **it == effect.source.path) {
                assert!(
                    effect.state.is_some(),
                    "{open} was removed while it was open"
                );
            }
            let is_directory = effect.state.iter().any(|it| it.value.kind == DIRECTORY);
            disk.handle
                .take_if(|it| is_directory && *it == effect.source.path);
            disk.set(&effect.source.path, effect.state.clone());
        }
        for row in batch.rows.values().flat_map(|slot| &slot.new) {
            let key = disk
                .rows
                .remove(&row.path)
                .map_or_else(|| key_of(&row.path), |it| it.0);
            if !row.heads.is_empty() || !row.context.is_empty() {
                disk.rows.insert(row.path.clone(), (key, row.clone()));
            }
        }
        for entry in &batch.entries {
            let revision = if entry.revision == 0 {
                disk.revision
            } else {
                entry.revision
            };
            disk.log.push(Arc::new(Entry {
                revision,
                ..entry.clone()
            }));
        }
        disk.state = state;
        Ok(Some(disk.revision))
    }
}
