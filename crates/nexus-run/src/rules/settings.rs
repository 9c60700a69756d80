//! [`Settings`]: what files mean to the programs that use them, from `known.toml` and the user's rule file.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};

use super::agents::{Agent, Part};
use super::patterns::{LazyGlob, Patterns, is_literal};
use super::sources::{Table, USER_FILE, parse, read_text, tables};
use crate::paths::{Places, parent, resolved};

/// Agents are numbered by their place in [`Settings::agents`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Noise,
    Code,
    KeptOnDrop,
    AgentFolder,
    State(Part, usize),
}

#[derive(Default)]
pub(crate) struct Settings {
    /// `None` if the project contains the home folder, whose files then keep their roles.
    project: Option<PathBuf>,
    roles: Patterns<Role>,
    agents: Vec<Agent>,
    /// The patterns of agents' programs, with the agents' names.
    programs: Vec<(LazyGlob, String)>,
    /// The directories above the agents' files.
    parents: HashSet<PathBuf>,
    /// The files with tokens and the folders of such files, each with the name of the agent that it belongs to.
    tokens: Vec<(PathBuf, Option<String>)>,
    pub(crate) locks: Vec<(PathBuf, String)>,
    /// Whether an agent's folder is in the project, as in a repository of dotfiles.
    has_agent_in_project: bool,
    /// The texts that a run shows at paths where no real file exists.
    pub(crate) defaults: Vec<(PathBuf, String)>,
    /// The paths and patterns of noise, and of agents' folders and state.
    side_patterns: Vec<PathBuf>,
    /// The folders, and the files with their texts, that each agent needs in a run in place.
    pub(crate) needed: Vec<(String, PathBuf, Option<String>)>,
}

impl Settings {
    pub(crate) fn load(places: &Places, project: &Path) -> Result<Self> {
        let file = places.config.join(USER_FILE);
        let mut all = tables(&file, "", places, project)?;
        all.insert(
            0,
            parse(Path::new("known.toml"), include_str!("known.toml"))?,
        );
        let mut settings = Self {
            project: (!places.home.starts_with(project)).then(|| project.to_owned()),
            ..Self::default()
        };
        settings
            .add(places, all)
            .map_err(|error| error.with("file", file.display()))?;
        for path in named_by_git(places, project) {
            // A name that is no valid pattern is only a name that git has got wrong.
            let _ = settings.roles.add(&path, Role::Code);
        }
        Ok(settings)
    }

    fn add(&mut self, places: &Places, tables: Vec<Table>) -> Result<()> {
        let whole = |text: &str| {
            places
                .expand(text)
                .map(|path| places.whole(&places.home, &path))
        };
        let (mut agents, mut named) = (BTreeMap::<String, Agent>::new(), Vec::new());
        for mut table in tables {
            named.extend(
                table
                    .keep_on_drop
                    .extract_if(.., |it| !it.starts_with(['~', '/', '$'])),
            );
            for (role, texts) in [
                (Role::Noise, table.noise),
                (Role::Code, table.code),
                (Role::KeptOnDrop, table.keep_on_drop),
            ] {
                for text in texts {
                    if role == Role::Noise {
                        self.side_patterns.push(whole(&text)?);
                    }
                    let is_anywhere = role == Role::Code && text.starts_with("**/");
                    self.roles.add(
                        &if is_anywhere {
                            text.into()
                        } else {
                            whole(&text)?
                        },
                        role,
                    )?;
                }
            }
            for text in table.tokens {
                self.add_tokens(&whole(&text)?, None)?;
            }
            for (name, agent) in table.agent {
                agents.entry(name).or_default().extend(agent);
            }
        }
        if let Some(unknown) = named.iter().find(|name| !agents.contains_key(*name)) {
            let known = Vec::from_iter(agents.into_keys()).join(", ");
            let message = format!(
                "`keep-on-drop` takes paths that start with ~ or /, and these agents: {known}"
            );
            return Err(Error::invalid(message).with("name", unknown.escape_debug()));
        }
        for (name, agent) in agents {
            let agent = Agent { name, ..agent };
            let added = self.add_agent(places, &agent, named.contains(&agent.name));
            added.map_err(|error| error.with("agent", &agent.name))?;
            self.agents.push(agent);
        }
        Ok(())
    }

