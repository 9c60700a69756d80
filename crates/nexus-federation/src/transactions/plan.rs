//! Divides a batch into one part for each zone.

use std::collections::BTreeMap;
use std::iter::repeat;

use bytes::Bytes;
use futures::TryStreamExt;
use nexus_api::crossing::Parts;
use nexus_api::path::{below, is_within};
use nexus_api::{
    BatchStep, FileKind, GetMetadata, GetTags, MoveOptions, Precondition, Replace, SpecialFile,
    Stat, StatPath, WriteOptions, ZONE_MOUNT, ask,
};
use nexus_dispatch::Caller;
use nexus_dispatch::requests::{OpenFile, ReadOptions};
use nexus_fs::Fingerprint;
use nexus_fs::across_zones::{Move, TAG, Transfer};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Fence};

use super::{Destination, LocateZones};
use crate::mounts::mapping::split_resource;
use crate::mounts::router::Router;

mod moving;

pub(super) use moving::Carried;

/// The maximum number of zones in one transaction.
const ZONES_MAX: usize = 16;
/// The maximum size of the files that one transaction moves or copies between zones.
const MOVED_BYTES_MAX: u64 = 32 << 20;

/// The steps in one zone, with the caller's paths.
pub(super) struct Part {
    pub at: Destination,
    pub steps: Vec<BatchStep>,
    pub transfers: Vec<Option<Transfer>>,
    pub moves: Vec<Option<Move>>,
    /// The position in the caller's batch that each step comes from.
    pub positions: Vec<usize>,
    pub fences: Vec<Fence>,
}

#[derive(Default)]
pub(super) struct Plan {
    /// The parts, by the names of their zones.
    pub parts: BTreeMap<String, Part>,
    /// Why a file that changes zones cannot be read. The plan can then only be replayed, because an
    /// earlier attempt of the same request may have moved the file.
    pub failure: Option<Error>,
    /// The warnings of the steps that change zones, each with its position.
    pub warnings: Vec<(usize, String)>,
    pub carried: Vec<Carried>,
    /// The sources, visible to the caller, of the moves between the zones of one tree.
    pub in_tree: Vec<Destination>,
    moved_bytes: u64,
    /// The precondition on the source, if the only step is a rename.
    if_match: Option<String>,
}

/// How an entry gets to another zone.
#[derive(Clone, Copy, PartialEq)]
enum Way {
    Copy,
    AcrossBorder,
    InTree,
}

/// An entry that is moved or copied to another zone.
#[derive(Default)]
struct Source {
    from: String,
    to: String,
    leaves: Option<Move>,
    arrives: Option<Move>,
    stat: Option<Stat>,
    content: Bytes,
    metadata: Vec<(String, Bytes)>,
}

fn refusal(message: &'static str) -> Error {
    Error::unsupported(message).with(ZONE_MOUNT, true)
}

impl Plan {
    fn add(
        &mut self,
        at: Destination,
        position: usize,
        step: BatchStep,
        half: Option<(Transfer, Option<Move>)>,
    ) -> Result<()> {
        let part = self.parts.entry(at.zone.clone()).or_insert_with(|| Part {
            at: at.clone(),
            steps: Vec::new(),
            transfers: Vec::new(),
            moves: Vec::new(),
            positions: Vec::new(),
            fences: Vec::new(),
        });
        // The caller has other rights through each mount, and a commit has one author.
        if part.at.route != at.route {
            return Err(refusal(
                "the paths reach one zone through different mounts; use the same mount for all of \
                 them, or `nexus mv`",
            ));
        }
        part.steps.push(step);
        let (transfer, moved) = half.unzip();
        part.transfers.push(transfer);
        part.moves.push(moved.flatten());
        part.positions.push(position);
        if self.parts.len() > ZONES_MAX {
            return Err(
                Error::limit("a batch can change at most 16 zones; split it")
                    .with("zones_max", ZONES_MAX),
            );
        }
        Ok(())
    }

