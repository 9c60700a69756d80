//! Creates a fork in one commit of a few rows, however much the directory contains.

use std::collections::HashMap;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{proposal_paths, run_forks};
use nexus_kernel::{Error, Kind, Op, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use super::mounts::mounts_of;
use super::past::PastTree;
use crate::caller::ReadKind;
use crate::forks::in_part;
use crate::forks::numbers::{PARTS_END, part_of};
use crate::forks::parts::{PartPair, PartRecord};
use crate::history::lineage::{Origin, Source, SourceKind};
use crate::history::log::ChangeKind;
use crate::keys;
use crate::path;
use crate::records::{self, DentryRecord, Pin, unreadable};
use crate::resolve::{End, ResolvedPath};
use crate::session::Session;
use crate::steps::{CustomStep, Slot, Step, exists, not_a_directory};
use crate::tree::newest_format;
use crate::tx::Tx;
use crate::types::{At, Changed, FileKind, ForkOptions, Ino};
use crate::view::{View, next_key};

/// The maximum number of parts in one fork. A fork has one part for itself, and one for each fork,
/// or fork of a fork, inside the forked directory.
const PARTS_MAX: usize = 1_000;
/// The maximum length of a chain of forks of forks. Reading an unchanged file looks through every
/// fork in the chain.
const DEPTH_MAX: u32 = 64;
/// The number of names read at a time.
const PAGE: usize = 250;
/// The maximum number of directories whose ancestry is cached.
const KNOWN_MAX: usize = 100_000;

#[compile_once]
impl Session {
    /// Creates `to` as a fork of the directory `from`. The fork starts with everything that is
    /// below `from` now, and later changes to either side do not affect the other. An entry is
    /// copied when it first changes, and file contents are never copied. Creating a fork is one
    /// commit of a few rows, and takes as long for a million files as for ten.
    ///
    /// The fork has the same attributes, links and metadata as `from`, and files keep their
    /// versions. Writes that open handles have not flushed are not included. A file that also has
    /// hard links outside `from` keeps only those below it.
    ///
    /// A name that contains `.run-` creates a [run fork](nexus_api::run_forks), which is private.
    ///
    /// # Errors
    ///
    /// Returns `WrongType` if `from` is a file, and `LimitExceeded` if more than 1000 forks are
    /// below `from`. Otherwise fails as [`copy`](Self::copy) does.
    pub async fn fork(&self, from: &str, to: &str, options: ForkOptions) -> Result<Changed> {
        self.fork_with_mounts(from, to, options, Vec::new()).await
    }

    /// Works like [`fork`](Self::fork), but starts from the state at `at`, such as a snapshot. A merge
    /// applies only the fork's own changes. The time that this takes may grow with the number of entries.
    ///
    /// # Errors
    ///
    /// Also returns `NotFound` if that state is no longer kept, and `Unsupported` if the directory then had a
    /// mount point.
    pub async fn fork_at(
        &self,
        from: &str,
        to: &str,
        at: At,
        options: ForkOptions,
    ) -> Result<Changed> {
        let past = match self.view(at).await?.at {
            Some(revision) => Some(Box::pin(self.past_tree(from, revision)).await?),
            None => None,
        };
        self.make_fork(from, to, options, Vec::new(), past).await
    }

    /// Works like [`fork`](Self::fork), for a caller that itself forks what these mount points lead to.
    #[doc(hidden)]
    pub async fn fork_with_mounts(
        &self,
        from: &str,
        to: &str,
        options: ForkOptions,
        mounts: Vec<Ino>,
    ) -> Result<Changed> {
        self.make_fork(from, to, options, mounts, None).await
    }

    async fn make_fork(
        &self,
        from: &str,
        to: &str,
        options: ForkOptions,
        mounts: Vec<Ino>,
        past: Option<PastTree>,
    ) -> Result<Changed> {
        let durability = options.durability;
        let step = Fork {
            from: from.to_owned(),
            to: to.to_owned(),
            options,
            mounts,
            past,
        };
        let step = Step::Custom(Box::new(step));
        let mut changed = self.caller.run(step, durability).await?;
        let at = At::Revision(changed.revision);
        // The fork has been created, even if reading its attributes fails now.
        changed.stat = self.lstat(path::normalize(to)?, at).await.ok();
        Ok(changed)
    }
}

struct Fork {
    from: String,
    to: String,
    options: ForkOptions,
    mounts: Vec<Ino>,
    past: Option<PastTree>,
}

#[async_trait]
impl CustomStep for Fork {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        fork(tx, self).await?;
        Ok(None)
    }
}

