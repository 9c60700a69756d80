//! Handlers for the operations that read and write the content of files.

use std::ops::Range;

use nexus_dispatch::requests::{
    Body, Content, FileBytes, OpenFile, ReadFile, ReadOptions, WriteFile,
};
use nexus_fs::At;
use nexus_kernel::{Error, Result};

use super::{Table, write_options};
use crate::cost;

pub(super) fn serve(table: &mut Table) {
    table.handle(|call, OpenFile { path, options }| async move {
        let content = match part(&options)? {
            Part::Version(version) => call.files.open_version(&path, version).await?,
            Part::At(at, range) => call.files.open(&path, at, range).await?,
        };
        Ok(Content {
            stat: content.stat.into(),
            body: cost::download(content.body, content.range.end - content.range.start).await?,
            range: content.range,
        })
    });
    table.handle(|call, ReadFile(OpenFile { path, options })| async move {
        let file = match part(&options)? {
            Part::Version(version) => call.files.read_version(&path, version).await?,
            Part::At(at, None) => call.files.read(&path, at).await?,
            Part::At(at, Some(range)) => call.files.read_range(&path, at, range).await?,
        };
        Ok(FileBytes {
            stat: file.stat.into(),
            bytes: file.bytes,
        })
    });
    table.handle(|call, request: WriteFile| async move {
        let options = write_options(request.options)?;
        let changed = match request.body {
            Body::Whole(bytes) => call.files.write(&request.path, bytes, options).await?,
            Body::Streamed(body) => {
                call.files
                    .write_stream(&request.path, cost::upload(body), options)
                    .await?
            }
        };
        Ok(changed.into())
    });
}

/// The part of a file to read: a whole version, or a range at a point in history.
enum Part {
    Version(u64),
    At(At, Option<Range<u64>>),
}

fn part(options: &ReadOptions) -> Result<Part> {
    let range = match (options.offset, options.length) {
        (0, None) => None,
        (start, length) => Some(start..start.saturating_add(length.unwrap_or(u64::MAX))),
    };
    match options.version {
        None => Ok(Part::At(At::try_from(&options.at)?, range)),
        Some(version) if range.is_none() && options.at.as_str().is_empty() => {
            Ok(Part::Version(version))
        }
        Some(_) => Err(Error::invalid(
            "`version` cannot be combined with `at` or with a byte range",
        )),
    }
}
