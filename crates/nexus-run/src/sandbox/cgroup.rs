//! Limits the memory and the processes of a sandbox: with cgroups where this user may create them, and
//! otherwise with resource limits.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};

use super::layout::ResourceLimits;
use crate::controls::Limits;

const ROOT: &str = "/sys/fs/cgroup";
const PREFIX: &str = "nexus-run-";
/// The processes are in a child of the group that has the limit. A command that mounts its own group
/// in a namespace of its own therefore cannot raise the limit.
const LEAF: &str = "commands";
/// The child of a vacated group that has this process.
const SUPERVISOR: &str = "nexus-supervisor";
/// The launcher, process 1 and its two threads, which do not count against the user's limit. A network
/// adds a third.
const OWN_TASKS: u64 = 4;

/// The groups that were created for a sandbox. Dropping this removes them.
#[derive(Default)]
pub(crate) struct Cgroups {
    groups: Vec<PathBuf>,
    /// The group of version 2 that this process has left for a child, so that it can pass controllers on.
    vacated: Option<PathBuf>,
}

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
                 created here; start the run as another user, or with `systemd-run --scope -p Delegate=yes`",
            ));
        }
        Ok((groups, rest))
    }

    fn limit(&mut self, controller: &str, most: u64) -> io::Result<()> {
        let (parent, is_unified) = self.parent_for(controller)?;
        remove_leftovers(&parent);
        // Processes in different PID namespaces can have the same id.
        let namespace = fs::metadata("/proc/self/ns/pid")?.ino();
        let group = parent.join(format!("{PREFIX}{}.{namespace}", std::process::id()));
        if !self.groups.contains(&group) {
            fs::create_dir_all(group.join(LEAF))?;
            self.groups.push(group.clone());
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

    /// Returns the group below which a controller can be used, and whether it is of version 2 (`cgroups(7)`).
    fn parent_for(&mut self, controller: &str) -> io::Result<(PathBuf, bool)> {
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
        let group = Path::new(ROOT).join(own("").ok_or(io::ErrorKind::NotFound)?);
        let group = self.vacated.clone().unwrap_or(group);
        let lists = |file: PathBuf| {
            fs::read_to_string(file)
                .is_ok_and(|all| all.split_whitespace().any(|it| it == controller))
        };
        if lists(group.join("cgroup.subtree_control")) {
            return Ok((group, true));
        }
        // In version 2, a group that has processes cannot pass controllers on. A sibling will do, unless that would
        // be outside a limit of this process's own group.
        let above = crate::paths::parent(&group);
        if self.vacated.is_none()
            && lists(above.join("cgroup.subtree_control"))
            && !has_limits(&group)?
        {
            return Ok((above.to_owned(), true));
        }
        if !lists(group.join("cgroup.controllers")) || !is_alone_in(&group)? {
            return Err(io::ErrorKind::NotFound.into());
        }
        fs::create_dir_all(group.join(SUPERVISOR))?;
        self.vacated = Some(group.clone());
        move_processes(&group, &group.join(SUPERVISOR))?;
        fs::write(
            group.join("cgroup.subtree_control"),
            format!("+{controller}"),
        )?;
        Ok((group, true))
    }

    pub(super) fn add(&self, process: u32) -> io::Result<()> {
        self.groups.iter().try_for_each(|group| {
            fs::write(group.join(LEAF).join("cgroup.procs"), process.to_string())
        })
    }

    /// Returns a sentence for each limit that was reached.
    pub(crate) fn reached(&self) -> Vec<&'static str> {
        let has_counted = |files: &[&str], event: &str| {
            let groups = self
                .groups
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
        self.groups.iter().for_each(|group| remove(group));
        // If this fails, the child is removed together with the service's group.
        let _ = self.vacated.as_ref().map(|own| {
            fs::write(own.join("cgroup.subtree_control"), "-memory -pids")?;
            move_processes(&own.join(SUPERVISOR), own)?;
            fs::remove_dir(own.join(SUPERVISOR))
        });
    }
}

/// A group that still has a process cannot be removed, and is left for a later run to remove.
fn remove(group: &Path) {
    let _ = fs::remove_dir(group.join(LEAF)).and_then(|()| fs::remove_dir(group));
}

fn remove_leftovers(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let maker = name
            .to_str()
            .and_then(|name| name.strip_prefix(PREFIX)?.split('.').next());
        if maker.is_some_and(|maker| !Path::new("/proc").join(maker).exists()) {
            remove(&entry.path());
        }
    }
}

/// Returns whether a group of version 2 limits anything.
fn has_limits(group: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(group)? {
        let file = entry?.path();
        if file.extension().is_some_and(|it| {
            ["max", "high", "cpus", "mems"]
                .iter()
                .any(|limit| it == *limit)
        }) {
            let text = fs::read_to_string(&file)?;
            // `cpu.max` has a period after its limit, and other files name a device before theirs.
            if text
                .lines()
                .any(|line| !line.is_empty() && !line.split(' ').any(|word| word == "max"))
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns whether a group has no processes but this one and its stand-in.
fn is_alone_in(group: &Path) -> io::Result<bool> {
    let parent = |pid: &String| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        status
            .lines()
            .find_map(|line| Some(line.strip_prefix("PPid:")?.trim().to_owned()))
    };
    let is_nexus = |pid: &String| {
        fs::read_link(format!("/proc/{pid}/exe")).ok() == std::env::current_exe().ok()
    };
    let own = std::iter::successors(Some(std::process::id().to_string()), parent);
    let own: Vec<String> = own.take_while(is_nexus).collect();
    Ok(fs::read_to_string(group.join("cgroup.procs"))?
        .lines()
        .all(|pid| own.iter().any(|it| it == pid)))
}

fn move_processes(from: &Path, to: &Path) -> io::Result<()> {
    fs::read_to_string(from.join("cgroup.procs"))?
        .lines()
        .try_for_each(|pid| fs::write(to.join("cgroup.procs"), pid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_limit_binds_a_run_to_its_group() {
        let group = tempfile::tempdir().unwrap();
        for (file, limited, free) in [
            ("pids.max", "60\n", "max\n"),
            ("memory.high", "4096\n", "max\n"),
            ("cpu.max", "50000 100000\n", "max 100000\n"),
            ("io.max", "8:0 rbps=1 wbps=max\n", ""),
            ("cpuset.cpus", "0-1\n", "\n"),
        ] {
            for text in [limited, free] {
                fs::write(group.path().join(file), text).unwrap();
                assert_eq!(has_limits(group.path()).unwrap(), text == limited, "{file}");
            }
        }
    }
}