    /// Adds the steps that write some entries in the zone `new`, and remove them from `old`.
    fn add_sources(
        &mut self,
        old: Option<&Destination>,
        new: &Destination,
        position: usize,
        mut sources: Vec<Source>,
        options: MoveOptions,
    ) -> Result<()> {
        if let Some(old) = old {
            for source in sources.iter_mut().rev() {
                let remove = BatchStep::Remove {
                    path: source.from.clone(),
                    recursive: false,
                    if_match: None,
                };
                let half = (source.halves().0, source.leaves.take());
                self.add(old.clone(), position, remove, Some(half))?;
            }
        }
        for mut source in sources {
            let half = old.map(|_| (source.halves().1, source.arrives.take()));
            self.add(new.clone(), position, source.into_write(options), half)?;
        }
        Ok(())
    }

    /// Gives a fence to the part in the zone of its lock.
    fn add_fence(&mut self, fence: &Fence, mut route: Vec<u64>) -> Result<()> {
        let mut resource = &*fence.resource;
        while let Some((inner, point)) = split_resource(resource) {
            route.push(point);
            resource = inner;
        }
        let part = self.parts.values_mut().find(|part| part.at.route == route);
        let part = part.ok_or_else(|| {
            refusal(
                "a lock fences only changes in its own zone; lock a path in a zone that the batch \
                 changes",
            )
        })?;
        part.fences.push(fence.clone());
        Ok(())
    }

    /// A zone's part has no place for the precondition, so only a move between zones can check it.
    fn check_unconditional(&self) -> Result<()> {
        match self.if_match {
            None => Ok(()),
            Some(_) => Err(Error::unavailable(
                "a mount point changed during the rename; try again",
            )),
        }
    }

    fn count(&mut self, bytes: u64) -> Result<()> {
        self.moved_bytes += bytes;
        if self.moved_bytes <= MOVED_BYTES_MAX {
            return Ok(());
        }
        let message = "one request can move at most 32 MiB between zones; copy and then remove, \
                       as `nexus mv` does";
        Err(Error::limit(message).with(ZONE_MOUNT, true))
    }
}

impl Source {
    fn between(from: String, to: String) -> Self {
        Self {
            from,
            to,
            ..Self::default()
        }
    }

    /// Returns the two halves of a move.
    fn halves(&self) -> (Transfer, Transfer) {
        let fields = self.stat.as_ref().map(|it| {
            (
                it.ino,
                it.revision.0,
                it.mode,
                it.uid,
                it.gid,
                it.modified.0,
            )
        });
        let (ino, revision, mode, uid, gid, modified) = fields.unwrap_or_default();
        let special = self.stat.as_ref().and_then(|it| it.special);
        (
            Transfer::Leaves { ino, revision },
            Transfer::Arrives {
                mode,
                uid,
                gid,
                modified,
                special: special.map_or(0, SpecialFile::type_bits),
            },
        )
    }

    fn into_write(self, options: MoveOptions) -> BatchStep {
        let options = WriteOptions {
            precondition: match options.replace {
                Replace::Refuse => Precondition::Absent,
                _ => Precondition::None,
            },
            parents: options.parents,
            mode: self.stat.map(|stat| stat.mode),
            metadata: self.metadata,
            ..WriteOptions::default()
        };
        BatchStep::Write {
            path: self.to,
            content: self.content,
            options,
        }
    }
}

