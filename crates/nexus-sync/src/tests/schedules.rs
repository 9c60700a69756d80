//! Seeded schedules of three to five sites with skewed clocks, whose messages are delayed, reordered,
//! doubled, cut short and lost. Sites crash at any commit, trim their logs early, and lose their disks.
//! Comparisons skip files that are damaged for a while.
//!
//! Every write adds a line that is unique. The checks follow those lines, and know nothing of the rules.
//! In every second schedule, users also rename files and directories, save as editors do, and append. A line
//! may then be at any path, because changes follow renames. They also write to files that they keep open.
//! In every third schedule they commit to a repository, which must never mix the files of two commits.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use nexus_kernel::{Error, Kind, Result};
use nexus_tree::path::is_within;
use parking_lot::Mutex;

use super::Random;
use super::disk::Disk;
use crate::engine::{Comparison, Cursor, Engine};
use crate::messages::Response;
use crate::records::{DIRECTORY, FILE, Update, Value, ancestors};
use crate::rules::{BROKEN, Rule};
use crate::store::Observed;
use crate::zone::GONE;

mod changes;
mod repository;

const STEPS: usize = 60;
const HOUR: i64 = 3_600_000_000_000;

/// A path with a whole content, or with one line.
type Fact = (String, Bytes);

struct Site {
    disk: Arc<Mutex<Disk>>,
    engine: Engine,
    backup: Disk,
    cursors: [Cursor; 5],
    comparison: Option<(usize, Comparison)>,
    /// The contents that were deleted here since the disk was last lost.
    deleted: Vec<Fact>,
}

struct World {
    random: Random,
    sites: Vec<Site>,
    /// The responses on their way, each with its sender and its receiver.
    network: Vec<(usize, usize, Response)>,
    /// The acknowledged lines that no user has knowingly removed.
    owed: BTreeSet<Fact>,
    /// The lines that were written below a restriction. No restriction is ever lifted.
    secret: BTreeSet<Fact>,
    /// The paths at which a user has confirmed a content or moved something to or from, which may beat a delete.
    renewed: BTreeSet<String>,
    has_renames: bool,
    has_repository: bool,
    serial: usize,
    merges: usize,
    comparisons: usize,
}

fn now<T>(work: impl Future<Output = T>) -> T {
    work.now_or_never().expect("the simulated disk never waits")
}

fn file(kind: u32, content: &str) -> Observed {
    let value = Value {
        kind,
        etag: content.to_owned().into(),
        size: content.len() as u64,
        ..Value::default()
    };
    Observed {
        value,
        ..Observed::default()
    }
}

fn lines(path: &str, content: &Bytes) -> Vec<Fact> {
    let unique = content
        .split(|byte| *byte == b'\n')
        .filter(|line| line.len() > 1);
    unique
        .map(|line| (path.to_owned(), content.slice_ref(line)))
        .collect()
}

/// Returns the contents that a user finds at a path: the file, and the conflicts that can be read.
fn visible(disk: &Disk, path: &str) -> Vec<Bytes> {
    let losers = disk
        .rows
        .get(path)
        .map(|it| it.1.losers())
        .unwrap_or_default();
    let sources = losers.into_iter().flat_map(|it| it.sources(path, 0));
    let losers = sources.filter(|it| disk.has(&it.0)).map(|it| it.0.etag);
    let shown = disk.get(path).map(|it| it.value.etag.clone());
    shown.into_iter().chain(losers).collect()
}

fn is_restricted(disk: &Disk, path: &str) -> bool {
    ancestors(path).iter().any(|it| {
        disk.get(it)
            .is_some_and(|it| it.roles.iter().any(|it| it == "stop"))
    })
}

