//! Erases a path in a tree of several zones.
//!
//! The whole erasure is planned first. A file is found through its path, so its inodes in other zones
//! are erased before it, and an interrupted erasure can be repeated.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use nexus_api::path::is_within;
use nexus_api::{ErasePath, EraseReport, ROOT_ZONE};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::{ErasePlan, EraseScope, Origins, Trace, Traces, never_existed};
use nexus_fs::{TreeErasure, across_zones};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Principal};
use nexus_services::task::run_to_completion;
use serde_json::Value;

use super::Router;
use crate::mounts::erasure::Neighbours;
use crate::mounts::mapping::rebase;
use crate::mounts::names;
use crate::records::{MountRecord, Target};
use crate::site::is_root_administrator;
use crate::transport::calls::{Call, decode, not_applied};
use crate::transport::messages::{EraseCall, ErasePart};
use crate::transport::sent::{Proto, SentContext};

/// A zone that is still to be surveyed.
struct Entry {
    name: String,
    reference: Option<String>,
    /// The caller's path of the directory at which the zone is entered.
    at: String,
    /// The path to erase, relative to that directory.
    path: Option<String>,
    /// If not, the report only names what the zone has of the files.
    erases: bool,
}

/// A zone that takes part.
struct Zone {
    entry: Entry,
    neighbours: Neighbours,
}

impl Zone {
    /// Returns a path of the zone as the caller writes it.
    fn outward(&self, mut path: String) -> String {
        if path.starts_with('/') && !rebase(&mut path, &self.neighbours.top, &self.entry.at) {
            return format!("/zone:{}{path}", self.entry.name);
        }
        path
    }

    /// Returns the removed subzones, each with its part of a path. They still have their files.
    fn removed_subzones(&self, path: Option<&String>) -> Vec<Entry> {
        Vec::from_iter(self.neighbours.removed.iter().map(|(point, mount)| {
            Entry {
                name: mount.label().unwrap_or_default(),
                reference: Some(mount.reference.clone()),
                at: self.outward(point.clone()),
                path: path
                    .cloned()
                    .and_then(|mut path| match is_within(point, &path) {
                        true => Some("/".to_owned()),
                        false => rebase(&mut path, point, "/").then_some(path),
                    }),
                erases: self.entry.erases,
            }
        }))
    }

    fn traces(&self, other: &str, files: &[Trace], plan: &Plan) -> Traces {
        let mut mounts = self
            .neighbours
            .mounts
            .iter()
            .chain(&self.neighbours.removed);
        let split = mounts.find_map(|(path, mount)| {
            let split = mount
                .split
                .filter(|_| mount.label().as_deref() == Some(other))?;
            Some((path.clone(), split.former, split.revision))
        });
        let times = plan.zones.iter().map(|it| it.neighbours.renumbered_until);
        Traces {
            split,
            renumbered_until: times.max().unwrap_or(0),
            files: files.to_vec(),
        }
    }
}

/// The name of a zone, and an inode in it.
type FileId = (String, u64);

#[derive(Default)]
struct Plan {
    zones: Vec<Arc<Zone>>,
    steps: Vec<(Arc<Zone>, EraseScope)>,
    files: BTreeSet<FileId>,
    /// The file of each inode that was found through another zone.
    origins: BTreeMap<FileId, across_zones::FileId>,
    /// The contents that have been counted for each file.
    counted: BTreeMap<across_zones::FileId, BTreeSet<Vec<u8>>>,
    /// The files, versions and bytes that several zones count.
    repeated: [u64; 3],
    copies: BTreeMap<FileId, String>,
    /// The copies that exist or are kept.
    heirs: BTreeMap<FileId, Trace>,
    /// The origins of files that are not erased. As in one zone, a file that moved away keeps its history.
    kept: BTreeSet<FileId>,
    former_paths: BTreeSet<String>,
    since: Option<i64>,
    exists: bool,
    /// The zones next to those that take part.
    unsearched: BTreeSet<String>,
    report: EraseReport,
}

struct Erasure {
    router: Router,
    who: Context,
    request: ErasePath,
    is_root: bool,
}

