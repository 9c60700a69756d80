//! Limits the memory and the processes of a sandbox: with cgroups where this user may create them, and
//! otherwise with resource limits.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};

use super::layout::ResourceLimits;
use crate::controls::Limits;

const ROOT: &str = "/sys/fs/cgroup";
const PREFIX: &str = "nexus-run-";
/// The processes are in a child of the group that has the limit. A command that mounts its own group
/// in a namespace of its own therefore cannot raise the limit.
const LEAF: &str = "commands";
/// The launcher, process 1 and its two threads, which do not count against the user's limit. A network
/// adds a third.
const OWN_TASKS: u64 = 4;

/// The groups that were created for a sandbox. Dropping this removes them.
#[derive(Default)]
pub(crate) struct Cgroups(Vec<PathBuf>);

impl Cgroups {
    /// Creates groups for the limits, and returns the limits that no group enforces.
    pub(crate) fn create(limits: &Limits, has_network: bool) -> Result<(Self, ResourceLimits)> {
        let (mut groups, processes) = (
            Self::default(),
            limits
                .processes
                .map(|most| most.saturating_add(OWN_TASKS + u64::from(has_network))),
        );
        let rest = ResourceLimits {
            memory: limits
                .memory
                .filter(|most| groups.limit("memory", *most).is_err()),
            processes: processes.filter(|most| groups.limit("pids", *most).is_err()),
        };
        if rest.processes.is_some() && rustix::process::geteuid().is_root() {
            return Err(Error::unavailable(
                "the limit of processes cannot be enforced: root needs a cgroup for it, and none can be \
                 created here; start the run as another user",
            ));
        }
        Ok((groups, rest))
    }

    fn limit(&mut self, controller: &str, most: u64) -> io::Result<()> {
        let (parent, is_unified) = parent_for(controller)?;
        remove_leftovers(&parent);
        let group = parent.join(format!("{PREFIX}{}", std::process::id()));
        if !self.0.contains(&group) {
            fs::create_dir_all(group.join(LEAF))?;
            self.0.push(group.clone());
        }
        let (limit, swap) = match (controller, is_unified) {
            ("memory", true) => ("memory.max", Some(("memory.swap.max", 0))),
            ("memory", false) => (
                "memory.limit_in_bytes",
                Some(("memory.memsw.limit_in_bytes", most)),
            ),
            _ => ("pids.max", None),
        };
        fs::write(group.join(limit), most.to_string())?;
        // These files exist only if the kernel accounts for swap.
        swap.map(|(file, most)| fs::write(group.join(file), most.to_string()));
        Ok(())
    }

    pub(super) fn add(&self, process: u32) -> io::Result<()> {
        self.0.iter().try_for_each(|group| {
            fs::write(group.join(LEAF).join("cgroup.procs"), process.to_string())
        })
    }

    /// Returns a sentence for each limit that was reached.
    pub(crate) fn reached(&self) -> Vec<&'static str> {
        let has_counted = |files: &[&str], event: &str| {
            let groups = self
                .0
                .iter()
                .flat_map(|group| [group.clone(), group.join(LEAF)]);
            let texts = groups.flat_map(|group| {
                files
                    .iter()
                    .map(move |file| fs::read_to_string(group.join(file)))
            });
            texts.flatten().any(|text| {
                text.lines()
                    .any(|line| line.strip_prefix(event).is_some_and(|count| count != "0"))
            })
        };
        let limits = [
            (
                has_counted(&["memory.events", "memory.oom_control"], "oom_kill "),
                "a process was killed because the run reached its limit of memory",
            ),
            (
                has_counted(&["pids.events"], "max "),
                "the run reached its limit of processes",
            ),
        ];
        limits
            .into_iter()
            .filter_map(|(is_reached, text)| is_reached.then_some(text))
            .collect()
    }
}

impl Drop for Cgroups {
    fn drop(&mut self) {
        self.0.iter().for_each(|group| remove(group));
    }
}

/// A group that still has a process cannot be removed, and is left for a later run to remove.
fn remove(group: &Path) {
    let _ = fs::remove_dir(group.join(LEAF)).and_then(|()| fs::remove_dir(group));
}

fn remove_leftovers(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let maker = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        if maker.is_some_and(|maker| !Path::new("/proc").join(maker).exists()) {
            remove(&entry.path());
        }
    }
}

/// Returns the group below which a controller can be used, and whether it is of version 2 (`cgroups(7)`).
fn parent_for(controller: &str) -> io::Result<(PathBuf, bool)> {
    let memberships = fs::read_to_string("/proc/self/cgroup")?;
    let own = |controller: &str| {
        let mut lines = memberships
            .lines()
            .filter_map(|line| line.split_once(':')?.1.split_once(":/"));
        lines
            .find(|(controllers, _)| controllers.split(',').any(|it| it == controller))
            .map(|(_, path)| path)
    };
    let is_group = |group: &PathBuf| group.join("cgroup.procs").exists();
    if let Some(path) = own(controller) {
        let group = Some(Path::new(ROOT).join(controller).join(path)).filter(is_group);
        return Ok((group.ok_or(io::ErrorKind::NotFound)?, false));
    }
    // In version 2, a group that has processes cannot pass controllers on, so the new one is usually a sibling.
    let group = Path::new(ROOT).join(own("").ok_or(io::ErrorKind::NotFound)?);
    let passes_on = |group: &&Path| {
        let enabled = fs::read_to_string(group.join("cgroup.subtree_control"));
        enabled.is_ok_and(|enabled| enabled.split_whitespace().any(|it| it == controller))
    };
    // A sibling would be outside the limits of this process's own group.
    let is_limited = |file: &&str| {
        fs::read_to_string(group.join(file)).is_ok_and(|most| !most.starts_with("max"))
    };
    let levels = if ["memory.max", "cpu.max"].iter().any(is_limited) {
        1
    } else {
        2
    };
    let parent = group.ancestors().take(levels).find(passes_on);
    Ok((parent.ok_or(io::ErrorKind::NotFound)?.to_owned(), true))
}