fn violated(what: &str, detail: impl std::fmt::Debug) -> Result<()> {
    Err(Error::corrupt(format!("{what}: {detail:?}")))
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            random: Random(seed),
            sites: Vec::new(),
            network: Vec::new(),
            owed: BTreeSet::new(),
            secret: BTreeSet::new(),
            renewed: BTreeSet::new(),
            has_renames: seed % 2 == 1,
            has_repository: (seed / 3).is_multiple_of(3),
            serial: 0,
            merges: 0,
            comparisons: 0,
        };
        for _ in 0..3 + seed % 3 {
            let site = world.new_site(!seed.is_multiple_of(4));
            world.sites.push(site);
        }
        world
    }

    fn new_site(&mut self, has_files: bool) -> Site {
        let mut disk = Disk::default();
        (disk.revision, disk.now) = (1, HOUR * (1 + self.random.below(8) as i64));
        disk.set("/", Some(file(DIRECTORY, "")));
        if has_files {
            disk.set("/a", Some(file(FILE, "x\n-\ny\n=\nz\n")));
            disk.set("/d", Some(file(DIRECTORY, "")));
        }
        let disk = Arc::new(Mutex::new(disk));
        let mut engine = now(Engine::open(
            disk.clone(),
            self.random.below(usize::MAX) as u64,
        ))
        .unwrap();
        now(engine.import()).unwrap();
        now(engine.start_units()).unwrap();
        let backup = disk.lock().clone();
        Site {
            disk,
            engine,
            backup,
            cursors: Default::default(),
            comparison: None,
            deleted: Vec::new(),
        }
    }

    fn restart(&mut self, at: usize) {
        let site = &mut self.sites[at];
        site.disk.lock().fuse = None;
        site.disk.lock().handle = None;
        site.engine = now(Engine::open(
            site.disk.clone(),
            self.random.below(usize::MAX) as u64,
        ))
        .unwrap();
        (site.cursors, site.comparison) = Default::default();
    }

    /// Replaces a disk with an empty one or with a backup. The lines that only it had at some path are
    /// forgiven, because an unfinished comparison may have brought only the old half of their rename.
    fn lose_disk(&mut self, at: usize) {
        let all_lines = |site: &Site| {
            let versions = site.disk.lock().versions();
            Vec::from_iter(versions.iter().flat_map(|it| lines(&it.0, &it.1)))
        };
        let lost = all_lines(&self.sites[at]);
        match self.random.below(2) {
            0 => self.sites[at] = self.new_site(false),
            _ => *self.sites[at].disk.lock() = self.sites[at].backup.clone(),
        }
        self.restart(at);
        self.sites[at].deleted.clear();
        self.network
            .retain(|(from, to, _)| *from != at && *to != at);
        let left: BTreeSet<Fact> = self.sites.iter().flat_map(all_lines).collect();
        for (path, line) in lost.iter().filter(|it| !left.contains(it)) {
            self.forgive(path, line);
        }
    }

    /// Returns the lines of a content as they are owed.
    fn facts(&self, path: &str, content: &Bytes) -> Vec<Fact> {
        let may_move = self.has_renames || self.has_repository;
        lines(if may_move { "" } else { path }, content)
    }

    /// Lets conflicts follow the renames so far, because a user who removes a file knowingly removes them.
    fn show_conflicts(&mut self, at: usize) -> Result<()> {
        let site = &mut self.sites[at];
        let has_conflicts = |disk: &Disk| disk.rows.values().any(|it| !it.1.losers().is_empty());
        if (self.has_renames || self.has_repository) && has_conflicts(&site.disk.lock()) {
            now(site.engine.scan())?;
        }
        Ok(())
    }

    fn dismiss(&mut self, at: usize) -> Result<()> {
        now(self.sites[at].engine.scan())?;
        let path = self.random.path();
        let Some(loser) = visible(&self.sites[at].disk.lock(), path).get(1).cloned() else {
            return Ok(());
        };
        self.forgive(path, &loser);
        self.renewed.insert(path.to_owned());
        now(self.sites[at].engine.dismiss(path, &loser))
    }

    fn ask(&mut self, from: usize, to: usize) -> Result<Response> {
        let (vector, site) = (
            self.sites[to].engine.state.vector.clone(),
            &mut self.sites[from],
        );
        now(site.engine.scan())?;
        now(site.engine.offer(&vector, &mut site.cursors[to]))
    }

    fn deliver(&mut self, from: usize, to: usize, page: &Response) -> Result<()> {
        self.sites[to].comparison = page.horizon.as_ref().map(|_| (from, Comparison::default()));
        match self.apply(from, to, &page.updates) {
            Err(error) if error.fact(GONE).is_some() && self.has_renames => {
                self.sites[to].comparison = Some((from, Comparison::default()));
                Ok(())
            }
            applied => applied,
        }
    }

    fn apply(&mut self, from: usize, to: usize, mut updates: &[Update]) -> Result<()> {
        let wants = now(self.sites[to].engine.wanted(updates))?;
        if let Some(want) = wants
            .iter()
            .find(|it| !it.is_here() && !self.sites[from].disk.lock().has(&it.remote))
        {
            return violated("a content cannot be sent", &want.remote);
        }
        self.sites[to].disk.lock().staged = wants.iter().map(|it| it.remote.etag.clone()).collect();
        let offered = updates.iter().flat_map(|update| {
            let heads = update.heads.iter();
            heads.flat_map(|it| it.sources(&update.path, 0))
        });
        let withheld = offered.filter(|(_, is_there)| !is_there);
        self.sites[to].disk.lock().withheld = withheld.map(|it| it.0.etag).collect();
        while !updates.is_empty() {
            updates = &updates[now(self.sites[to].engine.apply(updates))?..];
            self.check_site(to, &self.sites[to].deleted)?;
        }
        self.merges += self.sites[to].disk.lock().staged.len() - wants.len();
        Ok(())
    }

    fn compare_one_page(&mut self, to: usize, damaged: Option<&str>) -> Result<()> {
        let (from, mut comparison) = self.sites[to].comparison.take().unwrap();
        let vector = self.sites[to].engine.state.vector.clone();
        now(self.sites[from].engine.scan())?;
        let page = now(self.sites[from]
            .engine
            .rows_after(&vector, &comparison.after))?;
        let mut updates = now(self.sites[to].engine.compare(&mut comparison, page))?;
        let is_damaged = |it: &mut Update| {
            Some(&*it.path) == damaged && it.heads.iter().any(|it| !it.is_directory())
        };
        for update in updates.extract_if(.., is_damaged) {
            comparison.skip(&update);
        }
        self.apply(from, to, &updates)?;
        if comparison.is_done {
            let mut removals = now(self.sites[to].engine.removals(&mut comparison))?;
            // The other site may have lost its disk since it listed a unit.
            let is_gone = |update: &mut Update| {
                let mut sources = update
                    .heads
                    .iter()
                    .flat_map(|it| it.sources(&update.path, 0));
                sources.any(|(it, _)| !self.sites[from].disk.lock().has(&it))
            };
            for update in removals.extract_if(.., is_gone) {
                comparison.skip(&update);
            }
            self.apply(from, to, &removals)?;
            self.comparisons += 1;
            if comparison.skipped > 0 && self.random.below(2) == 0 {
                now(self.sites[to].engine.adopt_unfinished())?;
            }
            return now(self.sites[to].engine.finish(comparison));
        }
        self.sites[to].comparison = Some((from, comparison));
        Ok(())
    }

    fn step(&mut self) -> Result<()> {
        let count = self.sites.len();
        let at = self.random.below(count);
        let other = (at + 1 + self.random.below(count - 1)) % count;
        match self.random.below(100) {
            0..15 if self.has_repository => {
                self.show_conflicts(at).map(|()| self.use_repository(at))?;
            }
            0..30 => self.show_conflicts(at).map(|()| self.change(at))?,
            30..80 if self.sites[at].comparison.is_some() => {
                let damaged = self.random.path();
                self.compare_one_page(at, Some(damaged))?;
            }
            30..34 => self.sites[at].comparison = Some((other, Comparison::default())),
            34..55 => {
                let page = self.ask(other, at)?;
                self.deliver(other, at, &page)?;
            }
            55..68 => {
                let mut page = self.ask(other, at)?;
                page.updates.truncate(1 + self.random.below(6));
                self.network.push((other, at, page));
            }
            68..86 if !self.network.is_empty() => {
                let (from, to, page) = self
                    .network
                    .swap_remove(self.random.below(self.network.len()));
                self.deliver(from, to, &page)?;
                self.network
                    .extend((self.random.below(3) == 0).then_some((from, to, page)));
            }
            86..91 => self.sites[at].disk.lock().fuse = Some(self.random.below(3)),
            91..93 => self.dismiss(at)?,
            93..95 => now(self.sites[at].engine.trim(&[], i64::MAX, false))?,
            95..98 => {
                let site = &mut self.sites[at];
                now(site.engine.scan())?;
                site.backup = site.disk.lock().clone();
            }
            98 => self.lose_disk(at),
            _ => self.restart(at),
        }
        self.check_pairs()
    }

    /// Lets all sites exchange everything, through the first one.
    fn heal(&mut self) -> Result<()> {
        for round in 0..20 {
            for (from, to) in (1..self.sites.len())
                .map(|it| (it, 0))
                .chain((1..self.sites.len()).map(|it| (0, it)))
            {
                match self.ask(from, to) {
                    Ok(page) => self.deliver(from, to, &page)?,
                    Err(_) if round > 0 => now(self.sites[from].engine.adopt_unfinished())?,
                    Err(_) => {}
                }
                while self.sites[to].comparison.is_some() {
                    self.compare_one_page(to, None)?;
                }
            }
            if self.sites.iter().all(|it| {
                it.is_described() && it.engine.state.vector == self.sites[0].engine.state.vector
            }) {
                return Ok(());
            }
        }
        violated("the sites do not come to rest", ())
    }

    fn run(&mut self) -> Result<()> {
        let (loss, sites) = (self.random.below(STEPS), self.sites.len());
        for step in 0..STEPS {
            if step == loss {
                self.lose_disk(step % sites);
            }
            match self.step() {
                Err(error) if error.kind() == Kind::Unavailable => {
                    let crashed: Vec<_> = (0..sites)
                        .filter(|at| self.sites[*at].disk.lock().fuse == Some(0))
                        .collect();
                    crashed.into_iter().for_each(|at| self.restart(at));
                }
                done => done?,
            }
        }
        for site in &mut self.sites {
            (site.disk.lock().fuse, site.comparison) = (None, None);
        }
        self.heal()?;
        self.check_pairs()?;
        self.sites
            .iter()
            .try_for_each(|site| self.check_site(0, &site.deleted))?;
        let disk = self.sites[0].disk.lock();
        let mut there = BTreeSet::new();
        for (path, _) in disk.tree() {
            there.extend(
                visible(&disk, path)
                    .iter()
                    .flat_map(|it| self.facts(path, it)),
            );
        }
        self.owed
            .difference(&there)
            .next()
            .map_or(Ok(()), |it| violated("an acknowledged line is missing", it))
    }

    fn check_site(&self, at: usize, deleted: &[Fact]) -> Result<()> {
        let disk = self.sites[at].disk.lock();
        repository::check(&disk)?;
        for fact in deleted {
            if disk.get(&fact.0).is_some_and(|it| it.value.etag == fact.1)
                && !self.renewed.iter().any(|it| is_within(&fact.0, it))
            {
                return violated("a deleted content has returned", fact);
            }
        }
        for fact in self.secret.iter().filter(|it| !is_restricted(&disk, &it.0)) {
            if visible(&disk, &fact.0)
                .iter()
                .any(|it| lines(&fact.0, it).contains(fact))
            {
                return violated("a secret is exposed", fact);
            }
        }
        Ok(())
    }

    fn check_pairs(&self) -> Result<()> {
        for (at, one) in self.sites.iter().enumerate() {
            let is_twin =
                |it: &&Site| it.engine.state.vector == one.engine.state.vector && it.is_described();
            if let Some(twin) = self.sites[..at]
                .iter()
                .find(is_twin)
                .filter(|_| one.is_described())
                && one.files() != twin.files()
            {
                return violated(
                    "equal vectors have different trees",
                    (one.files(), twin.files()),
                );
            }
        }
        Ok(())
    }
}