#[compile_once]
impl Router {
    pub(super) async fn erase(&self, caller: &Caller, request: ErasePath) -> Result<EraseReport> {
        let (who, site) = (&caller.context, self.space.site());
        let path = nexus_fs::normalize(&request.path)?.to_owned();
        let is_confirmed = request.dry_run || request.confirm == request.path;
        let is_valid =
            is_confirmed && path != "/" && site.state.shares.administer(who).await.is_ok();
        if !is_valid
            || !site.state.has_mounts() && site.holders().is_empty()
            || site.state.is_shared()
            || site.state.root_of(who).is_some()
        {
            let request = AnyRequest::new(request);
            if is_valid && let Some((point, _)) = self.mount_on(who, &path, true).await? {
                return Err(point.not_reached(&request));
            }
            if is_valid && site.state.is_shared() {
                let (_, points) = self.below(who, &path, &nexus_api::At::latest()).await?;
                self.left_out.extend(points.into_iter().map(|it| it.path));
            }
            return Ok(self
                .space
                .own()
                .dispatch(caller, request)
                .await?
                .into_inner());
        }
        let erasure = Erasure {
            router: self.clone(),
            who: who.clone(),
            request,
            is_root: site.state.name == ROOT_ZONE || is_root_administrator(&who.principal),
        };
        run_to_completion(async move {
            let plan = erasure.plan(path).await.map_err(not_applied)?;
            erasure.apply(plan).await
        })
        .await
    }
}

#[compile_once]
impl Erasure {
    async fn call(&self, zone: &str, call: EraseCall) -> Result<Value> {
        let (site, mut who) = (self.router.space.site(), self.who.clone());
        if zone == site.state.name {
            return site.execute_erase_call(SentContext(who), call).await;
        }
        who.fences.clear();
        who.principal = Arc::new(Principal {
            id: names::abroad(&site.state.name, &who.principal.id),
            zone: zone.to_owned(),
            ..Principal::clone(&who.principal)
        });
        let reply: Result<Value> = site
            .call(zone, Call::Erase(SentContext(who), Box::new(call)))
            .await;
        reply.map_err(|error| error.with("zone", zone))
    }

    async fn plan(&self, path: String) -> Result<Plan> {
        let mut plan = Plan::default();
        let mut pending = VecDeque::from([Entry {
            name: self.router.space.site().state.name.clone(),
            reference: None,
            at: "/".to_owned(),
            path: Some(path.clone()),
            erases: true,
        }]);
        while let Some(entry) = pending.pop_front() {
            if entry.path.is_none() && plan.has_zone(&entry.name) {
                continue;
            }
            match self
                .call(&entry.name, EraseCall::Survey(entry.reference.clone()))
                .await
            {
                Ok(reply) => {
                    let zone = Arc::new(Zone {
                        entry,
                        neighbours: decode(reply)?,
                    });
                    pending.extend(self.enter(&mut plan, &zone)?);
                    plan.zones.push(zone);
                }
                Err(error)
                    if entry.path.is_none()
                        && (!entry.erases || error.kind() == Kind::Unsupported) =>
                {
                    plan.unsearched.insert(entry.name);
                }
                Err(error) => return Err(error),
            }
        }
        let steps = std::mem::take(&mut plan.steps);
        self.find_files(&mut plan, steps.clone()).await?;
        while self.keep_origins(&mut plan).await? {
            plan.steps.clear();
            plan.files.clear();
            plan.origins.clear();
            plan.counted.clear();
            plan.repeated = [0; 3];
            plan.former_paths.clear();
            plan.since = None;
            self.find_files(&mut plan, steps.clone()).await?;
        }
        match plan.exists || !plan.report.unfinished.is_empty() {
            true => Ok(plan),
            false => Err(never_existed(&path)),
        }
    }

    /// Adds some steps, and those for the origins of their files.
    async fn find_files(
        &self,
        plan: &mut Plan,
        mut new: Vec<(Arc<Zone>, EraseScope)>,
    ) -> Result<()> {
        while !new.is_empty() {
            let mut traces = Vec::new();
            for (zone, scope) in new {
                let name = zone.entry.name.clone();
                let call = EraseCall::Plan(scope.clone(), plan.kept_in(&name));
                let found = decode(self.call(&name, call).await?)?;
                traces.push((name, plan.add(zone, scope, found)));
            }
            new = self.follow(plan, &traces).await?;
        }
        Ok(())
    }

