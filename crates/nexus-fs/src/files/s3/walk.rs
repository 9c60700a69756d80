//! Walks a bucket in the byte order of its keys, from any key on.
//!
//! A directory sorts as its name plus a slash, so `a-b` comes before `a/x` although the name `a`
//! comes first. An entry is therefore held back until all names up to its key have been read.

use std::collections::BTreeMap;

use nexus_kernel::Result;
use nexus_service_api::Target;

use super::bucket::Bucket;
use crate::files::list::{PAGE, renumbered_directory, visible};
use crate::records::{DentryRecord, MOUNT, kind_of, unreadable};
use crate::types::objects::ListObjects;
use crate::types::{DirEntry, FileKind, Ino};
use crate::view::Child;
use crate::{keys, path};

/// The number of names to read first. One key is enough to establish a common prefix.
const FIRST_PAGE: usize = 4;

#[derive(nexus_macros::SendSync)]
pub(super) struct KeyWalk<'a> {
    bucket: &'a Bucket,
    prefix: &'a str,
    /// Whether to include names that exist only in history. The caller checks access to those.
    with_history: bool,
    sees_all: bool,
    /// The length of the start of each key that is not part of its path.
    base_bytes: usize,
    /// The smallest key to return.
    from: String,
    levels: Vec<Level>,
    /// The inodes from the root to the directory that is being read.
    pub chain: Vec<u64>,
}

/// A directory that is being read.
#[derive(Default)]
struct Level {
    /// The key of the directory, with its slash.
    base: String,
    /// The name up to which the directory has been read.
    after: String,
    is_read: bool,
    page: usize,
    /// The entries that have not been returned, by their key after `base`.
    ready: BTreeMap<String, DentryRecord>,
}

impl<'a> KeyWalk<'a> {
    pub(super) async fn begin(
        bucket: &'a Bucket,
        request: &'a ListObjects,
        with_history: bool,
    ) -> Self {
        let (prefix, base) = (request.prefix.as_str(), request.base.as_str());
        let (files, target) = (
            &bucket.files,
            Target {
                path: &bucket.path,
                inodes: &bucket.chain,
            },
        );
        Self {
            bucket,
            prefix,
            with_history,
            sees_all: files
                .zone
                .authorizer
                .sees_all_below(files.context(), target)
                .await,
            base_bytes: base.len(),
            from: prefix.max(base).to_owned(),
            levels: vec![Level {
                base: base.to_owned(),
                ..Level::default()
            }],
            chain: bucket.chain.clone(),
        }
    }

    /// Skips the keys before `from`.
    pub(super) fn seek(&mut self, from: String) {
        if from > self.from {
            while self
                .levels
                .pop_if(|level| !from.starts_with(&level.base))
                .is_some()
            {
                self.chain.pop();
            }
            self.from = from;
        }
    }

    /// Skips all keys that start with `prefix`.
    pub(super) fn skip(&mut self, prefix: &str) {
        let mut next = prefix.trim_end_matches(char::MAX).to_owned();
        match next.pop().and_then(|last| (last..=char::MAX).nth(1)) {
            Some(following) => self.seek(format!("{next}{following}")),
            None => self.levels.clear(),
        }
    }

    /// Returns the next file, directory or mount point.
    pub(super) async fn next(&mut self) -> Result<Option<(String, DentryRecord)>> {
        while let Some(level) = self.levels.last_mut() {
            let first = level.ready.first_entry();
            let Some(first) = first.filter(|it| level.is_read || *it.key() <= level.after) else {
                if level.is_read || is_beyond(&[&*level.base, &level.after].concat(), self.prefix) {
                    self.levels.pop();
                    self.chain.pop();
                } else {
                    Box::pin(self.load()).await?;
                }
                continue;
            };
            let (name, entry) = first.remove_entry();
            let key = [&*level.base, &name].concat();
            if is_beyond(&key, self.prefix) {
                break;
            }
            let is_reached = key >= self.from;
            if entry.is_dir() && (is_reached || self.from.starts_with(&key)) {
                if entry.kind == MOUNT {
                    return Ok(Some((key, entry)));
                }
                self.chain.push(entry.ino);
                self.levels.push(Level {
                    base: key.clone(),
                    ..Level::default()
                });
            }
            if is_reached {
                return Ok(Some((key, entry)));
            }
        }
        Ok(None)
    }

