//! The fingerprints of the content that an approval covers.

use std::sync::Arc;

use nexus_api::{FileKind, Precondition, StatPath, ask};
use nexus_fs::{Fingerprint, Fingerprints, Session};
use nexus_kernel::{Error, Kind, Result};
use parking_lot::Mutex;

use super::run::Changes;
use crate::context::ZoneContext;
use crate::tree::{Question, parsed};

/// The approved paths before a step, and what the step changes about them if it succeeds.
#[derive(Default)]
pub(super) struct Approved {
    pub files: Arc<Fingerprints>,
    pub changes: Mutex<Changes>,
}

pub(super) fn normal(path: &str) -> &str {
    nexus_fs::normalize(path).unwrap_or(path)
}

/// Returns what is at a path. What the workflow's owner cannot read counts as missing.
pub(super) async fn fingerprint(
    context: &ZoneContext,
    files: &Session,
    path: &str,
) -> Result<Fingerprint> {
    let found = match Box::pin(context.ask(files, path, Question::Fingerprint)).await {
        Err(why) if why.kind() == Kind::Unsupported => {
            Box::pin(of_remote_file(context, files, path, why)).await
        }
        answer => answer.and_then(parsed),
    };
    found.or_else(|why| match why.kind() {
        Kind::NotFound | Kind::WrongType | Kind::PermissionDenied | Kind::InvalidArgument => {
            Ok(Fingerprint::default())
        }
        _ => Err(why),
    })
}

/// Another cluster answers no questions of automation, but it reports the etag of a file.
async fn of_remote_file(
    context: &ZoneContext,
    files: &Session,
    path: &str,
    unsupported: Error,
) -> Result<Fingerprint> {
    let (tree, path) = (context.client(files)?, path.to_owned());
    let stat = tree.call(ask!(StatPath { path })).await?;
    let etag = stat.etag.filter(|_| stat.kind == FileKind::File);
    etag.map(Fingerprint::of_file).ok_or(unsupported)
}

/// Returns the precondition that an approved file is unchanged, for this zone and for a mounted one.
pub(super) fn unchanged(
    approved: Option<&Fingerprint>,
) -> Result<(nexus_fs::Precondition, Precondition)> {
    Ok(match (approved.and_then(Fingerprint::etag), approved) {
        (Some(etag), _) => (
            nexus_fs::Precondition::Etag(etag.parse()?),
            Precondition::Etag(etag.to_owned()),
        ),
        (_, Some(it)) if !it.exists() => (nexus_fs::Precondition::Absent, Precondition::Absent),
        _ => (nexus_fs::Precondition::None, Precondition::None),
    })
}