    /// Keeps the origins of the files that stay. Returns whether it found any more.
    async fn keep_origins(&self, plan: &mut Plan) -> Result<bool> {
        let mut staying = BTreeMap::<String, Vec<Trace>>::new();
        for (id, trace) in std::mem::take(&mut plan.heirs) {
            if !plan.files.contains(&id) {
                staying.entry(id.0).or_default().push(trace);
            }
        }
        let (staying, known) = (Vec::from_iter(staying), plan.kept.len());
        for zone in &plan.zones {
            let found = self.origins_in(plan, zone, &staying).await?;
            for ino in found.files.into_keys() {
                plan.kept.insert((zone.entry.name.clone(), ino));
            }
        }
        Ok(plan.kept.len() > known)
    }

    /// Returns what a zone has of some files.
    async fn origins_in(
        &self,
        plan: &Plan,
        zone: &Zone,
        traces: &[(String, Vec<Trace>)],
    ) -> Result<Origins> {
        let (name, mut foreign) = (&zone.entry.name, Vec::new());
        for (other, files) in traces {
            if !files.is_empty() {
                foreign.push(zone.traces(other, files, plan));
            }
        }
        if foreign.is_empty() {
            return Ok(Origins::default());
        }
        decode(self.call(name, EraseCall::FindOrigins(foreign)).await?)
    }

    /// Adds the step for the path in a zone, and returns the zones to which the erasure continues.
    fn enter(&self, plan: &mut Plan, zone: &Arc<Zone>) -> Result<Vec<Entry>> {
        let (top, mut next) = (&zone.neighbours.top, Vec::new());
        let mut path = zone.entry.path.clone();
        if let Some(path) = &mut path {
            rebase(path, "/", top);
        }
        let mut scope = path.clone().map(|path| match path == *top {
            true => EraseScope::Entries(path),
            false => EraseScope::Path(path),
        });
        for (point, mount) in &zone.neighbours.mounts {
            let (at, mut rest) = (zone.outward(point.clone()), path.clone());
            let is_inside = rest.as_mut().is_some_and(|rest| rebase(rest, point, "/"));
            let obstacle = self.obstacle(mount, is_inside);
            if !is_inside {
                rest = rest
                    .filter(|path| is_within(point, path))
                    .map(|_| "/".to_owned());
                scope = rest
                    .as_ref()
                    .and(path.clone())
                    .map(EraseScope::Entries)
                    .or(scope);
            } else if let (Some(why), None) = (obstacle, mount.split) {
                let message = format!("the path is in a mounted zone; {why}");
                return Err(Error::unsupported(message).with("mount", at));
            } else if obstacle.is_none() || path.as_ref() == Some(point) {
                // Even a zone that never had the files may have workflows that read them.
                let history = mount.split.and(path.clone()).map(EraseScope::History);
                scope = Some(history.unwrap_or(EraseScope::Files(Vec::new())));
            }
            let name = mount.label().unwrap_or_default();
            if let Some(why) = obstacle {
                if rest.is_some() {
                    let sentence = format!(
                        "the files in {at} are in the zone {name}, and are not erased; {why}"
                    );
                    plan.report.unfinished.push(sentence);
                    self.router.left_out.extend([at]);
                }
                plan.unsearched.insert(name);
                continue;
            }
            if rest.as_deref() == Some("/") {
                let sentence = format!(
                    "the empty directory {at} stays, because the zone {name} is mounted there"
                );
                plan.report.out_of_reach.push(sentence);
            }
            let (reference, erases) = (Some(mount.reference.clone()), zone.entry.erases);
            next.push(Entry {
                name,
                reference,
                at,
                path: rest,
                erases,
            });
        }
        plan.steps
            .extend(scope.map(|scope| (Arc::clone(zone), scope)));
        plan.unsearched
            .extend(zone.neighbours.holders.iter().cloned());
        next.extend(zone.removed_subzones(path.as_ref()));
        next.extend(self.holders_to_search(zone));
        Ok(next)
    }