impl Router {
    #[compile_once]
    pub(super) async fn plan_parts(
        &self,
        caller: &Caller,
        steps: &[BatchStep],
        if_match: Option<String>,
    ) -> Result<Plan> {
        let node = &self.space.site().node;
        if node.has_older_member(crate::Feature::Transactions).await {
            return Err(refusal(
                "the paths are in different zones, and a member of the cluster cannot change \
                 zones atomically; upgrade all members, or use `nexus mv`",
            ));
        }
        let (who, mut plan) = (&caller.context, Plan::default());
        plan.if_match = if_match;
        let located = self
            .locate_zones(caller, paths_of(steps, &who.fences))
            .await;
        // Members of an earlier version do not serve the request.
        let located = located.map_err(|error| match (error.kind(), error.fact(ZONE_MOUNT)) {
            (Kind::Unsupported, None) => error.with(ZONE_MOUNT, true),
            _ => error,
        });
        let mut located = located?.into_iter();
        let mut next = || located.next().expect("each path has a zone");
        for (position, step) in steps.iter().enumerate() {
            let (BatchStep::Rename { from, to, options } | BatchStep::Copy { from, to, options }) =
                step
            else {
                plan.add(next(), position, step.clone(), None)?;
                continue;
            };
            let (old, new, moves) = (next(), next(), matches!(step, BatchStep::Rename { .. }));
            if old.route == new.route {
                plan.check_unconditional()?;
                plan.add(new, position, step.clone(), None)?;
                continue;
            }
            check_transfer(from, *options, &steps[..position])?;
            let way = match moves {
                true if old.tree() == new.tree() => Way::InTree,
                true => Way::AcrossBorder,
                false => Way::Copy,
            };
            let mut sources = vec![Source::between(from.clone(), to.clone())];
            if plan.failure.is_none() {
                let how = (way, steps.len() == 1);
                let mut read = self
                    .read_sources(who, [&old, &new], how, &mut sources, &mut plan)
                    .await;
                if way == Way::InTree {
                    plan.in_tree
                        .extend(sources[0].stat.is_some().then(|| old.clone()));
                    read = self
                        .check_not_in_use(who, &old, &sources[0], read.as_ref().err())
                        .await
                        .and(read);
                }
                match read {
                    Ok(all) => plan.warnings.extend(repeat(position).zip(all)),
                    Err(error) if steps.len() == 1 => plan.failure = Some(error),
                    Err(error) => plan.failure = Some(error.with("step", position)),
                }
            }
            plan.add_sources(moves.then_some(&old), &new, position, sources, *options)?;
        }
        for fence in &who.fences {
            let route = if fence.resource.starts_with('/') {
                next().route
            } else {
                Vec::new()
            };
            plan.add_fence(fence, route)?;
        }
        Ok(plan)
    }

    /// Reads the first of `sources`, and adds the entries below it. Returns the step's warnings.
    #[compile_once]
    async fn read_sources(
        &self,
        who: &Context,
        ends: [&Destination; 2],
        (way, is_only_step): (Way, bool),
        sources: &mut Vec<Source>,
        plan: &mut Plan,
    ) -> Result<Vec<String>> {
        let read = self.read_source(who, &mut sources[0], way, plan).await;
        // This refusal takes the place of one upon which a client would copy and remove.
        if sources[0].stat.is_some() {
            let (site, from) = (self.space.site(), &sources[0].from);
            let paths = ends.map(|it| (it.zone.as_str(), it.path.as_str()));
            let checked = site.check_stays_restricted(paths, way == Way::Copy).await;
            checked.map_err(|error| error.with("path", from))?;
        }
        read?;
        let kind = sources[0].stat.as_ref().map(|it| it.kind);
        if kind == Some(FileKind::Directory) {
            // A retry could not tell which of the stored results belongs to which step.
            if !is_only_step {
                return Err(refusal(
                    "a batch cannot move a directory to another zone; rename it by itself",
                ));
            }
            let entries = self.read_entries(who, &sources[0], plan).await?;
            sources.extend(entries);
        }
        if let Some(expected) = &plan.if_match {
            check_matches(sources, expected)?;
        }
        if way != Way::Copy {
            self.record_moves(who, ends, sources, plan).await?;
        }
        let Source { from, to, stat, .. } = &sources[0];
        let readers = match way {
            _ if kind == Some(FileKind::Symlink) => None,
            Way::InTree => self.new_readers_in_tree(who, from, to).await,
            _ => self.new_readers(who, from, to).await,
        };
        let copied = stat.as_ref().filter(|_| way == Way::Copy);
        let lost = SpecialFile::warning_between_zones(copied.map(|it| (from.as_str(), it)));
        Ok(readers.into_iter().chain(lost).collect())
    }

