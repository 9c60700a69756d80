//! The operations on memories in a tree of zones, other than recalling and remembering.

use nexus_api::path::{is_within, join};
use nexus_api::{
    At, ConsolidateMemories, Consolidation, Forget, Forgotten, GetMemoryGraph,
    ListMemoryDirectories, MemoryDirectories, MemoryGraph, MemoryScope, MountFilter, Recall,
    RegisterMemories, StatPath, UnregisterMemories, ask,
};
use nexus_dispatch::crossing::promptly;
use nexus_dispatch::requests::{ForgetFormer, LocateMemory};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::{Context, PrincipalKind, Rights};

use super::Router;
use super::homes::knows_home;
use super::merging::is_closed;
use crate::mounts::space::Point;

#[compile_once]
impl Router {
    /// Returns the inode of the first mount point on a path.
    pub(super) async fn first_mount(&self, who: &Context, path: &str) -> Result<Option<u64>> {
        Ok(self
            .mount_on(who, path, true)
            .await?
            .map(|it| it.0.mount.ino))
    }

    /// Also erases the memory in this zone's history from before a split.
    pub(super) async fn forget_memory(
        &self,
        caller: &Caller,
        request: Forget,
    ) -> Result<Forgotten> {
        let former = self.former_memory(&caller.context, &request.path).await?;
        let forgotten = self.in_one_zone(caller, request).await?;
        if let Some(path) = former {
            let (system, erase) = (
                Caller::new(Context::system()),
                AnyRequest::new(ForgetFormer::Path(path)),
            );
            self.space
                .own()
                .dispatch(&system, erase)
                .await
                .map_err(Error::outcome_unknown)?;
        }
        Ok(forgotten)
    }

    /// Returns the path that a memory had before a split. The subzone decides whether the caller may
    /// forget its copy, so this fails if the history holds more than that decision covers.
    async fn former_memory(&self, who: &Context, path: &str) -> Result<Option<String>> {
        let found = self.mount_on(who, path, false).await?;
        let Some((split, (point, rest))) = found.and_then(|it| Some((it.0.mount.split?, it)))
        else {
            return Ok(None);
        };
        let (files, path) = (
            point.site.state.files(&Context::system()),
            join(&point.path, &rest[1..]),
        );
        if point
            .before_split(who, &At::revision(Revision(split.revision)))
            .await?
            .is_some()
        {
            // The subzone has the history, and will send a notice.
            if who.principal.rights != Rights::Admin
                && let Ok(stat) = point.call(who, ask!(StatPath { path: rest })).await
                && files.earlier_contents(stat.ino, stat.created.0).await? == Some(false)
            {
                return Err(only_for_administrators(&path));
            }
            return Ok(None);
        }
        let owner = match files
            .lstat(&path, nexus_fs::At::Revision(Revision(split.revision)))
            .await
        {
            Ok(stat) if !stat.is_dir() && stat.size > 0 => stat.owner,
            Err(error) if error.kind() == Kind::Unavailable => return Err(error),
            Err(error) if error.kind() == Kind::NotFound && point.mount.is_subzone() => {
                check_newer_than(who, &point, rest, Revision(split.revision)).await?;
                return Ok(None);
            }
            _ => return Ok(None),
        };
        let scope = nexus_fs::EraseScope::History(path.clone());
        let history = files.erase_scope(&scope, true).await?;
        // Each delegation adds another suffix to an agent's id.
        let is_author = owner.split('~').next() == who.principal.actor().split('~').next();
        let is_covered = history.former_paths.iter().all(|former| *former == path)
            && (who.principal.kind != PrincipalKind::Agent
                || is_author && history.report.versions <= 1);
        if who.principal.rights == Rights::Admin || is_covered && point.mount.is_subzone() {
            return Ok(Some(path));
        }
        // The refusal must not reveal a hidden memory.
        point.call(who, ask!(StatPath { path: rest })).await?;
        Err(only_for_administrators(&path))
    }

