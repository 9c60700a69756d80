//! Handlers for the operations that change the tree, such as mkdir, rename, edit and batch.

use nexus_api::{
    Append, Batch, BatchChanged, BatchStep, ChangeAttributes, Copy, EditFile, MakeDirectory,
    MakeHardLink, MakeSymlink, MergedWrite, Remove, Rename, WriteBasedOn, ask, convert,
};
use nexus_dispatch::expected_etag;
use nexus_dispatch::requests::RemoveDirectory;
use nexus_fs::{
    EditOptions, MkdirOptions, MoveOptions, Precondition, RemoveOptions, SetAttributes,
    WriteOptions,
};
use nexus_kernel::{Durability, Result};

use super::Table;

pub(super) fn serve(table: &mut Table) {
    table.change(|call, ask: MakeDirectory| async move {
        let options = convert!(MkdirOptions { ..ask.{parents, exist_ok, mode, durability} });
        call.files.mkdir(&ask.path, options).await.map(Into::into)
    });
    table.change(|call, ask: Rename| async move {
        let options = convert!(MoveOptions { ..ask.{replace, parents, durability} });
        let renamed = call.files.rename(&ask.from, &ask.to, options);
        renamed.await.map(Into::into)
    });
    table.change(|call, ask: Copy| async move {
        let options = convert!(MoveOptions { ..ask.{replace, parents, durability} });
        let copied = call.files.copy(&ask.from, &ask.to, options);
        copied.await.map(Into::into)
    });
    table.change(|call, ask: MakeSymlink| async move {
        let made = call.files.symlink(&ask.target, &ask.path, ask.durability);
        made.await.map(Into::into)
    });
    table.change(|call, ask: MakeHardLink| async move {
        let made = call
            .files
            .hard_link(&ask.existing, &ask.path, ask.durability);
        made.await.map(Into::into)
    });
    table.handle(|call, RemoveDirectory { path, recursive }| async move {
        let options = ask!(RemoveOptions { recursive });
        call.files.rmdir(&path, options).await.map(Into::into)
    });
    contents(table);
}

/// Registers the operations that edit, append to or remove files, change their attributes, or apply
/// a batch.
fn contents(table: &mut Table) {
    table.serve(|call, ask: EditFile| async move {
        let defaults = EditOptions::default();
        let options = EditOptions {
            if_match: ask.if_match.as_deref().map(expected_etag).transpose()?,
            fuzzy_threshold: ask.fuzzy_threshold.unwrap_or(defaults.fuzzy_threshold),
            preview: ask.preview,
            durability: ask.durability,
        };
        let edited = call.files.edit(&ask.path, &ask.edits, options);
        edited.await.map(Into::into)
    });
    table.serve(|call, ask: Batch| async move {
        let steps = ask.steps.into_iter().map(|one| step(one, ask.durability));
        let steps = steps.collect::<Result<_>>()?;
        let changes = call.files.batch(steps, ask.durability).await?;
        Ok(BatchChanged {
            changes: changes.into_iter().map(Into::into).collect(),
        })
    });
    table.serve_message(|call, ask: Append| async move {
        let options = write_options(ask.options)?;
        let appended = call.files.append(&ask.path, ask.content, options);
        appended.await.map(Into::into)
    });
    table.serve_message(|call, ask: WriteBasedOn| async move {
        let base = expected_etag(&ask.based_on)?;
        let options = write_options(ask.options)?;
        let written = call
            .files
            .write_based_on(&ask.path, ask.content, base, options);
        let written = written.await?;
        Ok(MergedWrite::new(written.changed.into(), written.merged))
    });
    table.serve_message(|call, ask: Remove| async move {
        let options = RemoveOptions {
            recursive: ask.recursive,
            if_match: ask.if_match.as_deref().map(expected_etag).transpose()?,
            durability: ask.durability,
        };
        call.files.remove(&ask.path, options).await.map(Into::into)
    });
    table.serve_message(|call, ask: ChangeAttributes| async move {
        let set = ask!(SetAttributes { ..ask.{mode, uid, gid, modified, size} });
        let changed = call.files.set_attributes(&ask.path, set, ask.durability);
        changed.await.map(Into::into)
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

fn step(step: BatchStep, durability: Durability) -> Result<nexus_fs::BatchStep> {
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
