//! Listing directories and walking trees.

use nexus_macros::compile_once;
use nexus_tree::Compiled;
use std::collections::HashSet;

use nexus_kernel::{Error, Result};
use nexus_service_api::{Action, Target};

use crate::files::read::{Found, stat_of};
use crate::mounts::outages::{Outages, UNREACHABLE, keep_passed};
use crate::path;
use crate::records::{kind_of, unreadable};
use crate::resolve::ResolvedPath;
use crate::session::Session;
use crate::steps::not_a_directory;
use crate::types::{At, DirEntry, FileKind, Ino, ListOptions, ListPage, Stat, Usage};
use crate::view::View;

/// The number of entries read from the metastore at a time.
pub(crate) const PAGE: usize = 1_000;
const CURSOR: &str = "n:";

#[compile_once]
impl Session {
    /// Returns one page of a directory's entries, or of all entries below it.
    ///
    /// Successive pages are not a consistent snapshot: an entry that is created or removed between
    /// two pages may or may not appear. For a consistent view of a large tree, list it at a
    /// revision.
    ///
    /// # Errors
    ///
    /// The same as [`stat`](Self::stat). Also `WrongType` for a file, `InvalidArgument` for an
    /// unknown cursor, and `LimitExceeded` if the limit is out of range.
    pub fn list<'a>(&'a self, path: &'a str, options: ListOptions) -> Compiled<'a, ListPage> {
        Box::pin(async move { Ok(self.list_page(path, options, None).await?.0) })
    }

    /// Works like [`list`](Self::list), but leaves out the attached stores below `path` that cannot be
    /// reached, and returns their paths.
    ///
    /// # Errors
    ///
    /// As [`list`](Self::list).
    pub fn list_reachable<'a>(
        &'a self,
        path: &'a str,
        options: ListOptions,
    ) -> Compiled<'a, (ListPage, Vec<String>)> {
        self.list_page(path, options, Some(Outages::default()))
    }

    fn list_page<'a>(
        &'a self,
        path: &'a str,
        options: ListOptions,
        outages: Option<Outages>,
    ) -> Compiled<'a, (ListPage, Vec<String>)> {
        Box::pin(async move {
            if !(1..=ListOptions::LIMIT_MAX).contains(&options.limit) {
                return Err(Error::limit(
                    "the limit of a listing must be between 1 and 10000 entries",
                )
                .with("limit", options.limit));
            }
            let view = self.view(options.at).await?;
            let Found { place, .. } = self
                .resolve_permitted(&view, Action::Stat, path, true)
                .await?;
            if place.kind() != Some(FileKind::Directory) {
                return Err(not_a_directory(&place.path));
            }
            let mut walk = Walk::begin(self, view, &place, options.recursive).await?;
            walk.outages = outages;
            if let Some(cursor) = &options.cursor
                && let Err(error) = walk.skip_past(cursor).await
            {
                walk.skip_store(error)?;
            }
            let mut entries = Vec::with_capacity(options.limit.min(PAGE));
            // Reading one extra entry shows whether there is another page.
            let more = walk.fill(&mut entries, options.limit).await?;
            if options.details {
                add_details(self, &view, &mut entries).await?;
            }
            let mut unreachable = walk.outages.take().unwrap_or_default().paths;
            let next = entries
                .last()
                .filter(|_| more)
                .inspect(|last| keep_passed(&mut unreachable, &last.path))
                .map(|last| cursor(&place.path, &last.path));
            Ok((ListPage { entries, next }, unreachable))
        })
    }

    /// Counts the files, directories and bytes in a subtree. A path to a file counts that one file.
    ///
    /// # Errors
    ///
    /// As [`list`](Self::list).
    pub async fn usage(&self, path: &str, at: At) -> Result<Usage> {
        // Resolve a past point once, so that all pages show one state even for a relative time.
        let at = match at {
            At::Latest | At::AtLeast(_) => at,
            past => At::Revision(self.point(&past).await?),
        };
        let stat = self.lstat(path, at.clone()).await?;
        let (mut usage, mut linked) = (Usage::default(), HashSet::new());
        count(&mut usage, &mut linked, &stat);
        if !stat.is_dir() {
            return Ok(usage);
        }
        let mut options = ListOptions {
            at,
            recursive: true,
            details: true,
            ..ListOptions::default()
        };
        loop {
            let page = self.list(path, options.clone()).await?;
            for stat in page.entries.into_iter().filter_map(|entry| entry.stat) {
                count(&mut usage, &mut linked, &stat);
            }
            self.caller.check_may_continue()?;
            match page.next {
                Some(next) => options.cursor = Some(next),
                None => return Ok(usage),
            }
        }
    }
}