    /// Beyond a border the caller has another name, so this zone cannot tell the paths of its memories.
    pub(super) async fn locate_memory(
        &self,
        caller: &Caller,
        request: LocateMemory,
    ) -> Result<Vec<String>> {
        let who = &caller.context;
        match self
            .mount_in_tree(who, &who.principal.memory_directory())
            .await?
        {
            Some((point, _)) if !point.mount.is_subzone() => {
                Err(point.not_reached(&AnyRequest::new(request)))
            }
            _ => self.in_one_zone(caller, request).await,
        }
    }

    /// Refuses the root of a subzone that is no memory directory. The subzone itself cannot, because it is
    /// searched from above by the same path.
    pub(super) async fn check_holds_memories(
        &self,
        caller: &Caller,
        point: &Point,
        rest: &str,
        scope: MemoryScope,
    ) -> Result<()> {
        if rest != "/" || !point.mount.is_subzone() || self.space.is_composed() {
            return Ok(());
        }
        let directory = Some(point.path.clone());
        let recall = AnyRequest::new(ask!(Recall { directory, scope }));
        let refusal = self.space.own().dispatch(caller, recall).await.err();
        let Some(refusal) = refusal.filter(|it| it.kind() == Kind::InvalidArgument) else {
            return Ok(());
        };
        let there = point
            .call(&caller.context, ListMemoryDirectories::default())
            .await?;
        match there.directories.iter().any(|it| it.path == point.path) {
            true => Ok(()),
            false => Err(refusal),
        }
    }

    /// Consolidates in one zone, and names the caller's memory directories in the others.
    pub(super) async fn consolidate(
        &self,
        caller: &Caller,
        request: ConsolidateMemories,
    ) -> Result<Consolidation> {
        let who = &caller.context;
        if let Some(top) = request.directory.clone() {
            if let Some((point, rest)) = self.mount_on(who, &top, true).await? {
                self.check_holds_memories(caller, &point, &rest, request.scope)
                    .await?;
            }
            let mounts = self.paths_below(who, top, MountFilter::All).await?;
            self.left_out.extend(mounts);
        }
        if request.directory.is_some() || request.keep.is_some() || !request.paths.is_empty() {
            return self.in_one_zone(caller, request).await;
        }
        let usual = who.principal.memory_directory();
        let zone = self
            .mount_in_tree(who, &usual)
            .await?
            .map(|it| it.0.mount.ino);
        // The listing names every border, including one that has the caller's memories.
        let listing = Self::new(std::sync::Arc::clone(&self.space));
        let registered = listing
            .memory_directories(caller, ListMemoryDirectories::default())
            .await?;
        let mut others = Vec::from_iter(registered.directories.into_iter().map(|it| it.path));
        others.extend(
            who.principal
                .placement()
                .in_zone(&who.principal.at_home("memories"))
                .map(str::to_owned),
        );
        others.extend(listing.left_out.take());
        for other in others {
            if self.first_mount(who, &other).await? != zone {
                self.left_out.extend([other]);
            }
        }
        Ok(self.part(
            self.in_directory(caller, AnyRequest::new(request), usual)
                .await?,
        ))
    }

    pub(super) async fn memory_graph(
        &self,
        caller: &Caller,
        request: GetMemoryGraph,
    ) -> Result<MemoryGraph> {
        let who = &caller.context;
        let mut graph = self.in_one_zone(caller, request.clone()).await?;
        for point in self.below(who, "/", &At::latest()).await?.1 {
            if !knows_home(who, &point) {
                self.left_out.extend([point.path]);
                continue;
            }
            let other: MemoryGraph = match point
                .dispatch(caller, AnyRequest::new(request.clone()))
                .await
            {
                Err(error) if is_closed(&error) && error.fact("operation").is_none() => continue,
                Err(_) => {
                    self.left_out.extend([point.path]);
                    continue;
                }
                Ok(answer) => self.part(answer),
            };
            // Each zone follows only its own relations from the entity.
            let is_spread = !graph.relations.is_empty() && !other.relations.is_empty();
            graph.truncated |= other.truncated || request.entity.is_some() && is_spread;
            graph.relations.extend(other.relations);
            graph.entities.extend(other.entities);
        }
        graph
            .entities
            .sort_by_cached_key(|it| it.name.to_lowercase());
        graph.entities.dedup_by(|next, kept| {
            let is_same = next.name.to_lowercase() == kept.name.to_lowercase();
            if is_same {
                kept.memories.append(&mut next.memories);
            }
            is_same
        });
        Ok(graph)
    }

