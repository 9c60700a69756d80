//! Copies between zones, and symbolic links that are created through a mount.

use nexus_api::path::{below, is_within, join, relative};
use nexus_api::*;
use nexus_dispatch::Caller;
use nexus_dispatch::requests::{Body, Content, OpenFile, ReadOptions, WriteFile};
use nexus_fs::Fingerprint;
use nexus_fs::outages::incomplete;
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, guest};

use super::Router;
use crate::transactions::LocateZones;

/// The maximum number of entries in a tree that one request copies between zones.
const ENTRIES_MAX: usize = 100_000;
/// The name of a copy that is only tried.
const TRIAL: &str = ".nexus-trial";

/// Compares the rules before and after. No mount rewrites a warning, so a guest gets the names of its own
/// zone, and only the last name of the path.
fn warning(who: &Context, mut rules: [Option<Sharing>; 2], mut path: &str) -> Option<String> {
    if let Some((home, _)) = guest::split(&who.principal.id) {
        path = path.rsplit('/').next().unwrap_or(path);
        for grant in rules.iter_mut().flatten().flat_map(|it| &mut it.grants) {
            grant.subject = grant.subject.replacen(&format!(":@{home}/"), ":", 1);
        }
    }
    let [before, after] = rules;
    Sharing::warning_between_zones(before, after, path)
}

/// Returns a warning if a tree has named pipes or sockets.
fn lost_types(entries: &[DirEntry]) -> Option<String> {
    let copied = entries
        .iter()
        .filter_map(|it| Some((it.path.as_str(), it.stat.as_ref()?)));
    SpecialFile::warning_between_zones(copied)
}

fn fingerprint(path: &str, top: &Stat, entries: &[DirEntry]) -> Fingerprint {
    let inside = entries
        .iter()
        .filter_map(|it| Some((below(&it.path, path)?, it.stat.as_ref()?)));
    Fingerprint::of_listing(&Vec::from_iter(inside.chain([("", top)])))
}

#[compile_once]
impl Router {
    /// Zones share no contents, so a copy between them reads and writes each file.
    pub(super) async fn copy(&self, caller: &Caller, copy: Copy) -> Result<Changed> {
        let who = &caller.context;
        let (mut zones, mut are_subforks) = (Vec::new(), Vec::new());
        for path in [&copy.from, &copy.to] {
            let located = self.mount_on(who, path, true).await?;
            are_subforks.extend(located.as_ref().map(|it| it.0.mount.is_subfork()));
            zones.push(located.map(|(point, _)| point.mount.ino));
        }
        if zones[0] == zones[1] {
            match self.in_one_zone(caller, copy.clone()).await {
                // The directory has a mount point in it, whose files are copied like any others.
                Err(error) if error.fact(ZONE_MOUNT).is_some() => {}
                copied => return copied,
            }
        }
        if copy.replace == Replace::Exchange {
            return Err(Error::invalid(
                "the exchange option applies only to a rename, not to a copy",
            ));
        }
        let source = self
            .call(
                who,
                ask!(StatPath {
                    path: copy.from.clone()
                }),
            )
            .await?;
        let paths = [copy.from.as_str(), copy.to.as_str()];
        if !are_subforks.is_empty() && !are_subforks.contains(&false) {
            self.check_copy_in_fork(caller, paths).await?;
        }
        let intents = Vec::from_iter(self.before_transfer(who, "copy", paths).await?);
        if source.is_dir() {
            let changed = self.copy_tree(who, &copy, &source).await?;
            self.after_transfers(who, intents);
            return Ok(changed);
        }
        let options = WriteOptions {
            precondition: match copy.replace {
                Replace::Refuse => Precondition::Absent,
                _ => Precondition::None,
            },
            durability: copy.durability,
            parents: copy.parents,
            ..WriteOptions::default()
        };
        let warning = self.new_readers(who, &copy.from, &copy.to).await;
        let lost = SpecialFile::warning_between_zones([(copy.from.as_str(), &source)]);
        let mut changed = self
            .copy_file(caller, (copy.from, copy.if_match), copy.to, options)
            .await?;
        self.after_transfers(who, intents);
        changed.warnings.extend(warning.into_iter().chain(lost));
        Ok(changed)
    }

    /// Refuses a copy between the zones of a fork that takes files out of a restricted directory.
    async fn check_copy_in_fork(&self, caller: &Caller, paths: [&str; 2]) -> Result<()> {
        let wanted = LocateZones(Vec::from(paths.map(|it| (it.to_owned(), true))));
        let located = self.locate_zones(caller, wanted).await?;
        let ends = [&located[0], &located[1]].map(|it| (it.zone.as_str(), it.path.as_str()));
        let checked = self.space.site().check_stays_restricted(ends, true).await;
        checked.map_err(|error| error.with("path", paths[0]))
    }

