//! The `Session` methods that change files: write, append, remove, rename, copy, link and batch.

use nexus_macros::compile_once;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{ByteStream, Durability, Error, Kind, Result};

use crate::Etag;
use crate::content::Stored;
use crate::content::check_file_size;
use crate::history::lineage::Source;
use crate::mounts::attached::{Removal, is_unsupported_in_store};
use crate::path;
use crate::resolve::not_found;
use crate::session::Session;
use crate::steps::Step;
use crate::types::{
    Changed, MkdirOptions, MoveOptions, Precondition, RemoveOptions, SetAttributes, WriteOptions,
};

/// The maximum number of attempts of a read-modify-write that races with other writers.
pub(crate) const REWRITES_MAX: usize = 64;

/// Additional data that is committed with a write.
#[derive(Default)]
pub(crate) struct Extra {
    /// Attributes to set.
    pub set: Option<SetAttributes>,
    /// The file in the zone that the content is derived from.
    pub source: Option<Source>,
}

impl Extra {
    pub(crate) fn derived_from(source: Source) -> Self {
        Self {
            source: Some(source),
            ..Self::default()
        }
    }
}

/// One change of a batch.
#[derive(Clone, Debug)]
pub enum BatchStep {
    /// As [`Session::write`].
    Write {
        /// The file.
        path: String,
        /// Its content.
        content: Bytes,
        /// The options. The batch's durability overrides theirs.
        options: WriteOptions,
    },
    /// As [`Session::remove`].
    Remove {
        /// The path to remove.
        path: String,
        /// Whether to remove everything below the path too.
        recursive: bool,
        /// The etag that the file must have. A directory has no etag.
        if_match: Option<Etag>,
    },
    /// As [`Session::rename`].
    Rename {
        /// The old path.
        from: String,
        /// The new path.
        to: String,
        /// The options. The batch's durability overrides theirs.
        options: MoveOptions,
    },
    /// As [`Session::copy`].
    Copy {
        /// The source.
        from: String,
        /// The destination.
        to: String,
        /// The options. The batch's durability overrides theirs.
        options: MoveOptions,
    },
    /// As [`Session::mkdir`].
    Mkdir {
        /// The directory.
        path: String,
        /// The options. The batch's durability overrides theirs.
        options: MkdirOptions,
    },
}

#[compile_once]
impl Session {
    /// Creates a file or writes a new version of it. A content up to the inline limit takes one
    /// flush; a larger content is stored before the commit.
    ///
    /// # Errors
    ///
    /// `NotFound` for a missing parent (unless `parents`), `WrongType` for a directory,
    /// `Conflict` (with `current_etag`) or `AlreadyExists` for a failed precondition,
    /// `LimitExceeded` for a full disk or too large a content.
    ///
    /// # Cancel safety
    ///
    /// A dropped write may still be applied, but never partly.
    pub async fn write(
        &self,
        path: &str,
        content: Bytes,
        options: WriteOptions,
    ) -> Result<Changed> {
        self.write_with(path, content, options, Extra::default())
            .await
    }

    #[nexus_macros::declare_send]
    pub(crate) async fn write_with(
        &self,
        path: &str,
        content: Bytes,
        options: WriteOptions,
        extra: Extra,
    ) -> Result<Changed> {
        path::normalize(path)?;
        if !self.zone.content.is_inline(content.len()) {
            self.check_write(path, &options).await?;
            self.check_space(path, content.len() as u64).await?;
        }
        let content = self.zone.content.store(content, options.durability).await?;
        self.write_stored(path, content, options, extra).await
    }

    /// Works like [`write`](Self::write) with a streamed content. The file changes only after the
    /// whole stream has arrived.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write), and any error that `body` yields.
    pub async fn write_stream(
        &self,
        path: &str,
        body: ByteStream,
        options: WriteOptions,
    ) -> Result<Changed> {
        path::normalize(path)?;
        self.check_write(path, &options).await?;
        let body = self.within_quotas(path, body).await?;
        let content = self.zone.content.store_stream(body, options.durability);
        self.write_stored(path, content.await?, options, Extra::default())
            .await
    }

