//! Moves a file or tree from one zone to another: copies everything, makes the copies durable, and
//! only then removes the files that still equal their copies.

use std::path::Path;

use futures::{StreamExt, TryStreamExt, stream};
use nexus_api::{GetSharing, Sharing, ask};
use nexus_client::{
    At, Changed, Client, Durability, Error, FileKind, Kind, ListOptions, MkdirOptions, MoveOptions,
    Precondition, ReadOptions, RemoveOptions, Replace, Result, SetAttributes, SpecialFile, Stat,
    WriteOptions,
};

use crate::location::{below, if_found, join};
use crate::replication::outlast_failover;

/// The metadata key that marks a directory as the destination of an unfinished move. Its value is
/// the source's path.
const MARK: &str = "nexus-moving-from";
/// The number of files that are copied or removed at a time.
const AT_ONCE: usize = 8;
const RELAXED: Durability = Durability::Relaxed;

/// One entry to move.
struct Moved {
    from: String,
    to: String,
    stat: Stat,
}

/// Returns whether `to` is the destination of an interrupted move of `from`.
pub(super) async fn is_unfinished(client: &Client, from: &str, to: &str) -> Result<bool> {
    let metadata = if_found(client.metadata(to, At::latest()).await)?.unwrap_or_default();
    Ok(metadata
        .iter()
        .any(|(key, value)| key == MARK && value == from))
}

pub(super) async fn move_path(
    client: &Client,
    from: &str,
    to: &str,
    options: MoveOptions,
) -> Result<Changed> {
    let rules = |path: &str| {
        client.call(ask!(GetSharing {
            path: path.to_owned()
        }))
    };
    let stat = client.lstat(from, At::latest()).await?;
    let (is_link, before) = (stat.kind == FileKind::Symlink, rules(from).await.ok());
    let top = Moved {
        from: from.to_owned(),
        to: to.to_owned(),
        stat,
    };
    let mut changed = copy_and_remove(client, top, options).await?;
    if !is_link {
        let after = rules(to).await.ok();
        changed
            .warnings
            .extend(Sharing::warning_between_zones(before, after, to));
    }
    Ok(changed)
}

async fn copy_and_remove(client: &Client, top: Moved, options: MoveOptions) -> Result<Changed> {
    let (from, to) = (top.from.as_str(), top.to.as_str());
    check_distinct(client, &top).await?;
    check_no_roles(client, &top).await?;
    if !top.stat.is_dir() {
        let existing = if_found(client.lstat(to, At::latest()).await)?;
        if top.stat.target.is_none() && existing.is_some_and(|it| it.kind == FileKind::Symlink) {
            return Err(Error::already_exists(
                "the destination is a symbolic link; remove it first",
            )
            .with("path", to));
        }
        let first = copy_file(client, &top, options).await?;
        client.sync().await?;
        await_copies(client, &top, &first).await?;
        let removed = remove(client, &top, options.durability).await;
        let mut changed = removed.map_err(|error| error.with("copied to", to))?;
        changed
            .warnings
            .extend(lost_types(std::slice::from_ref(&top)));
        return Ok(changed);
    }
    let entries = list(client, &top).await?;
    let checks = stream::iter(&entries).map(Ok);
    checks
        .try_for_each_concurrent(AT_ONCE, |entry| check_no_roles(client, entry))
        .await?;
    begin(client, &top, options).await?;
    let again = |error: Error| {
        let error = match error.kind() {
            Kind::NotEmpty => Error::conflict("a directory has entries that are new or hidden from you, so it stays with them; everything else has moved")
                .with("path", error.fact("path").unwrap_or(from)),
            _ => error,
        };
        error
            .with("copies in", to)
            .with("to resume", "run the same command again")
    };
    move_entries(client, &top, &entries).await.map_err(again)?;
    let unmark = vec![MARK.to_owned()];
    let mut changed = client
        .set_metadata(to, Vec::new(), unmark, options.durability)
        .await?;
    changed.warnings.extend(lost_types(&entries));
    Ok(changed)
}

/// Returns a warning if any of the entries is a named pipe or a socket.
fn lost_types(entries: &[Moved]) -> Option<String> {
    SpecialFile::warning_between_zones(entries.iter().map(|it| (it.from.as_str(), &it.stat)))
}

/// Waits until a failover of an async destination cannot lose anything from the change `first` on.
async fn await_copies(client: &Client, top: &Moved, first: &Changed) -> Result<()> {
    // A symbolic link may lead nowhere, or into another zone.
    let parent = Path::new(&top.to).parent().and_then(Path::to_str);
    let path = parent
        .filter(|_| top.stat.target.is_some())
        .unwrap_or(&top.to);
    outlast_failover(client, path, first).await.map_err(|error| {
        Error::new(error.kind(), "the source was kept, because a majority of the destination's zone has not confirmed the copy; run the same command again")
            .with("to", &top.to)
            .with("cause", error.message())
    })
}

