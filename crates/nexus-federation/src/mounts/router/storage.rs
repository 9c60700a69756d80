//! Finds what takes the storage of a directory and its subzones.

use std::cmp::Reverse;

use nexus_api::path::{below, is_within, join};
use nexus_api::{
    At, Duplicates, FileKind, FindDuplicates, ListDirectory, ListQuotas, MeasureStorage,
    MountFilter, StorageEntry, StorageUsage, ask,
};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::{ListOptions, SeenFiles};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use super::Router;
use super::merging::is_closed;

/// The length of [`StorageUsage::largest`].
const ENTRIES_SHOWN: usize = 20;

/// Adds a subzone that is in the entry `path`.
fn add_up(whole: &mut StorageUsage, path: String, subzone: &StorageUsage) {
    let bytes = |name: &str| {
        subzone
            .parts
            .iter()
            .find(|it| it.name == name)
            .map_or(0, |it| it.bytes)
    };
    whole.bytes += subzone.bytes;
    whole.estimated |= subzone.estimated;
    for part in &mut whole.parts {
        part.bytes += bytes(&part.name);
    }
    let known = whole
        .largest
        .extract_if(.., |it| it.path == path)
        .next()
        .unwrap_or_default();
    whole.largest.push(StorageEntry {
        path,
        bytes: known.bytes + bytes("files"),
        history_bytes: known.history_bytes + bytes("history"),
    });
}

#[compile_once]
impl Router {
    pub(super) async fn storage_usage(
        &self,
        caller: &Caller,
        request: MeasureStorage,
    ) -> Result<StorageUsage> {
        let (who, path) = (&caller.context, request.path.clone());
        let mut usage: StorageUsage =
            self.part(self.forward(caller, AnyRequest::new(request)).await?);
        let (top, points) = self
            .below(who, path.as_deref().unwrap_or("/"), &At::latest())
            .await?;
        for point in points {
            if point.mount.is_subzone()
                && let Ok(answer) = point
                    .dispatch(caller, AnyRequest::new(MeasureStorage::default()))
                    .await
                && let Some(name) = below(&point.path, &top).and_then(|it| it.split('/').next())
            {
                add_up(&mut usage, join(&top, name), &self.part(answer));
            } else {
                self.left_out.extend([point.path]);
            }
        }
        usage
            .largest
            .sort_by_key(|it| Reverse(it.bytes.saturating_add(it.history_bytes)));
        usage.largest.truncate(ENTRIES_SHOWN);
        usage.quotas = self.call(who, ask!(ListQuotas { path })).await?;
        Ok(usage)
    }

    pub(super) async fn duplicates(
        &self,
        caller: &Caller,
        request: FindDuplicates,
    ) -> Result<Vec<Duplicates>> {
        let who = &caller.context;
        let (top, points) = self.below(who, &request.path, &At::latest()).await?;
        let limit = request
            .limit
            .filter(|it| *it > 0)
            .unwrap_or(ListOptions::default().limit);
        if points.is_empty() || limit > ListOptions::LIMIT_MAX {
            return Ok(self.part(self.forward(caller, AnyRequest::new(request)).await?));
        }
        let borders = self
            .paths_below(who, top.clone(), MountFilter::Borders)
            .await?;
        let (mut seen, mut pending) = (SeenFiles::default(), vec![(top.clone(), None)]);
        while let Some((path, cursor)) = pending.pop() {
            // A recursive listing would cross the borders.
            let recursive = !borders.iter().any(|border| is_within(border, &path));
            let list = ask!(ListDirectory {
                path: path.clone(),
                details: true,
                recursive,
                cursor
            });
            let page = match self.call(who, list).await {
                Err(error) if is_closed(&error) && path != top => continue,
                page => page?,
            };
            self.left_out.extend(page.unreachable);
            pending.extend(page.next.map(|next| (path, Some(next))));
            for entry in page.entries {
                if entry.kind != FileKind::Directory {
                    let stat = entry.stat.map(nexus_fs::Stat::try_from).transpose()?;
                    seen.note(entry.path, stat, request.min_bytes)?;
                } else if !recursive && !borders.contains(&entry.path) {
                    pending.push((entry.path, None));
                }
            }
        }
        self.left_out.extend(borders);
        Ok(seen.costliest(limit).into_iter().map(Into::into).collect())
    }
}