    /// Returns a warning if more people can read `to`, which need not exist yet, than `from`.
    pub(crate) async fn new_readers(&self, who: &Context, from: &str, to: &str) -> Option<String> {
        let (before, after) = (
            self.rules_for(who, from).await,
            self.rules_for(who, to).await,
        );
        warning(who, [before, after], to)
    }

    /// Works like [`new_readers`](Self::new_readers), for an entry that takes its own roles along.
    pub(crate) async fn new_readers_in_tree(
        &self,
        who: &Context,
        from: &str,
        to: &str,
    ) -> Option<String> {
        let directory = &to[..to.trim_end_matches('/').rfind('/')?.max(1)];
        let (before, mut after) = (
            self.rules_for(who, from).await,
            self.rules_for(who, directory).await,
        );
        if let (Some(before), Some(after)) = (&before, &mut after) {
            let is_link = |it: &Grant| it.subject.starts_with("link:");
            if before.restricted_at.as_ref() == Some(&before.path) {
                after.restricted_at = Some(to.to_owned());
                after
                    .grants
                    .retain(|it| it.role == Role::Denied || is_link(it));
            }
            let own = before
                .grants
                .iter()
                .filter(|it| it.path == before.path && !is_link(it));
            after.grants.extend(own.cloned());
        }
        let warning = warning(who, [before, after], to)?;
        let (readers, _) = warning.rsplit_once(", because")?;
        Some(format!(
            "{readers}; to revert this, find the change with `nexus log` and undo it"
        ))
    }

    /// Returns the access rules of a path, or of the nearest directory above it that exists.
    async fn rules_for(&self, who: &Context, mut path: &str) -> Option<Sharing> {
        loop {
            match self
                .call(
                    who,
                    ask!(GetSharing {
                        path: path.to_owned()
                    }),
                )
                .await
            {
                Err(error) if error.kind() == Kind::NotFound && path != "/" => {
                    path = &path[..path.rfind('/')?.max(1)];
                }
                rules => return rules.ok(),
            }
        }
    }

    async fn copy_file(
        &self,
        caller: &Caller,
        (from, if_match): (String, Option<String>),
        path: String,
        mut options: WriteOptions,
    ) -> Result<Changed> {
        let open = OpenFile {
            path: from.clone(),
            options: ReadOptions::default(),
        };
        let content = self.call(&caller.context, open).await?;
        if if_match.is_some() && if_match != content.stat.etag {
            return Err(Fingerprint::changed(&from));
        }
        options.mode = Some(content.stat.mode);
        self.write_content(caller, path, content, options).await
    }

    /// Streams an opened content into a file of any zone.
    pub(super) async fn write_content(
        &self,
        caller: &Caller,
        path: String,
        content: Content,
        options: WriteOptions,
    ) -> Result<Changed> {
        let body = Body::Streamed(content.body);
        self.in_one_zone(
            caller,
            WriteFile {
                path,
                body,
                options,
            },
        )
        .await
    }