    /// Checks a write before its content is stored, so that a refused write costs almost nothing.
    pub(crate) async fn check_write(&self, path: &str, options: &WriteOptions) -> Result<()> {
        let step = Step::Write {
            path: path.to_owned(),
            content: Arc::new(self.zone.content.nothing()),
            options: options.clone(),
            source: None,
        };
        match self.caller.rehearse(&[step]).await {
            Err(_) if self.committed_base().await?.is_some() => Ok(()),
            rehearsed => rehearsed,
        }
    }

    pub(crate) async fn write_stored(
        &self,
        path: &str,
        content: Stored,
        options: WriteOptions,
        extra: Extra,
    ) -> Result<Changed> {
        let durability = options.durability;
        let mut steps = vec![Step::Write {
            path: path.to_owned(),
            content: Arc::new(content),
            options,
            source: extra.source,
        }];
        steps.extend(extra.set.map(|set| Step::SetAttributes {
            path: path.to_owned(),
            set,
        }));
        let mut changed = self.run_all(&steps, durability).await?;
        Ok(changed.pop().expect("each step has a result"))
    }

    /// Appends to a file, creating it if necessary. Concurrent appends are all applied, in some
    /// order. The cost depends on the size of `content`, except that a zone with SHA-256 etags
    /// hashes the whole file.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write).
    pub async fn append(
        &self,
        path: &str,
        content: Bytes,
        options: WriteOptions,
    ) -> Result<Changed> {
        self.rewrite(path, options, None, &|stat| {
            let size = stat.map_or(0, |stat| stat.size);
            Ok((size, content.clone()))
        })
        .await
    }

    /// Changes attributes. Setting `size` truncates the file or extends it with zeros.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write), and `NotFound`.
    pub async fn set_attributes(
        &self,
        path: &str,
        set: SetAttributes,
        durability: Durability,
    ) -> Result<Changed> {
        if let Some(size) = set.size {
            return self
                .truncate(path, size, set, Precondition::Exists, durability)
                .await;
        }
        self.run(
            Step::SetAttributes {
                path: path.to_owned(),
                set,
            },
            durability,
        )
        .await
    }

    /// Works like [`set_attributes`](Self::set_attributes) with a size, if the file has this etag.
    ///
    /// # Errors
    ///
    /// Also `Conflict` if the file has another etag, and `InvalidArgument` if `set` has no size.
    pub async fn truncate_if_match(
        &self,
        path: &str,
        set: SetAttributes,
        etag: Etag,
        durability: Durability,
    ) -> Result<Changed> {
        let size = set.size.ok_or_else(|| {
            Error::invalid("if_match applies only to a change of size; give a size, or omit it")
                .with("path", path)
        })?;
        self.truncate(path, size, set, Precondition::Etag(etag), durability)
            .await
    }

