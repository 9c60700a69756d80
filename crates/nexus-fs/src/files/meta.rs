//! Custom metadata and tags, and finding files by them.
//!
//! A tag is stored as the metadata key `tag:<name>` with an empty value.

use std::collections::BTreeMap;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Target};
use nexus_tree::metadata::TAG;

use crate::files::read::stat_of;
use crate::forks::is_forked;
use crate::keys;
use crate::path;
use crate::resolve::ResolvedPath;
use crate::session::Session;
use crate::steps::{Step, TORN_MAX};
use crate::types::{At, Changed, DirEntry, FileKind, Ino, ListOptions, ListPage};
use crate::view::View;

/// The number of index rows read at a time.
const PAGE: usize = 500;
/// The maximum number of index rows examined for one page. The page then ends early, with a cursor.
const LOOK_MAX: usize = 10_000;
const CURSOR: &str = "i:";
/// The cursor of a search in a fork whose first page held only the directory itself.
const BELOW_TOP: &str = "top";

#[compile_once]
impl Session {
    /// Returns the custom metadata of a file or directory, sorted by key.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn metadata(&self, path: &str, at: At) -> Result<Vec<(String, Bytes)>> {
        let all = self.all_metadata(path, at).await?;
        Ok(all
            .into_iter()
            .filter(|(key, _)| !key.starts_with(TAG))
            .collect())
    }

    /// Returns the tags of a file or directory.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn tags(&self, path: &str, at: At) -> Result<Vec<String>> {
        let all = self.all_metadata(path, at).await?;
        let tags = all
            .into_keys()
            .filter_map(|key| Some(key.strip_prefix(TAG)?.to_owned()));
        Ok(tags.collect())
    }

    /// Sets custom metadata. A key whose value is `None` is removed.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a key that is empty or begins with `tag:`, and `LimitExceeded` for a
    /// key that is too long. Otherwise the same as [`stat`](Self::stat).
    pub async fn set_metadata(
        &self,
        path: &str,
        set: Vec<(String, Option<Bytes>)>,
        durability: Durability,
    ) -> Result<Changed> {
        set.iter().try_for_each(|(key, _)| check_no_tag(key))?;
        self.change_metadata(path, set, durability).await
    }

    /// Adds and removes tags.
    ///
    /// # Errors
    ///
    /// As [`set_metadata`](Self::set_metadata).
    pub async fn set_tags(
        &self,
        path: &str,
        add: &[String],
        remove: &[String],
        durability: Durability,
    ) -> Result<Changed> {
        let added = add.iter().map(|tag| (tag, Some(Bytes::new())));
        let removed = remove.iter().map(|tag| (tag, None));
        let mut set = Vec::with_capacity(add.len() + remove.len());
        for (tag, value) in added.chain(removed) {
            if tag.is_empty() {
                return Err(Error::invalid("a tag cannot be empty"));
            }
            set.push((format!("{TAG}{tag}"), value));
        }
        self.change_metadata(path, set, durability).await
    }

    async fn change_metadata(
        &self,
        path: &str,
        set: Vec<(String, Option<Bytes>)>,
        durability: Durability,
    ) -> Result<Changed> {
        let path = path.to_owned();
        let step = Step::SetMetadata { path, set };
        self.run(step, durability).await
    }

    /// Returns one page of the files and directories that have a tag, with their attributes. A page
    /// can be short, or even empty, and still have a cursor. That happens when most of the examined
    /// entries did not match or were hidden from the caller.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the limit is out of range, and `InvalidArgument` for an unknown cursor.
    pub async fn find_by_tag(
        &self,
        tag: &str,
        limit: usize,
        cursor: Option<&str>,
    ) -> Result<ListPage> {
        self.find_by_tag_below("/", tag, limit, cursor).await
    }

    /// Works like [`find_by_tag`](Self::find_by_tag), at and below a path.
    ///
    /// # Errors
    ///
    /// Also `NotFound` if the path does not exist.
    pub async fn find_by_tag_below(
        &self,
        path: &str,
        tag: &str,
        limit: usize,
        cursor: Option<&str>,
    ) -> Result<ListPage> {
        self.find_by_metadata_below(path, &format!("{TAG}{tag}"), None, limit, cursor)
            .await
    }

    /// Returns one page of the files and directories that have a metadata key, and `value` if
    /// given.
    ///
    /// # Errors
    ///
    /// As [`find_by_tag`](Self::find_by_tag).
    pub async fn find_by_metadata(
        &self,
        key: &str,
        value: Option<&[u8]>,
        limit: usize,
        cursor: Option<&str>,
    ) -> Result<ListPage> {
        self.find_by_metadata_below("/", key, value, limit, cursor)
            .await
    }

    /// Works like [`find_by_metadata`](Self::find_by_metadata), at and below a path.
    ///
    /// # Errors
    ///
    /// Also `NotFound` if the path does not exist.
    pub async fn find_by_metadata_below(
        &self,
        path: &str,
        key: &str,
        value: Option<&[u8]>,
        limit: usize,
        cursor: Option<&str>,
    ) -> Result<ListPage> {
        if !(1..=ListOptions::LIMIT_MAX).contains(&limit) {
            return Err(
                Error::limit("the limit must be between 1 and 10000 entries").with("limit", limit),
            );
        }
        if key.contains('\0') {
            return Err(Error::invalid(
                "a metadata key cannot contain a NUL character",
            ));
        }
        let view = self.zone.view(At::Latest).await?;
        let top = match path::normalize(path)? {
            "/" => "/".into(),
            path => {
                let top = self
                    .resolve_permitted(&view, Action::Stat, path, true)
                    .await?
                    .place;
                if top.chain.iter().copied().any(is_forked) {
                    return self.find_in_fork(&top, key, value, limit, cursor).await;
                }
                top.path
            }
        };
        let after = cursor.map_or(Ok(0), parse_cursor)?;
        let mut entries = Vec::new();
        let mut looked = 0;
        let mut index = view.scanner(keys::metadata_index_after(key, after), PAGE);
        while let Some(page) = index.next_page().await? {
            for entry in page {
                let after = keys::last_number(&entry.key);
                let found = self.found(&view, after, key, value).await?;
                entries.extend(found.filter(|found| path::is_within(&found.path, &top)));
                looked += 1;
                if entries.len() == limit || looked == LOOK_MAX {
                    return Ok(ListPage {
                        entries,
                        next: Some(format!("{CURSOR}{after}")),
                    });
                }
            }
            self.caller.check_may_continue()?;
        }
        Ok(ListPage {
            entries,
            next: None,
        })
    }

    /// Searches by walking the tree, because the index lacks the metadata that a fork inherits.
    async fn find_in_fork(
        &self,
        top: &ResolvedPath<'_>,
        key: &str,
        value: Option<&[u8]>,
        limit: usize,
        cursor: Option<&str>,
    ) -> Result<ListPage> {
        let view = self.zone.view(At::Latest).await?;
        let (mut entries, mut batch, mut looked) = (Vec::new(), Vec::new(), 0);
        let mut next = cursor.map(str::to_owned);
        if cursor.is_none() {
            batch.push((top.found()?.ino, top.path.to_string()));
            next = (top.kind() == Some(FileKind::Directory)).then(|| BELOW_TOP.to_owned());
        }
        loop {
            looked += batch.len();
            for (ino, path) in batch {
                if view.metadata_value(ino, key).await?.is_some() {
                    // As in the index, a file with several names is found under its first.
                    let found = self.found(&view, ino, key, value).await?;
                    entries.extend(found.filter(|found| found.path == path));
                }
            }
            if next.is_none() || entries.len() == limit || looked >= LOOK_MAX {
                return Ok(ListPage { entries, next });
            }
            self.caller.check_may_continue()?;
            let options = ListOptions {
                recursive: true,
                limit: limit - entries.len(),
                cursor: next.filter(|it| it != BELOW_TOP),
                ..ListOptions::default()
            };
            let page = self.list(&top.path, options).await?;
            batch = page
                .entries
                .into_iter()
                .map(|it| (it.ino.0, it.path))
                .collect();
            next = page.next;
        }
    }

    async fn found(
        &self,
        view: &View<'_>,
        ino: u64,
        key: &str,
        value: Option<&[u8]>,
    ) -> Result<Option<DirEntry>> {
        if let Some(wanted) = value {
            let found = view.metadata_value(ino, key).await?;
            if found.is_none_or(|found| found != wanted) {
                return Ok(None);
            }
        }
        let Some((path, chain)) = view.path_of(ino).await? else {
            return Ok(None);
        };
        let target = Target {
            path: &path,
            inodes: &chain,
        };
        let visible = self
            .zone
            .authorizer
            .visible(&self.caller.context, &[target])
            .await?;
        if !visible[0]
            || self
                .caller
                .permit(Action::Read, &path, &chain)
                .await
                .is_err()
        {
            return Ok(None);
        }
        let Some(inode) = view.inode(ino).await? else {
            return Ok(None);
        };
        let stat = stat_of(view, ino, &inode).await?;
        Ok(Some(DirEntry {
            path,
            ino: Ino(ino),
            kind: stat.kind,
            stat: Some(stat),
        }))
    }

    async fn all_metadata(&self, path: &str, at: At) -> Result<BTreeMap<String, Bytes>> {
        let (view, mut torn) = (self.view(at).await?, 0);
        loop {
            let place = self.caller.resolve(&view, path, true).await?;
            self.caller.permit_at(Action::Read, &place).await?;
            let ino = place.found()?.ino;
            let epoch = view.current_epoch(ino).await?;
            let values = view.metadata_of(ino).await?;
            // An update of a fork replaces its rows, and can give the path another inode.
            let is_whole = epoch.is_none()
                || view.inode(ino).await?.is_some() && view.current_epoch(ino).await? == epoch;
            if is_whole || torn == TORN_MAX {
                return Ok(values);
            }
            torn += 1;
        }
    }
}

/// Refuses a metadata key that is reserved for tags.
pub(crate) fn check_no_tag(key: &str) -> Result<()> {
    if !key.starts_with(TAG) {
        return Ok(());
    }
    Err(Error::invalid(
        "metadata keys that begin with tag: are reserved for tags; set a tag instead",
    )
    .with("key", path::shown(key)))
}

fn parse_cursor(cursor: &str) -> Result<u64> {
    let ino = cursor
        .strip_prefix(CURSOR)
        .and_then(|digits| digits.parse().ok());
    ino.ok_or_else(|| {
        Error::invalid("unknown cursor; use the cursor from the previous page of this search")
            .with("cursor", path::shown(cursor))
    })
}
