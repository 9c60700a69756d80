//! Loads access rules from the defaults, the user's file, the project's file, and the run's flags
//! and prompt answers. Later sources override earlier ones.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use nexus_fuse_engine::MountTable;
use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use super::agents::Agent;
use super::windows::Windows;
use super::{Access, Pattern, Rule, Rules};
use crate::failure::Context;
use crate::network::rules::{HostRule, NetworkMode, Permission};
use crate::paths::{Places, resolved};

const DEFAULTS: &str = include_str!("defaults.toml");
const DEFAULTS_FILE: &str = "run-defaults.toml";
pub(super) const USER_FILE: &str = "run.toml";
pub(super) const PROJECT_FILE: &str = ".nexus/run.toml";
/// Where a node keeps its data by default, within the folder in which it starts.
const NODE_DATA: &str = "nexus-data";
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A rule file, or one `[[project]]` section of the user's file.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Table {
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    allow: Vec<String>,
    #[serde(
        alias = "read_only",
        alias = "readonly",
        skip_serializing_if = "Vec::is_empty"
    )]
    read_only: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ask: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    deny: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hidden: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) noise: Vec<String>,
    #[serde(alias = "keep_on_drop", skip_serializing_if = "Vec::is_empty")]
    pub(super) keep_on_drop: Vec<String>,
    #[serde(skip_serializing)]
    pub(super) code: Vec<String>,
    #[serde(skip_serializing)]
    pub(super) tokens: Vec<String>,
    #[serde(skip_serializing)]
    pub(super) agent: BTreeMap<String, Agent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) network: Option<NetworkTable>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    project: Vec<Table>,
}

/// The `[network]` section. An empty list is not the same as a missing one: it allows nothing.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct NetworkTable {
    pub(super) mode: Option<NetworkMode>,
    pub(super) allow: Option<Vec<String>>,
    /// Hosts that are allowed without making this a complete list of the allowed ones.
    pub(super) approved: Option<Vec<String>>,
    pub(super) ask: Option<Vec<String>>,
    pub(super) deny: Option<Vec<String>>,
    pub(super) secrets: Option<Vec<String>>,
}

impl Table {
    /// Returns whether the table has any of the keys that `Settings` reads.
    pub(super) fn describes_files(&self) -> bool {
        let lists = [&self.noise, &self.keep_on_drop, &self.code, &self.tokens];
        lists.iter().any(|it| !it.is_empty()) || !self.agent.is_empty()
    }

    /// Returns the rules for paths, with absolute paths.
    fn rules(self, places: &Places, project: &Path) -> Result<Vec<Rule>> {
        let lists = [
            (Access::Allow, self.allow),
            (Access::ReadOnly, self.read_only),
            (Access::Ask, self.ask),
            (Access::Deny, self.deny),
            (Access::Hidden, self.hidden),
        ];
        let mut rules = Vec::new();
        for (access, paths) in lists {
            for path in paths {
                let path = places.whole(project, &places.expand(&path)?);
                rules.push(Rule { access, path });
            }
        }
        Ok(rules)
    }

    /// Returns this table, followed by its sections for a project.
    fn parts(mut self, places: &Places, project: &Path) -> Result<Vec<Self>> {
        let sections = std::mem::take(&mut self.project);
        let mut parts = vec![self];
        for part in sections {
            let path = part.path.as_ref().ok_or_else(|| {
                Error::invalid("a [[project]] section has no `path`; add the project's folder")
            })?;
            if resolved(&places.whole(&places.home, &places.expand(path)?)) == project {
                parts.extend(part.parts(places, project)?);
            }
        }
        Ok(parts)
    }
}

