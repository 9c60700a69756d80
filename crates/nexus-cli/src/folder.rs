//! Keeps a plain local folder in step with a directory of a node.
//!
//! A *pass* asks the node what has changed ([`observe`]), looks at the folder ([`scan`]), and
//! compares both with the base, which is what they last agreed on ([`plan`]). It then changes the
//! folder ([`pull`]) and the node ([`push`]). Every step checks that what it replaces is still as
//! planned. The base advances only after a step, so a pass can be killed at any moment.

use std::path::Path;
use std::time::{Duration, Instant};

use nexus_client::{Client, Error, Kind, LeftOut, Result};
use nexus_service_api::{Entropy, SystemEntropy};

use crate::app::App;
use crate::report::is_watched;
use crate::transfer::Progress;

mod attributes;
mod disk;
mod download;
mod history;
mod identity;
mod merge;
mod moved;
mod names;
mod observe;
mod plan;
mod pull;
mod push;
mod renamed;
mod report;
mod scan;
mod state;
mod trash;
mod tree;

use disk::Disk;
pub(crate) use names::STATE_FOLDER;
use plan::{Action, Plan, Step};
pub(crate) use report::Report;
use state::State;
use tree::{Item, Reason, Side, upwards};

/// How often a pass plans. A merge, a conflict and a refused step each need another plan.
const ROUNDS_MAX: usize = 4;
/// A pass stops before it deletes all files, more than half if those are this many, or the second number.
const DELETIONS_MANY: [usize; 2] = [10, 1000];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Direction {
    Pull,
    Push,
    #[default]
    Both,
}

/// The options of a pass.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub(crate) direction: Direction,
    /// Whether to list the whole directory, instead of asking for its changes.
    pub(crate) full: bool,
    pub(crate) allows_mass_deletion: bool,
    /// Whether local changes are sent although the node has removed or replaced their directory, or
    /// although they remove a restricted directory or may have renamed it.
    pub(crate) recreates_directories: bool,
    /// Whether the patterns of what to ignore are disregarded.
    pub(crate) includes_ignored: bool,
    /// Whether missing files are downloaded again, instead of counting as deleted.
    pub(crate) is_clone: bool,
    /// The session of the push. By default, each pass has a new one.
    pub(crate) session: Option<String>,
}

/// A folder with its state. It is locked, unless it was opened for a dry run.
pub(crate) struct Folder {
    disk: Disk,
    state: State,
    /// Whether the state has changes that are worth storing.
    is_dirty: bool,
    client: Client,
    left_out: LeftOut,
    /// See [`State::caller`].
    caller: u64,
    shows_progress: bool,
    /// The report of the present pass.
    report: Report,
    /// How long the last comparison took.
    pub(crate) cost: Duration,
}

impl Folder {
    /// Prepares a folder for a clone. An earlier clone of the same directory keeps its base.
    pub(crate) async fn create(
        app: &mut App,
        directory: &str,
        root: &Path,
        dry_run: bool,
    ) -> Result<Self> {
        let identity = observe::identify(&app.client().await?, directory).await?;
        let disk = Disk::open(root, dry_run)?;
        let state = match disk.load() {
            Ok(state) if state.directory != directory => {
                let message = "this folder follows another directory; choose another folder";
                return Err(Error::already_exists(message).with("directory", state.directory));
            }
            Ok(state) if state.identity == identity => state,
            Err(error) if !matches!(error.kind(), Kind::NotFound | Kind::Corrupt) => {
                return Err(error);
            }
            _ => State {
                url: app.url().to_owned(),
                directory: directory.to_owned(),
                identity,
                ..State::default()
            },
        };
        let mut folder = Self::new(app, disk, state).await?;
        folder.disk.save(&folder.state)?;
        Ok(folder)
    }

    /// Opens the synchronised folder at or above `start`.
    pub(crate) async fn open(app: &mut App, start: &Path, dry_run: bool) -> Result<Self> {
        let disk = Disk::open(&disk::find_root(start)?, dry_run)?;
        let state = disk.load()?;
        Self::new(app, disk, state).await
    }

    async fn new(app: &mut App, disk: Disk, state: State) -> Result<Self> {
        let left_out = LeftOut::default();
        let client = app.client().await?.patient();
        let caller = format!("{}\n{}", app.url(), app.api_key()?.unwrap_or_default());
        let caller = blake3::derive_key("nexus folder caller", caller.as_bytes());
        Ok(Self {
            disk,
            state,
            is_dirty: false,
            client: client.noting_left_out(left_out.clone()),
            left_out,
            caller: u64::from_le_bytes(std::array::from_fn(|index| caller[index])),
            shows_progress: is_watched() && !app.out.is_json(),
            report: Report::default(),
            cost: Duration::ZERO,
        })
    }