/// Counts one entry. `linked` holds the hard-linked inodes seen so far.
fn count(usage: &mut Usage, linked: &mut HashSet<Ino>, stat: &Stat) {
    let is_first = stat.is_dir() || stat.links == 1 || linked.insert(stat.ino);
    usage.inodes += u64::from(is_first);
    match stat.kind {
        FileKind::File => {
            usage.files += 1;
            usage.bytes += stat.size;
            usage.versions += if is_first { stat.version } else { 0 };
        }
        FileKind::Directory => usage.directories += 1,
        FileKind::Symlink => usage.symlinks += 1,
    }
}

fn cursor(dir: &str, last: &str) -> String {
    let rest = last
        .strip_prefix(dir)
        .unwrap_or(last)
        .trim_start_matches('/');
    format!("{CURSOR}{rest}")
}

pub(crate) async fn add_details(
    session: &Session,
    view: &View<'_>,
    entries: &mut Vec<DirEntry>,
) -> Result<()> {
    let inos: Vec<u64> = entries.iter().map(|entry| entry.ino.0).collect();
    let inodes = view.inodes(&inos).await?;
    for (entry, inode) in entries.iter_mut().zip(inodes) {
        if let Some(inode) = inode {
            entry.stat = Some(stat_of(view, entry.ino.0, &inode).await?);
            continue;
        }
        let now = session.renumbered(*view, Action::Stat, entry).await?;
        if let Some(now) = now {
            entry.ino = Ino(now.ino);
            entry.stat = Some(stat_of(view, now.ino, &now.inode).await?);
        }
    }
    // Omit entries deleted between the two reads, as a slightly later listing would.
    entries.retain(|entry| entry.stat.is_some());
    Ok(())
}

/// Returns the inodes from the root to a directory, if an update of its fork has [renumbered](Session::renumbered)
/// it.
pub(crate) async fn renumbered_directory(
    session: &Session,
    view: View<'_>,
    path: String,
    ino: u64,
) -> Result<Option<Vec<u64>>> {
    let entry = DirEntry {
        path,
        ino: Ino(ino),
        kind: FileKind::Directory,
        stat: None,
    };
    let now = session.renumbered(view, Action::Stat, &entry).await?;
    Ok(now.map(|it| it.chain))
}

/// A directory that is being read, and the position in it.
struct Level {
    ino: u64,
    path: String,
    after: Option<String>,
    ready: std::vec::IntoIter<DirEntry>,
    more: bool,
}

/// A depth-first walk over the entries visible to the caller: parents first, names in byte order.
pub(crate) struct Walk<'a> {
    session: &'a Session,
    view: View<'a>,
    recursive: bool,
    levels: Vec<Level>,
    chain: Vec<u64>,
    /// Whether everything below the starting directory is visible.
    sees_all: bool,
    /// The attached stores that were left out. With `None`, an outage fails the walk.
    pub(crate) outages: Option<Outages>,
}

