//! Handlers for the operations that change the tree, such as mkdir, rename, edit and batch.

use nexus_api::{
    Append, Batch, BatchChanged, BatchStep, ChangeAttributes, Copy, EditFile, MakeDirectory,
    MakeHardLink, MakeSymlink, MergedWrite, Remove, Rename, WriteBasedOn, ask, convert,
};
use nexus_dispatch::expected_etag;
use nexus_dispatch::requests::RemoveDirectory;
use nexus_federation::BatchPart;
use nexus_fs::{
    EditOptions, MkdirOptions, MoveOptions, Precondition, RemoveOptions, SetAttributes,
    WriteOptions,
};
use nexus_kernel::{Durability, Result};

use super::Table;

pub(super) fn serve(table: &mut Table) {
    table.change(|call, request: MakeDirectory| async move {
        let options = convert!(MkdirOptions { ..request.{parents, exist_ok, mode, durability} });
        call.files
            .mkdir(&request.path, options)
            .await
            .map(Into::into)
    });
    table.change(|call, request: Rename| async move {
        let options = convert!(MoveOptions { ..request.{replace, parents, durability} });
        let files = call.files.if_matches(&request.from, request.if_match);
        let renamed = files.rename(&request.from, &request.to, options);
        renamed.await.map(Into::into)
    });
    table.change(|call, request: Copy| async move {
        let options = convert!(MoveOptions { ..request.{replace, parents, durability} });
        let files = call.files.if_matches(&request.from, request.if_match);
        let copied = files.copy(&request.from, &request.to, options);
        copied.await.map(Into::into)
    });
    table.change(|call, request: MakeSymlink| async move {
        let made = call
            .files
            .symlink(&request.target, &request.path, request.durability);
        made.await.map(Into::into)
    });
    table.change(|call, request: MakeHardLink| async move {
        let made = call
            .files
            .hard_link(&request.existing, &request.path, request.durability);
        made.await.map(Into::into)
    });
    table.handle(|call, RemoveDirectory { path, recursive }| async move {
        let options = ask!(RemoveOptions { recursive });
        call.files.rmdir(&path, options).await.map(Into::into)
    });
    table.handle(|call, part: BatchPart| async move {
        let steps = part
            .batch()
            .steps
            .iter()
            .map(|one| step(one.clone(), Durability::Sync))
            .collect::<Result<_>>()?;
        let changes = call
            .files
            .batch_part_with_moves(steps, part.transfers, part.moves, part.phase)
            .await?;
        Ok(changes.map(|changes| BatchChanged {
            changes: changes.into_iter().map(Into::into).collect(),
        }))
    });
    contents(table);
}

/// Registers the operations that edit, append to or remove files, change their attributes, or apply
/// a batch.
fn contents(table: &mut Table) {
    table.serve(|call, request: EditFile| async move {
        let defaults = EditOptions::default();
        let options = EditOptions {
            if_match: request.if_match.as_deref().map(expected_etag).transpose()?,
            fuzzy_threshold: request.fuzzy_threshold.unwrap_or(defaults.fuzzy_threshold),
            preview: request.preview,
            durability: request.durability,
        };
        let edited = call.files.edit(&request.path, &request.edits, options);
        edited.await.map(Into::into)
    });
    table.serve(|call, request: Batch| async move {
        let steps = request
            .steps
            .into_iter()
            .map(|one| step(one, request.durability));
        let steps = steps.collect::<Result<_>>()?;
        let changes = call.files.batch(steps, request.durability).await?;
        Ok(BatchChanged {
            changes: changes.into_iter().map(Into::into).collect(),
        })
    });
    table.serve_message(|call, request: Append| async move {
        let options = write_options(request.options)?;
        let appended = call.files.append(&request.path, request.content, options);
        appended.await.map(Into::into)
    });
    table.serve_message(|call, request: WriteBasedOn| async move {
        let base = expected_etag(&request.based_on)?;
        let options = write_options(request.options)?;
        let written = call
            .files
            .write_based_on(&request.path, request.content, base, options);
        let written = written.await?;
        Ok(MergedWrite::new(written.changed.into(), written.merged))
    });
    table.serve_message(|call, request: Remove| async move {
        let options = RemoveOptions {
            recursive: request.recursive,
            if_match: request.if_match.as_deref().map(expected_etag).transpose()?,
            durability: request.durability,
        };
        call.files
            .remove(&request.path, options)
            .await
            .map(Into::into)
    });
    table.serve_message(|call, request: ChangeAttributes| async move {
        let set = ask!(SetAttributes { ..request.{mode, uid, gid, modified, size} });
        let (path, durability) = (&request.path, request.durability);
        let changed = match request.if_match.as_deref().map(expected_etag).transpose()? {
            Some(etag) => {
                call.files
                    .truncate_if_match(path, set, etag, durability)
                    .await
            }
            None => call.files.set_attributes(path, set, durability).await,
        };
        changed.map(Into::into)
    });
}

/// Converts the API's write options to those of the filesystem.
pub(super) fn write_options(options: nexus_api::WriteOptions) -> Result<WriteOptions> {
    Ok(convert!(WriteOptions {
        precondition: match options.precondition {
            nexus_api::Precondition::None => Precondition::None,
            nexus_api::Precondition::Etag(etag) => Precondition::Etag(expected_etag(&etag)?),
            nexus_api::Precondition::Exists => Precondition::Exists,
            nexus_api::Precondition::Absent => Precondition::Absent,
        },
        ..options.{durability, parents, mode, metadata, source}
    }))
}

pub(super) fn step(step: BatchStep, durability: Durability) -> Result<nexus_fs::BatchStep> {
    use nexus_fs::BatchStep as Step;
    Ok(match step {
        BatchStep::Write {
            path,
            content,
            options,
        } => Step::Write {
            path,
            content,
            options: WriteOptions {
                durability,
                ..write_options(options)?
            },
        },
        BatchStep::Remove {
            path,
            recursive,
            if_match,
        } => Step::Remove {
            path,
            recursive,
            if_match: if_match.as_deref().map(expected_etag).transpose()?,
        },
        BatchStep::Rename { from, to, options } => Step::Rename { from, to, options },
        BatchStep::Mkdir { path, options } => Step::Mkdir { path, options },
        BatchStep::Copy { from, to, options } => Step::Copy { from, to, options },
    })
}
