//! The parts of the rule files that are not rules for paths: the network, the noise in the home folder,
//! and what outlives a dropped run.

use std::path::{Path, PathBuf};

use globset::{GlobBuilder, GlobMatcher};
use nexus_kernel::{Error, Result};

use super::sources::{NetworkTable, PROJECT_FILE, USER_FILE, tables};
use crate::controls::Controls;
use crate::network::rules::{HostRule, HostRules, NetworkRules, Permission};
use crate::network::secrets::Secret;
use crate::paths::{Places, resolved};

/// The files in the home folder that programs write as a side effect.
const NOISE: [&str; 20] = [
    ".*history",
    ".histfile",
    ".lesshst",
    ".viminfo",
    ".wget-hsts",
    ".zcompdump*",
    ".cache",
    ".npm",
    ".local/state",
    ".local/share/fish",
    ".local/share/zoxide",
    ".local/share/atuin",
    ".local/share/pnpm/store",
    ".cargo/registry",
    ".cargo/git",
    ".cargo/.*-cache*",
    "go/pkg",
    ".gradle/caches",
    ".m2/repository",
    ".claude.json*",
];

/// An agent program: its name, its folder in the home folder, and the files in that folder that hold
/// its login and its conversations. No file that can name a program to run is among them.
type Agent = (&'static str, &'static str, &'static [&'static str]);

const AGENTS: [Agent; 5] = [
    (
        "claude",
        ".claude",
        &[".credentials.json", "history.jsonl", "projects/**/*.jsonl"],
    ),
    (
        "codex",
        ".codex",
        &["auth.json", "history.jsonl", "sessions/**/*.jsonl"],
    ),
    (
        "copilot",
        ".copilot",
        &[
            "command-history-state.json",
            "session-state/**/*.jsonl",
            "history-session-state/*.json",
        ],
    ),
    (
        "gemini",
        ".gemini",
        &[
            "oauth_creds.json",
            "google_accounts.json",
            "tmp/*/logs.json",
            "tmp/*/chats/*.json",
        ],
    ),
    (
        "opencode",
        ".local/share/opencode",
        &["auth.json", "storage/{session,message,part}/**/*.json"],
    ),
];

/// The paths that match a pattern, and everything below them.
struct Paths {
    /// The directory that the pattern starts in, with symbolic links resolved.
    base: PathBuf,
    rest: Option<GlobMatcher>,
}

impl Paths {
    fn new(pattern: &Path) -> Result<Self> {
        let is_plain = |name: &&std::ffi::OsStr| !name.to_string_lossy().contains(['*', '{']);
        let base: PathBuf = pattern.iter().take_while(is_plain).collect();
        let rest = pattern
            .strip_prefix(&base)
            .unwrap_or(pattern)
            .to_string_lossy();
        let glob =
            (!rest.is_empty()).then(|| GlobBuilder::new(&rest).literal_separator(true).build());
        let wrong = |error: globset::Error| {
            Error::invalid(error.kind().to_string()).with("pattern", pattern.display())
        };
        Ok(Self {
            base: resolved(&base),
            rest: glob
                .transpose()
                .map_err(wrong)?
                .map(|glob| glob.compile_matcher()),
        })
    }

    fn has(&self, path: &Path) -> bool {
        path.strip_prefix(&self.base)
            .is_ok_and(|below| match &self.rest {
                Some(glob) => below.ancestors().any(|above| glob.is_match(above)),
                None => true,
            })
    }
}

/// The settings of the user's rule file.
#[derive(Default)]
pub(crate) struct Settings {
    project: PathBuf,
    noise: Vec<Paths>,
    /// What `keep-on-drop` names by the presets of agents, and by paths.
    of_agents: Vec<Paths>,
    of_user: Vec<Paths>,
    agent_folders: Vec<Paths>,
}

