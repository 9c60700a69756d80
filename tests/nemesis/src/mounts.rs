//! Checks close-to-open consistency between several mounts of one zone, while their leases are
//! recalled and one of them is paused or killed.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::{Cluster, Setup};
use crate::enclosure::FOLDER;
use crate::network;
use crate::shell::{self, concurrently, patiently, pause};

const MOUNTS: usize = 3;
/// How often each mount increments the counter in a round.
const UPDATES: usize = 20;
/// The second that a change may wait for a mount, and time for the change itself on a busy machine.
const CHANGE_WITHIN: Duration = Duration::from_secs(3);
/// A change takes at least this long if it recalls a lease of the paused mount.
const RECALL_TAKES: Duration = Duration::from_secs(1);
const LOCK_WITHIN: Duration = Duration::from_secs(60);
/// How long a key gets no lease after its mount has made another client wait.
const BAN_MILLISECONDS: u64 = 10_000;

/// Each name, with its content before and after the change that has the same index.
const NAMES: [(&str, Option<&str>, Option<&str>); 5] = [
    ("created", None, Some("new")),
    ("rewritten", Some("old"), Some("longer")),
    ("replaced", Some("old"), Some("next")),
    ("removed", Some("old"), None),
    ("above/below/file", Some("old"), None),
];

#[derive(clap::Args)]
pub(crate) struct Options {
    /// How long the mounts work. Each kind of change meets each fault at least once.
    #[arg(long, default_value_t = 5.0)]
    minutes: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    Kill,
    Pause,
}

const FAULTS: [Fault; 3] = [Fault::None, Fault::Kill, Fault::Pause];

struct Mount {
    root: PathBuf,
    process: Child,
}

impl Mount {
    /// Mounts the zone through one of the nodes, until this program ends.
    fn start(cluster: &Cluster, number: usize) -> Result<Self> {
        let root = PathBuf::from(format!("{FOLDER}/mount{number}"));
        let node = cluster.first() + number % cluster.nodes().count();
        fs::create_dir_all(&root)?;
        let log = root.with_extension("log");
        let log = File::options().create(true).append(true).open(log)?;
        let process = Command::new(cluster.client_program())
            .arg("mount")
            .arg(&root)
            .env_clear()
            .env("HOME", FOLDER)
            .env("NEXUS_URL", format!("http://{}", network::door(node)))
            .env("NEXUS_API_KEY", cluster.key())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .context("`nexus` must be in the same folder as the node")?;
        patiently(|| {
            let is_mounted = fs::metadata(&root)?.dev() != fs::metadata(FOLDER)?.dev();
            ensure!(is_mounted, "mount {number} did not appear");
            Ok(())
        })?;
        Ok(Self { root, process })
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.process), signal)?)
    }
}

pub(crate) fn run(setup: Setup, nodes: usize, options: &Options) -> Result<bool> {
    let cluster = Cluster::found(setup, 1..=nodes)?;
    let mounts = (0..MOUNTS).map(|number| Mount::start(&cluster, number));
    let mut mounts = mounts.collect::<Result<Vec<_>>>()?;
    let (begin, mut round, mut recalls) = (Instant::now(), 0, 0_usize);
    while round < NAMES.len() * FAULTS.len()
        || begin.elapsed().as_secs_f64() < options.minutes * 60.0
    {
        let fault = FAULTS[round % FAULTS.len()];
        let victim = round / FAULTS.len() % MOUNTS;
        let checked =
            check_change(&cluster, &mut mounts, round, (fault, victim)).and_then(|waited| {
                recalls += usize::from(fault == Fault::Pause && waited >= RECALL_TAKES);
                check_counter(&mounts, round, (fault, victim))
            });
        if let Err(error) = checked {
            println!("Round {round} failed, with the fault {fault:?} at mount {victim}: {error:#}");
            return Ok(false);
        }
        if fault == Fault::Pause {
            pause(BAN_MILLISECONDS);
        }
        round += 1;
    }
    ensure!(
        recalls > 0,
        "no paused mount had a lease, so the rounds have not tested recalls"
    );
    println!(
        "In {round} rounds, every open saw the last change, and none of {} updates was lost. \
         A paused mount lost its leases in {recalls} of them.",
        round * MOUNTS * UPDATES
    );
    Ok(true)
}

