//! Continues the versions of a file in the zones that it came from. Each is read there as the caller,
//! at the path and the revision that it had.

use futures::TryStreamExt;
use nexus_api::path::is_within;
use nexus_api::{
    At, Changed, LineagePage, ListSaves, ListVersions, MountFilter, Precondition, Rollback, Save,
    TraceLineage, Version, WriteOptions,
};
use nexus_dispatch::Caller;
use nexus_dispatch::requests::{Content, FileBytes, OpenFile, ReadFile, ReadOptions};
use nexus_fs::across_zones::MoveRecord;
use nexus_fs::{READ_WHOLE_BYTES_MAX, VERSIONS_LIMIT_MAX};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::MOVES_MAX;
use crate::mounts::names;
use crate::mounts::router::Router;
use crate::mounts::router::merging::is_closed;
use crate::transport::messages::MoveCall;
use crate::transport::sent::Proto;

/// The number of versions and of saves in a page, unless the caller gives a limit.
const VERSIONS: usize = 1_000;
const SAVES: usize = 100;

fn lacks_version(error: &Error) -> bool {
    error.kind() == Kind::NotFound && error.fact("version").is_some()
}

impl Router {
    #[compile_once]
    pub(in crate::mounts::router) async fn versions(
        &self,
        caller: &Caller,
        list: ListVersions,
    ) -> Result<Vec<Version>> {
        let (who, mut versions) = (
            &caller.context,
            self.in_one_zone(caller, list.clone()).await?,
        );
        let room = list
            .limit
            .filter(|it| *it > 0)
            .unwrap_or(VERSIONS)
            .saturating_sub(versions.len());
        let below = versions
            .last()
            .map(|it| it.version)
            .or(list.before)
            .unwrap_or_default();
        let earlier = self.before_moves(who, &list.path, below, room).await?;
        for save in self.readable_saves(who, earlier).await? {
            versions.push(Version {
                version: save.version.unwrap_or_default(),
                etag: save.etag,
                size: save.size,
                revision: save.revision,
                created: save.created,
                author: save.author,
                current: false,
            });
        }
        Ok(versions)
    }

    #[compile_once]
    pub(in crate::mounts::router) async fn saves(
        &self,
        caller: &Caller,
        list: ListSaves,
    ) -> Result<Vec<Save>> {
        let (who, mut saves) = (
            &caller.context,
            self.in_one_zone(caller, list.clone()).await?,
        );
        let limit = list.limit.map_or(SAVES, |it| it as usize);
        if list.before.is_none()
            && (saves.len() >= limit || saves.last().is_some_and(|it| it.version == Some(1)))
        {
            return Ok(saves);
        }
        let mut earlier = self
            .before_moves(who, &list.path, u64::MAX, VERSIONS_LIMIT_MAX)
            .await?;
        // The previous page may have ended at a revision of another zone.
        if let Some(last) = earlier
            .iter()
            .rposition(|it| Some(it.revision.0) == list.before)
        {
            let mut same = list.clone();
            (same.before, same.limit) = (list.before.map(|it| it + 1), Some(1));
            let own = self.in_one_zone(caller, same).await?.pop();
            if own.map(|it| it.revision.0) == list.before {
                return Err(Error::conflict(
                    "the file has saves with this revision in two zones; list them with another limit",
                ));
            }
            earlier.drain(..=last);
            saves.clear();
        }
        earlier.truncate(limit.saturating_sub(saves.len()));
        saves.extend(self.readable_saves(who, earlier).await?);
        Ok(saves)
    }

    /// Lineage is not recorded between zones, so the response names the other zones of the tree.
    #[compile_once]
    pub(in crate::mounts::router) async fn lineage(
        &self,
        caller: &Caller,
        trace: TraceLineage,
    ) -> Result<LineagePage> {
        let page = self.in_one_zone(caller, trace.clone()).await?;
        if self.follows_moves() {
            let root = "/".to_owned();
            let mut tops = self
                .paths_below(&caller.context, root.clone(), MountFilter::Subzones)
                .await?;
            tops.push(root);
            tops.sort();
            if let Some(own) = tops.iter().rposition(|top| is_within(&trace.path, top)) {
                tops.remove(own);
            }
            self.left_out.extend(tops);
        }
        Ok(page)
    }

    pub(in crate::mounts::router) async fn open_file(
        &self,
        caller: &Caller,
        open: OpenFile,
    ) -> Result<Content> {
        let again = open.options.version.map(|_| open.clone());
        match (self.in_one_zone(caller, open).await, again) {
            (Err(error), Some(open)) if lacks_version(&error) => {
                self.open_earlier(&caller.context, open).await?.ok_or(error)
            }
            (opened, _) => opened,
        }
    }