/// Resolves the origin and the path of the fork, and checks that the caller may fork the one to the other.
async fn find_ends<'s>(tx: &mut Tx<'_>, step: &'s Fork) -> Result<[ResolvedPath<'s>; 2]> {
    let source = match &step.past {
        Some(past) => {
            let then = tx.view().as_of(past.revision);
            Box::pin(tx.caller.resolve(&then, &step.from, true)).await?
        }
        None => tx.resolve(&step.from, true).await?,
    };
    tx.permit(Action::Read, &source).await?;
    let target = tx.resolve(&step.to, false).await?;
    let permitted = tx.permit(Action::Create, &target).await;
    permitted.map_err(|refusal| with_advice(refusal, &target.path))?;
    let origin = source.found()?.ino;
    check_readers(tx, &source, &target).await?;
    if source.kind() != Some(FileKind::Directory) {
        return Err(not_a_directory(&source.path));
    }
    if step.past.is_none() {
        let mounts = mounts_of(tx.view(), origin).await?;
        if mounts.iter().any(|it| !step.mounts.contains(&it.ino)) {
            tx.check_holds_no_mount(&source).await?;
        }
    }
    Ok([source, target])
}

/// Returns the base revision, and the parts that the origin's tree has at it.
async fn find_base(tx: &mut Tx<'_>, step: &Fork, origin: u64) -> Result<(Revision, Vec<u64>)> {
    if let Some(past) = &step.past {
        return Ok((past.revision, past.parts.clone()));
    }
    // Guard against the origin being removed.
    tx.inode(origin).await?;
    let base = tx.tree().revision_to_read().await?;
    let skips_runs = proposal_paths::contains(&step.to);
    Ok((base, parts_below(tx, origin, skips_runs).await?))
}

async fn fork(tx: &mut Tx<'_>, step: &Fork) -> Result<()> {
    let [source, target] = Box::pin(find_ends(tx, step)).await?;
    let origin = source.found()?.ino;
    let Slot { parent, name } = match target.end {
        End::Blocked | End::Circle | End::Mount => return Err(target.obstacle()),
        End::Found(_) => return Err(exists(&target.path)),
        End::Missing(_) => tx.slot(&target, step.options.parents).await?,
    };
    tx.admit_transfer(ReadKind::Fork, &source, &target).await?;
    // Guard against any directory moving, and any file crossing from one part to another, before
    // the commit.
    tx.moves_directory();
    tx.read_guarded(keys::FILES_CROSSED.into()).await?;
    let (base, sources) = find_base(tx, step, origin).await?;
    let depth = depth_over(tx, &sources).await?;
    let pairs = take_parts(tx, sources).await?;
    let number = pairs[0].part;
    let record = PartRecord {
        base: base.0,
        origin,
        pairs,
        parent,
        name: name.clone(),
        time: tx.now.0,
        owner: creator(tx, &name),
        depth,
        of: 0,
    };
    tx.tree().expect_fork(&record);
    let root = in_part(number, origin);
    let dentry = DentryRecord::new(root, source.found()?.kind);
    tx.set_name(parent, &name, Some(dentry)).await?;
    pin_bases(tx, &record).await?;
    tx.also(Op::Put(keys::part(number), records::encode(&record)));
    for pair in &record.pairs[1..] {
        let further = PartRecord::further(number);
        tx.also(Op::Put(keys::part(pair.part), records::encode(&further)));
    }
    // Pin the fork's initial state, which merges use as their base.
    let pin = records::encode(&Pin::default());
    tx.also(Op::PutStamped(keys::own_pin(), pin));
    tx.also(newest_format(tx.tree().content.algorithm()));
    let path = source.path.into_owned();
    let derived = Source {
        kind: SourceKind::Fork,
        origin: Origin::Inode {
            ino: origin,
            version: 0,
            since: Some(base),
            path: path.clone(),
        },
    };
    tx.derived(root, &target.path, derived);
    tx.note(ChangeKind::DirCopy, &target.path, root, parent)
        .old_path = Some(path);
    tx.as_operation("fork", vec![base.0]);
    Ok(())
}