    /// A root administrator's erasure also looks into the zones above the one in which it starts.
    fn holders_to_search(&self, zone: &Zone) -> Vec<Entry> {
        if !self.is_root || zone.entry.reference.is_some() {
            return Vec::new();
        }
        Vec::from_iter(zone.neighbours.holders.iter().map(|name| Entry {
            name: name.clone(),
            reference: None,
            at: format!("/zone:{name}"),
            path: None,
            erases: self.request.cross_mounts,
        }))
    }

    /// Returns what to do if the erasure does not cross a mount.
    fn obstacle(&self, mount: &MountRecord, has_path: bool) -> Option<&'static str> {
        // A path in an independent split also names the history that stayed behind, so it asks for no more.
        let is_asked = self.request.cross_mounts || has_path && mount.split.is_none();
        match mount.target {
            _ if mount.is_subzone() || mount.is_subfork() => None,
            Target::Peer(_) | Target::Here => Some("ask the peer's administrator to erase there"),
            _ if !self.is_root => Some("ask an administrator of that zone or of the root zone"),
            _ if mount.read_only => Some("the mount is read-only, so erase there with --zone"),
            Target::Zone(_) => {
                (!is_asked).then_some("include them with `cross_mounts` (--cross-mounts)")
            }
        }
    }

    /// Returns the steps that erase the origins of some files in the other zones.
    async fn follow(
        &self,
        plan: &mut Plan,
        traces: &[(String, Vec<Trace>)],
    ) -> Result<Vec<(Arc<Zone>, EraseScope)>> {
        let mut steps = Vec::new();
        for zone in &plan.zones {
            let name = &zone.entry.name;
            let foreign = Vec::from_iter(traces.iter().filter(|it| it.0 != *name).cloned());
            let mut found = self.origins_in(plan, zone, &foreign).await?;
            for (ino, exists, trace) in found.heirs {
                let id = (name.clone(), ino);
                if exists || plan.kept.contains(&id) {
                    plan.heirs.insert(id, trace);
                }
            }
            let mut files = Vec::new();
            for (ino, (path, file)) in found.files {
                let id = (name.clone(), ino);
                if !zone.entry.erases {
                    found.copies.insert(ino, path);
                } else if plan.origins.insert(id.clone(), file).is_none()
                    && !plan.files.contains(&id)
                {
                    files.push((ino, path));
                }
            }
            for (ino, path) in found.copies {
                plan.copies.insert((name.clone(), ino), zone.outward(path));
            }
            if !files.is_empty() {
                steps.push((Arc::clone(zone), EraseScope::Files(files)));
            }
        }
        Ok(steps)
    }

    async fn apply(&self, mut plan: Plan) -> Result<EraseReport> {
        let (dry_run, mut has_begun) = (self.request.dry_run, false);
        while let Some((zone, scope)) = plan.steps.pop() {
            let paths_below = plan.paths_below(&zone);
            let since = plan
                .since
                .filter(|_| !paths_below.is_empty())
                .unwrap_or(i64::MAX);
            let part = ErasePart {
                scope,
                kept: plan.kept_in(&zone.entry.name),
                paths_below,
                since,
                dry_run,
            };
            match self.call(&zone.entry.name, EraseCall::Erase(part)).await {
                Ok(reply) => plan.include(&zone, decode::<Proto<EraseReport>>(reply)?.0),
                Err(error) if has_begun => {
                    let advice = "some zones have erased their part; erase the path again";
                    return Err(error.with("advice", advice).outcome_unknown());
                }
                Err(error) => return Err(error),
            }
            has_begun = !dry_run;
        }
        // One step takes the files of a later one for copies.
        let top = nexus_fs::normalize(&self.request.path)?;
        plan.report.copies.retain(|path| !is_within(path, top));
        Ok(EraseReport {
            dry_run,
            ..plan.into_report()
        })
    }
}