impl<'a> Walk<'a> {
    pub(crate) async fn begin(
        session: &'a Session,
        view: View<'a>,
        top: &ResolvedPath<'_>,
        recursive: bool,
    ) -> Result<Self> {
        let target = Target {
            path: &top.path,
            inodes: &top.chain,
        };
        let sees_all = session
            .zone
            .authorizer
            .sees_all_below(&session.caller.context, target)
            .await;
        let level = level(top.found()?.ino, top.path.to_string(), None);
        let chain = top.chain.to_vec();
        Ok(Self {
            session,
            view,
            recursive,
            levels: vec![level],
            chain,
            sees_all,
            outages: None,
        })
    }

    /// Resumes after the entry that a cursor names.
    async fn skip_past(&mut self, cursor: &str) -> Result<()> {
        let unknown = || {
            Error::invalid("unknown cursor; use the cursor from the previous page of this listing")
                .with("cursor", path::shown(cursor))
        };
        let rest = cursor.strip_prefix(CURSOR).ok_or_else(unknown)?;
        let names: Vec<&str> = rest.split('/').collect();
        if !self.recursive && names.len() != 1 {
            return Err(unknown());
        }
        for name in names {
            path::check_name(name).map_err(|_| unknown())?;
            let level = self.levels.last_mut().expect("the top is there");
            level.after = Some(name.to_owned());
            let (ino, path) = (level.ino, path::join(&level.path, name));
            if !self.recursive {
                break;
            }
            let mut dentry = self.view.dentry(ino, name).await?;
            if dentry.is_none()
                && let Some(ino) = self.follow_update().await?
            {
                dentry = self.view.dentry(ino, name).await?;
            }
            match dentry {
                Some((dentry, _)) if kind_of(dentry.kind)? == FileKind::Directory => {
                    let entry = DirEntry {
                        path: path.clone(),
                        ino: Ino(dentry.ino),
                        kind: FileKind::Directory,
                        stat: None,
                    };
                    // The outage of a store would reveal a hidden directory.
                    if !self.sees_all
                        && visible(self.session, &self.chain, vec![entry])
                            .await?
                            .is_empty()
                    {
                        break;
                    }
                    self.descend(dentry.ino, path);
                }
                // The entry is a file or has been deleted, so continue with its next sibling.
                _ => break,
            }
        }
        Ok(())
    }

    /// Continues in the new inode of the directory that is being read, if it has one, and returns that.
    async fn follow_update(&mut self) -> Result<Option<u64>> {
        let level = self.levels.last_mut().expect("a directory is being read");
        let path = level.path.clone();
        let Some(chain) = renumbered_directory(self.session, self.view, path, level.ino).await?
        else {
            return Ok(None);
        };
        level.ino = *chain.last().expect("a chain begins with the root");
        // Other roles may apply below the new inode.
        (self.chain, self.sees_all) = (chain, false);
        Ok(Some(level.ino))
    }

    fn descend(&mut self, ino: u64, path: String) {
        self.chain.push(ino);
        self.levels.push(level(ino, path, None));
    }

    /// Adds entries until there are `limit` of them, and returns whether more remain.
    pub(crate) async fn fill(&mut self, entries: &mut Vec<DirEntry>, limit: usize) -> Result<bool> {
        while entries.len() < limit || !self.goes_on_in_a_store() {
            let Some(entry) = self.next(limit - entries.len() + 1).await? else {
                return Ok(false);
            };
            if entries.len() == limit {
                break;
            }
            entries.push(entry);
        }
        Ok(true)
    }

    /// Returns whether an attached store has reported more entries. Fetching one extra entry to
    /// find out would import a whole page of them.
    fn goes_on_in_a_store(&self) -> bool {
        let (Some(stores), Some(level)) = (self.session.zone.attached.get(), self.levels.last())
        else {
            return false;
        };
        let after = level.after.as_deref();
        self.sees_all
            && self.view.at.is_none()
            && after.is_some_and(|name| stores.goes_on_after(level.ino, name))
    }