/// A run fork belongs to the delegator of its creator's key. A guest's key cannot be looked up later, so
/// its delegator is recorded.
fn creator(tx: &Tx<'_>, name: &str) -> String {
    let guest = tx.caller.context.principal.guest();
    match guest.and_then(|guest| guest.delegation.as_ref()) {
        Some(chain) if run_forks::is_name(name) => chain.from.actor(),
        _ => tx.caller.actor(),
    }
}

/// Returns whether an inode is the root of a fork that is not inherited: a subfork or a proposal, because
/// each would otherwise contain all earlier ones, and with `skips_runs` any run fork.
pub(super) async fn is_skipped(view: View<'_>, ino: u64, skips_runs: bool) -> Result<bool> {
    if !view.tree.has_run_forks() {
        return Ok(false);
    }
    let part = view.tree.part(part_of(ino)).await?;
    Ok(part.is_some_and(|part| {
        let fork = &part.record;
        let is_subfork = fork.parent == Ino::ROOT.0 && run_forks::subfork_of(&fork.name).is_some();
        ino == part.root() && (is_subfork || fork.is_proposal() || skips_runs && fork.is_run_fork())
    }))
}

fn names_run_fork(path: &str) -> bool {
    path::split(path).is_some_and(|(_, name)| run_forks::is_name(name))
}

/// Adds advice to a permission error for a run fork, because the user who started the run did not
/// choose the fork's location.
fn with_advice(refusal: Error, target: &str) -> Error {
    if refusal.kind() != Kind::PermissionDenied || !names_run_fork(target) {
        return refusal;
    }
    let advised = Error::denied(format!(
        "a run creates its fork next to or inside its directory, so you need permission \
         to write to the directory or to its parent: {}",
        refusal.message()
    ));
    let facts = refusal.context().iter();
    facts.fold(advised, |advised, (fact, value)| advised.with(fact, value))
}

/// Checks that the caller may read the origin. A run fork hides the same files as its origin. Any
/// other fork takes the roles of its new location, so its creator must be able to read all of the
/// origin.
async fn check_readers(
    tx: &mut Tx<'_>,
    source: &ResolvedPath<'_>,
    target: &ResolvedPath<'_>,
) -> Result<()> {
    if names_run_fork(&target.path) && tx.tree().authorizer.guards_run_forks() {
        tx.warnings.push(format!(
            "{} is named like the fork of a run, so only you and administrators can see it",
            target.path
        ));
        return Ok(());
    }
    tx.permit_below(Action::Read, source).await?;
    tx.warn_of_copy(source, target).await;
    Ok(())
}

/// Pins the base revisions, so that everything the fork inherits stays readable.
async fn pin_bases(tx: &mut Tx<'_>, record: &PartRecord) -> Result<()> {
    for base in tx.tree().bases_of(record, Revision(record.base)).await? {
        let key = keys::fork_pin(base, record.fork());
        tx.hold_revision(base, key).await?;
    }
    Ok(())
}

