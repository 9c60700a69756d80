//! What memories, playbooks and skills all do with files.

use nexus_api::path::{below, join};
use nexus_documents::Format;
use nexus_fs::{At, DirEntry, FileBytes, ListOptions, Precondition, Session, Stat, WriteOptions};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::helpers::none_if;

/// Most names of a directory that are gone through.
const NAMES_MAX: usize = 200_000;
const REWRITES_MAX: usize = 128;
/// Largest memory, playbook or trajectory.
pub(crate) const BYTES_MAX: u64 = 8 << 20;

/// What has this name in the directory that the caller's key is for; the first, if there are several.
pub(crate) fn at_home(files: &Session, name: &str) -> String {
    let mut prefixes = files.context().principal.prefixes().peekable();
    let first = prefixes.peek().copied();
    // Those are what it shares with all, and not what it is for.
    let own = prefixes.find(|prefix| {
        ["/memories", "/skills"]
            .iter()
            .all(|common| below(prefix, common).is_none())
    });
    join(own.or(first).unwrap_or("/"), name)
}

/// A name that a caller gives, and that is to lead nowhere else.
pub(crate) fn check_name(what: &'static str, name: &str) -> Result<()> {
    match name.is_empty()
        || name.len() > 200
        || name.starts_with('.')
        || name.contains(|it: char| it == '/' || it.is_control())
    {
        true => Err(Error::invalid(
            "a name has 1 to 200 bytes, no slash, and no dot at its beginning",
        )
        .with(what, name.escape_debug().take(200).collect::<String>())),
        false => Ok(()),
    }
}

/// None for what is not there, or not for this caller.
pub(crate) fn if_there<T>(found: Result<T>) -> Result<Option<T>> {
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

/// What the caller sees in a directory, by name.
pub(crate) async fn entries(files: &Session, directory: &str) -> Result<Vec<DirEntry>> {
    let (mut all, mut cursor) = (Vec::new(), None);
    loop {
        let options = ListOptions {
            cursor,
            limit: ListOptions::LIMIT_MAX,
            ..ListOptions::default()
        };
        let Some(page) = if_there(files.list(directory, options).await)? else {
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

/// In whichever encoding an editor saved it.
pub(crate) async fn read(files: &Session, path: &str) -> Result<(String, Stat)> {
    let FileBytes { stat, bytes } = files.read_range(path, At::Latest, 0..BYTES_MAX).await?;
    if stat.size > BYTES_MAX {
        return Err(Error::limit("it has more than 8 MiB; split it").with("path", path));
    }
    Ok((nexus_documents::text(Format::Plain, &bytes)?, stat))
}

/// With its directories, and only over this state of it.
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

/// Whether a write [`over`] a state failed because another came first.
pub(crate) fn lost_race(error: &Error) -> bool {
    error.kind() == Kind::AlreadyExists || error.fact("current_etag").is_some()
}

/// Makes a file's text of the one before, again if another came first. Answers what it is then.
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
                Error::limit("it would have more than 8 MiB; begin another").with("path", path)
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
    Err(Error::conflict("others kept changing it first; try again").with("path", path))
}

/// A point as a request names it.
pub(crate) fn point(at: &nexus_api::At) -> Result<At> {
    match at.as_str() {
        "" => Ok(At::Latest),
        named => named.parse(),
    }
}
