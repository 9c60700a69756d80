//! [`Confinement`]: where a command in place may write. Landlock enforces that, but it can only allow whole trees, and
//! hides nothing. A rule that needs more is refused.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use landlock::{
    ABI, AccessFs, CompatLevel, Compatible, Ruleset, RulesetAttr, RulesetCreated,
    RulesetCreatedAttr, RulesetError, path_beneath_rules,
};
use nexus_fuse_engine::MountTable;
use nexus_kernel::{Error, Result};

use crate::controls::Controls;
use crate::git::layout::Repository;
use crate::paths::{parent, resolved};
use crate::rules::settings::Settings;
use crate::rules::{self, Access, Rule, hosts};
use crate::run::Run;

const DEVICES: [&str; 8] = [
    "/dev/null",
    "/dev/zero",
    "/dev/full",
    "/dev/random",
    "/dev/urandom",
    "/dev/tty",
    "/dev/ptmx",
    "/dev/pts",
];
const TEMPORARY: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];
const VARIABLES: [&str; 3] = ["TMPDIR", "XDG_CACHE_HOME", "XDG_STATE_HOME"];
const OTHERWISE: &str = "remove it, or leave out --in-place";

pub(crate) struct Confinement {
    /// The Landlock ruleset, or `None` if writes are not confined.
    pub(crate) ruleset: Option<OwnedFd>,
    /// The paths outside the project that the user or git needs to be writable.
    pub(crate) opened: Vec<PathBuf>,
    /// Whether the usual folder for temporary files is read-only, because it holds the baseline.
    pub(crate) lacks_temporary: bool,
    /// What the user has to know about the files outside the project.
    pub(crate) remark: String,
}

/// Refuses a folder that a baseline cannot protect.
pub(crate) fn check_folder(run: &Run) -> Result<()> {
    let (project, places) = (&run.state.project, &run.places);
    let why = if places.home.starts_with(project) {
        "a run in place cannot cover the home folder, or a folder above it; change to the project's folder first"
    } else if places.runs.starts_with(project) || project.starts_with(&places.runs) {
        "the baseline must be stored outside the folder; set XDG_DATA_HOME to another place"
    } else if let Some(mount) = MountTable::read()?.zone_around(project) {
        let why = "a run in place cannot work in a mount or above one, because a drop would not restore the roles of \
             directories; use `nexus run --on`, or unmount it";
        return Err(Error::invalid(why).with("mount", mount.display()));
    } else {
        return Ok(());
    };
    Err(Error::invalid(why).with("folder", project.display()))
}

/// Refuses the network rules, secrets and limits that need a sandbox.
pub(crate) fn check_controls(run: &Run, controls: &Controls) -> Result<()> {
    let (network, secrets) = hosts::network(&run.places, &run.state.project, controls)?;
    let (limits, settings) = (
        controls.limits,
        "from a flag or from [network] in a run.toml",
    );
    let what = match () {
        () if !secrets.is_empty() => format!("a secret, {settings}"),
        () if network.restrict() => format!("a rule for hosts, {settings}"),
        () if !controls.published.is_empty() => "--publish".to_owned(),
        () if limits.memory.is_some() => "--max-memory".to_owned(),
        () if limits.processes.is_some() => "--max-processes".to_owned(),
        () if limits.staged.is_some() => "--max-staged".to_owned(),
        () => return Ok(()),
    };
    Err(Error::unsupported(format!(
        "a run in place cannot enforce {what}; {OTHERWISE}"
    )))
}

fn unenforceable(rule: &Rule, why: &str) -> Error {
    let message = format!("a run in place cannot enforce this rule, because {why}; {OTHERWISE}");
    Error::unsupported(message).with("rule", format!("{} {}", rule.access, rule.path.display()))
}

/// Returns the `allow` and the `read-only` rules that the user or the project has given, and refuses all others.
fn enforceable(run: &Run, of_run: &[Rule]) -> Result<[Vec<Rule>; 2]> {
    let (mut allowed, mut read_only) = (Vec::new(), Vec::new());
    for (mut rule, source) in rules::given(&run.places, &run.state.project, of_run)? {
        if rule.path.ends_with("**") {
            rule.path.pop();
        }
        rule.path = resolved(&rule.path);
        let why = match rule.access {
            Access::Ask | Access::Deny | Access::Hidden => "the command reads the real files",
            _ if parent(&rule.path).ends_with("**") => "it is a pattern",
            Access::ReadOnly => {
                read_only.push(rule);
                continue;
            }
            Access::Allow if !rule.path.exists() => "its path does not exist",
            Access::Allow
                if rule.path.parent().is_some() && run.places.runs.starts_with(&rule.path) =>
            {
                "its path contains the baseline"
            }
            Access::Allow => {
                allowed.push(rule);
                continue;
            }
        };
        let error = unenforceable(&rule, why);
        return Err(match source {
            Some(file) => error.with("file", file.display()),
            None => error,
        });
    }
    Ok([allowed, read_only])
}