    /// Reads the next page of the innermost directory.
    async fn load(&mut self) -> Result<()> {
        self.bucket.files.caller.check_may_continue()?;
        let (view, directory) = (
            self.bucket.view(),
            *self.chain.last().expect("a level has an inode"),
        );
        let level = self.levels.last_mut().expect("there is a level to load");
        let (mut children, mut former) = (Vec::new(), Vec::new());
        let began_after = level.after.clone();
        let rest = self.from.strip_prefix(&level.base).unwrap_or_default();
        let start = rest.split_inclusive('/').next().unwrap_or_default();
        if start > level.after.as_str() {
            for name in names_reaching(start, &level.after) {
                let found = view.dentry(directory, name).await?;
                children.extend(found.map(|(dentry, _)| Child {
                    name: name.to_owned(),
                    dentry,
                }));
                former.push(name.to_owned());
            }
            (level.after, level.page) = (start.to_owned(), 0);
        }
        level.page = (level.page * 4).clamp(FIRST_PAGE, PAGE / 4);
        // No name contains NUL, which separates the parts of a row key, or is longer than this.
        let after = &level.after[..level.after.ceil_char_boundary(path::NAME_BYTES_MAX)];
        let after = after.split('\0').next().filter(|it| !it.is_empty());
        let (page, mut last) = view.children(directory, after, level.page).await?;
        if page.is_empty() {
            let path = path::join(&self.bucket.path, &level.base[self.base_bytes..]);
            let chain = renumbered_directory(&self.bucket.files, view, path, directory).await?;
            if let Some(chain) = chain {
                (level.after, self.chain, self.sees_all) = (began_after, chain, false);
                return Ok(());
            }
        }
        children.extend(page);
        if self.with_history {
            let history = keys::dentries_history(directory, after);
            let page = view.scan(history, level.page).await?;
            for row in &page.entries {
                let parsed = keys::parse_dentry_history(&row.key);
                let (name, _) = parsed.ok_or_else(|| unreadable("dentry history"))?;
                former.push(name.to_owned());
            }
            last = last
                .into_iter()
                .chain(former.last().filter(|_| page.more).cloned())
                .min();
            level.ready.extend(
                former
                    .into_iter()
                    .map(|name| (name, DentryRecord::default())),
            );
        }
        if !self.sees_all {
            let base = &level.base[self.base_bytes..];
            children = only_visible(self.bucket, &self.chain, base, children).await?;
        }
        for Child { name, dentry } in children {
            match kind_of(dentry.kind)? {
                FileKind::File if dentry.is_special => None,
                FileKind::File => level.ready.insert(name, dentry),
                FileKind::Directory => level.ready.insert(name + "/", dentry),
                FileKind::Symlink => None,
            };
        }
        (level.is_read, level.after) = (last.is_none(), last.unwrap_or_default());
        Ok(())
    }
}

/// Returns whether a key comes after all keys that start with `prefix`.
fn is_beyond(key: &str, prefix: &str) -> bool {
    key > prefix && !key.starts_with(prefix)
}

/// Returns the names between `after` and `start` whose keys can reach `start`.
fn names_reaching<'s>(start: &'s str, after: &str) -> Vec<&'s str> {
    let shorter = start
        .match_indices(|c| c <= '/')
        .map(|(at, _)| &start[..at]);
    shorter
        .chain([start])
        .filter(|name| *name > after && path::check_name(name).is_ok())
        .collect()
}

async fn only_visible(
    bucket: &Bucket,
    chain: &[u64],
    base: &str,
    mut children: Vec<Child>,
) -> Result<Vec<Child>> {
    let mut entries = Vec::with_capacity(children.len());
    for Child { name, dentry } in &children {
        let path = path::join(&bucket.path, &[base, name].concat());
        entries.push(DirEntry {
            path,
            ino: Ino(dentry.ino),
            kind: kind_of(dentry.kind)?,
            stat: None,
        });
    }
    let mut seen = visible(&bucket.files, chain, entries)
        .await?
        .into_iter()
        .peekable();
    children.retain(|child| seen.next_if(|entry| entry.name() == child.name).is_some());
    Ok(children)
}