    async fn truncate(
        &self,
        path: &str,
        size: u64,
        set: SetAttributes,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<Changed> {
        check_file_size(size)?;
        let others = SetAttributes { size: None, ..set };
        let others = Some(others).filter(|others| *others != SetAttributes::default());
        let options = WriteOptions {
            precondition,
            durability,
            ..WriteOptions::default()
        };
        self.rewrite(path, options, others, &|stat| {
            stat.ok_or_else(|| not_found(path))?;
            Ok((size, Bytes::new()))
        })
        .await
    }

    /// Creates a directory.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` unless `exist_ok`, `NotFound` for a missing parent unless `parents`.
    pub async fn mkdir(&self, path: &str, options: MkdirOptions) -> Result<Changed> {
        self.run(
            Step::Mkdir {
                path: path.to_owned(),
                options,
            },
            options.durability,
        )
        .await
    }

    /// Removes a file, a link, an empty directory or, with `recursive`, a whole tree. A tree of any
    /// size takes one commit, except in an attached store, where each file takes one.
    ///
    /// # Errors
    ///
    /// `NotFound`, `NotEmpty`, and `Conflict` if the file's etag differs from `if_match`.
    pub async fn remove(&self, path: &str, options: RemoveOptions) -> Result<Changed> {
        if options.recursive {
            Box::pin(self.invalidate_listings(path)).await?;
        }
        self.remove_listed(path, options, None).await
    }

    /// Removes a path. A move passes the entries that it has `copied` from an attached store.
    async fn remove_listed(
        &self,
        path: &str,
        options: RemoveOptions,
        copied: Option<Vec<Removal>>,
    ) -> Result<Changed> {
        let step = Step::Remove {
            path: path.to_owned(),
            options,
            only_directory: false,
        };
        match self.run(step, options.durability).await {
            Err(refused) if options.recursive && is_unsupported_in_store(&refused) => {
                let files = self.without_idempotency();
                Box::pin(files.remove_one_by_one(path, options, copied)).await
            }
            removed => removed,
        }
    }

    /// Works like [`remove`](Self::remove), but only on a directory.
    ///
    /// # Errors
    ///
    /// `WrongType` when it is not a directory; as [`remove`](Self::remove).
    pub async fn rmdir(&self, path: &str, options: RemoveOptions) -> Result<Changed> {
        let step = Step::Remove {
            path: path.to_owned(),
            options,
            only_directory: true,
        };
        self.run(step, options.durability).await
    }

    /// Moves a file or a tree of any size in one commit. A directory that its attached store cannot
    /// move is copied and then removed instead.
    ///
    /// # Errors
    ///
    /// `NotFound`; `AlreadyExists` or `NotEmpty` if the destination cannot be replaced; `WrongType`
    /// for a directory over a file or the reverse; `InvalidArgument` for a directory into itself.
    pub async fn rename(&self, from: &str, to: &str, options: MoveOptions) -> Result<Changed> {
        let step = Step::Rename {
            from: from.to_owned(),
            to: to.to_owned(),
            options,
        };
        match self.run(step, options.durability).await {
            Err(refused) if is_unsupported_in_store(&refused) => {
                self.check_renumbering(from).await?;
                if self.lstat(from, crate::At::Latest).await?.is_dir() {
                    Box::pin(self.check_holds_no_run_fork(from)).await?;
                }
                let files = self.without_idempotency();
                let listed = Box::pin(files.read_for_move(from)).await?;
                let copy = Step::Copy {
                    from: from.to_owned(),
                    to: to.to_owned(),
                    options,
                };
                let copy = self.if_as_expected(copy);
                let copied = files.run(copy, options.durability).await?;
                let whole = RemoveOptions {
                    recursive: true,
                    durability: options.durability,
                    ..RemoveOptions::default()
                };
                Box::pin(files.remove_listed(from, whole, Some(listed))).await?;
                Ok(copied)
            }
            renamed => renamed,
        }
    }

    /// Copies a file, or a tree to an unused path. The content is shared, so no bytes are copied.
    ///
    /// # Errors
    ///
    /// As [`rename`](Self::rename); `LimitExceeded` for a tree too large for one commit.
    pub async fn copy(&self, from: &str, to: &str, options: MoveOptions) -> Result<Changed> {
        self.read_into_zone(from).await?;
        let step = Step::Copy {
            from: from.to_owned(),
            to: to.to_owned(),
            options,
        };
        self.run(step, options.durability).await
    }

    /// Creates a symbolic link. Its target does not need to exist.
    ///
    /// # Errors
    ///
    /// `AlreadyExists`; `NotFound` for a missing parent.
    pub async fn symlink(
        &self,
        target: &str,
        path: &str,
        durability: Durability,
    ) -> Result<Changed> {
        let step = Step::Symlink {
            target: target.to_owned(),
            path: path.to_owned(),
        };
        self.run(step, durability).await
    }

    /// Creates a hard link to a file.
    ///
    /// # Errors
    ///
    /// `WrongType` for a directory, `AlreadyExists`, `NotFound`.
    pub async fn hard_link(
        &self,
        existing: &str,
        path: &str,
        durability: Durability,
    ) -> Result<Changed> {
        let step = Step::HardLink {
            existing: existing.to_owned(),
            path: path.to_owned(),
        };
        self.run(step, durability).await
    }

    /// Applies changes atomically and in order, in one commit. Later changes see earlier ones.
    /// Returns the result of each change.
    ///
    /// # Errors
    ///
    /// The error of the first change that fails, with its zero-based position as the fact `step`.
    pub async fn batch(
        &self,
        steps: Vec<BatchStep>,
        durability: Durability,
    ) -> Result<Vec<Changed>> {
        if steps.is_empty() {
            return Ok(Vec::new());
        }
        let steps = self.store_batch(steps, durability).await?;
        self.run_all(&steps, durability).await
    }

    /// Stores the contents of a batch, and returns its steps.
    #[nexus_macros::declare_send]
    pub(crate) async fn store_batch(
        &self,
        steps: Vec<BatchStep>,
        durability: Durability,
    ) -> Result<Vec<Step>> {
        self.check_batch(&steps).await?;
        for step in &steps {
            if let BatchStep::Copy { from, .. } = step {
                // An earlier step may create the source, whose content is then already in the zone.
                match self.read_into_zone(from).await {
                    Err(error) if error.kind() == Kind::NotFound => {}
                    done => done?,
                }
            }
        }
        let mut prepared = Vec::with_capacity(steps.len());
        for step in steps {
            prepared.push(self.prepare(step).await?);
        }
        if durability == Durability::Sync && prepared.iter().any(Step::brings_a_blob) {
            self.zone.content.sync().await?;
        }
        Ok(prepared)
    }

    /// Checks the caller's permissions for a batch before its contents are stored.
    async fn check_batch(&self, steps: &[BatchStep]) -> Result<()> {
        let store = &self.zone.content;
        let is_stored = |step: &BatchStep| matches!(step, BatchStep::Write { content, .. } if !store.is_inline(content.len()));
        if !steps.iter().any(is_stored) {
            return Ok(());
        }
        let nothing = Arc::new(store.nothing());
        let steps = steps.iter().cloned();
        let steps: Vec<Step> = steps
            .map(|step| step.bringing(Arc::clone(&nothing)))
            .collect();
        match self.caller.rehearse(&steps).await {
            // Other errors could depend on the contents that the batch itself writes.
            Err(error)
                if matches!(error.kind(), Kind::PermissionDenied | Kind::Unauthenticated) =>
            {
                Err(error)
            }
            _ => Ok(()),
        }
    }

    /// Stores a step's content without flushing. One flush for the whole batch follows.
    async fn prepare(&self, step: BatchStep) -> Result<Step> {
        let stored = match &step {
            BatchStep::Write { content, .. } => {
                let content = content.clone();
                self.zone
                    .content
                    .store(content, Durability::Relaxed)
                    .await?
            }
            _ => self.zone.content.nothing(),
        };
        Ok(step.bringing(Arc::new(stored)))
    }
}

impl BatchStep {
    /// Converts this to a `Step`, using `stored` as the content of a write.
    fn bringing(self, stored: Arc<Stored>) -> Step {
        match self {
            Self::Write { path, options, .. } => Step::Write {
                path,
                content: stored,
                options,
                source: None,
            },
            Self::Remove {
                path,
                recursive,
                if_match,
            } => Step::Remove {
                path,
                options: RemoveOptions {
                    recursive,
                    if_match,
                    ..RemoveOptions::default()
                },
                only_directory: false,
            },
            Self::Rename { from, to, options } => Step::Rename { from, to, options },
            Self::Copy { from, to, options } => Step::Copy { from, to, options },
            Self::Mkdir { path, options } => Step::Mkdir { path, options },
        }
    }
}

/// Returns the error for a write that lost the race on every attempt.
pub(crate) fn busy(path: &str) -> Error {
    Error::conflict("too many concurrent writes to this file; try again")
        .with("attempts", REWRITES_MAX)
        .with("path", path)
}