/// Refuses a destination that is the source or lies in it. Two mounts can lead to the same files.
async fn check_distinct(client: &Client, top: &Moved) -> Result<()> {
    let identity = |stat: &Stat| (stat.ino, stat.created);
    for path in Path::new(&top.to).ancestors().filter_map(Path::to_str) {
        // Writing to the destination follows a symbolic link, which may lead to the source.
        for found in [
            client.stat(path, At::latest()).await,
            client.lstat(path, At::latest()).await,
        ] {
            if found.is_ok_and(|stat| identity(&stat) == identity(&top.stat)) {
                return Err(Error::invalid(
                    "the destination is the source itself, or is inside it, through another mount; \
                     choose another destination",
                )
                .with("from", &top.from)
                .with("to", &top.to));
            }
        }
    }
    Ok(())
}

/// Refuses to move an entry that is restricted or denied to someone, because roles stay in their zone.
async fn check_no_roles(client: &Client, entry: &Moved) -> Result<()> {
    if entry.stat.kind == FileKind::Symlink {
        return Ok(());
    }
    let rules = |origin: bool| {
        client.call(ask!(GetSharing {
            path: entry.from.clone(),
            origin
        }))
    };
    let sharing = match rules(false).await {
        // The path may exist only in the key's proposal.
        Err(error) if error.kind() == Kind::NotFound => rules(true).await,
        sharing => sharing,
    };
    let sharing = match sharing {
        // A peer does not show its roles.
        Err(error) if error.kind() == Kind::PermissionDenied => return Ok(()),
        sharing => sharing?,
    };
    if !sharing.has_own_restriction() && sharing.origin_restricted != Some(true) {
        return Ok(());
    }
    Err(Error::unsupported(
        "this path is restricted or denied to someone, and roles cannot move to another zone; \
         restrict a new directory there, copy into it with `nexus cp -r`, and remove the original",
    )
    .with("path", &entry.from))
}

/// Lists everything below a directory, each directory before its entries.
async fn list(client: &Client, top: &Moved) -> Result<Vec<Moved>> {
    let has_mount = |path: &str| {
        Error::unsupported(
            "a mount point cannot move to another zone; unmount it, and mount it there",
        )
        .with("path", path)
    };
    if top.stat.mount {
        return Err(has_mount(&top.from));
    }
    let options = ListOptions {
        recursive: true,
        details: true,
        ..ListOptions::default()
    };
    let (mut listed, mut all) = (client.list_all(&top.from, options), Vec::new());
    while let Some(entry) = listed.try_next().await? {
        let stat = entry.stat.filter(|stat| !stat.mount);
        all.push(Moved {
            stat: stat.ok_or_else(|| has_mount(&entry.path))?,
            to: join(&top.to, below(&entry.path, &top.from)?),
            from: entry.path,
        });
    }
    Ok(all)
}

/// Creates and marks the destination directory, unless an earlier run did. It gets its name only
/// with its mark, because a repeated command would move the source into an unmarked directory.
async fn begin(client: &Client, top: &Moved, options: MoveOptions) -> Result<()> {
    if is_unfinished(client, &top.from, &top.to).await? {
        return Ok(());
    }
    let new = MkdirOptions {
        parents: options.parents,
        exist_ok: true,
        durability: RELAXED,
        ..MkdirOptions::default()
    };
    let draft = draft_of(top);
    client.mkdir(&draft, new).await?;
    mark(client, &draft, &top.from).await?;
    publish(client, &draft, &top.to, Replace::Refuse).await
}

/// Returns the temporary name of a destination. A repeated command chooses the same one.
fn draft_of(entry: &Moved) -> String {
    let (directory, _) = entry.to.rsplit_once('/').unwrap_or_default();
    format!("{directory}/.nexus-moving-{}", entry.stat.ino)
}

/// Gives a draft its name, or removes it if that fails.
async fn publish(client: &Client, draft: &str, to: &str, replace: Replace) -> Result<()> {
    let options = MoveOptions {
        replace,
        durability: RELAXED,
        ..MoveOptions::default()
    };
    let renamed = client.rename(draft, to, options).await;
    if renamed.is_err() {
        // The rename's error is the one that matters, and the next attempt reuses the draft's name.
        let _ = client.remove(draft, RemoveOptions::default()).await;
    }
    renamed.map(drop)
}

async fn mark(client: &Client, directory: &str, source: &str) -> Result<Changed> {
    let mark = vec![(MARK.to_owned(), source.to_owned().into())];
    client
        .set_metadata(directory, mark, Vec::new(), Durability::Sync)
        .await
}