    /// Returns the next entry. `want` estimates how many more entries the caller will take.
    pub(crate) async fn next(&mut self, want: usize) -> Result<Option<DirEntry>> {
        loop {
            let Some(level) = self.levels.last_mut() else {
                return Ok(None);
            };
            if let Some(entry) = level.ready.next() {
                if self.recursive && entry.kind == FileKind::Directory {
                    self.descend(entry.ino.0, entry.path.clone());
                }
                return Ok(Some(entry));
            }
            if level.more {
                let loaded = self.load(want.clamp(1, PAGE)).await;
                loaded.or_else(|error| self.skip_store(error))?;
            } else {
                self.levels.pop();
                self.chain.pop();
            }
        }
    }

    /// Skips the rest of the attached store whose outage caused an error. Returns any other error, and
    /// also that of a store in which the walk began.
    pub(crate) fn skip_store(&mut self, error: Error) -> Result<()> {
        let is_store = |level: &Level| error.fact(UNREACHABLE) == Some(level.path.as_str());
        let (Some(depth @ 1..), Some(outages)) =
            (self.levels.iter().position(is_store), &mut self.outages)
        else {
            return Err(error);
        };
        outages.note(&error);
        while self.levels.len() > depth {
            self.leave();
        }
        Ok(())
    }

    /// Skips the contents of the directory that [`next`](Self::next) has just returned.
    pub(crate) fn leave(&mut self) {
        self.levels.pop();
        self.chain.pop();
    }

    /// Returns the inode numbers from the root to the directory being read. If [`next`](Self::next)
    /// has just returned a directory, the chain ends with that directory.
    pub(crate) fn chain(&self) -> &[u64] {
        &self.chain
    }

    async fn load(&mut self, want: usize) -> Result<()> {
        self.session.caller.check_may_continue()?;
        let level = self.levels.last().expect("there is a level to load");
        let (children, last) = self
            .view
            .children(level.ino, level.after.as_deref(), want)
            .await?;
        if children.is_empty() && self.follow_update().await?.is_some() {
            return Ok(());
        }
        let level = self.levels.last_mut().expect("there is a level to load");
        level.more = last.is_some();
        level.after = last;
        let mut entries = Vec::with_capacity(children.len());
        for child in children {
            let kind = kind_of(child.dentry.kind).map_err(|_| unreadable("dentry"))?;
            let path = path::join(&level.path, &child.name);
            entries.push(DirEntry {
                path,
                ino: Ino(child.dentry.ino),
                kind,
                stat: None,
            });
        }
        if !self.sees_all {
            entries = visible(self.session, &self.chain, entries).await?;
        }
        level.ready = entries.into_iter();
        Ok(())
    }
}

fn level(ino: u64, path: String, after: Option<String>) -> Level {
    Level {
        ino,
        path,
        after,
        ready: Vec::new().into_iter(),
        more: true,
    }
}

pub(crate) async fn visible(
    session: &Session,
    chain: &[u64],
    entries: Vec<DirEntry>,
) -> Result<Vec<DirEntry>> {
    let directory = entries.first().and_then(|entry| path::split(&entry.path));
    if let Some((path, _)) = directory {
        let inos: Vec<u64> = entries.iter().map(|entry| entry.ino.0).collect();
        let directory = Target {
            path,
            inodes: chain,
        };
        let (authorizer, who) = (&session.zone.authorizer, &session.caller.context);
        if authorizer.sees_entries(who, directory, &inos) {
            return Ok(entries);
        }
    }
    let mut chains = Vec::with_capacity(entries.len() * (chain.len() + 1));
    for entry in &entries {
        chains.extend_from_slice(chain);
        chains.push(entry.ino.0);
    }
    let targets: Vec<Target<'_>> = entries
        .iter()
        .zip(chains.chunks_exact(chain.len() + 1))
        .map(|(entry, inodes)| Target {
            path: &entry.path,
            inodes,
        })
        .collect();
    let seen = session
        .zone
        .authorizer
        .visible(&session.caller.context, &targets)
        .await?;
    let kept = entries.into_iter().zip(seen).filter(|(_, seen)| *seen);
    Ok(kept.map(|(entry, _)| entry).collect())
}