    fn add_agent(&mut self, places: &Places, agent: &Agent, keeps_any_login: bool) -> Result<()> {
        if agent.programs.is_empty() || agent.folders.is_empty() {
            return Err(Error::invalid(
                "an agent that Nexus does not know needs `programs` and `folders`; add them, or correct its name",
            ));
        }
        let folders = below(places, std::slice::from_ref(&places.home), &agent.folders)?;
        let state = |part| Role::State(part, self.agents.len());
        let kept: &[String] = if keeps_any_login { &agent.logins } else { &[] };
        let lists: [(Role, &[String]); 7] = [
            (Role::AgentFolder, &[String::new()]),
            (Role::Code, &agent.code),
            (Role::KeptOnDrop, kept),
            (state(Part::Login), &agent.logins),
            (state(Part::Conversation), &agent.conversations),
            (state(Part::Cache), &agent.caches),
            (state(Part::Temporary), &agent.temporary),
        ];
        for (role, texts) in lists {
            for path in below(places, &folders, texts)? {
                self.roles.add(&path, role)?;
                self.parents.extend(path.ancestors().map(Path::to_owned));
                if matches!(role, Role::AgentFolder | Role::State(..)) {
                    self.side_patterns.push(path);
                }
            }
        }
        for path in below(
            places,
            &folders,
            &[&agent.logins[..], &agent.tokens].concat(),
        )? {
            self.add_tokens(&path, Some(&agent.name))?;
        }
        self.has_agent_in_project |= folders.iter().any(|it| self.is_in_project(&resolved(it)));
        self.locks.extend(
            below(places, &folders, &agent.locks)?
                .into_iter()
                .map(|it| (it, agent.name.clone())),
        );
        for program in &agent.programs {
            let pattern = format!("**/{}", program.trim_start_matches(['~', '/']));
            self.programs
                .push((LazyGlob::new(&pattern)?, agent.name.clone()));
        }
        for (path, text) in &agent.defaults {
            let paths = below(places, &folders, std::slice::from_ref(path))?;
            self.defaults
                .extend(paths.into_iter().map(|path| (path, text.clone())));
        }
        for (path, text) in &agent.needs {
            for path in below(places, &folders, std::slice::from_ref(path))? {
                self.needed
                    .push((agent.name.clone(), path, Some(text.clone())));
            }
        }
        for folder in folders {
            self.needed.push((agent.name.clone(), folder, None));
        }
        Ok(())
    }

    fn add_tokens(&mut self, path: &Path, agent: Option<&str>) -> Result<()> {
        if !path.file_name().is_some_and(is_literal) {
            let message = "`tokens` and `logins` take no patterns; list each file";
            return Err(Error::invalid(message).with("path", path.display()));
        }
        self.tokens.push((resolved(path), agent.map(str::to_owned)));
        Ok(())
    }

    /// If a file has tokens, returns the agent that they belong to, if any.
    pub(crate) fn owner_of_tokens(&self, path: &Path) -> Option<&Option<String>> {
        let places = [path, parent(path)].map(Path::as_os_str);
        self.tokens
            .iter()
            .find(|(it, _)| places.contains(&it.as_os_str()))
            .map(|(_, agent)| agent)
    }

    pub(crate) fn has_tokens_in(&self, directory: &Path) -> bool {
        self.tokens
            .iter()
            .any(|(it, _)| it == directory || parent(it) == directory)
    }

    pub(crate) fn is_in_project(&self, path: &Path) -> bool {
        self.project
            .as_ref()
            .is_some_and(|top| path.starts_with(top))
    }

    fn has(&self, path: &Path, role: Role) -> bool {
        !self.roles.find(path, |it| it == role).is_empty()
    }

    /// Returns whether a path is a side effect of a program that is no agent.
    pub(crate) fn is_side_effect(&self, path: &Path) -> bool {
        !self.is_in_project(path) && self.has(path, Role::Noise)
    }

    /// Returns whether a conflict in a path is not worth stopping a keep for.
    pub(crate) fn is_noise(&self, path: &Path) -> bool {
        self.is_side_effect(path) || self.is_in_agent_folder(path) || self.state(path).is_some()
    }

    pub(crate) fn is_in_agent_folder(&self, path: &Path) -> bool {
        !self.is_in_project(path) && self.has(path, Role::AgentFolder)
    }

    /// Returns whether an agent would create a directory for its own files.
    pub(crate) fn is_directory_of_agent(&self, path: &Path) -> bool {
        !self.is_in_project(path) && self.parents.contains(path) || self.is_in_agent_folder(path)
    }

    /// Returns whether a file's name says that its program only appends to it.
    pub(crate) fn is_history(path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        ["history", "histfile", ".jsonl"]
            .iter()
            .any(|ending| name.ends_with(ending))
    }

