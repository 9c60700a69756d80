//! Lists and resolves conflicts, with the permissions of the caller.

use nexus_api::{ConflictPage, ListConflicts, ResolveConflict, SiteConflict};
use nexus_fs::objects::DESCRIPTION_KEY;
use nexus_fs::{At, Etag, Precondition, Session, WriteOptions, is_within, normalize};
use nexus_kernel::{Durability, Error, Kind, Result, Revision, Timestamp};
use nexus_service_api::Action;
use nexus_tree::caller::{Caller, ContentRead, ReadKind};
use nexus_tree::resolve::resolve;

use super::Site;
use crate::records::{Row, SYMLINK, Source, Value, Version, hash_of};
use crate::store::Store;
use crate::units::{Shape, named};
use crate::zone::{CONFLICTS, gone};

mod units;

const PAGE: usize = 500;

#[nexus_macros::declare_send]
impl Site {
    fn caller(&self, files: &Session) -> Caller {
        Caller {
            context: files.context().clone(),
            ..Caller::system(self.store.tree.clone())
        }
    }

    /// Checks an action on a path, and returns that path without symbolic links before its last name.
    async fn permitted(&self, files: &Session, action: Action, path: &str) -> Result<String> {
        let caller = self.caller(files);
        let place = resolve(&self.store.view(), path, false).await?;
        caller.permit_at(action, &place).await?;
        place.found()?;
        Ok(place.path.into_owned())
    }

    pub(crate) async fn conflicts(
        &self,
        files: &Session,
        request: ListConflicts,
    ) -> Result<ConflictPage> {
        let top = self.permitted(files, Action::Stat, &request.path).await?;
        let sites = self.link()?.sites().await?;
        let here = sites
            .iter()
            .find(|site| site.is_here)
            .map_or("here", |site| &site.name);
        let (mut page, mut after, mut paths) = (
            ConflictPage::default(),
            request.cursor.unwrap_or_default(),
            0,
        );
        drop(self.scan().await);
        loop {
            let listed = self.store.page(CONFLICTS, "", &after, PAGE).await?;
            for entry in listed.entries {
                let path = String::from_utf8_lossy(&entry.value.bytes).into_owned();
                after = hash_of(&path);
                if !is_within(&path, &top) {
                    continue;
                }
                match self.permitted(files, Action::Read, &path).await {
                    Err(error)
                        if matches!(error.kind(), Kind::NotFound | Kind::PermissionDenied) =>
                    {
                        continue;
                    }
                    permitted => permitted?,
                };
                let row = self.store.row(&path).await?;
                for loser in row.losers() {
                    page.conflicts
                        .push(self.describe(files, &row, loser, here).await?);
                }
                paths += 1;
                if Some(paths) == request.limit {
                    return Ok(ConflictPage {
                        next: Some(after),
                        ..page
                    });
                }
            }
            if !listed.more {
                return Ok(page);
            }
        }
    }

    async fn describe(
        &self,
        files: &Session,
        row: &Row,
        loser: &Version,
        here: &str,
    ) -> Result<SiteConflict> {
        let (winner, etag) = (
            row.winner().unwrap_or(loser),
            Etag::from_bytes(&loser.value.etag)?,
        );
        let shape = Shape::of(&row.path);
        let anchor = named(loser.members(), shape.anchor_name());
        let source = anchor.map_or_else(|| loser.source(&row.path, 0), |it| it.source(shape, 0));
        let number = self.store.find(&source).await?.map(|it| it.version + 1);
        let listed = files
            .versions(&row.path, 1, number)
            .await
            .unwrap_or_default();
        let site = |it: &Version| {
            if it.site.is_empty() {
                here.to_owned()
            } else {
                it.site.clone()
            }
        };
        Ok(SiteConflict {
            path: row.path.clone(),
            etag: etag.to_string(),
            size: loser.value.size,
            // One file says too little about a unit that has more.
            version: listed
                .iter()
                .find(|it| source.etag == it.etag.to_bytes()[..] && loser.members().len() <= 1)
                .map(|it| it.version),
            time: Timestamp(loser.value.modified),
            author: loser.author.clone(),
            site: site(loser),
            winner_author: winner.author.clone(),
            winner_site: site(winner),
            winner_is_directory: winner.is_directory(),
        })
    }

    pub(crate) async fn resolve(
        &self,
        files: &Session,
        request: ResolveConflict,
    ) -> Result<Revision> {
        let path = self.permitted(files, Action::Write, &request.path).await?;
        let etag = request
            .etag
            .as_deref()
            .map(str::parse::<Etag>)
            .transpose()?;
        drop(self.scan().await);
        let row = self.store.row(&path).await?;
        let mut losers = row.losers();
        losers.retain(|it| etag.is_none_or(|etag| it.value.etag == etag.to_bytes()[..]));
        let loser = match losers[..] {
            [only] => only,
            [] => {
                return Err(Error::not_found(
                    "the path has no such conflict; see `nexus conflicts`",
                )
                .with("path", path));
            }
            _ => {
                return Err(Error::invalid(
                    "the path has several conflicts; choose one by its etag",
                )
                .with("path", path));
            }
        };
        if let Some(to) = &request.restore_to {
            self.permitted(files, Action::Read, &path).await?;
            let replaces = normalize(to)? == normalize(&request.path)?;
            let content = (&loser.value, &loser.source(&path, 0));
            match loser.unit {
                Some(_) => {
                    self.restore_unit(files, (&row, loser), (to, replaces))
                        .await?;
                }
                None => self.restore(files, &path, content, (to, replaces)).await?,
            }
        }
        self.engine
            .lock()
            .await
            .dismiss(&path, &loser.value.etag)
            .await?;
        self.store.tree.metastore.sync().await
    }

    async fn restore(
        &self,
        files: &Session,
        path: &str,
        (value, source): (&Value, &Source),
        (to, replaces): (&str, bool),
    ) -> Result<()> {
        let record = self.store.find(source).await?.ok_or_else(|| gone(path))?;
        let place = resolve(&self.store.view(), path, false).await?;
        let read = ContentRead {
            to: Some(to),
            ..ContentRead::of_file(ReadKind::Copy, path, &place.chain, &record)
        };
        self.caller(files).admit_read(read).await?;
        let (store, is_link) = (&self.store.tree.content, value.kind == SYMLINK);
        if replaces
            && (is_link || files.lstat(path, At::Latest).await?.kind != nexus_fs::FileKind::File)
        {
            return Err(Error::wrong_type(
                "only a file can replace a file; restore the loser to another path",
            )
            .with("path", path));
        }
        if is_link {
            let target = store.bytes(&record, 0..record.size).await?;
            return files
                .symlink(&String::from_utf8_lossy(&target), to, Durability::Sync)
                .await
                .map(drop);
        }
        let precondition = if replaces {
            Precondition::Exists
        } else {
            Precondition::Absent
        };
        let description = value.metadata.get(DESCRIPTION_KEY);
        let options = WriteOptions {
            metadata: Vec::from_iter(
                description.map(|it| (DESCRIPTION_KEY.to_owned(), it.clone().into())),
            ),
            precondition,
            mode: Some(value.mode),
            ..WriteOptions::default()
        };
        files
            .write_stream(to, store.stream(&record, 0..record.size).await?, options)
            .await
            .map(drop)
    }
}