/// Changes a name that all mounts have cached, and reads it through each of them at once.
/// Returns how long the change took.
fn check_change(
    cluster: &Cluster,
    mounts: &mut [Mount],
    round: usize,
    (fault, victim): (Fault, usize),
) -> Result<Duration> {
    let (top, kind) = (format!("names{round}"), round % NAMES.len());
    let (name, before, after) = NAMES[kind];
    let here = mounts[(victim + 1) % MOUNTS].root.join(&top);
    fs::create_dir_all(here.join("above/below"))?;
    fs::write(here.join("next"), "next")?;
    if let Some(before) = before {
        fs::write(here.join(name), before)?;
    }
    let path = Path::new(&top).join(name);
    // Repeated lookups make the mounts take leases.
    (0..4).try_for_each(|_| check_all(mounts, &path, before))?;
    match fault {
        Fault::None => {}
        Fault::Kill => mounts[victim].signal(Signal::KILL)?,
        Fault::Pause => mounts[victim].signal(Signal::STOP)?,
    }
    let begin = Instant::now();
    match (kind, after) {
        (0 | 1, Some(text)) if round.is_multiple_of(2) => {
            let file = format!("{top}/{name}");
            cluster
                .api()
                .write(cluster.first(), &file, text.as_bytes())?;
        }
        (0 | 1, Some(text)) => fs::write(here.join(name), text)?,
        (2, _) => fs::rename(here.join("next"), here.join(name))?,
        (3, _) => fs::remove_file(here.join(name))?,
        _ => fs::rename(here.join("above"), here.join("moved"))?,
    }
    let waited = begin.elapsed();
    match fault {
        Fault::None => {}
        Fault::Kill => {
            mounts[victim].process.wait()?;
            shell::run(&format!("umount -l {}", mounts[victim].root.display()))?;
            mounts[victim] = Mount::start(cluster, victim)?;
        }
        Fault::Pause => mounts[victim].signal(Signal::CONT)?,
    }
    check_all(mounts, &path, after)?;
    ensure!(waited < CHANGE_WITHIN, "changing {name} took {waited:?}");
    Ok(waited)
}

fn check_all(mounts: &[Mount], path: &Path, expected: Option<&str>) -> Result<()> {
    for path in mounts.iter().map(|mount| mount.root.join(path)) {
        let found = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => Some(read.with_context(|| format!("could not read {}", path.display()))?),
        };
        ensure!(
            found.as_deref() == expected,
            "{} has {found:?} instead of {expected:?}",
            path.display()
        );
    }
    Ok(())
}

/// Lets all mounts increment a counter under a lock file. A paused mount may be holding the lock.
fn check_counter(mounts: &[Mount], round: usize, (fault, victim): (Fault, usize)) -> Result<()> {
    let top = PathBuf::from(format!("counter{round}"));
    let path = top.join("count");
    fs::create_dir(mounts[0].root.join(&top))?;
    fs::write(mounts[0].root.join(&path), "0")?;
    (0..4).try_for_each(|_| check_all(mounts, &path, Some("0")))?;
    concurrently(MOUNTS + 1, &|number| {
        if let Some(mount) = mounts.get(number) {
            (0..UPDATES).try_for_each(|_| increment(&mount.root.join(&path)))?;
        } else if fault == Fault::Pause {
            pause(round as u64 * 37 % 300);
            mounts[victim].signal(Signal::STOP)?;
            pause(1500);
            mounts[victim].signal(Signal::CONT)?;
        }
        Ok(0.0)
    })?;
    check_all(mounts, &path, Some(&(MOUNTS * UPDATES).to_string()))
}

/// Updates a file as git does. While it waits, it reads the file, so that the caches hold it.
fn increment(path: &Path) -> Result<()> {
    let (lock, begin) = (path.with_extension("lock"), Instant::now());
    let mut held = loop {
        match File::create_new(&lock) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                ensure!(begin.elapsed() < LOCK_WITHIN, "the lock file stays");
                fs::read(path)?;
                pause(2);
            }
            created => break created?,
        }
    };
    let count: usize = fs::read_to_string(path)?.parse()?;
    held.write_all((count + 1).to_string().as_bytes())?;
    drop(held);
    fs::rename(&lock, path)?;
    pause(10);
    Ok(())
}
