//! Lists the objects, versions and common prefixes of a bucket.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Freshness, KeyRange, Result, Scan, Value};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use super::bucket::{Bucket, check_count};
use super::description::{is_about, object_of, stored_for};
use super::versions::History;
use super::walk::KeyWalk;
use crate::cache::CachedInode;
use crate::forks::is_forked;
use crate::records::{self, MOUNT};
use crate::types::objects::{
    DESCRIPTION_KEY, Description, ListObjects, Object, ObjectPage, PAGE_MAX, VersionId,
};
use crate::types::{DirEntry, FileKind, Ino};
use crate::view::View;
use crate::{keys, path};

/// The number of descriptions that are in memory at a time.
const DESCRIPTIONS_MAX: usize = 128;
/// The most bytes that one scan for inodes or descriptions reads.
const SCAN_BYTES_MAX: usize = 1 << 20;

type Entries = Vec<(String, Option<Object>)>;

#[compile_once]
impl Bucket {
    /// Lists one page.
    pub async fn list(&self, request: ListObjects) -> Result<ObjectPage> {
        check_count("entries", request.limit, PAGE_MAX)?;
        check_count("bytes", request.base.len(), path::PATH_BYTES_MAX)?;
        let (after, with_history) = (&request.after, request.versions && self.shows_versions);
        let mut walk = KeyWalk::begin(self, &request, with_history).await;
        let older_than = resume(&mut walk, &request, with_history);
        let (mut entries, mut files, mut mounts) = (Entries::new(), Vec::new(), Vec::new());
        // One extra entry shows whether there is another page.
        while entries.len() <= request.limit
            && let Some((key, entry)) = walk.next().await?
        {
            let (common, mut versions) = (request.common_prefix(&key), Vec::new());
            let wanted = request.limit + 1 - entries.len() - files.len();
            let exists = if entry.kind == MOUNT {
                mounts.extend(common.is_none().then(|| key.clone()));
                common.is_some()
            } else if entry.is_dir() {
                self.view()
                    .metadata_value(entry.ino, DESCRIPTION_KEY)
                    .await?
                    .is_some()
            } else if with_history {
                let (before, limit) = (
                    older_than.filter(|_| key == after.key),
                    common.map_or(wanted, |_| 1),
                );
                let name = &key[request.base.len()..];
                versions = Box::pin(self.versions(name, &walk.chain, before, limit)).await?;
                !versions.is_empty()
            } else {
                true
            };
            match common {
                _ if !exists => continue,
                Some(common) => {
                    walk.skip(common);
                    entries.push((common.to_owned(), None));
                }
                None if versions.is_empty() => files.push((key, entry.ino)),
                None => entries.extend(versions.into_iter().map(|it| (key.clone(), Some(it)))),
            }
            if files.len() == DESCRIPTIONS_MAX || entries.len() + files.len() > request.limit {
                self.describe(&request.base, std::mem::take(&mut files), &mut entries)
                    .await?;
            }
        }
        self.describe(&request.base, files, &mut entries).await?;
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        let is_truncated = entries.len() > request.limit && request.limit > 0;
        entries.truncate(request.limit);
        Ok(ObjectPage {
            entries,
            is_truncated,
            mounts,
        })
    }

    /// Adds the objects of those inodes that still exist.
    async fn describe(
        &self,
        base: &str,
        files: Vec<(String, u64)>,
        entries: &mut Entries,
    ) -> Result<()> {
        if files.is_empty() {
            return Ok(());
        }
        let (view, inos) = (self.view(), Vec::from_iter(files.iter().map(|it| it.1)));
        let inodes = inodes_of(view, &inos).await?;
        let rows = rows_of(view, &inos, |ino| keys::metadata(ino, DESCRIPTION_KEY)).await?;
        for (((key, mut ino), mut inode), row) in files.into_iter().zip(inodes).zip(rows) {
            if inode.is_none() {
                let entry = DirEntry {
                    path: path::join(&self.path, &key[base.len()..]),
                    ino: Ino(ino),
                    kind: match key.ends_with('/') {
                        true => FileKind::Directory,
                        false => FileKind::File,
                    },
                    stat: None,
                };
                let now = self.files.renumbered(view, Action::Stat, &entry).await?;
                if let Some(now) = now {
                    (ino, inode) = (now.ino, Some(now.inode));
                }
            }
            let Some(inode) = inode else { continue };
            let is_newer = row.as_ref().is_some_and(|it| it.revision > inode.revision);
            let mut stored = row.map(|it| it.bytes);
            if is_forked(ino) || (is_newer && !is_about(&inode.record, stored.as_deref())?) {
                stored = Box::pin(stored_for(view, ino, &inode)).await?;
            }
            entries.push((
                key,
                Some(summary(object_of(&inode.record, stored.as_deref())?)),
            ));
        }
        Ok(())
    }

