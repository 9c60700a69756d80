//! Brings back a repository or database that lost a conflict, in one commit.

use nexus_fs::identity::{GIT_HEAD, GIT_OBJECTS};
use nexus_fs::{BatchStep, MkdirOptions, MoveOptions, RemoveOptions, Session};
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_service_api::Action;
use nexus_tree::path;

use super::Site;
use crate::records::{Row, Version};
use crate::store::Store;
use crate::units::{Member, Shape, named};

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
        let (shape, present, _lock) = match from {
            _ if replaces => {
                let lock = self.store.lock_out(&row.path).await?.ok_or_else(|| {
                    Error::conflict("a program is using the database; close it, and try again")
                        .with("path", &row.path)
                })?;
                let engine = self.scan().await;
                let present = engine.entries_of(from, engine.state.scanned).await?;
                (from, present, Some(lock))
            }
            Shape::Repository(_) => {
                files.mkdir(to, MkdirOptions::default()).await?;
                let (objects, copy) = (from.path_of(GIT_OBJECTS), path::join(to, GIT_OBJECTS));
                files.copy(&objects, &copy, MoveOptions::default()).await?;
                (Shape::Repository(to), Vec::new(), None)
            }
            Shape::Database(_) if path::split(to).is_some_and(|it| it.1 == GIT_HEAD) => {
                return Err(Error::invalid(
                    "a database cannot be named HEAD; choose another name",
                ));
            }
            Shape::Database(_) => (Shape::Database(to), Vec::new(), None),
        };
        let mut drafts = Vec::new();
        let replaced = async {
            let mut steps = removals(shape, &present, loser.members());
            for member in loser.members() {
                let (path, here) = (shape.path_of(&member.name), named(&present, &member.name));
                if here.is_some_and(|it| it.value.etag == member.value.etag) {
                    continue;
                } else if member.is_directory() {
                    let options = MkdirOptions::default();
                    steps.push(BatchStep::Mkdir { path, options });
                    continue;
                }
                let draft = format!(
                    "{}.{}.lock",
                    shape.path_of(shape.anchor_name()),
                    drafts.len()
                );
                let content = (&member.value, &member.source(from, 0));
                self.restore(files, &row.path, content, (&draft, false))
                    .await?;
                drafts.push(draft.clone());
                steps.push(rename(draft, path, replaces));
            }
            match steps.is_empty() {
                true => Ok(()),
                false => files.batch(steps, Durability::Sync).await.map(drop),
            }
        };
        let replaced = replaced.await;
        for draft in drafts.iter().filter(|_| replaced.is_err()) {
            _ = files.remove(draft, RemoveOptions::default()).await;
        }
        replaced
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