/// Loads the rules for a command in `project`. The rules in `of_run` must have absolute paths.
pub(crate) fn load(places: &Places, project: &Path, of_run: &[Rule]) -> Result<Rules> {
    let mut rules = Rules::new(project);
    // A user without a home folder has `/` as home, which must not become writable.
    if places.home.parent().is_some() && places.home.is_dir() {
        rules.set(places.home.clone(), Access::Allow);
    }
    rules.set(project.to_owned(), Access::Allow);
    let defaults = places.config.join(DEFAULTS_FILE);
    // Write the defaults for the user to edit. If that fails, the built-in copy applies.
    let _ = write_new(&defaults, DEFAULTS);
    let mut of_user = Vec::new();
    for (file, usual) in [(defaults, DEFAULTS), (places.config.join(USER_FILE), "")] {
        for rule in read(&file, usual, places, project)? {
            rules
                .add(&rule)
                .map_err(|error| error.with("file", file.display()))?;
            of_user.push(rule);
        }
    }
    let mounts = MountTable::read()?;
    let windows = Windows::find(&mounts);
    // A flag that reveals `~/.ssh` must not also reveal the keys in Windows home folders.
    let secrets = windows.secrets(places, of_user.iter().chain(of_run));
    let complete = |mut rules: Rules| -> Result<Rules> {
        for secret in &secrets {
            rules.add_implied(secret)?;
        }
        // A node's data folder has everybody's files, without their roles.
        for path in [project, &places.home].map(|it| it.join(NODE_DATA)) {
            if path.join("FORMAT").is_file() {
                for path in [resolved(&path), path] {
                    let access = Access::Hidden;
                    rules.add_implied(&Rule { access, path })?;
                }
            }
        }
        for folder in super::links::writable_elsewhere(places, project) {
            if rules.verdict(&folder, &|_| true).from.parent().is_none() {
                let of_home = rules.patterns.iter().filter(|it| it.base == places.home);
                let copies: Vec<_> = of_home
                    .map(|it| Pattern {
                        base: folder.clone(),
                        ..it.clone()
                    })
                    .collect();
                rules.patterns.extend(copies);
                rules.paths.entry(folder).or_insert(Access::Allow);
            }
        }
        // Always hide the runs, the rule files and any API keys stored beside them.
        for own in [&places.runs, &places.config] {
            // A rule that restricts an API key stays, because it also keeps the key from `nexus mcp`.
            rules
                .paths
                .retain(|path, access| !path.starts_with(own) || access.is_within(Access::Ask));
            for (_, access) in rules.paths.iter_mut().filter(|it| it.0.starts_with(own)) {
                *access = Access::Hidden;
            }
            rules.set(own.clone(), Access::Hidden);
        }
        rules.hide_other_mounts(&mounts);
        rules.ignore_case_on(windows.drives());
        Ok(rules)
    };
    let file = project.join(PROJECT_FILE);
    let of_project = read(&file, "", places, project)?;
    if !of_project.is_empty() {
        let without_project = complete(rules.clone())?;
        for rule in &of_project {
            check_only_restricts(&without_project, rule)
                .and_then(|()| rules.add(rule))
                .map_err(|error| error.with("file", file.display()))?;
        }
    }
    of_run.iter().try_for_each(|rule| rules.add(rule))?;
    complete(rules)
}

/// Returns the rules that the user or the project has written, each with its file, and none of the built-in ones. Of
/// several rules for a path, only the one that applies is returned.
pub(crate) fn given(
    places: &Places,
    project: &Path,
    of_run: &[Rule],
) -> Result<Vec<(Rule, Option<PathBuf>)>> {
    let (defaults, of_project) = (
        places.config.join(DEFAULTS_FILE),
        project.join(PROJECT_FILE),
    );
    let mut all = BTreeMap::<PathBuf, (Rule, Option<PathBuf>)>::new();
    for file in [&defaults, &places.config.join(USER_FILE), &of_project] {
        let mut rules = read(file, "", places, project)?;
        if *file == defaults && !rules.is_empty() {
            let built_in = parse(file, DEFAULTS)?.rules(places, project)?;
            let is_same = |a: &Rule, b: &Rule| a.access == b.access && a.path == b.path;
            rules.retain(|rule| !built_in.iter().any(|it| is_same(it, rule)));
        }
        for rule in rules {
            // A project can only restrict access.
            let earlier = all.get(&rule.path).map(|(it, _)| it.access);
            if *file != of_project || rule.access.is_within(earlier.unwrap_or(Access::ReadOnly)) {
                all.insert(rule.path.clone(), (rule, Some(file.clone())));
            } else if earlier.is_some() || !rule.path.starts_with(project) {
                return Err(only_restricts(rule.access, &rule.path).with("file", file.display()));
            }
        }
    }
    all.extend(
        of_run
            .iter()
            .map(|rule| (rule.path.clone(), (rule.clone(), None))),
    );
    Ok(all.into_values().collect())
}

/// Reads the rules in a file, or those in the text `usual` if the file does not exist.
fn read(file: &Path, usual: &str, places: &Places, project: &Path) -> Result<Vec<Rule>> {
    let parts = tables(file, usual, places, project)?.into_iter();
    let rules: Result<Vec<_>> = parts.map(|part| part.rules(places, project)).collect();
    Ok(rules
        .map_err(|error| error.with("file", file.display()))?
        .concat())
}

/// Reads the parts of a file that apply to a project. `usual` stands in for a missing file.
pub(super) fn tables(
    file: &Path,
    usual: &str,
    places: &Places,
    project: &Path,
) -> Result<Vec<Table>> {
    let table = parse(file, read_text(file)?.as_deref().unwrap_or(usual))?;
    let parts = match table.path {
        Some(_) => Err(Error::invalid(
            "`path` belongs in a [[project]] section; add that line above it",
        )),
        None => table.parts(places, project),
    };
    parts.map_err(|error| error.with("file", file.display()))
}

/// Checks that a project's rule only restricts access. A kept command or an untrusted repository
/// can write the project's file, and must not gain access to the home folder that way.
fn check_only_restricts(rules: &Rules, rule: &Rule) -> Result<()> {
    let mut trial = Rules::new(&rules.project);
    trial.paths.clear();
    trial.add(rule)?;
    match trial
        .paths()
        .find(|(path, access)| !access.is_within(rules.verdict(path, &|_| true).access))
    {
        None => Ok(()),
        Some((path, access)) => Err(only_restricts(access, path)),
    }
}