    /// Stores the state again if it was deleted while the folder was open, as `git clean -x` does.
    /// After an error, the folder must not be used.
    pub(crate) fn restore_state(&mut self) -> Result<()> {
        self.disk.restore(&self.state)
    }

    /// Returns the absolute path of the directory on the node.
    pub(crate) fn directory(&self) -> &str {
        &self.state.directory
    }

    fn on_node(&self, path: &str) -> String {
        crate::location::join(&self.state.directory, path)
    }

    /// Makes one pass. The report has what was done even if the pass ended with an error.
    pub(crate) async fn pass(&mut self, options: &Options) -> Report {
        let new = || format!("folder:{:012x}", SystemEntropy.id() >> 80);
        self.report = Report::new(self.disk.is_dry_run(), options.is_clone);
        self.report.session = options.session.clone().unwrap_or_else(new);
        if options.full || options.is_clone {
            self.state.listed = 0;
        }
        let done = Box::pin(self.rounds(options)).await;
        let saved = self.save();
        let mut report = std::mem::take(&mut self.report);
        report.error = done.and(saved).err();
        report.trash = self.disk.trash.close();
        report.proposal.clone_from(&self.state.proposal);
        report.warnings.extend(self.left_out.take_warnings());
        report
    }

    async fn rounds(&mut self, options: &Options) -> Result<()> {
        for round in 0..ROUNDS_MAX {
            let (mut plan, waiting) = Box::pin(self.rename_and_plan(options)).await?;
            let has_replaced = self.settle(&mut plan, &waiting, options);
            let steps = self.adopt(plan, options)?;
            if self.disk.is_dry_run() {
                return self.pretend(steps).await;
            }
            let (here, there): (Vec<Step>, Vec<Step>) =
                steps.into_iter().partition(|it| it.side == Side::Folder);
            if !here.is_empty() {
                Box::pin(self.pull(here, options.direction)).await?;
                // Only a new scan shows whether anything is left of a directory that was replaced.
                self.report.needs_round |= has_replaced && round == 0;
                self.save()?;
            }
            if !there.is_empty() {
                Box::pin(self.push(there)).await?;
                // The stored revisions must include the push, so that its loss is noticed.
                Box::pin(self.observe()).await?;
            }
            if !self.report.needs_round {
                return Ok(());
            }
        }
        let unfinished = "files kept changing, so some may not be in step; run the command again";
        self.report.warnings.insert(unfinished.to_owned());
        Ok(())
    }

    async fn compare(&mut self, options: &Options) -> Result<Plan> {
        let (started, progress) = (Instant::now(), Progress::spinner(self.shows_progress));
        progress.say("comparing");
        let plan = loop {
            self.disk.check_root()?;
            let has_listed = Box::pin(self.observe()).await?;
            let scanned = scan::scan(&self.disk, &mut self.state.tree, options.includes_ignored)?;
            self.disk.check_root()?;
            self.is_dirty |= scanned.has_new_stamps;
            if options.includes_ignored {
                // Only reserved names are still ignored, and the caller expects everything.
                let said = |path: &String| format!("skipped {path}: {}", Reason::Reserved.text());
                self.report
                    .warnings
                    .extend(scanned.ignored.iter().map(said));
            }
            self.report.ignored = scanned.ignored;
            if options.is_clone {
                self.forget_missing();
            }
            let plan = self.plan();
            if has_listed || Box::pin(self.has_same_directories(&plan.steps)).await? {
                break plan;
            }
            self.state.listed = 0;
        };
        progress.end();
        self.cost = started.elapsed();
        Ok(plan)
    }

    /// Makes a clone download what the folder lacks, unless it has moved with its directory.
    fn forget_missing(&mut self) {
        let renames = plan::directory_renames(&self.state.tree);
        let renamed = plan::ends(&renames);
        for (path, entry) in &mut self.state.tree {
            if entry.local.is_none() && !upwards(path).any(|it| renamed.contains(it)) {
                entry.base = None;
            }
        }
    }

    /// Plans after renames. A dry run has made them only in the tree.
    async fn compare_again(&mut self, options: &Options) -> Result<Plan> {
        match self.disk.is_dry_run() {
            true => Ok(self.plan()),
            false => self.compare(options).await,
        }
    }