    pub(super) async fn register_memories(
        &self,
        caller: &Caller,
        request: RegisterMemories,
    ) -> Result<MemoryDirectories> {
        let changed = self.part(self.forward(caller, AnyRequest::new(request)).await?);
        self.with_other_directories(caller, changed)
            .await
            .map_err(Error::outcome_unknown)
    }

    /// A directory that was registered before a split is still registered in this zone.
    pub(super) async fn unregister_memories(
        &self,
        caller: &Caller,
        request: UnregisterMemories,
    ) -> Result<MemoryDirectories> {
        let here = self
            .space
            .own()
            .dispatch(caller, AnyRequest::new(request.clone()))
            .await;
        let changed = match self.in_one_zone(caller, request).await {
            Err(error) if error.kind() == Kind::NotFound => here?.into_inner(),
            there => there?,
        };
        self.with_other_directories(caller, changed)
            .await
            .map_err(Error::outcome_unknown)
    }

    pub(super) async fn memory_directories(
        &self,
        caller: &Caller,
        request: ListMemoryDirectories,
    ) -> Result<MemoryDirectories> {
        let who = &caller.context;
        let (_, points) = self.below(who, "/", &At::latest()).await?;
        let mut directories = Vec::new();
        for directory in self.in_one_zone(caller, request.clone()).await?.directories {
            let path = directory.path.clone();
            let is_mounted = points.iter().any(|point| is_within(&path, &point.path));
            if !is_mounted || self.call(who, ask!(StatPath { path })).await.is_ok() {
                directories.push(directory);
            }
        }
        for point in points {
            if !point.mount.is_subzone() {
                self.left_out.extend([point.path]);
                continue;
            }
            let answer = promptly(point.dispatch(caller, AnyRequest::new(request.clone()))).await;
            match answer {
                Ok(answer) => {
                    directories.extend(self.part::<MemoryDirectories>(answer).directories);
                }
                Err(error) if is_closed(&error) => {}
                Err(_) => self.left_out.extend([point.path]),
            }
        }
        Ok(sorted(MemoryDirectories { directories }))
    }

    async fn with_other_directories(
        &self,
        caller: &Caller,
        changed: MemoryDirectories,
    ) -> Result<MemoryDirectories> {
        // The change itself has left out none of the mounts that this listing names.
        let router = Self::new(std::sync::Arc::clone(&self.space));
        let mut all = router
            .memory_directories(caller, ListMemoryDirectories::default())
            .await?;
        all.directories.extend(changed.directories);
        Ok(sorted(all))
    }
}

fn only_for_administrators(path: &str) -> Error {
    Error::denied(
        "this memory has a history from before its directory was split off; remove it with \
         `nexus rm`, or ask an administrator to forget it",
    )
    .with("path", path)
}

/// Refuses a memory that is older than a split but had another path then, because its history would stay.
#[compile_once]
async fn check_newer_than(
    who: &Context,
    point: &Point,
    path: String,
    split: Revision,
) -> Result<()> {
    let created = match point.call(who, ask!(StatPath { path })).await {
        Ok(stat) => nexus_fs::At::Time(stat.created),
        Err(error) if is_closed(&error) => return Ok(()),
        Err(error) => return Err(error),
    };
    let files = point.site.state.files(&Context::system());
    match files.revision_at(&created).await {
        Ok(revision) if revision <= split => Err(Error::unsupported(
            "this memory had another path when its directory was split off, so its earlier history \
             would stay; move it back first, or ask an administrator to use `nexus erase`",
        )),
        Err(error) if error.kind() == Kind::Unavailable => Err(error),
        _ => Ok(()),
    }
}

/// Sorts by path. Of two registrations of one directory, the later in the list is the newer.
fn sorted(mut all: MemoryDirectories) -> MemoryDirectories {
    all.directories.reverse();
    all.directories
        .sort_by(|one, other| one.path.cmp(&other.path));
    all.directories
        .dedup_by(|one, other| one.path == other.path);
    all
}