    /// An agent's settings and hooks are never kept by a drop, because they can run programs.
    pub(crate) fn keeps_on_drop(&self, path: &Path) -> bool {
        let is_of_agent = || {
            self.is_in_agent_folder(path)
                || self
                    .code(path)
                    .is_some_and(|top| self.parents.contains(top))
        };
        self.has(path, Role::KeptOnDrop)
            && (matches!(self.state(path), Some((Part::Login, _))) || !is_of_agent())
    }

    /// Returns the file or directory of code that a path is or lies in.
    pub(crate) fn code<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        self.roles
            .find(path, |it| it == Role::Code)
            .first()
            .map(|(top, _)| *top)
    }

    /// Returns whether programs look for files at fixed paths below a directory.
    pub(crate) fn has_roles_below(&self, directory: &Path) -> bool {
        self.roles.lead_through(directory)
    }

    /// Returns the part of an agent's state that a path belongs to.
    pub(crate) fn state(&self, path: &Path) -> Option<(Part, &Agent)> {
        if self.is_in_project(path) && !self.has_agent_in_project {
            return None;
        }
        let found = self.roles.find(path, |it| matches!(it, Role::State(..)));
        let parts = found.into_iter().filter_map(|(_, role)| match role {
            Role::State(part, agent) => Some((part, agent)),
            _ => None,
        });
        parts.min().map(|(part, agent)| (part, &self.agents[agent]))
    }

    /// Returns the agent that a file is a program of.
    pub(crate) fn agent_of(&self, program: &Path) -> Option<&str> {
        let text = program.to_string_lossy();
        // Looking for the name first saves compiling the patterns.
        let mut names = self.agents.iter().map(|it| it.name.as_str());
        names.find(|name| text.contains(name) && self.is_program_of(name, program))
    }

    /// Returns the agent that a command starts with a sandbox which cannot start under Landlock.
    pub(crate) fn agent_with_sandbox(&self, command: &[OsString]) -> Option<&str> {
        let name = self.agent_of(Path::new(command.first()?))?;
        let switches = &self
            .agents
            .iter()
            .find(|it| it.name == name)?
            .unsandboxed_by;
        let is_off = command.iter().any(|word| {
            let word = word.to_string_lossy();
            switches.iter().any(|it| word.contains(it.as_str()))
        });
        (!switches.is_empty() && !is_off).then_some(name)
    }

    /// Returns the paths of noise, and of agents' folders and state. A pattern stands for what matches it now.
    pub(crate) fn side_files(&self) -> Vec<PathBuf> {
        let (mut paths, mut to_list) = (Vec::new(), BTreeSet::new());
        for pattern in &self.side_patterns {
            let literal: PathBuf = pattern.iter().take_while(|it| is_literal(it)).collect();
            if literal == *pattern {
                paths.push(literal);
            } else {
                to_list.insert(literal);
            }
        }
        to_list.retain(|directory| !paths.iter().any(|it| directory.starts_with(it)));
        for directory in to_list {
            let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
            paths.extend(entries.map(|it| it.path()).filter(|it| self.is_noise(it)));
        }
        paths
    }

    pub(crate) fn is_program_of(&self, agent: &str, program: &Path) -> bool {
        self.programs
            .iter()
            .any(|(pattern, name)| name == agent && pattern.is_match(program))
    }
}

/// Returns each of the paths in each of the folders. A path that starts with an unset variable is left out.
fn below(places: &Places, folders: &[PathBuf], texts: &[String]) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for text in texts {
        let path = match places.expand(text) {
            Err(_) if text.starts_with('$') => continue,
            path => path?,
        };
        paths.extend(folders.iter().map(|folder| places.whole(folder, &path)));
    }
    paths.dedup();
    Ok(paths)
}

/// Returns the hooks and further configuration files that git's real configuration names.
fn named_by_git(places: &Places, project: &Path) -> Vec<PathBuf> {
    let hooks = std::fs::read_dir(project.join(".git/hooks"))
        .into_iter()
        .flatten()
        .flatten();
    let mut paths: Vec<_> = hooks
        .filter(|it| it.file_type().is_ok_and(|it| it.is_symlink()))
        .map(|it| it.path())
        .collect();
    for file in [
        places.home.join(".gitconfig"),
        places.home.join(".config/git/config"),
        project.join(".git/config"),
    ] {
        let text = read_text(&file).ok().flatten().unwrap_or_default();
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let base = match key.trim().to_lowercase().as_str() {
                "hookspath" => project,
                "path" | "templatedir" => parent(&file),
                _ => continue,
            };
            paths.push(places.whole(base, Path::new(value.trim().trim_matches('"'))));
        }
    }
    paths.retain(|path| !project.starts_with(path));
    paths
}