impl Plan {
    fn has_zone(&self, name: &str) -> bool {
        self.zones.iter().any(|zone| zone.entry.name == name)
    }

    fn kept_in(&self, name: &str) -> BTreeSet<u64> {
        let kept = self.kept.iter().filter(|id| id.0 == name);
        kept.map(|id| id.1).collect()
    }

    /// Adds a step, and returns the traces of the files that no earlier step has.
    fn add(&mut self, zone: Arc<Zone>, scope: EraseScope, found: ErasePlan) -> Vec<Trace> {
        let (name, mut traces) = (&zone.entry.name, Vec::new());
        for (ino, trace) in found.files {
            self.since = Some(trace.created.min(self.since.unwrap_or(i64::MAX)));
            let id = (name.clone(), ino);
            let file = self.origins.get(&id).copied().unwrap_or(trace.file);
            if self.files.insert(id) {
                self.count(file, &trace);
                traces.push(trace);
            }
        }
        self.former_paths.extend(
            found
                .former_paths
                .into_iter()
                .map(|path| zone.outward(path)),
        );
        self.exists |= found.exists;
        let is_repeated = self
            .steps
            .iter()
            .any(|it| it.0.entry.name == *name && it.1 == scope);
        if !is_repeated && (found.exists || !matches!(scope, EraseScope::Path(_))) {
            self.steps.push((zone, scope));
        }
        traces
    }

    fn count(&mut self, file: across_zones::FileId, trace: &Trace) {
        let [files, versions, bytes] = &mut self.repeated;
        *files += u64::from(self.counted.contains_key(&file));
        let counted = self.counted.entry(file).or_default();
        for (_, size) in trace.contents.iter().filter(|it| counted.contains(&it.0)) {
            *versions += 1;
            *bytes += size;
        }
        counted.extend(trace.contents.iter().map(|it| it.0.clone()));
    }

    /// Returns the paths that the files have had below a zone's mounts, as that zone writes them.
    fn paths_below(&self, zone: &Zone) -> Vec<String> {
        let mut paths = Vec::from_iter(self.former_paths.iter().cloned());
        paths.retain_mut(|path| {
            rebase(path, &zone.entry.at, &zone.neighbours.top)
                && zone
                    .neighbours
                    .mounts
                    .iter()
                    .any(|(point, _)| is_within(path, point))
        });
        paths
    }

    fn include(&mut self, zone: &Zone, part: EraseReport) {
        let whole = &mut self.report;
        whole.files += part.files;
        whole.versions += part.versions;
        whole.bytes += part.bytes;
        whole.tasks += part.tasks;
        whole.workflow_runs.extend(part.workflow_runs);
        whole
            .paths
            .extend(part.paths.into_iter().map(|path| zone.outward(path)));
        whole
            .copies
            .extend(part.copies.into_iter().map(|path| zone.outward(path)));
        for sentence in part.out_of_reach {
            if !whole.out_of_reach.contains(&sentence) {
                whole.out_of_reach.push(sentence);
            }
        }
        for failure in part.unfinished {
            whole
                .unfinished
                .push(format!("in the zone {}, {failure}", zone.entry.name));
        }
    }

    fn into_report(mut self) -> EraseReport {
        let mut report = std::mem::take(&mut self.report);
        let [files, versions, bytes] = self.repeated;
        report.files = report.files.saturating_sub(files);
        report.versions = report.versions.saturating_sub(versions);
        report.bytes = report.bytes.saturating_sub(bytes);
        let unsearched = self.unsearched.iter().filter(|name| !self.has_zone(name));
        let unsearched = Vec::from_iter(unsearched.map(String::as_str)).join(", ");
        if !unsearched.is_empty() {
            report.out_of_reach.push(format!(
                "a file that was moved from another zone keeps its earlier versions there, and these zones were not searched: {unsearched}"
            ));
        }
        self.copies
            .retain(|id, _| !self.files.contains(id) && !self.kept.contains(id));
        report.copies.extend(self.copies.into_values());
        for paths in [&mut report.paths, &mut report.copies] {
            paths.sort();
            paths.dedup();
            paths.truncate(TreeErasure::LISTED_MAX);
        }
        report
    }
}