fn only_restricts(access: Access, path: &Path) -> Error {
    Error::invalid(
        "a project's rules can only restrict access; pass this rule as a flag, or put \
         it in your own run.toml",
    )
    .with("rule", format!("{access} {}", path.display()))
}

/// Saves a prompt's answer in the user's rule file, so that it applies to later runs in the
/// project.
pub(crate) fn remember(places: &Places, project: &Path, rule: &Rule) -> Result<()> {
    let mut part = Table::default();
    match rule.access {
        Access::Allow => part.allow.push(escaped(&rule.path)?),
        _ => part.deny.push(escaped(&rule.path)?),
    }
    add_section(places, project, part)
}

/// Like [`remember`], for an answer about a host.
pub(crate) fn remember_host(places: &Places, project: &Path, rule: &HostRule) -> Result<()> {
    let (mut network, hosts) = (NetworkTable::default(), Some(vec![rule.hosts.to_string()]));
    // One answer must not close the network for the runs that have no rules.
    match rule.access {
        Permission::Allow => network.approved = hosts,
        _ => network.deny = hosts,
    }
    add_section(
        places,
        project,
        Table {
            network: Some(network),
            ..Table::default()
        },
    )
}

/// Adds paths to the list `hidden` of the user's rule file, and preserves the rest of its text. Returns the file.
pub(crate) fn hide(places: &Places, paths: &[PathBuf]) -> Result<PathBuf> {
    let file = resolved(&places.config.join(USER_FILE));
    let mut text = read_text(&file)?.unwrap_or_default();
    for path in paths {
        Rules::new(&places.home).add(&Rule {
            access: Access::Hidden,
            path: path.clone(),
        })?;
        let rule = match path.strip_prefix(&places.home) {
            Ok(rest) => format!("~/{}", escaped(rest)?),
            Err(_) => escaped(path)?,
        };
        if parse(&file, &text)?.hidden.contains(&rule) {
            continue;
        }
        let root = toml::de::DeTable::parse(&text).ok();
        let list = root.and_then(|root| Some(root.get_ref().get("hidden")?.span()));
        let rule = toml::Value::from(rule);
        match list {
            Some(list) => text.insert_str(list.start + 1, &format!("{rule}, ")),
            None => text.insert_str(0, &format!("hidden = [{rule}]\n")),
        }
    }
    let saved = draft(&file, &text).and_then(|draft| fs::rename(draft, &file));
    saved.could_not("save the rule", &file).map(|()| file)
}

fn escaped(path: &Path) -> Result<String> {
    let text = path.to_str().map(nexus_text::escape_path);
    text.ok_or_else(|| io::Error::other("the path is not UTF-8"))
        .could_not("save the answer as a rule", path)
}

fn add_section(places: &Places, project: &Path, mut part: Table) -> Result<()> {
    let file = resolved(&places.config.join(USER_FILE));
    part.path = Some(escaped(project)?);
    let added = toml::to_string(&Table {
        project: vec![part],
        ..Table::default()
    });
    let added = added
        .map_err(io::Error::other)
        .could_not("save the answer as a rule", &file)?;
    let text = format!("{}\n{added}", read_text(&file)?.unwrap_or_default());
    let draft = draft(&file, text.trim_start()).could_not("save the answer as a rule", &file)?;
    fs::rename(draft, &file).could_not("save the answer as a rule", &file)
}

pub(super) fn parse(file: &Path, text: &str) -> Result<Table> {
    toml::from_str(text).map_err(|error| {
        let line = text[..error.span().map_or(0, |span| span.start)]
            .matches('\n')
            .count()
            + 1;
        Error::invalid(format!("the rule file is invalid: {}", error.message()))
            .with("file", file.display())
            .with("line", line)
    })
}

pub(super) fn read_text(file: &Path) -> Result<Option<String>> {
    let mut bytes = Vec::new();
    let opened = crate::files::real::open(&resolved(file));
    match opened.and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        read => read.could_not("read the rules", file)?,
    };
    let wrong = |why| Error::invalid(why).with("file", file.display());
    if bytes.len() as u64 == FILE_BYTES_MAX {
        return Err(wrong(
            "the rule file is too large (1 MiB or more); check that it is the right file",
        ));
    }
    let text = nexus_text::decode(&bytes);
    text.map(Some)
        .ok_or_else(|| wrong("the rule file has an unsupported encoding; save it as UTF-8"))
}

/// Creates the file atomically unless it exists. A truncated list of secrets would be mistaken for
/// the complete list.
fn write_new(file: &Path, text: &str) -> io::Result<()> {
    if file.exists() {
        return Ok(());
    }
    fs::rename(draft(file, text)?, file)
}

fn draft(file: &Path, text: &str) -> io::Result<PathBuf> {
    fs::create_dir_all(crate::paths::parent(file))?;
    let path = file.with_extension(format!("{}.new", crate::clock::now()));
    let mut draft = File::create(&path)?;
    if let Ok(old) = file.metadata() {
        draft.set_permissions(old.permissions())?;
    }
    let written = draft
        .write_all(text.as_bytes())
        .and_then(|()| draft.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(&path)))?;
    Ok(path)
}