    /// Reads an entry. Its attributes come first, so that their revision covers everything else.
    #[compile_once]
    async fn read_source(
        &self,
        who: &Context,
        source: &mut Source,
        way: Way,
        plan: &mut Plan,
    ) -> Result<()> {
        let (from, moves) = (source.from.clone(), way != Way::Copy);
        let path = || from.clone();
        let stat = self
            .call(
                who,
                ask!(StatPath {
                    path: path(),
                    no_follow: moves
                }),
            )
            .await?;
        let (stat, metadata) = (source.stat.insert(stat), &mut source.metadata);
        check_movable(stat, way).map_err(|error| error.with("path", &from))?;
        plan.count(stat.size)?;
        if moves && stat.kind != FileKind::Symlink {
            metadata.extend(
                self.call(who, ask!(GetMetadata { path: path() }))
                    .await?
                    .metadata,
            );
            let tags = self.call(who, ask!(GetTags { path: path() })).await?.tags;
            metadata.extend(tags.iter().map(|tag| (format!("{TAG}{tag}"), Bytes::new())));
            plan.count(
                metadata
                    .iter()
                    .map(|(key, value)| (key.len() + value.len()) as u64)
                    .sum(),
            )?;
        }
        if stat.kind != FileKind::File {
            return Ok(());
        }
        let opened = self
            .call(
                who,
                OpenFile {
                    path: path(),
                    options: ReadOptions::default(),
                },
            )
            .await?;
        plan.count(opened.stat.size.saturating_sub(stat.size))?;
        let pieces: Vec<Bytes> = opened.body.try_collect().await?;
        source.content = pieces.concat().into();
        Ok(())
    }
}

/// The removal of each source requires the revision that was read, so the result holds at the commit.
fn check_matches(sources: &[Source], expected: &str) -> Result<()> {
    let top = &sources[0].from;
    let listing = sources
        .iter()
        .filter_map(|it| Some((below(&it.from, top).unwrap_or_default(), it.stat.as_ref()?)));
    Fingerprint::of_listing(&Vec::from_iter(listing)).check_is(expected, top)
}

fn check_movable(stat: &Stat, way: Way) -> Result<()> {
    match way {
        Way::InTree if stat.mount => Err(refusal(
            "a mount point cannot move to another zone; move the entries in it instead",
        )),
        // Without the fact `zone_mount`, so that no client separates the names by copying.
        Way::InTree if !stat.is_dir() && stat.links > 1 => Err(Error::unsupported(
            "a file with several hard links cannot move to another zone, because its names would \
             become separate files; remove its other names, or copy it",
        )
        .with("links", stat.links)),
        Way::Copy | Way::AcrossBorder if stat.kind != FileKind::File => Err(refusal(
            "the paths are in different zones, and only a regular file moves between zones \
             atomically; copy and then remove, as `nexus mv` does",
        )),
        _ => Ok(()),
    }
}

/// Returns the paths of the steps, followed by those of the fences.
fn paths_of(steps: &[BatchStep], fences: &[Fence]) -> LocateZones {
    let mut steps = steps.to_vec();
    let paths = steps.iter_mut().fold(Parts::default(), Parts::step).paths;
    let paths = paths
        .into_iter()
        .map(|(path, enters)| (std::mem::take(path), enters));
    let locked = fences
        .iter()
        .filter(|fence| fence.resource.starts_with('/'));
    LocateZones(
        paths
            .chain(locked.map(|fence| (fence.resource.to_string(), true)))
            .collect(),
    )
}

/// Checks a move or a copy between zones, whose source is read before any step runs.
fn check_transfer(source: &str, options: MoveOptions, earlier: &[BatchStep]) -> Result<()> {
    if options.replace == Replace::Exchange {
        return Err(refusal(
            "files in different zones cannot be exchanged; write both in one batch instead",
        ));
    }
    let covers = |path: &str| is_within(source, path.trim_end_matches('/'));
    let changes_source = |step: &BatchStep| match step {
        BatchStep::Write { path, .. } | BatchStep::Remove { path, .. } => covers(path),
        BatchStep::Rename { from, to, .. } => covers(from) || covers(to),
        BatchStep::Copy { to, .. } => covers(to),
        BatchStep::Mkdir { .. } => false,
    };
    if earlier.iter().any(changes_source) {
        let message = "a batch cannot change a file and then move or copy it to another zone; \
                       write it at its destination";
        return Err(refusal(message).with("path", source));
    }
    Ok(())
}