/// Returns the parts that inodes at or below a directory can belong to. The directory's own part
/// comes first, followed by the parts that names below it lead into. If one part of a fork is
/// included, so are all its other parts.
async fn parts_below(tx: &Tx<'_>, dir: u64, skips_runs: bool) -> Result<Vec<u64>> {
    let view = tx.view();
    let mut parts = vec![part_of(dir)];
    add_fork_of(view, part_of(dir), &mut parts).await?;
    let mut below = DescendantCache::of(view, dir, skips_runs);
    let mut range = keys::all_borders();
    loop {
        let page = view.scan(range.clone(), PAGE).await?;
        for row in page.entries.iter() {
            if row.key < range.start {
                continue;
            }
            let (part, parent) = keys::parse_border(&row.key)
                .ok_or_else(|| unreadable("name that leads into another fork"))?;
            range.start = next_key(&row.key);
            if !parts.contains(&part) {
                let entry: DentryRecord = records::decode(row.value.bytes.clone())?;
                if is_skipped(view, entry.ino, skips_runs).await? || !below.has(parent).await? {
                    continue;
                }
                parts.push(part);
                add_fork_of(view, part, &mut parts).await?;
            }
            // One name that leads into the part is enough.
            range.start = keys::borders_into(part).end;
        }
        tx.caller.check_may_continue()?;
        if !page.more {
            return Ok(parts);
        }
    }
}

/// A cache of which directories are below a given directory.
struct DescendantCache<'v> {
    view: View<'v>,
    known: HashMap<u64, bool>,
    skips_runs: bool,
}

impl<'v> DescendantCache<'v> {
    fn of(view: View<'v>, top: u64, skips_runs: bool) -> Self {
        let known = HashMap::from([(top, true), (Ino::ROOT.0, top == Ino::ROOT.0)]);
        Self {
            view,
            known,
            skips_runs,
        }
    }

    async fn has(&mut self, dir: u64) -> Result<bool> {
        let mut passed = Vec::new();
        let mut here = dir;
        let is_below = loop {
            if let Some(known) = self.known.get(&here) {
                break *known;
            }
            passed.push(here);
            if is_skipped(self.view, here, self.skips_runs).await? {
                break false;
            }
            match self.view.directory_above(here).await? {
                Some(above) if passed.len() <= path::DEPTH_MAX => here = above,
                _ => break false,
            }
        };
        let room = KNOWN_MAX.saturating_sub(self.known.len());
        let told = passed.into_iter().take(room).map(|dir| (dir, is_below));
        self.known.extend(told);
        Ok(is_below)
    }
}

pub(super) async fn add_fork_of(view: View<'_>, part: u64, parts: &mut Vec<u64>) -> Result<()> {
    if let Some(part) = view.tree.part(part).await? {
        for pair in &part.record.pairs {
            if !parts.contains(&pair.part) {
                parts.push(pair.part);
            }
        }
    }
    if parts.len() <= PARTS_MAX {
        return Ok(());
    }
    Err(Error::limit(
        "there are too many forks below this directory; fork a subdirectory, or move \
         forks out of it",
    )
    .with("forks_max", PARTS_MAX))
}

/// Returns the depth that a fork of these parts would have.
async fn depth_over(tx: &Tx<'_>, sources: &[u64]) -> Result<u32> {
    let mut deepest = 0;
    for source in sources {
        let part = tx.tree().part(*source).await?;
        deepest = deepest.max(part.map_or(0, |part| part.record.depth));
    }
    if deepest < DEPTH_MAX {
        return Ok(deepest + 1);
    }
    Err(Error::limit(
        "the chain of forks of forks is too long; merge this fork back and fork the \
         result, or copy it",
    )
    .with("depth_max", DEPTH_MAX))
}

/// Allocates a part in the fork for each part of the origin.
async fn take_parts(tx: &mut Tx<'_>, sources: Vec<u64>) -> Result<Vec<PartPair>> {
    let key = Bytes::from_static(keys::NEXT_PART);
    let counter = tx.read_guarded(key.clone()).await?;
    let first = counter.map_or(1, |row| keys::last_number(&row.bytes));
    let end = first + sources.len() as u64;
    if end > PARTS_END {
        return Err(Error::limit(
            "this zone has used up all its fork numbers; export it and import it into a \
             new zone",
        ));
    }
    tx.also(Op::Put(key, Bytes::copy_from_slice(&end.to_be_bytes())));
    let pairs = sources.into_iter().zip(first..);
    Ok(pairs
        .map(|(source, part)| PartPair { source, part })
        .collect())
}