    fn plan(&self) -> Plan {
        let state = &self.state;
        plan::plan(&state.tree, &state.revisions, self.disk.filesystem)
    }

    /// Records what a plan has found, and returns its steps for the direction of the pass.
    fn adopt(&mut self, plan: Plan, options: &Options) -> Result<Vec<Step>> {
        let tree = &mut self.state.tree;
        for path in &plan.agreed {
            if let Some(entry) = tree.get_mut(path) {
                entry.base = entry.local;
                self.is_dirty = true;
            }
        }
        self.report.begin_round(plan.skipped, plan.conflicts);
        let mut steps = plan.steps;
        steps.retain(|step| match (options.direction, step.side) {
            (Direction::Pull, Side::Node) => false,
            // A push changes a local file only to combine it with what it would overwrite.
            (Direction::Push, Side::Folder) => {
                let entry = &tree[&step.path];
                matches!(step.action, Action::Merge(_) | Action::Mode(_))
                    && entry.local != entry.base
            }
            _ => true,
        });
        for side in [Side::Node, Side::Folder] {
            match self.check_deletions(&steps, side) {
                Err(_) if options.allows_mass_deletion => {}
                Err(error) if self.disk.is_dry_run() => {
                    self.report.warnings.insert(error.to_string());
                }
                checked => checked?,
            }
        }
        Ok(steps)
    }

    fn check_deletions(&self, steps: &[Step], side: Side) -> Result<()> {
        let tree = &self.state.tree;
        let removals = steps
            .iter()
            .filter(|it| it.side == side && it.action.removes());
        let deleted = removals
            .map(|step| &tree[&step.path])
            .filter(|it| it.on(side.other()).is_none() && it.on(side) != Some(Item::Directory))
            .count();
        if deleted == 0 {
            return Ok(());
        }
        let all = tree.values().filter_map(|it| it.base?.etag()).count();
        let [half_min, any] = DELETIONS_MANY;
        if deleted < all.min(any) && (deleted < half_min || deleted * 2 <= all) {
            return Ok(());
        }
        Err(Error::conflict(match side {
            Side::Node => format!(
                "stopped before deleting {deleted} of {all} files on the node; add \
                 --allow-mass-deletion if you mean that, or get them back with `nexus folder clone` \
                 into the same folder"
            ),
            Side::Folder => format!(
                "stopped before deleting {deleted} of {all} files in the folder, because the node no \
                 longer has them; add --allow-mass-deletion to move them to the trash"
            ),
        }))
    }

    /// Reports steps without applying them.
    async fn pretend(&mut self, steps: Vec<Step>) -> Result<()> {
        for step in steps {
            if matches!(step.action, Action::Merge(_)) && self.merged(&step.path).await?.is_none() {
                self.report.unmerged(&step.path);
            } else {
                self.report.change(&step, &self.state.tree[&step.path]);
            }
        }
        Ok(())
    }

    fn save(&mut self) -> Result<()> {
        if self.is_dirty {
            self.disk.save(&self.state)?;
            self.is_dirty = false;
        }
        Ok(())
    }
}

/// Returns the id of the proposal that the client's key writes to, if it is a proposing key.
pub(crate) async fn proposal_of(client: &Client) -> Result<Option<String>> {
    if client.whoami().await?.rights != nexus_client::Rights::ReadOnly {
        return Ok(None);
    }
    match client.call(nexus_api::GetOwnProposal::default()).await {
        Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::Unsupported) => {
            Ok(None)
        }
        found => found.map(|proposal| Some(proposal.id)),
    }
}

/// Returns whether an error means that no other request would succeed either.
fn is_fatal(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Unauthenticated)
        && error.fact(disk::LOCAL_PATH).is_none()
        || error.outcome() == nexus_client::Outcome::Unknown
}

/// Splits items into runs of a limited number and total size. A larger item is alone.
fn batches<T>(
    items: Vec<T>,
    (count_max, bytes_max): (usize, u64),
    size: impl Fn(&T) -> u64,
) -> Vec<Vec<T>> {
    let (mut all, mut bytes) = (Vec::<Vec<T>>::new(), 0_u64);
    for item in items {
        let own = size(&item);
        bytes = bytes.saturating_add(own);
        match all.last_mut() {
            Some(last) if last.len() < count_max && bytes <= bytes_max => last.push(item),
            _ => {
                all.push(vec![item]);
                bytes = own;
            }
        }
    }
    all
}
