//! Turns the arrival of a directory, which the log records as one change, into a change for each
//! file in it.

use nexus_api::path::{below, is_within, join};
use nexus_api::{ListDirectory, ask, run_forks};
use nexus_fs::{At, Change, ChangeKind, FileKind, ListOptions, Record, Session, Stat};
use nexus_kernel::{Kind, Result, Revision};

use super::definition::Definition;
use crate::mounts::Reading;

/// The number of entries that are examined at a time.
const PAGE: usize = 64;

fn is_in_run_fork(path: &str) -> bool {
    path.split('/').any(run_forks::is_name)
}

/// Returns the kind of change to report for each file, if `change` brings a directory to `path`
/// whose files may trigger the workflow. A workflow that asks for `change` gets only that.
pub(super) fn kind_for_files(
    workflow: &Definition,
    record: &Record,
    change: ChangeKind,
    path: &str,
) -> Option<ChangeKind> {
    let kind = match change {
        ChangeKind::DirRename => ChangeKind::FileRename,
        ChangeKind::DirCopy => ChangeKind::FileCopy,
        ChangeKind::DirRestore => ChangeKind::FileWrite,
        _ => return None,
    };
    let is_wanted = workflow.reacts_to(record, kind)
        && !workflow.reacts_to(record, change)
        && workflow.may_watch_below(path)
        && !is_in_run_fork(path);
    is_wanted.then_some(kind)
}

/// Examines one page of the directory as the commit left it. Returns the changes of the watched
/// files, which have yet to be checked for visibility, and the cursor of the next page.
pub(super) async fn page(
    files: &Session,
    workflow: &Definition,
    (record, tree): (&Record, &Change),
    cursor: Option<String>,
) -> Result<(Vec<Change>, Option<String>)> {
    let (at, mut changes) = (At::Revision(record.revision), Vec::new());
    let Some(kind) = kind_for_files(workflow, record, tree.kind, &tree.path) else {
        return Ok((changes, None));
    };
    let options = ListOptions {
        at: at.clone(),
        recursive: true,
        details: false,
        limit: PAGE,
        cursor,
    };
    let Some(page) = if_readable(files.list(&tree.path, options).await)? else {
        return Ok((changes, None));
    };
    for entry in page.entries {
        if !is_within(&entry.path, &tree.path) {
            return Ok((changes, None));
        }
        if entry.kind == FileKind::Directory || !is_watched(workflow, tree, &entry.path) {
            continue;
        }
        let stat = match if_readable(files.lstat(&entry.path, at.clone()).await)? {
            // A retention policy has removed that state of the file.
            None => if_readable(files.lstat(&entry.path, At::Latest).await)?
                .filter(|stat| stat.ino == entry.ino),
            stat => stat,
        };
        changes.extend(stat.map(|stat| of_file(tree, kind, entry.path, &stat)));
    }
    Ok((changes, page.next))
}

/// Like [`page`], for a directory in a mounted zone, which lists only what the owner may see. `inside`
/// and `revision` are that zone's.
pub(super) async fn mounted_page(
    reading: &Reading,
    workflow: &Definition,
    (record, tree): (&Record, &Change),
    (inside, revision): (&str, Revision),
    cursor: Option<String>,
) -> Result<(Vec<Change>, Option<String>)> {
    let request = ask!(ListDirectory {
        path: inside.to_owned(),
        at: At::Revision(revision).to_string().into(),
        recursive: true,
        details: true,
        limit: Some(PAGE),
        cursor,
    });
    let (zone, mut changes) = (reading.zone()?, Vec::new());
    let page = match zone.call(request).await {
        Err(why) if why.kind() == Kind::LimitExceeded => return Err(why),
        page => if_readable(page)?,
    };
    let Some((page, kind)) = page.zip(kind_for_files(workflow, record, tree.kind, &tree.path))
    else {
        return Ok((changes, None));
    };
    for entry in page.entries {
        if let Some(stat) = entry.stat.filter(|it| !it.is_dir())
            && let Some(path) = below(&entry.path, inside).map(|rest| join(&tree.path, rest))
            && is_watched(workflow, tree, &path)
        {
            changes.push(of_file(tree, kind, path, &Stat::try_from(stat)?));
        }
    }
    Ok((changes, page.next))
}

fn is_watched(workflow: &Definition, tree: &Change, file: &str) -> bool {
    let inside = below(file, &tree.path).and_then(|rest| rest.rsplit_once('/'));
    !inside.is_some_and(|(parent, _)| is_in_run_fork(parent)) && workflow.watches_path(file)
}

fn of_file(tree: &Change, kind: ChangeKind, path: String, stat: &Stat) -> Change {
    let old = tree.old_path.as_ref().zip(below(&path, &tree.path));
    Change {
        kind,
        old_path: old.map(|(old, rest)| join(old, rest)),
        path,
        ino: stat.ino,
        file_kind: stat.kind,
        version: stat.version,
        etag: stat.etag,
        size: stat.size,
        ..tree.clone()
    }
}

/// Fails only if another attempt could succeed. A lasting error must not stop all workflows.
pub(super) fn if_readable<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == Kind::Unavailable => Err(error),
        Err(error) if error.kind() != Kind::NotFound || error.fact("oldest_readable").is_some() => {
            tracing::warn!(kind = ?error.kind(), "cannot read a directory that arrived; workflows may miss its files");
            Ok(None)
        }
        result => Ok(result.ok()),
    }
}
