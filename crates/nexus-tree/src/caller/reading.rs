//! The point that content passes on its way to a caller. It calls the read hooks, and adds to the record
//! of reads.

use nexus_kernel::{Error, Result};

use super::Caller;
use crate::forks::part_of;
use crate::intercept::BULK_READ;
use crate::path;
use crate::read_log::ReadRecord;
use crate::records::InodeRecord;
use crate::types::At;

/// A path, and the inodes along it.
type Place = (String, Vec<u64>);

/// A way in which content leaves its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    Read,
    /// A mount opens a file.
    Open,
    /// An append or a truncation builds on a file. Hooks see a read, but no content leaves.
    Rewrite,
    Diff,
    Grep,
    Search,
    Export,
    Copy,
    Fork,
    Merge,
    Move,
    HardLink,
}

impl ReadKind {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Read | Self::Rewrite => "read",
            Self::Open => "open",
            Self::Diff => "diff",
            Self::Grep => "grep",
            Self::Search => "search",
            Self::Export => "export",
            Self::Copy => "copy",
            Self::Fork => "fork",
            Self::Merge => "merge",
            Self::Move => "move",
            Self::HardLink => "hard-link",
        }
    }

    /// Returns whether the file itself gets a new name, so that nothing is read yet.
    pub(crate) const fn keeps_inode(self) -> bool {
        matches!(self, Self::Move | Self::HardLink)
    }
}

/// An authorised read of a file, or of everything in a directory.
#[derive(Clone, Copy)]
pub struct ContentRead<'a> {
    pub kind: ReadKind,
    pub path: &'a str,
    pub chain: &'a [u64],
    /// The state that is read, unless it is a directory.
    pub file: Option<&'a InodeRecord>,
    /// Whether the state or the path is from the past, so that the file may have moved since.
    pub is_past: bool,
    /// Where the content goes, if it stays in the zone.
    pub to: Option<&'a str>,
    /// The directories that earlier steps of the same commit have moved, perhaps into this one.
    pub moved: &'a [u64],
}

impl<'a> ContentRead<'a> {
    pub const fn of_tree(kind: ReadKind, path: &'a str, chain: &'a [u64]) -> Self {
        Self {
            kind,
            path,
            chain,
            file: None,
            is_past: false,
            to: None,
            moved: &[],
        }
    }

    pub const fn of_file(
        kind: ReadKind,
        path: &'a str,
        chain: &'a [u64],
        file: &'a InodeRecord,
    ) -> Self {
        Self {
            file: Some(file),
            ..Self::of_tree(kind, path, chain)
        }
    }

    #[must_use]
    pub const fn in_past(self, is_past: bool) -> Self {
        Self { is_past, ..self }
    }
}

#[nexus_macros::declare_send]
impl Caller {
    /// Returns whether a hook or a record may concern this caller's reads.
    pub fn are_reads_observed(&self) -> bool {
        self.interceptor(true).is_some() || self.tree.reads.is_recording() && !self.is_internal()
    }

    /// Lets hooks refuse a read, and records it. Call this after the permission check, and before any of
    /// the content reaches the caller or another path.
    pub async fn admit_read(&self, read: ContentRead<'_>) -> Result<()> {
        match self.are_reads_observed() {
            true => self.observe(read).await,
            false => Ok(()),
        }
    }

    /// Returns whether [`admit_read`](Self::admit_read) would record this read.
    pub async fn would_record(&self, read: ContentRead<'_>) -> Result<bool> {
        Ok(!self.audited_places(read).await?.is_empty())
    }

    fn observe<'a>(&'a self, read: ContentRead<'a>) -> crate::Compiled<'a, ()> {
        Box::pin(async move {
            let Some(hooks) = self.interceptor(true).filter(|_| !read.kind.keeps_inode()) else {
                return self.record(read).await;
            };
            // A search opens only the files that it shows, and `read` hooks must be able to withhold them.
            let is_bulk = read.file.is_none() || read.kind == ReadKind::Grep;
            let action = if is_bulk { BULK_READ } else { "read" };
            let mut intent = self.intent(action, read.path, read.file.map_or(0, |it| it.size));
            intent.is_of_a_tree = read.file.is_none();
            if hooks.has_a_say(&intent) {
                hooks.before(intent.clone()).await?;
            }
            self.record(read).await?;
            hooks.after(intent);
            Ok(())
        })
    }