impl Settings {
    pub(crate) fn load(places: &Places, project: &Path) -> Result<Self> {
        let (file, home) = (places.config.join(USER_FILE), &places.home);
        let in_home = |name: &str| Paths::new(&home.join(name));
        let typed = |text: &str| Paths::new(&places.whole(home, &places.expand(text)?));
        let folders = || AGENTS.iter().map(|(_, folder, _)| *folder);
        let mut settings = Self {
            // In a project that is the home folder itself, noise is still noise.
            project: Some(project.to_owned())
                .filter(|_| !home.starts_with(project))
                .unwrap_or_default(),
            noise: NOISE
                .into_iter()
                .chain(folders())
                .map(in_home)
                .collect::<Result<_>>()?,
            agent_folders: folders()
                .chain([".claude.json", ".config/opencode"])
                .map(in_home)
                .collect::<Result<_>>()?,
            ..Self::default()
        };
        let mut read = |table: super::sources::Table| {
            for path in &table.noise {
                settings.noise.push(typed(path)?);
            }
            for name in &table.keep_on_drop {
                match AGENTS.iter().find(|(agent, ..)| agent == name) {
                    Some((_, folder, files)) => {
                        for file in *files {
                            settings
                                .of_agents
                                .push(Paths::new(&home.join(folder).join(file))?);
                        }
                    }
                    None if name.starts_with(['~', '/', '$']) => {
                        settings.of_user.push(typed(name)?);
                    }
                    None => return Err(unknown_agent(name)),
                }
            }
            Ok(())
        };
        let loaded = tables(&file, "", places, project)?
            .into_iter()
            .try_for_each(&mut read);
        loaded.map_err(|error: Error| error.with("file", file.display()))?;
        Ok(settings)
    }

    /// Returns whether a conflict in a path is not worth stopping a keep for.
    pub(crate) fn is_noise(&self, path: &Path) -> bool {
        let is_in_project = self.project.has_root() && path.starts_with(&self.project);
        !is_in_project && self.noise.iter().any(|it| it.has(path))
    }

    /// Returns whether a file's name says that its program only appends to it.
    pub(crate) fn is_history(path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        ["history", "histfile", ".jsonl"]
            .iter()
            .any(|ending| name.ends_with(ending))
    }

    pub(crate) fn keeps_on_drop(&self, path: &Path) -> bool {
        let is_in = |all: &[Paths]| all.iter().any(|it| it.has(path));
        is_in(&self.of_agents) || is_in(&self.of_user) && !is_in(&self.agent_folders)
    }
}

fn unknown_agent(name: &str) -> Error {
    let agents = AGENTS.map(|(agent, ..)| agent).join(", ");
    Error::invalid(format!(
        "`keep-on-drop` takes paths that start with ~ or /, and these agents: {agents}"
    ))
    .with("name", name.escape_debug())
}

/// Combines the network rules of the user's file, the project's file and the run.
pub(crate) fn network(
    places: &Places,
    project: &Path,
    run: &Controls,
) -> Result<(NetworkRules, Vec<Secret>)> {
    let (mut of_user, mut of_project, mut secrets) =
        (HostRules::default(), HostRules::default(), Vec::new());
    let (user_file, project_file) = (places.config.join(USER_FILE), project.join(PROJECT_FILE));
    for table in tables(&user_file, "", places, project)?
        .into_iter()
        .filter_map(|it| it.network)
    {
        let mut read = || {
            for secret in table.secrets.iter().flatten() {
                secrets.push(secret.parse()?);
            }
            add(&mut of_user, &table)
        };
        read().map_err(|error| error.with("file", user_file.display()))?;
    }
    for table in tables(&project_file, "", places, project)? {
        let has_secrets = table
            .network
            .as_ref()
            .is_some_and(|it| it.secrets.is_some());
        let added = match has_secrets || !table.noise.is_empty() || !table.keep_on_drop.is_empty() {
            true => Err(Error::invalid(
                "a project's file cannot set `secrets`, `noise` or `keep-on-drop`; put them in your own run.toml",
            )),
            false => table
                .network
                .iter()
                .try_for_each(|network| add(&mut of_project, network)),
        };
        added.map_err(|error| error.with("file", project_file.display()))?;
    }
    let of_secret = |secret: &Secret| HostRule::implied(Permission::Allow, secret.host.clone());
    of_user.rules.splice(..0, secrets.iter().map(of_secret));
    let mut of_run = HostRules {
        mode: run.mode,
        rules: run.hosts.clone(),
        is_complete: run.lists_hosts,
    };
    of_run.rules.splice(..0, run.secrets.iter().map(of_secret));
    secrets.extend(run.secrets.iter().cloned());
    Ok((NetworkRules::new(of_user, of_project, of_run), secrets))
}

fn add(rules: &mut HostRules, table: &NetworkTable) -> Result<()> {
    rules.mode = table.mode.or(rules.mode);
    rules.is_complete |= table.allow.is_some();
    let lists = [
        (Permission::Allow, &table.allow),
        (Permission::Allow, &table.approved),
        (Permission::Ask, &table.ask),
        (Permission::Deny, &table.deny),
    ];
    for (access, hosts) in lists {
        for host in hosts.iter().flatten() {
            rules.rules.extend(HostRule::parse(access, host)?);
        }
    }
    Ok(())
}
