//! File helpers that memories, playbooks, trajectories and skills share: paths, name checks,
//! listings and conditional writes.

use nexus_documents::Format;
use nexus_fs::{At, DirEntry, FileBytes, ListOptions, Precondition, Session, Stat, WriteOptions};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::helpers::none_if;

/// The maximum number of entries that are listed in one directory.
const NAMES_MAX: usize = 200_000;
const REWRITES_MAX: usize = 128;
/// The maximum size of a memory, playbook or trajectory.
pub(crate) const BYTES_MAX: u64 = 8 << 20;

/// Returns the path of `name` in the caller's home directory, which is the first directory that the
/// caller's key is restricted to.
pub(crate) fn at_home(files: &Session, name: &str) -> Result<String> {
    in_zone(files, &files.context().principal.at_home(name))
}

/// Converts a path of the caller's tree to a path of this zone.
pub(crate) fn in_zone(files: &Session, path: &str) -> Result<String> {
    let path = files.context().principal.placement().in_zone(path);
    path.map(str::to_owned).ok_or_else(in_another_zone)
}

pub(crate) fn in_another_zone() -> Error {
    Error::unsupported(
        "this request needs directories in several zones; use a key whose prefix is in one zone",
    )
}

/// Converts a path of this zone to the form in which files refer to it, which a split does not change.
pub(crate) fn in_tree(files: &Session, path: &str) -> String {
    files
        .context()
        .principal
        .placement()
        .in_tree(path)
        .into_owned()
}

/// Returns whether a path leads into another zone.
pub(crate) async fn is_mounted(files: &Session, path: &str) -> Result<bool> {
    Ok(files.mount_on(path, At::Latest, true).await?.is_some())
}

/// Checks that a name from a caller is a single path segment, so that it cannot refer to another
/// directory.
pub(crate) fn check_name(what: &'static str, name: &str) -> Result<()> {
    match name.is_empty()
        || name.len() > 200
        || name.starts_with('.')
        || name.contains(|it: char| it == '/' || it.is_control())
    {
        true => Err(Error::invalid(
            "a name must be 1 to 200 bytes long, must not contain a slash or a control \
             character, and must not start with a dot",
        )
        .with(what, name.escape_debug().take(200).collect::<String>())),
        false => Ok(()),
    }
}

/// Maps an error to `None` if it means that the entry is missing, has the wrong type or is not
/// accessible to the caller.
pub(crate) fn if_accessible<T>(found: Result<T>) -> Result<Option<T>> {
    match found {
        Err(error)
            if matches!(
                error.kind(),
                Kind::NotFound | Kind::WrongType | Kind::PermissionDenied
            ) =>
        {
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// Lists the entries of a directory that are visible to the caller, sorted by name.
pub(crate) async fn entries(files: &Session, directory: &str) -> Result<Vec<DirEntry>> {
    let (mut all, mut cursor) = (Vec::new(), None);
    loop {
        let options = ListOptions {
            cursor,
            limit: ListOptions::LIMIT_MAX,
            ..ListOptions::default()
        };
        let Some(page) = if_accessible(files.list(directory, options).await)? else {
            return Ok(all);
        };
        all.extend(page.entries);
        if all.len() > NAMES_MAX {
            return Err(Error::limit(
                "this directory has more than 200,000 entries; move old ones elsewhere",
            )
            .with("path", directory));
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok(all);
        }
    }
}

/// Reads a text file, and detects its encoding.
pub(crate) async fn read(files: &Session, path: &str) -> Result<(String, Stat)> {
    let FileBytes { stat, bytes } = files.read_range(path, At::Latest, 0..BYTES_MAX).await?;
    if stat.size > BYTES_MAX {
        return Err(Error::limit("the file is larger than 8 MiB; split it").with("path", path));
    }
    Ok((nexus_documents::text(Format::Plain, &bytes)?, stat))
}

/// Returns options for a write that creates parent directories, and succeeds only if the file is
/// still in the state `before`.
pub(crate) fn over(before: Option<&Stat>) -> WriteOptions {
    let precondition = before
        .and_then(|stat| stat.etag)
        .map_or(Precondition::Absent, Precondition::Etag);
    WriteOptions {
        precondition,
        parents: true,
        ..WriteOptions::default()
    }
}

/// Returns whether a write with the options from [`over`] failed because another writer came first.
pub(crate) fn lost_race(error: &Error) -> bool {
    error.kind() == Kind::AlreadyExists || error.fact("current_etag").is_some()
}

/// Applies `change` to a file's text, and retries if another writer came first. Returns the
/// resulting text and metadata.
pub(crate) async fn rewrite(
    files: &Session,
    path: &str,
    change: &(dyn Fn(Option<&str>) -> Result<String> + Sync),
) -> Result<(String, Stat)> {
    for _ in 0..REWRITES_MAX {
        let before = none_if(Kind::NotFound, read(files, path).await)?;
        let text = change(before.as_ref().map(|(text, _)| text.as_str()))
            .map_err(|error| error.with("path", path))?;
        if text.len() as u64 > BYTES_MAX {
            return Err(
                Error::limit("the file would be larger than 8 MiB; start a new one")
                    .with("path", path),
            );
        }
        let options = over(before.as_ref().map(|(_, stat)| stat));
        if let Some(same) = before.filter(|(before, _)| *before == text) {
            return Ok(same);
        }
        match files.write(path, text.clone().into(), options).await {
            Err(error) if lost_race(&error) => tokio::task::yield_now().await,
            written => return Ok((text, written?.into_stat())),
        }
    }
    Err(
        Error::conflict("other writers kept changing the file at the same time; try again")
            .with("path", path),
    )
}

/// Parses the point in history that a request specifies. An empty string means the latest revision.
pub(crate) fn point(at: &nexus_api::At) -> Result<At> {
    match at.as_str() {
        "" => Ok(At::Latest),
        named => named.parse(),
    }
}
