//! All names of a zone, for who keeps a list of them in memory and shows it to callers.

use std::sync::Arc;

use async_stream::try_stream;
use futures::stream::BoxStream;
use nexus_kernel::{Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Target};
use nexus_tree::Compiled;

use super::Projection;
use super::paths::{Walk, everywhere};
use super::touched::Touched;
use crate::etag::Etag;
use crate::session::Session;
use crate::types::{At, FileKind, Ino};

/// With more names than this touched, all are gone through.
const TOUCHED_MAX: usize = 200_000;

/// What makes a list of names that of a later revision.
pub struct NameChanges {
    /// With them the list is exactly as of this one.
    pub revision: Revision,
    /// In order: what goes comes first.
    pub changes: BoxStream<'static, Result<NameChange>>,
}

/// One change of such a list.
#[derive(Debug)]
pub enum NameChange {
    /// What it has at a path goes, and with `true` all below.
    Gone(String, bool),
    /// A directory is there.
    Directory(String, Ino),
    /// A file is there.
    File(String, NamedFile),
}

/// What such a list knows of a file.
#[derive(Clone, Copy, Debug)]
pub struct NamedFile {
    /// Its number.
    pub ino: Ino,
    /// Of its content.
    pub etag: Etag,
    /// In bytes.
    pub size: u64,
    /// When its content last changed.
    pub modified: Timestamp,
}

#[compile_once]
impl Session {
    /// The newest revision, once that is later than `after`.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the right to administer; whatever the metastore answers.
    pub async fn changed(&self, after: Revision) -> Result<Revision> {
        self.caller.administer().await?;
        self.zone.metastore.changed(after).await
    }

    /// What has become of the names since a revision; without one, all that there are.
    ///
    /// # Errors
    ///
    /// As [`changed`](Self::changed).
    pub fn names_since(&self, after: Option<Revision>) -> Compiled<'_, NameChanges> {
        Box::pin(async move {
            self.caller.administer().await?;
            let zone = Projection {
                tree: Arc::clone(&self.zone.tree),
                services: &[],
            };
            let revision = zone.tree.revision().await?;
            let touched = match after {
                Some(after) => zone.touched(after, revision).await?,
                None => None,
            };
            let changes = Box::pin(try_stream! {
                let view = zone.tree.view(At::Revision(revision)).await?;
                let places = match touched {
                    Some(touched) => touched.places(view).await?,
                    None => everywhere(view).await?,
                };
                for (path, place) in &places {
                    yield NameChange::Gone(path.clone(), place.with_all_below);
                }
                let mut walk = Walk::over(view, places);
                while let Some((path, ino, inode)) = walk.next().await? {
                    let (record, ino) = (&inode.record, Ino(ino));
                    match (record.file_kind(), record.content_etag()?) {
                        (FileKind::Directory, _) => yield NameChange::Directory(path, ino),
                        (FileKind::File, Some(etag)) => {
                            let modified = Timestamp(record.modified);
                            yield NameChange::File(path, NamedFile { ino, etag, size: record.size, modified });
                        }
                        _ => {}
                    }
                }
            });
            Ok(NameChanges { revision, changes })
        })
    }

    /// Where a path leads that the caller may see: the path without links, and the inodes from the root's down to its own.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub fn locate<'a>(&'a self, path: &'a str, at: At) -> Compiled<'a, (String, Vec<u64>)> {
        Box::pin(async move {
            let view = self.view(at).await?;
            let place = self.seek(&view, Action::Stat, path, true).await?.place;
            Ok((place.path.into_owned(), place.chain.into_vec()))
        })
    }

    /// Whether the caller sees all that is below a directory. May answer `false` when unsure.
    pub async fn sees_all_below(&self, directory: Target<'_>) -> bool {
        self.zone
            .authorizer
            .sees_all_below(self.context(), directory)
            .await
    }

    /// Which of these entries of a directory the caller sees, each given by its name and its inode.
    ///
    /// # Errors
    ///
    /// `Unauthenticated`; what the authorizer answers.
    pub async fn sees_entries(
        &self,
        directory: Target<'_>,
        entries: &[(&str, u64)],
    ) -> Result<Vec<bool>> {
        self.caller.check_goes_on()?;
        let (authorizer, who) = (&self.zone.authorizer, self.context());
        let inos: Vec<u64> = entries.iter().map(|(_, ino)| *ino).collect();
        if authorizer.sees_entries(who, directory, &inos) {
            return Ok(vec![true; entries.len()]);
        }
        let chains: Vec<u64> = inos
            .iter()
            .flat_map(|ino| directory.inodes.iter().chain([ino]))
            .copied()
            .collect();
        let paths: Vec<String> = entries
            .iter()
            .map(|(name, _)| crate::path::join(directory.path, name))
            .collect();
        let targets = paths.iter().zip(chains.chunks(directory.inodes.len() + 1));
        let targets: Vec<_> = targets
            .map(|(path, inodes)| Target { path, inodes })
            .collect();
        authorizer.visible(who, &targets).await
    }

    /// The revision that a point names.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat).
    pub async fn revision_at(&self, at: &At) -> Result<Revision> {
        self.caller
            .permit(Action::Stat, "/", &[Ino::ROOT.0])
            .await?;
        self.point(at).await
    }
}

impl Projection {
    /// None if the log does not tell, or too much.
    async fn touched(&self, since: Revision, newest: Revision) -> Result<Option<Touched>> {
        let (mut touched, mut after) = (Touched::default(), since);
        while after < newest && touched.names() <= TOUCHED_MAX {
            let (records, until) = self.log(after, newest).await?;
            touched.add_all(&records);
            after = until;
        }
        Ok((after >= newest && since >= self.tree.oldest_readable()).then_some(touched))
    }
}
