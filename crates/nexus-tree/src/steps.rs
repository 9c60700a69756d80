//! The changes that can be made to a tree. Each kind of change is a step that is applied to an open
//! transaction, and one or more steps form one commit.

use crate::Compiled;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Durability, Error, Result};

use crate::caller::Caller;
pub use crate::caller::TORN_MAX;
use crate::content::{Placement, Stored};
pub use crate::errors::{exists, is_a_directory, not_a_directory};
use crate::journal::Note;
use crate::receipts::{Receipt, digest};
use crate::source::Source;
use crate::tx::{Committed, Tx};
use crate::types::{
    Changed, Ino, MkdirOptions, MoveOptions, RemoveOptions, SetAttributes, WriteOptions,
};

mod across_zones;
mod attributes;
mod by_inode;
mod copy;
mod helpers;
mod link;
mod make;
mod moving;
mod remove;
mod rename;
mod reopening;
mod transfer;
mod warnings;
mod write;

pub use across_zones::Phase;
pub use attributes::{FACT_KEYS, KEY_BYTES_MAX, KEYS_MAX, VALUE_BYTES_MAX};
pub use attributes::{
    apply_attributes, check_metadata, put_metadata, set_attributes_of, set_metadata_of,
};
pub use by_inode::{ByInode, Child, no_such_key};
pub use helpers::{Slot, set_author};
pub use link::LINKS_MAX;
pub use moving::Move;
pub use remove::{clear_metadata, drop_name, is_empty, stays_empty, unlink};
pub use transfer::Transfer;
pub use write::replace_content;

/// The maximum number of attempts for a change that keeps conflicting. Each conflict means that
/// another change succeeded, so this many concurrent writers of one row all succeed.
pub const ATTEMPTS_MAX: usize = 128;
/// The maximum number of steps in one commit.
pub const BATCH_STEPS_MAX: usize = 10_000;

pub enum Step {
    Write {
        path: String,
        content: Arc<Stored>,
        options: WriteOptions,
        /// The file in the zone from which the content is derived.
        source: Option<Source>,
    },
    Mkdir {
        path: String,
        options: MkdirOptions,
    },
    Remove {
        path: String,
        options: RemoveOptions,
        only_directory: bool,
    },
    Rename {
        from: String,
        to: String,
        options: MoveOptions,
    },
    Copy {
        from: String,
        to: String,
        options: MoveOptions,
    },
    Symlink {
        target: String,
        path: String,
    },
    HardLink {
        existing: String,
        path: String,
    },
    SetAttributes {
        path: String,
        set: SetAttributes,
    },
    SetMetadata {
        path: String,
        set: Vec<(String, Option<bytes::Bytes>)>,
    },
    /// A change of names and attributes by inode number.
    ByInode(ByInode),
    /// A change that a feature outside this crate implements.
    Custom(Box<dyn CustomStep>),
}

/// A step that is implemented outside this crate.
#[async_trait]
pub trait CustomStep: Send + Sync {
    /// See [`Step::apply`].
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>>;
}

#[nexus_macros::declare_send]
impl Step {
    /// Returns whether the step writes content that is stored as a single blob.
    pub fn brings_a_blob(&self) -> bool {
        matches!(self, Self::Write { content, .. } if matches!(content.placement, Placement::Blob))
    }

    /// Applies the step to `tx`. Returns the affected inode if it still exists afterwards.
    pub async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        tx.depends_on_path();
        match self {
            Self::Write {
                path,
                content,
                options,
                source,
            } => write::write(tx, path, content, options, source.as_ref())
                .await
                .map(Some),
            Self::Mkdir { path, options } => make::mkdir(tx, path, options).await.map(Some),
            Self::Remove {
                path,
                options,
                only_directory,
            } => remove::remove(tx, path, options, *only_directory)
                .await
                .map(|()| None),
            Self::Rename { from, to, options } => {
                rename::rename(tx, from, to, options).await.map(Some)
            }
            Self::Copy { from, to, options } => copy::copy(tx, from, to, options).await.map(Some),
            Self::Symlink { target, path } => link::symlink(tx, target, path).await.map(Some),
            Self::HardLink { existing, path } => {
                link::hard_link(tx, existing, path).await.map(Some)
            }
            Self::SetAttributes { path, set } => {
                attributes::set_attributes(tx, path, set).await.map(Some)
            }
            Self::SetMetadata { path, set } => {
                attributes::set_metadata(tx, path, set).await.map(Some)
            }
            Self::ByInode(step) => by_inode::apply(tx, step).await,
            Self::Custom(step) => step.apply(tx).await,
        }
    }
}