    /// Returns the versions of a key that the caller may read, newest first.
    async fn versions(
        &self,
        key: &str,
        chain: &[u64],
        before: Option<u64>,
        limit: usize,
    ) -> Result<Vec<Object>> {
        let (path, mut versions) = (path::join(&self.path, key), Vec::new());
        let history = History::open(self, self.view(), &path, chain).await?;
        let mut next = history.latest().await?;
        let latest = next.as_ref().map(|it| it.id);
        if let Some(id) = before.filter(|id| Some(*id) <= latest) {
            next = history.before(id).await?;
        }
        while let Some(event) = next.filter(|_| versions.len() < limit) {
            if is_permitted(history.permit(Action::Read, &event).await)? {
                let object = history.object(&event, Some(event.id) == latest).await?;
                versions.push(summary(object));
            }
            next = history.before(event.id).await?;
        }
        Ok(versions)
    }
}

/// Returns inodes without adding them to the cache, from which a large bucket would evict all others.
async fn inodes_of(view: View<'_>, inos: &[u64]) -> Result<Vec<Option<Arc<CachedInode>>>> {
    if inos.iter().copied().any(is_forked) {
        return view.inodes(inos).await;
    }
    let mut found = Vec::from_iter(inos.iter().map(|ino| view.tree.cache.inode(*ino)));
    let missing = Vec::from_iter(
        inos.iter()
            .zip(&found)
            .filter(|it| it.1.is_none())
            .map(|it| *it.0),
    );
    let rows = rows_of(view, &missing, keys::inode).await?;
    for (slot, row) in found.iter_mut().filter(|it| it.is_none()).zip(rows) {
        if let Some(row) = row {
            *slot = Some(Arc::new(CachedInode {
                record: records::decode(row.bytes)?,
                revision: row.revision,
            }));
        }
    }
    Ok(found)
}

/// Reads one row of each inode. Files that were written together have nearby numbers, and one scan
/// then replaces a lookup for each.
async fn rows_of(
    view: View<'_>,
    inos: &[u64],
    key_of: fn(u64) -> Bytes,
) -> Result<Vec<Option<Value>>> {
    let (Some(&first), Some(&last)) = (inos.iter().min(), inos.iter().max()) else {
        return Ok(Vec::new());
    };
    let (wanted, limit) = (
        Vec::from_iter(inos.iter().copied().map(key_of)),
        2 * inos.len(),
    );
    if last - first < limit as u64 {
        let range = KeyRange {
            start: key_of(first),
            end: keys::next_key(&key_of(last)),
        };
        let page = view
            .tree
            .scan(Scan::forward(range, limit).bytes_max(SCAN_BYTES_MAX))
            .await?;
        if !page.more {
            let find = |key: &Bytes| {
                let at = page.entries.binary_search_by(|it| it.key.cmp(key)).ok()?;
                Some(page.entries[at].value.clone())
            };
            return Ok(wanted.iter().map(find).collect());
        }
    }
    view.tree
        .metastore
        .get_many(&wanted, Freshness::Linearizable)
        .await
}

/// Skips what earlier pages have listed. Returns the last version if its key may have more.
fn resume(walk: &mut KeyWalk<'_>, request: &ListObjects, with_history: bool) -> Option<u64> {
    let after = &request.after;
    let version = after
        .version
        .and_then(VersionId::revision)
        .filter(|_| with_history);
    match (request.common_prefix(&after.key), version) {
        (Some(common), _) => walk.skip(common),
        (None, Some(_)) => walk.seek(after.key.clone()),
        (None, None) => walk.seek(format!("{}\0", after.key)),
    }
    version
}

/// Leaves out the metadata, for which the right to list is not enough.
fn summary(mut object: Object) -> Object {
    object.description = Description {
        etag: object.description.etag,
        ..Description::default()
    };
    object
}