async fn move_entries(client: &Client, top: &Moved, entries: &[Moved]) -> Result<()> {
    // This change tells the revision at which the copies begin.
    let mut first = mark(client, &top.to, &top.from).await?;
    let (directories, files): (Vec<&Moved>, Vec<&Moved>) =
        entries.iter().partition(|it| it.stat.is_dir());
    let new = MkdirOptions {
        exist_ok: true,
        durability: RELAXED,
        ..MkdirOptions::default()
    };
    for directory in &directories {
        client.mkdir(&directory.to, new).await?;
    }
    let copies = stream::iter(&files).map(Ok);
    copies
        .try_for_each_concurrent(AT_ONCE, |file| copy_unless_copied(client, file))
        .await?;
    let directories: Vec<&Moved> = directories.into_iter().rev().chain([top]).collect();
    for directory in &directories {
        copy_attributes(client, directory).await?;
    }
    // A durable commit in the destination's zone makes all earlier ones there durable.
    let last = mark(client, &top.to, &top.from).await?;
    first.replication = first.replication.or(last.replication);
    await_copies(client, top, &first).await?;
    let removals = stream::iter(&files).map(|file| remove(client, file, RELAXED));
    removals
        .buffer_unordered(AT_ONCE)
        .try_for_each(|_| async { Ok(()) })
        .await?;
    // A directory that got a new entry meanwhile is not empty, so it stays.
    for directory in directories {
        remove(client, directory, RELAXED).await?;
    }
    client.sync().await.map(drop)
}

async fn copy_unless_copied(client: &Client, file: &Moved) -> Result<()> {
    let content = |stat: &Stat| (stat.kind, stat.etag.clone(), stat.target.clone());
    match if_found(client.lstat(&file.to, At::latest()).await)? {
        None => {
            let options = MoveOptions {
                replace: Replace::Refuse,
                ..MoveOptions::default()
            };
            copy_file(client, file, options).await.map(drop)
        }
        Some(copy) if content(&copy) == content(&file.stat) => copy_attributes(client, file).await,
        Some(_) => Err(Error::conflict(
            "a file or its copy changed since the move began; remove the one that you do not want",
        )
        .with("from", &file.from)
        .with("to", &file.to)),
    }
}

/// Returns the first change that the copy needs.
async fn copy_file(client: &Client, file: &Moved, options: MoveOptions) -> Result<Changed> {
    if let Some(target) = &file.stat.target {
        return copy_link(client, file, target, options).await;
    }
    let content = client.open(&file.from, ReadOptions::default()).await?;
    let options = WriteOptions {
        precondition: match options.replace {
            Replace::Refuse => Precondition::Absent,
            _ => Precondition::None,
        },
        parents: options.parents,
        mode: Some(file.stat.mode),
        durability: RELAXED,
        ..WriteOptions::default()
    };
    let written = client
        .write_announced(&file.to, content.body, Some(content.stat.size), options)
        .await?;
    copy_attributes(client, file).await?;
    Ok(written)
}

async fn copy_link(
    client: &Client,
    link: &Moved,
    target: &str,
    options: MoveOptions,
) -> Result<Changed> {
    let parent = link.to.rsplit_once('/').map(|(parent, _)| parent);
    if let Some(parent) = parent.filter(|parent| options.parents && !parent.is_empty()) {
        let new = MkdirOptions {
            parents: true,
            exist_ok: true,
            durability: RELAXED,
            ..MkdirOptions::default()
        };
        client.mkdir(parent, new).await?;
    }
    if options.replace == Replace::Refuse {
        return client.symlink(target, &link.to, RELAXED).await;
    }
    let draft = draft_of(link);
    if_found(client.remove(&draft, RemoveOptions::default()).await)?;
    let made = client.symlink(target, &draft, RELAXED).await?;
    publish(client, &draft, &link.to, options.replace).await?;
    Ok(made)
}

async fn copy_attributes(client: &Client, entry: &Moved) -> Result<()> {
    if entry.stat.kind == FileKind::Symlink {
        return Ok(());
    }
    let metadata = client.metadata(&entry.from, At::latest()).await?;
    if !metadata.is_empty() {
        client
            .set_metadata(&entry.to, metadata, Vec::new(), RELAXED)
            .await?;
    }
    let tags = client.tags(&entry.from, At::latest()).await?;
    if !tags.is_empty() {
        client
            .set_tags(&entry.to, tags, Vec::new(), RELAXED)
            .await?;
    }
    let set = SetAttributes {
        mode: Some(entry.stat.mode),
        modified: Some(entry.stat.modified),
        durability: RELAXED,
        ..SetAttributes::default()
    };
    client.set_attributes(&entry.to, set).await.map(drop)
}

/// Removes a source if it is still what was listed, and its copy still equals it. The destination's
/// node may have lost a copy in a crash before the copies were made durable.
async fn remove(client: &Client, entry: &Moved, durability: Durability) -> Result<Changed> {
    for path in [&entry.to, &entry.from] {
        let now = client.lstat(path, At::latest()).await?;
        if (now.kind, &now.target) != (entry.stat.kind, &entry.stat.target)
            || !has_same_content(&now, &entry.stat)
        {
            return Err(Error::conflict(
                "the file changed during the move, so the source was kept",
            )
            .with("path", path));
        }
    }
    let options = RemoveOptions {
        recursive: false,
        if_match: entry
            .stat
            .etag
            .clone()
            .filter(|_| entry.stat.kind == FileKind::File),
        durability,
    };
    client.remove(&entry.from, options).await
}

/// The etag of a file in an attached store is not a hash of its content, so only its size is compared.
fn has_same_content(one: &Stat, other: &Stat) -> bool {
    let has_hashes = !one.external && !other.external;
    one.kind != FileKind::File || one.size == other.size && (!has_hashes || one.etag == other.etag)
}