#[nexus_macros::declare_send]
impl Caller {
    /// Runs one step as one commit.
    pub async fn run(&self, step: Step, durability: Durability) -> Result<Changed> {
        let mut changed = self.run_all(&[step], durability).await?;
        Ok(changed.pop().expect("one step has one result"))
    }

    /// Runs steps in order as one atomic commit.
    pub fn run_all<'a>(
        &'a self,
        steps: &'a [Step],
        durability: Durability,
    ) -> Compiled<'a, Vec<Changed>> {
        self.run_once(steps, durability, None, None)
    }

    /// Works like [`run_all`](Self::run_all), and writes `note` in the same commit. If an earlier
    /// commit has stored `receipt`, returns that commit's results instead.
    pub fn run_once<'a>(
        &'a self,
        steps: &'a [Step],
        durability: Durability,
        receipt: Option<&'a Receipt>,
        note: Option<&'a Note>,
    ) -> Compiled<'a, Vec<Changed>> {
        Box::pin(async move {
            if steps.len() > BATCH_STEPS_MAX {
                return Err(
                    Error::limit("a batch can have at most 10000 steps; split it")
                        .with("steps", steps.len()),
                );
            }
            for attempt in 0..ATTEMPTS_MAX {
                let mut tx = Tx::begin(self, attempt);
                let mut inos = Vec::with_capacity(steps.len());
                let applied = apply_all(steps, &mut tx, &mut inos).await;
                if let Some(receipt) = receipt {
                    let work = digest_of(steps);
                    // Look for the receipt after applying the steps, because they may have failed
                    // only because an earlier attempt just succeeded.
                    if let Some(made) = receipt.find(&self.tree).await? {
                        return made.answers(&self.tree, work, durability).await;
                    }
                    tx.receipt = Some(receipt.written(work, &inos));
                }
                let warnings = match applied {
                    Err(_) if tx.is_torn() && attempt < TORN_MAX => continue,
                    applied => applied?,
                };
                tx.may_be_rewritten = true;
                if let Some(note) = note {
                    note.stage(&mut tx);
                }
                if let Some(committed) = tx.commit(durability).await? {
                    if let Some(receipt) = receipt {
                        receipt.sweep(&self.tree).await;
                    }
                    return inos
                        .into_iter()
                        .zip(warnings)
                        .map(|(ino, warnings)| changed(&committed, ino, warnings))
                        .collect();
                }
                tokio::task::yield_now().await;
            }
            Err(kept_conflicting())
        })
    }

    /// Performs a dry run of the steps against the current state. An error means that they would be
    /// rejected.
    pub async fn rehearse(&self, steps: &[Step]) -> Result<()> {
        let mut tx = Tx::begin(self, 0);
        match apply_all(steps, &mut tx, &mut Vec::new()).await {
            Err(_) if tx.is_torn() => Ok(()),
            Ok(_) => tx.check_conditions().await,
            Err(refused) => Err(refused),
        }
    }
}

fn kept_conflicting() -> Error {
    Error::conflict(
        "the change kept conflicting with concurrent changes to the same files; try again",
    )
    .with("attempts", ATTEMPTS_MAX)
}

/// Applies the steps in order, and returns the warnings of each step.
async fn apply_all(
    steps: &[Step],
    tx: &mut Tx<'_>,
    inos: &mut Vec<Option<u64>>,
) -> Result<Vec<Vec<String>>> {
    let mut warnings = Vec::with_capacity(steps.len());
    for (position, step) in steps.iter().enumerate() {
        let applied = step.apply(tx).await;
        inos.push(applied.map_err(|error| match steps.len() {
            1 => error,
            _ => error.with("step", position),
        })?);
        warnings.push(std::mem::take(&mut tx.warnings));
        tx.check_rows_so_far()?;
    }
    tx.check_inline_bytes()?;
    Ok(warnings)
}

/// Returns a digest of the number of steps and of the path and etag of each write. A request that
/// streams its content cannot supply these in advance.
fn digest_of(steps: &[Step]) -> u64 {
    let line = |step: &Step| match step {
        Step::Write { path, content, .. } => format!("{} {path}\0", content.etag),
        _ => "\0".to_owned(),
    };
    digest(steps.iter().map(line).collect::<String>().as_bytes())
}

fn changed(committed: &Committed, ino: Option<u64>, warnings: Vec<String>) -> Result<Changed> {
    let revision = committed.revision;
    let left = ino.and_then(|ino| Some((ino, committed.inode(ino)?)));
    let stat = left
        .map(|(ino, (record, since))| record.stat(Ino(ino), *since))
        .transpose()?;
    Ok(Changed {
        revision,
        stat,
        warnings,
    })
}