    pub(in crate::mounts::router) async fn read_file(
        &self,
        caller: &Caller,
        read: ReadFile,
    ) -> Result<FileBytes> {
        let again = read.0.options.version.map(|_| read.0.clone());
        let content = match (self.in_one_zone(caller, read).await, again) {
            (Err(error), Some(open)) if lacks_version(&error) => self
                .open_earlier(&caller.context, open)
                .await?
                .ok_or(error)?,
            (read, _) => return read,
        };
        if content.stat.size > READ_WHOLE_BYTES_MAX {
            let message = "a version larger than 64 MiB cannot be read in one piece; stream it";
            return Err(Error::limit(message).with("size", content.stat.size));
        }
        let pieces: Vec<bytes::Bytes> = content.body.try_collect().await?;
        Ok(FileBytes {
            stat: content.stat,
            bytes: pieces.concat().into(),
        })
    }

    #[compile_once]
    pub(in crate::mounts::router) async fn rollback(
        &self,
        caller: &Caller,
        rollback: Rollback,
    ) -> Result<Changed> {
        let error = match self.in_one_zone(caller, rollback.clone()).await {
            Err(error) if lacks_version(&error) => error,
            done => return done,
        };
        let (who, path) = (&caller.context, rollback.path);
        let Some(save) = self.earlier_save(who, &path, rollback.version).await? else {
            return Err(error);
        };
        let content = self.open_save(who, &save, ReadOptions::default()).await?;
        let (content, was) = content.zip(save.path).ok_or(error)?;
        let warning = self.new_readers(who, &was, &path).await;
        let options = WriteOptions {
            precondition: Precondition::Exists,
            durability: rollback.durability,
            ..WriteOptions::default()
        };
        let mut changed = self.write_content(caller, path, content, options).await?;
        changed.warnings.extend(warning);
        Ok(changed)
    }

    #[compile_once]
    async fn earlier_save(&self, who: &Context, path: &str, version: u64) -> Result<Option<Save>> {
        let below = version.saturating_add(1);
        let mut earlier = self.before_moves(who, path, below, 1).await?;
        Ok(earlier.pop().filter(|it| it.version == Some(version)))
    }

    #[compile_once]
    async fn open_earlier(&self, who: &Context, open: OpenFile) -> Result<Option<Content>> {
        let version = open.options.version.unwrap_or_default();
        match self.earlier_save(who, &open.path, version).await? {
            Some(save) => self.open_save(who, &save, open.options).await,
            None => Ok(None),
        }
    }

    #[compile_once]
    async fn open_save(
        &self,
        who: &Context,
        save: &Save,
        mut options: ReadOptions,
    ) -> Result<Option<Content>> {
        let Some(path) = save.path.clone() else {
            return Ok(None);
        };
        (options.at, options.version) = (At::revision(save.revision), None);
        match self.call(who, OpenFile { path, options }).await {
            Err(error) if is_closed(&error) => Ok(None),
            opened => Ok(Some(opened?).filter(|it| it.stat.etag.as_ref() == Some(&save.etag))),
        }
    }

    /// As in one zone, a list ends at a version that lay where the caller may not read.
    #[compile_once]
    async fn readable_saves(&self, who: &Context, saves: Vec<Save>) -> Result<Vec<Save>> {
        let mut readable = Vec::new();
        for mut save in saves {
            let nothing = ReadOptions {
                length: Some(0),
                ..ReadOptions::default()
            };
            if self.open_save(who, &save, nothing).await?.is_none() {
                break;
            }
            save.author = names::actor_in(&self.space.site().state.name, &save.author);
            readable.push(save);
        }
        Ok(readable)
    }

    /// Returns at most `most` versions below `below` that a file had before it came to its zone.
    #[compile_once]
    async fn before_moves(
        &self,
        who: &Context,
        path: &str,
        below: u64,
        most: usize,
    ) -> Result<Vec<Save>> {
        let (site, mut saves) = (self.space.site(), Vec::new());
        if below <= 1 || most == 0 {
            return Ok(saves);
        }
        let Some((mut zone, stat)) = self.file_in_tree(who, path).await? else {
            return Ok(saves);
        };
        let (mut ino, mut at, mut limit) = (stat.ino, stat.revision.0, 0);
        for _ in 0..MOVES_MAX {
            let call = MoveCall::Versions {
                ino,
                at,
                below,
                limit,
            };
            let (more, origin): (Proto<Vec<Save>>, Option<MoveRecord>) =
                site.ask_about_moves(&zone, call).await?;
            saves.extend(more.0);
            limit = most - saves.len();
            let Some(origin) = origin.filter(|_| limit > 0) else {
                break;
            };
            if site.other_end(&origin).await?.is_none() {
                break;
            }
            (zone, ino, at) = (origin.zone, origin.ino, origin.revision);
        }
        Ok(saves)
    }
}