    async fn record(&self, read: ContentRead<'_>) -> Result<()> {
        let (log, who) = (&self.tree.reads, &self.context);
        for (rule, (path, chain)) in self.audited_places(read).await? {
            // Only administrators export, and a full record must not stop their backups.
            if read.kind != ReadKind::Export && log.is_full(rule) {
                return Err(Error::limit(
                    "reads of this directory must be recorded, and the record is full; an administrator can \
                     make room as `nexus doctor` advises",
                )
                .with("path", read.path));
            }
            let other_path = read.to.or((path != read.path).then_some(read.path));
            let record = ReadRecord {
                time: 0,
                action: read.kind.as_str().to_owned(),
                path,
                chain,
                other_path: other_path.map(str::to_owned),
                version: read.file.map(|it| it.version),
                actor: self.actor(),
                on_behalf_of: who.on_behalf_of.as_deref().map(str::to_owned),
                key_id: who.principal.key_id.clone(),
                session: who.session.as_deref().map(str::to_owned),
                program: who.program.as_deref().map(str::to_owned),
            };
            log.append(rule, record, self.tree.clock.now()).await?;
        }
        Ok(())
    }

    /// Returns the audited places whose content a read takes, each with its rule.
    async fn audited_places(&self, read: ContentRead<'_>) -> Result<Vec<(u64, Place)>> {
        let (log, mut places) = (&self.tree.reads, Vec::new());
        let may_count = log.is_recording() && read.kind != ReadKind::Rewrite;
        let Some(&ino) = read.chain.last().filter(|_| may_count) else {
            return Ok(places);
        };
        let own = log.rule_on(read.chain);
        places.extend(own.map(|rule| (rule, (read.path.to_owned(), read.chain.to_vec()))));
        if read.kind.keeps_inode() {
            return Ok(places);
        }
        let may_have_other_name = read.is_past || read.file.is_some_and(|it| it.links > 1);
        if part_of(ino) != 0 || own.is_none() && may_have_other_name {
            // A read in a fork counts for the original too, which is another inode.
            let other = Box::pin(self.audited_elsewhere(ino, read.file)).await?;
            places.extend(
                other.filter(|(_, (_, chain))| own.is_none() || chain.last() != Some(&ino)),
            );
        }
        if read.file.is_none() {
            places.extend(Box::pin(self.audited_below(ino, read.moved)).await?);
        }
        Ok(places)
    }

    /// Returns an inode and, if it is in a fork, the inodes from which it inherits.
    async fn with_originals(&self, mut ino: u64) -> Result<Vec<u64>> {
        let (view, mut all) = (self.tree.view(At::Latest).await?, vec![ino]);
        while let Some(part) = view.part(ino).await? {
            ino = part.source_of(ino);
            all.push(ino);
        }
        Ok(all)
    }

    /// Looks for an audited name of a file: in the origin of its fork, in the state that is read, or now.
    async fn audited_elsewhere(
        &self,
        ino: u64,
        state: Option<&InodeRecord>,
    ) -> Result<Option<(u64, Place)>> {
        let view = self.tree.view(At::Latest).await?;
        for original in self.with_originals(ino).await?.into_iter().rev() {
            let then = state.filter(|_| original == ino);
            let mut names = Vec::from_iter(then.map(|it| (it.parent, it.name.clone())));
            match view.inode(original).await? {
                Some(now) if now.record.links > 1 => {
                    names.extend(view.names_of(original, &now.record).await?);
                }
                Some(now) => names.push((now.record.parent, now.record.name.clone())),
                // A fork keeps a file that has since been replaced, removed or split off.
                None => names.extend(
                    view.last_state(original)
                        .await?
                        .map(|it| (it.parent, it.name)),
                ),
            }
            names.dedup_by_key(|(parent, _)| *parent);
            for (parent, name) in names {
                let Some((above, mut chain)) = view.last_path_of(parent).await? else {
                    continue;
                };
                chain.push(original);
                if let Some(rule) = self.tree.reads.rule_on(&chain) {
                    return Ok(Some((rule, (path::join(&above, &name), chain))));
                }
            }
        }
        Ok(None)
    }

    /// Returns the audited directories below `top`, and at or below those that were `moved`.
    async fn audited_below(&self, top: u64, moved: &[u64]) -> Result<Vec<(u64, Place)>> {
        let (view, log) = (self.tree.view(At::Latest).await?, &self.tree.reads);
        let (tops, mut places) = (self.with_originals(top).await?, Vec::new());
        for id in log.rules().into_keys() {
            if !tops.contains(&id)
                && let Some((path, chain)) = view.path_of(id).await?
                && chain
                    .iter()
                    .any(|it| tops.contains(it) || moved.contains(it))
                && log.rule_on(&chain) == Some(id)
            {
                places.push((id, (path, chain)));
            }
        }
        Ok(places)
    }
}