impl Confinement {
    /// Prepares the confinement of a command, which may also write to `mailbox`.
    pub(crate) fn new(
        run: &Run,
        command: &[OsString],
        of_run: &[Rule],
        mailbox: &Path,
    ) -> Result<Self> {
        let ([allowed, read_only], settings) = (enforceable(run, of_run)?, run.settings()?);
        let mut opened: Vec<PathBuf> = allowed.into_iter().map(|it| it.path).collect();
        let ruleset = match settings.agent_with_sandbox(command) {
            _ if opened.iter().any(|it| it.parent().is_none()) => {
                Err("Landlock is off for `allow /`".to_owned())
            }
            Some(agent) => Err(format!(
                "Landlock is off, as the sandbox of {agent} cannot start under it"
            )),
            None => new_ruleset().map_err(|_| "Landlock (Linux 5.19) is missing".to_owned()),
        };
        let project = &run.state.project;
        opened.extend(repository_outside(project));
        opened.retain(|it| !it.starts_with(project) && it.parent().is_some());
        let ruleset = match (ruleset, read_only.first()) {
            (Ok(ruleset), _) => ruleset,
            (Err(why), Some(rule)) => return Err(unenforceable(rule, &why)),
            (Err(why), None) => {
                return Ok(Self {
                    ruleset: None,
                    opened,
                    lacks_temporary: false,
                    remark: format!(
                        "{why}, so Nexus confines no writes, not even those to the baseline, and a drop \
                         restores nothing outside this folder"
                    ),
                });
            }
        };
        create_side_files(run, settings, command);
        let own = [&run.places.runs, &run.places.config];
        let overlaps_own = |path: &Path| own.iter().any(|it| it.starts_with(path));
        let mut writable = side_files(settings);
        writable.retain(|path| {
            !overlaps_own(path) && !read_only.iter().any(|it| path.starts_with(&it.path))
        });
        let temporary = resolved(&std::env::temp_dir());
        writable.extend(opened.iter().cloned().chain([project.clone()]));
        for rule in &read_only {
            if let Some(above) = writable.iter().find(|it| rule.path.starts_with(it)) {
                let why = format!("{} must be writable as a whole", above.display());
                return Err(unenforceable(rule, &why));
            }
        }
        let lacks_temporary = !writable.iter().any(|it| temporary.starts_with(it));
        writable.push(mailbox.to_owned());
        let mut remark =
            "outside this folder, only temporary files, caches and agents' folders are \
             writable, and a drop does not restore them"
                .to_owned();
        if lacks_temporary {
            remark += "; temporary files must go to $TMPDIR";
        }
        Ok(Self {
            ruleset: Some(allow(ruleset, writable)?),
            opened,
            lacks_temporary,
            remark,
        })
    }
}

/// Fails unless the kernel has the second version of Landlock. The first forbids moving files between directories.
fn new_ruleset() -> Result<RulesetCreated, RulesetError> {
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_write(ABI::V2))?
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::Truncate)?
        .create()
}

/// Allows writes to some paths, to the usual devices, and to the files behind `/dev/stdout` and `/dev/stderr`.
fn allow(ruleset: RulesetCreated, mut paths: Vec<PathBuf>) -> Result<OwnedFd> {
    paths.extend(DEVICES.map(PathBuf::from));
    let streams = ["/proc/self/fd/1", "/proc/self/fd/2"].map(fs::canonicalize);
    paths.extend(streams.into_iter().flatten().filter(|it| !it.is_dir()));
    let failed = || Error::unavailable("could not confine the command with Landlock");
    let added = ruleset.add_rules(path_beneath_rules(paths, AccessFs::from_write(ABI::V3)));
    let added = added.map_err(|error| failed().with("reason", error))?;
    Option::<OwnedFd>::from(added).ok_or_else(failed)
}

/// Returns the repository of a linked worktree or a submodule. It must name the project too, because anybody could
/// have written the `.git` file.
pub(super) fn repository_outside(project: &Path) -> Option<PathBuf> {
    let repository = Repository::at(project).filter(|it| !it.directory.starts_with(project))?;
    let names_project = Repository::at(&repository.directory)?
        .checkouts()
        .iter()
        .any(|it| it.work_tree == project);
    names_project.then_some(repository.directory)
}

/// Returns the temporary folders, the caches and the agents' files.
fn side_files(settings: &Settings) -> Vec<PathBuf> {
    let named = VARIABLES.into_iter().filter_map(std::env::var_os);
    let named = named.map(PathBuf::from).filter(|it| it.is_absolute());
    let all = named.chain(TEMPORARY.map(PathBuf::from));
    let all = all.chain(settings.side_files());
    all.filter_map(|it| it.canonicalize().ok()).collect()
}

/// Creates what the installed agents and tools would create directly in the home folder, which they cannot do under
/// Landlock. A failure shows when they need it.
fn create_side_files(run: &Run, settings: &Settings, command: &[OsString]) {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let started = command
        .first()
        .and_then(|it| settings.agent_of(Path::new(it)));
    let is_installed = |program: &str| {
        started == Some(program)
            || std::env::split_paths(&path).any(|it| it.join(program).is_file())
    };
    let create = |path: &Path, text: Option<&str>| -> io::Result<()> {
        let Some(text) = text else {
            return DirBuilder::new().recursive(true).mode(0o700).create(path);
        };
        let mut options = File::options();
        let mut file = options
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        file.write_all(text.as_bytes())
    };
    for (folder, is_needed) in [
        (".cache", true),
        (".local/state", true),
        (".npm", is_installed("npm")),
    ] {
        if is_needed {
            let _ = create(&run.places.home.join(folder), None);
        }
    }
    for (agent, path, text) in &settings.needed {
        if !path.exists() && is_installed(agent) {
            let _ = create(path, text.as_deref());
        }
    }
}
