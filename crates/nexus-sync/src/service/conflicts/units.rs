//! Brings back a repository or database that lost a conflict, in one commit.

use nexus_fs::identity::GIT_OBJECTS;
use nexus_fs::{BatchStep, MkdirOptions, MoveOptions, RemoveOptions, Session};
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_service_api::Action;
use nexus_tree::path;

use super::Site;
use crate::records::{Row, Version};
use crate::store::Store;
use crate::units::{GIT_LOCK, Member, Shape, named};

#[nexus_macros::declare_send]
impl Site {
    /// Replaces the unit of a row with a loser, or copies the loser to the unused path `to`.
    #[nexus_macros::compile_once]
    pub(super) async fn restore_unit(
        &self,
        files: &Session,
        (row, loser): (&Row, &Version),
        (to, replaces): (&str, bool),
    ) -> Result<()> {
        let from = Shape::of(&row.path);
        for member in loser.members() {
            self.permit_reading(files, &from.path_of(&member.name))
                .await?;
        }
        match from {
            _ if replaces => {
                let _lock = self.store.lock_out(&row.path).await?.ok_or_else(|| {
                    Error::conflict("a program is using the database; close it, and try again")
                        .with("path", &row.path)
                })?;
                let engine = self.scan().await;
                let present = engine.entries_of(from, engine.state.scanned).await?;
                drop(engine);
                self.write_members(files, (row, loser), from, &present)
                    .await
            }
            Shape::Repository(_) => {
                files.mkdir(to, MkdirOptions::default()).await?;
                let filled = async {
                    let (objects, copy) = (from.path_of(GIT_OBJECTS), path::join(to, GIT_OBJECTS));
                    files.copy(&objects, &copy, MoveOptions::default()).await?;
                    self.write_members(files, (row, loser), Shape::Repository(to), &[])
                        .await
                };
                let filled = filled.await;
                if filled.is_err() {
                    discard(files, to).await;
                }
                filled
            }
            Shape::Database(_) => {
                self.write_members(files, (row, loser), Shape::Database(to), &[])
                    .await
            }
        }
    }

    /// Writes the members that differ under temporary names, and then renames them all. An erased member is
    /// left out.
    #[nexus_macros::compile_once]
    async fn write_members(
        &self,
        files: &Session,
        (row, loser): (&Row, &Version),
        shape: Shape<'_>,
        present: &[Member],
    ) -> Result<()> {
        let (anchor, mut drafts) = (shape.path_of(shape.anchor_name()), Vec::new());
        let written = async {
            let mut steps = removals(shape, present, loser.members());
            for member in loser.members() {
                let (path, here) = (shape.path_of(&member.name), named(present, &member.name));
                let source = member.source(Shape::of(&row.path), 0);
                if here.is_some_and(|it| it.value.etag == source.etag) {
                    continue;
                } else if member.is_directory() {
                    let options = MkdirOptions::default();
                    steps.push(BatchStep::Mkdir { path, options });
                } else if path == anchor || self.store.has(&source).await? {
                    let draft = format!("{anchor}.{}{GIT_LOCK}", drafts.len());
                    self.restore(files, &row.path, (&member.value, &source), (&draft, false))
                        .await?;
                    drafts.push(draft.clone());
                    steps.push(rename(draft, path, here.is_some()));
                }
            }
            files.batch(steps, Durability::Sync).await.map(drop)
        };
        let written = written.await;
        for draft in drafts.iter().filter(|_| written.is_err()) {
            discard(files, draft).await;
        }
        written
    }

    /// Checks the right to read a path, or the nearest directory above it that exists.
    async fn permit_reading(&self, files: &Session, mut path: &str) -> Result<()> {
        loop {
            match (
                self.permitted(files, Action::Read, path).await,
                path::split(path),
            ) {
                (Err(error), Some((parent, _))) if error.kind() == Kind::NotFound => path = parent,
                (permitted, _) => return permitted.map(drop),
            }
        }
    }
}

/// Removes what the loser lacks, or has as another kind of entry.
fn removals(shape: Shape<'_>, present: &[Member], wanted: &[Member]) -> Vec<BatchStep> {
    let is_wanted = |entry: &Member| {
        named(wanted, &entry.name).is_some_and(|it| it.is_directory() == entry.is_directory())
    };
    let unwanted = present.iter().rev().filter(|it| !is_wanted(it));
    let step = |entry: &Member| BatchStep::Remove {
        path: shape.path_of(&entry.name),
        recursive: false,
        if_match: None,
    };
    unwanted.map(step).collect()
}

fn rename(from: String, to: String, replaces: bool) -> BatchStep {
    let mut options = MoveOptions::default();
    if !replaces {
        options.replace = nexus_fs::Replace::Refuse;
    }
    BatchStep::Rename { from, to, options }
}

/// Removes what a failed restore has created. The caller hears of the first error.
async fn discard(files: &Session, path: &str) {
    let options = RemoveOptions {
        recursive: true,
        ..RemoveOptions::default()
    };
    _ = files.remove(path, options).await;
}
