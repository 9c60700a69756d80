//! Turns a directory into a zone: creates the zone, moves the files and roles, and mounts it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use nexus_api::{Consistency, Restrict, Role, Share, SplitZone, Unshare, ZoneSplit};
use nexus_dispatch::AnyRequest;
use nexus_fs::{Ino, PausedSplit, ProgressEdits, Split};
use nexus_kernel::{Durability, Error, Kind, Outcome, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::{self, EVERYONE};
use nexus_services::task::run_to_completion;

use crate::mounts::managing::Action;
use crate::mounts::mounting::Place;
use crate::mounts::names;
use crate::records::{MountRecord, ReferenceKind, SplitKind, SplitRecord, Target, site_of};
use crate::site::{Feature, Site, no_such_zone};
use crate::transport::calls::{Call, RootCall, not_applied};
use crate::transport::sent::{Proto, SentContext};

mod forks;
mod queues;
mod unfinished;
mod workspaces;

/// The new zone reaches the revision of the old one by empty commits, unless it is further behind
/// than this.
const EMPTY_COMMITS_MAX: u64 = 50_000;
/// How often, and at what interval, a split waits for locks to be released.
const PAUSES_MAX: usize = 10;
const PAUSE_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// The maximum number of paths that a warning names.
const NAMED_MAX: usize = 10;

/// A request that may take access away.
pub(crate) struct Narrowing {
    /// The subject that loses access, or `None` for a restriction.
    subject: Option<String>,
}

impl Narrowing {
    pub(crate) fn of(request: &AnyRequest) -> Option<Self> {
        let denial = request
            .get::<Share>()
            .filter(|share| share.role == Role::Denied);
        let subject = denial.map(|share| &share.with);
        let subject = subject.or_else(|| request.get::<Unshare>().map(|unshare| &unshare.with));
        let restricts = request
            .get::<Restrict>()
            .is_some_and(|restrict| !restrict.lift);
        (subject.is_some() || restricts).then(|| Self {
            subject: subject.cloned(),
        })
    }
}

#[compile_once]
impl Site {
    /// Turns a directory into a zone, and mounts that zone in its place.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the root zone, `AlreadyExists` if the name is
    /// taken, and the errors of [`Split`]. After a failure the directory is unchanged.
    pub async fn split(self, who: Context, request: SplitZone) -> Result<ZoneSplit> {
        run_to_completion(async move {
            self.check_root_administrator(&who).await?;
            let who = Context {
                deadline: None,
                fences: Vec::new(),
                ..who
            };
            let kind = match request.independent {
                true => SplitKind::Independent,
                false => self
                    .check_has_subzones()
                    .await
                    .map(|()| SplitKind::Subzone)?,
            };
            let name = request.name;
            let action = Action::Split { name, kind };
            let mut split = self.manage::<ZoneSplit>(&who, &request.path, action).await?;
            let unchecked = self.node.unchecked_members(Feature::Subzones);
            if kind == SplitKind::Subzone && !unchecked.is_empty() {
                split.warnings.push(format!(
                    "these members did not say which version they run: {}; a release without subzones \
                     cannot open the zone that was split, so upgrade them if they run one",
                    unchecked.join(", ")
                ));
            }
            Ok(split)
        })
        .await
    }

    /// Refuses to split a zone that has other sites. The new zone would exist only at this site, and the
    /// other sites of an eventual zone would receive the split as the removal of the directory.
    async fn check_has_no_other_sites(&self) -> Result<()> {
        let is_eventual = self.state.mode(&self.node.mechanisms()) == Consistency::Eventual;
        let has_others =
            self.state.is_shared() || (is_eventual && !self.other_sites().await?.is_empty());
        if !has_others {
            return Ok(());
        }
        Err(Error::unsupported(
            "a zone that has other sites cannot be split, because the new zone would exist only at \
             this site, and the others would lose the directory; create a zone elsewhere with `nexus \
             zones create NAME --at PATH` and copy the files there, or first remove the other sites \
             with `nexus zones remove-site`",
        )
        .with("zone", &self.state.name))
    }

    /// Refuses to split a directory of which a part is mounted elsewhere, because that mount names
    /// an inode of this zone, and one that has a subzone, because a subzone cannot change its parent.
    async fn check_not_mounted_elsewhere(&self, top: Ino) -> Result<()> {
        for mount in self.state.subzones() {
            let way = self.state.last_way_to(mount.ino).await?;
            if let Some((path, _)) =
                way.filter(|(_, chain)| mount.ino != top.0 && chain.contains(&top.0))
            {
                return Err(Error::unsupported(
                    "the directory contains a mount point of a subzone, which cannot move to another \
                     zone; split the directories beside it, or destroy its zone if it has been removed",
                )
                .with("path", path)
                .with("zone", mount.label().unwrap_or_default()));
            }
        }
        for reference in self.state.references.all().values() {
            let way = self.state.zone.places().way_to(reference.directory).await?;
            if let Some((path, _)) = way.filter(|(_, chain)| chain.contains(&top.0)) {
                return Err(Error::conflict(
                    "a directory that is mounted or shared elsewhere cannot move to another zone; \
                     end that share first, see `nexus zones shares`",
                )
                .with("path", path));
            }
        }
        Ok(())
    }

    /// Returns the zone that this one was split off from, while that zone still mounts it.
    pub(crate) async fn split_from(&self) -> Result<Vec<(String, SplitRecord)>> {
        let mut parents = Vec::new();
        for reference in self.state.references.all().values() {
            if let (ReferenceKind::Local, Some(home)) = (&reference.kind, &reference.holder)
                && reference.directory == Ino::ROOT.0
                && !self.state.is_shared()
                && site_of(&reference.id).is_none()
            {
                let reference = reference.id.clone();
                if let Some(Some(split)) = self.try_call(home, Call::SplitOf { reference }).await? {
                    parents.push((home.clone(), split));
                }
            }
        }
        Ok(parents)
    }

    /// After access was taken away in a zone that a split made, closes that zone's earlier history,
    /// which stayed in its parent, to the same subject.
    pub(crate) async fn narrow_history(&self, who: &Context, narrowing: Narrowing) -> Result<()> {
        let narrowed = async {
            for (parent, split) in self.split_from().await? {
                self.narrow_in(who, &parent, split.former, &narrowing)
                    .await?;
            }
            Ok(())
        };
        narrowed.await.map_err(Error::outcome_unknown)
    }

    async fn narrow_in(
        &self,
        who: &Context,
        home: &str,
        former: u64,
        narrowing: &Narrowing,
    ) -> Result<()> {
        let close = |subject| {
            let who = SentContext(Context {
                fences: Vec::new(),
                ..who.clone()
            });
            self.call(
                home,
                Call::CloseHistory {
                    who,
                    former,
                    subject,
                },
            )
        };
        let subject = match narrowing.subject.as_deref() {
            None => return close(None).await,
            Some("everyone") => return Ok(()),
            Some(name) => self.state.shares.full_name(name).await?,
        };
        let Some((from, id)) = subject.split_once(':').and_then(|(_, id)| guest::split(id)) else {
            return Ok(());
        };
        if from == home && id == EVERYONE {
            return close(None).await;
        }
        let at_home = names::of_actor(&subject, |whole| {
            if from == home { id } else { whole }.to_owned()
        });
        close(Some(at_home)).await
    }

    /// Denies a subject the history of a directory that was split off, or restricts that history.
    pub(crate) async fn close_history(
        &self,
        who: Context,
        former: u64,
        subject: Option<String>,
    ) -> Result<()> {
        let shares = &self.state.shares;
        match subject {
            Some(subject) => {
                shares
                    .set_role(&who, (former, &subject, Role::Denied), true)
                    .await
            }
            None => shares.restrict_former(former).await,
        }
    }
}

#[compile_once]
impl Place {
    pub(crate) async fn split(&self, name: Option<String>, kind: SplitKind) -> Result<ZoneSplit> {
        let _busy = self.site.state.mark_busy();
        self.site.check_has_no_other_sites().await?;
        let top = self
            .site
            .state
            .files(&self.who)
            .check_split(&self.path)
            .await?;
        self.site.check_not_mounted_elsewhere(top).await?;
        Box::pin(self.site.close_idle_proposals(crate::proposals::IN_USE)).await?;
        forks::check(&self.site, top, kind).await?;
        let name = name.unwrap_or_else(|| name_after(&self.written));
        if name.is_empty() {
            return Err(Error::invalid(
                "no zone name can be made from this directory's name; give one with --name",
            ));
        }
        let mount = self
            .new_mount(Target::Zone(name.clone()), "/".to_owned(), false)
            .await?;
        let state = &self.site.state;
        let _in_progress = state.begin(mount.ino);
        let description = self.site.begin_split(&name, mount.ino).await?;
        let create = RootCall::CreateZone {
            description: Some(description.clone()),
            name: name.clone(),
        };
        let key = match self.site.call_root(create).await {
            Ok(Proto(key)) => key,
            Err(error) if error.outcome() == Outcome::Unknown => {
                return Err(error.with("unfinished_zone", name));
            }
            Err(error) => {
                if error.fact("listed").is_none() {
                    self.site.forget_split(&name).await;
                }
                return Err(error);
            }
        };
        state.splits.fetch_add(1, Ordering::AcqRel);
        let moved = match self.site.note_created(&name, mount.ino, description).await {
            Ok(()) => self.move_into(&name, top, &mount, kind).await,
            Err(error) => Err(error),
        };
        state.splits.fetch_sub(1, Ordering::AcqRel);
        let (entries, warnings) = match moved {
            Ok(moved) => moved,
            Err(error) if error.outcome() == Outcome::Unknown => return Err(error),
            Err(error) => {
                let error = self.site.abandon(&self.who, &mount, error).await;
                let destroy = RootCall::DestroyZone { name: name.clone() };
                return Err(match self.site.call_root(destroy).await {
                    Ok(()) => {
                        self.site.forget_split(&name).await;
                        error
                    }
                    Err(_) => error.with("unfinished_zone", name),
                });
            }
        };
        let mount = self.describe(&mount);
        Ok(ZoneSplit {
            mount,
            key,
            entries,
            warnings,
        })
    }

    /// Opens the empty zone `name` on this node, at a revision that is close to that of this zone.
    async fn open_target(&self, name: &str) -> Result<Site> {
        let (site, files) = (&self.site, self.site.state.files(&self.who));
        loop {
            let target = site
                .node
                .site(name)
                .await?
                .ok_or_else(|| no_such_zone(name))?;
            let reached = target.state.files(&Context::system()).revision().await?;
            if reached.0 + EMPTY_COMMITS_MAX >= files.revision().await?.0 {
                return Ok(target);
            }
            drop(target);
            let name = name.to_owned();
            site.call_root::<()>(RootCall::SkipRevisions { name })
                .await?;
        }
    }

    /// Moves the directory into the empty zone `name`. Returns the number of entries, and warnings.
    async fn move_into(
        &self,
        name: &str,
        top: Ino,
        mount: &MountRecord,
        kind: SplitKind,
    ) -> Result<(u64, Vec<String>)> {
        let (site, state) = (&self.site, &self.site.state);
        let (files, system) = (state.files(&self.who), Context::system());
        let target = self.open_target(name).await?;
        let _busy = target.state.mark_busy();
        {
            let topology = site.lock_topology().await?;
            state.add_mount(&self.who, mount.clone()).await?;
            site.check_no_cycle(name, true).await?;
            // Whether or not the reference was added, the directory is still unchanged.
            site.attach_to(&self.who, name, mount, Ino::ROOT.0)
                .await
                .map_err(not_applied)?;
            topology.confirm().await?;
        }
        if target.state.references.get(&mount.reference).is_none() {
            return Err(Error::unavailable(
                "the new zone was moved or replaced during the split; try again",
            ));
        }
        if kind == SplitKind::Subzone {
            state.zone.raise_format_for_subzones().await?;
        }
        let home = state.name.clone();
        let rename = move |actor: &str| names::of_actor(actor, |id| names::abroad(&home, id));
        let mut split = Split::new(files, top, target.state.files(&system), rename);
        split.set_zone_path(state.shares.placement().path);
        if kind == SplitKind::Subzone {
            split.include_history().await;
        }
        split.copy().await?;
        let mut attempt = 0;
        let about_forks = loop {
            attempt += 1;
            split.copy().await?;
            let no_snapshots = state.snapshot_changes.write().await;
            match split.pause().await {
                Err(error) if error.kind() == Kind::Conflict && attempt < PAUSES_MAX => {}
                paused => break self.complete(paused?, &target, top, mount, kind).await?,
            }
            drop(no_snapshots);
            tokio::time::sleep(PAUSE_AGAIN_AFTER).await;
        };
        state.inheritance.note_change();
        site.hand_down_to_all().await;
        let mut warnings = warnings(&split, &self.written, kind);
        warnings.extend(about_forks);
        if state.zone.byte_limits().1.is_some() {
            warnings.push(format!(
                "the storage quota of the old zone does not count the new one; set one with `nexus \
                 --zone {name} quotas set / --storage SIZE`"
            ));
        }
        Ok((split.entries() as u64, warnings))
    }

    async fn copy_roles(
        &self,
        paused: &PausedSplit<'_>,
        target: &Site,
        chain: &[u64],
        point: u64,
        kind: SplitKind,
    ) -> Result<()> {
        let state = &self.site.state;
        let mut roles = state.shares.roles_for_split(chain)?;
        let with_roles = roles.inodes();
        let mut copies = paused.copies_of(&|ino| with_roles.contains(&ino)).await?;
        state
            .shares
            .keep_mount_point_visible(point, &roles, &copies, kind == SplitKind::Subzone)
            .await?;
        // The roles on files that are gone still guard their history.
        for ino in with_roles {
            if !copies.contains_key(&ino)
                && let Some(was_deleted) = paused.was_deleted(ino).await?
            {
                copies.insert(ino, ino);
                if !was_deleted {
                    roles.keep_only_barriers(ino);
                }
            }
        }
        let rename = |id: &str| names::abroad(&state.name, id);
        target
            .state
            .shares
            .adopt_roles(&state.name, &roles, &copies, &rename)
            .await
    }

    /// Copies the roles, and replaces the directory with the mount point. Returns any warning about forks.
    async fn complete(
        &self,
        mut paused: PausedSplit<'_>,
        target: &Site,
        top: Ino,
        mount: &MountRecord,
        kind: SplitKind,
    ) -> Result<Option<String>> {
        let state = &self.site.state;
        // A site may have joined while the files were copied.
        self.site.check_has_no_other_sites().await?;
        self.site.check_not_mounted_elsewhere(top).await?;
        let about_forks = forks::check(&self.site, top, kind).await?;
        let way = state.zone.places().way_to(top.0).await?;
        let (path, chain) =
            way.ok_or_else(|| Error::conflict("the directory was removed during the split"))?;
        paused.complete_history(&state.name).await?;
        self.copy_roles(&paused, target, &chain, mount.ino, kind)
            .await?;
        let system = Context::system();
        let copy = target.state.files(&system);
        let original = state.files(&system);
        original.copy_quotas(&paused, &copy).await?;
        let above = original
            .read_audit_on(&chain)
            .filter(|_| kind != SplitKind::Subzone);
        original.copy_read_audits(&paused, &copy, above).await?;
        queues::copy(state, &path, &target.state).await?;
        workspaces::copy(state, &path, &target.state).await?;
        let copied_until = copy.revision().await?.0;
        // Automation begins to follow the new zone after this revision.
        let mut edits = ProgressEdits::default();
        edits.put("split/copied", copied_until.to_string().into());
        target
            .state
            .zone
            .journal()
            .commit(edits, Durability::Sync)
            .await?;
        let split = Some(SplitRecord {
            former: top.0,
            revision: paused.revision.0,
            copied_until,
            kind,
        });
        state
            .change_mount(&self.who, mount.ino, |mount| mount.split = split)
            .await?;
        let setting = Some(unfinished::setting(&target.state.name));
        let operation = (kind == SplitKind::Subzone).then_some(nexus_types::Record::SPLIT);
        paused
            .replace_with(Ino(mount.ino), setting, operation)
            .await?;
        Ok(about_forks)
    }
}

/// Derives a zone's name from the name of a directory.
fn name_after(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or_default().to_lowercase();
    let words = name.split(|c: char| !c.is_ascii_alphanumeric());
    words
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join("-")
}

fn warnings(split: &Split, path: &str, kind: SplitKind) -> Vec<String> {
    let mut warnings = Vec::from_iter(match split.history_from() {
        Some(0) => None,
        Some(moved) => Some(format!(
            "{path} was moved at revision {moved}, and what happened in it before that cannot be restored or undone"
        )),
        None => Some(format!(
            "snapshots, forks and operations from before the split cannot be restored, merged or undone \
             below {path}"
        )),
    });
    if kind != SplitKind::Subzone {
        warnings.push(format!(
            "in a FUSE mount, a rename into or out of {path} fails as between disks: `mv` copies, and `git mv` stops"
        ));
        warnings.push(format!(
            "the hooks, quotas, retention policies, workflows, webhooks, public links and memories of \
             the old zone no longer apply below {path}, and nor do later changes of its roles"
        ));
    }
    let named = |paths: &[String]| {
        let first = paths.iter().take(NAMED_MAX);
        let first: Vec<_> = first.map(|inner| [path, inner].concat()).collect();
        first.join(", ")
    };
    let (open, links) = (split.open_files(), split.outward_links());
    if !open.is_empty() {
        warnings.push(format!(
            "files were open for writing ({} in all): {}; a FUSE mount of an earlier release loses \
             the writes that it has not sent yet, so restart the programs that use such a mount",
            open.len(),
            named(open)
        ));
    }
    if !links.is_empty() && kind != SplitKind::Subzone {
        warnings.push(format!(
            "{} symbolic links lead out of the new zone, and only a FUSE mount follows them: {}",
            links.len(),
            named(links)
        ));
    }
    warnings
}