    /// Refuses a directory of which a part is hidden from the caller. Each zone is asked for a copy of its
    /// part with an invalid option, which it notices only after that check.
    async fn check_reads_all(&self, who: &Context, top: &str) -> Result<()> {
        // Unlike a listing, this fails if only a part of the directory is shared with the caller.
        let path = top.to_owned();
        if let Err(error) = self.call(who, ask!(GetTags { path })).await
            && error.kind() == Kind::PermissionDenied
        {
            return Err(error);
        }
        if self
            .mount_on(who, top, true)
            .await?
            .is_some_and(|it| !it.0.mount.is_subzone())
        {
            return Ok(());
        }
        let mut parts = self
            .paths_below(who, top.to_owned(), MountFilter::Subzones)
            .await?;
        parts.push(nexus_fs::normalize(top)?.to_owned());
        let caller = Caller::new(who.clone());
        for from in parts {
            let to = join(&from, TRIAL);
            if let Err(error) = self
                .in_one_zone(
                    &caller,
                    ask!(Copy {
                        from,
                        to,
                        replace: Replace::Exchange
                    }),
                )
                .await
                && error.kind() == Kind::PermissionDenied
                && error
                    .fact("path")
                    .is_some_and(|path| !path.ends_with(TRIAL))
            {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn copy_tree(&self, who: &Context, copy: &Copy, source: &Stat) -> Result<Changed> {
        self.check_reads_all(who, &copy.from).await?;
        if is_within(&copy.to, copy.from.trim_end_matches('/')) {
            return Err(
                match self
                    .check_write(who, copy.to.clone(), WriteOptions::default())
                    .await
                {
                    Err(refusal) if refusal.kind() == Kind::PermissionDenied => refusal,
                    _ => Error::invalid("a directory cannot be copied into itself")
                        .with("from", &copy.from)
                        .with("to", &copy.to),
                },
            );
        }
        let Some((from, entries)) = self.whole_tree(who, &copy.from, ENTRIES_MAX).await? else {
            let message = "the tree is too large to copy between zones at once; copy it in parts";
            return Err(Error::limit(message).with("entries_max", ENTRIES_MAX));
        };
        if let Some(expected) = &copy.if_match {
            fingerprint(&from, source, &entries).check_is(expected, &copy.from)?;
        }
        let top = ask!(MakeDirectory {
            path: copy.to.clone(),
            mode: Some(source.mode),
            ..copy.{parents, durability}
        });
        let mut changed = self.call(who, top).await?;
        changed
            .warnings
            .extend(self.new_readers(who, &copy.from, &copy.to).await);
        changed.warnings.extend(lost_types(&entries));
        let last = entries.len();
        let target = self.mount_on(who, &copy.to, true).await?;
        let may_fail_over = target.is_some_and(|(point, _)| point.may_leave_node());
        for (number, entry) in (1..).zip(entries) {
            let path = join(&copy.to, below(&entry.path, &from).unwrap_or(entry.name()));
            // The last commit makes the earlier ones durable, unless a failover has lost them.
            let durability = if number == last || may_fail_over {
                copy.durability
            } else {
                Durability::Relaxed
            };
            if entry.kind == FileKind::Directory {
                changed
                    .warnings
                    .extend(self.lost_restriction(who, &entry.path, &path).await);
            }
            let copied = self
                .copy_entry(who, entry, path, durability, copy.if_match.is_some())
                .await;
            let incomplete =
                |error: Error| error.with("incomplete_copy", &copy.to).outcome_unknown();
            changed.revision = copied.map_err(incomplete)?.revision;
        }
        Ok(changed)
    }

    /// Returns a warning if the directory `from` keeps people out who can read its copy.
    async fn lost_restriction(&self, who: &Context, from: &str, to: &str) -> Option<String> {
        let sharing = self
            .call(
                who,
                ask!(GetSharing {
                    path: from.to_owned()
                }),
            )
            .await
            .ok()?;
        if !sharing.has_own_restriction() {
            return None;
        }
        warning(who, [Some(sharing), self.rules_for(who, to).await], to)
    }

    /// Lists a tree before anything is copied, because another mount may lead from the copy back
    /// into it. Returns its resolved path too, or `None` if it has more than `most` entries.
    pub(crate) async fn whole_tree(
        &self,
        who: &Context,
        path: &str,
        most: usize,
    ) -> Result<Option<(String, Vec<DirEntry>)>> {
        let (mut entries, mut cursor) = (Vec::<DirEntry>::new(), None);
        loop {
            let list = ask!(ListDirectory {
                path: path.to_owned(),
                recursive: true,
                details: true,
                cursor
            });
            let page = self.call(who, list).await?;
            if !page.unreachable.is_empty() {
                return Err(incomplete(&page.unreachable, "nothing was copied"));
            }
            entries.extend(page.entries);
            if entries.len() > most {
                return Ok(None);
            }
            cursor = page.next;
            if cursor.is_none() {
                let first = entries.first().and_then(|it| it.path.rsplit_once('/'));
                let top = first.map(|it| it.0.to_owned()).unwrap_or_default();
                return Ok(Some((top, entries)));
            }
        }
    }

    /// With `is_pinned`, a file must still have the content that was listed.
    async fn copy_entry(
        &self,
        who: &Context,
        entry: DirEntry,
        path: String,
        durability: Durability,
        is_pinned: bool,
    ) -> Result<Changed> {
        let pinned = entry.stat.as_ref().filter(|_| is_pinned);
        let etag = pinned.and_then(|stat| stat.etag.clone());
        let (mode, target) = entry.stat.map(|stat| (stat.mode, stat.target)).unzip();
        match entry.kind {
            FileKind::Directory => {
                self.call(
                    who,
                    ask!(MakeDirectory {
                        path,
                        mode,
                        durability
                    }),
                )
                .await
            }
            FileKind::Symlink => {
                let target = target.flatten().unwrap_or_default();
                self.call(
                    who,
                    ask!(MakeSymlink {
                        target,
                        path,
                        durability
                    }),
                )
                .await
            }
            FileKind::File => {
                let options = WriteOptions {
                    precondition: Precondition::Absent,
                    durability,
                    ..WriteOptions::default()
                };
                self.copy_file(&Caller::new(who.clone()), (entry.path, etag), path, options)
                    .await
            }
        }
    }

    /// A zone resolves an absolute link from its own root. A target beyond the same border is
    /// therefore stored as a relative one, which means the same file in every tree.
    pub(super) async fn symlink(&self, caller: &Caller, mut link: MakeSymlink) -> Result<Changed> {
        let located = self.mount_on(&caller.context, &link.path, false).await?;
        if let Some((point, rest)) = located
            && !point.mount.is_subzone()
            && let Some(inside) = below(
                &link.target,
                &caller.context.principal.placement().in_tree(&point.path),
            )
            && let Some((directory, _)) = rest.rsplit_once('/')
        {
            link.target = relative(directory, inside);
        }
        self.in_one_zone(caller, link).await
    }
}