impl Site {
    /// Returns whether the vector accounts for the whole tree: no commit or comparison is pending.
    fn is_described(&self) -> bool {
        let state = &self.engine.state;
        self.disk
            .lock()
            .commits
            .last()
            .is_none_or(|it| it.revision <= state.scanned)
            && state.vector.covers_all(&state.horizon)
            && state.renaming.is_none()
    }

    fn files(&self) -> Vec<(String, Value, Vec<String>, Vec<Bytes>)> {
        let disk = self.disk.lock();
        disk.tree()
            .map(|(path, it)| {
                (
                    path.to_owned(),
                    it.value.clone(),
                    it.roles.clone(),
                    visible(&disk, path),
                )
            })
            .collect()
    }
}

#[test]
fn sites_converge_and_lose_nothing() {
    // `cargo xtask wide` runs 20,000 schedules.
    let seeds = if nexus_testkit::widened(1) > 1 {
        nexus_testkit::widened(2_000)
    } else {
        600
    };
    let (mut failures, mut merges, mut comparisons, mut replays) = (Vec::new(), 0, 0, 0);
    for seed in 0..seeds {
        let mut world = World::new(seed);
        failures.extend(
            world
                .run()
                .err()
                .map(|error| format!("seed {seed}: {error}")),
        );
        (merges, comparisons) = (merges + world.merges, comparisons + world.comparisons);
        replays += world
            .sites
            .iter()
            .map(|it| it.disk.lock().replays)
            .sum::<usize>();
    }
    assert!(
        failures.is_empty(),
        "{} failures:\n{}",
        failures.len(),
        failures[..failures.len().min(10)].join("\n")
    );
    assert!(
        merges.min(comparisons).min(replays) as u64 > seeds / 2,
        "only {merges} merges, {comparisons} comparisons and {replays} replayed renames"
    );
}

#[test]
fn each_check_notices_a_broken_rule() {
    // Each search starts at a seed that is known to notice, and tries all others if that one does not.
    for (rule, first, complaint) in [
        (Rule::RankDecides, 0, "equal vectors have different trees"),
        (Rule::SeenStaysDeleted, 76, "a deleted content has returned"),
        (Rule::EditBeatsDelete, 10, "an acknowledged line is missing"),
        (Rule::RestrictionComesFirst, 530, "a secret is exposed"),
    ] {
        BROKEN.set(Some(rule));
        // A broken rule may also trip an assertion of the disk.
        let mut failures = (first..1_000).chain(0..first).filter_map(|seed| {
            std::panic::catch_unwind(|| World::new(seed).run())
                .ok()?
                .err()
        });
        assert!(
            failures.any(|it| it.message().starts_with(complaint)),
            "{rule:?} went unnoticed"
        );
    }
    BROKEN.set(None);
}
