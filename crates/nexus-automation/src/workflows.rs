//! Enables, disables and lists workflows. [`runs`] contains the API operations on executions,
//! [`engine`] schedules executions, and [`runner`] performs their steps. In this crate's
//! identifiers, "run" usually means one execution of a workflow.

use std::sync::Arc;

use futures::TryStreamExt;
use nexus_api::path::{below, join};
use nexus_api::{
    AllowCommands, CommandDirectories, EnableWorkflow, ListWorkflows, Workflow, WorkflowState,
};
use nexus_dispatch::crossing::is_inaccessible;
use nexus_fs::{GlobQuery, Session, is_within, normalize};
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_macros::compile_once;
use tokio_util::task::AbortOnDropHandle;

use crate::context::{ZoneContext, administers};
use crate::mounts::{self, Scope};
use crate::plugins::Plugins;
use crate::tree::{Question, parsed};

mod actions;
mod approvals;
mod approved;
mod arrivals;
mod bodies;
mod borders;
mod catalog;
mod command;
mod condition;
mod definition;
mod deleting;
mod dialect;
mod dry_run;
mod engine;
mod fingerprints;
mod ledger;
mod mcp;
mod names;
mod parameters;
mod plugin;
mod posts;
mod purged;
mod queue;
mod references;
pub(crate) mod run;
mod runner;
mod runs;
mod schedule;
mod shared;
mod sources;
mod step;
mod strict;
mod table;
mod template;
mod trees;
mod triggers;

pub use command::{Ran, Sandbox};
pub use posts::Post;
pub(crate) use run::{causes_of, trace};
pub(crate) use runner::OutwardSteps;
pub use table::execution_cells;

pub(crate) use catalog::EnabledRecord;
use catalog::{Catalog, CommandsAllowed};
use definition::{Definition, FOLDER, is_named, parts_of};
use engine::{EngineCommand, EngineHandle};

const LISTED_MAX: usize = 20_000;

/// The workflows of a zone.
#[derive(nexus_macros::SendSync)]
pub struct Workflows {
    pub(crate) context: Arc<ZoneContext>,
    catalog: Arc<Catalog>,
    engine: Arc<EngineHandle>,
    plugins: Plugins,
    /// The task that deletes executions whose history was removed by retention.
    expiring: parking_lot::Mutex<Option<AbortOnDropHandle<()>>>,
    /// Held while a workflow is being enabled or disabled.
    changing: tokio::sync::Mutex<()>,
}

#[compile_once]
impl Workflows {
    pub(crate) async fn open(context: &Arc<ZoneContext>, plugins: Plugins) -> Result<Self> {
        Ok(Self {
            context: Arc::clone(context),
            catalog: Arc::new(Catalog::open(context).await?),
            engine: Arc::new(EngineHandle::new()),
            plugins,
            expiring: parking_lot::Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn start(&self, sandbox: Option<Arc<dyn Sandbox>>) {
        let (context, catalog) = (Arc::clone(&self.context), Arc::clone(&self.catalog));
        self.engine.start(runner::Runner {
            context,
            catalog,
            sandbox,
            plugins: self.plugins.clone(),
            large_bodies: parking_lot::Mutex::default(),
        });
        let expiring =
            deleting::follow_retention(Arc::clone(&self.context), Arc::downgrade(&self.engine));
        *self.expiring.lock() = Some(AbortOnDropHandle::new(tokio::spawn(expiring)));
    }

    pub(crate) async fn close(&self) {
        let expiring = self.expiring.lock().take();
        if let Some(expiring) = expiring {
            expiring.abort();
            drop(expiring.await);
        }
        self.engine.close().await;
    }

    /// Returns whether the zone must stay open without any requests, because an execution is
    /// unfinished or a workflow is scheduled.
    #[must_use]
    pub fn are_busy(&self) -> bool {
        self.engine.is_busy()
    }

    /// Enables a workflow, which then runs with the caller's permissions. The caller must be
    /// allowed to write the workflow's file.
    pub async fn enable(&self, files: &Session, ask: EnableWorkflow) -> Result<Workflow> {
        let (owner, path) = (
            self.context.owner(files)?,
            self.find(files, &ask.path).await?,
        );
        let (text, etag) = self.context.text_of(files, &path).await?;
        self.context.ask(files, &path, Question::MayWrite).await?;
        if ask.if_match.is_some_and(|read| read != etag) {
            return Err(Error::conflict(
                "the workflow has changed since you read it; read it again",
            )
            .with("current_etag", etag));
        }
        let definition = Definition::read(&path, &text)?;
        let mut warnings = names::check(&definition).map_err(|why| why.with("path", &path))?;
        self.check_allowed(files, &definition).await?;
        let _alone = self.changing.lock().await;
        self.catalog.check_no_cycle(&definition)?;
        self.catalog.check_room(&definition)?;
        let before = self
            .catalog
            .rows
            .get(&path)
            .filter(|before| before.owner == owner);
        let trigger = posts::Credentials::of(
            &self.context,
            definition.source.on.webhook,
            before.as_deref(),
        );
        let watched = self
            .catalog
            .get(&path)
            .filter(|old| before.is_some() && old.definition.watches());
        let revision = watched
            .as_ref()
            .map_or(files.revision().await?.0, |old| old.how.since.0);
        let how = EnabledRecord {
            id: before.map_or_else(|| self.context.random_id(), |before| before.id.clone()),
            text,
            etag,
            owner,
            since: (revision, self.context.now()),
            address: trigger.hash,
            signing_salt: trigger.salt,
            shared_at: self.context.means.is_confined.then(|| self.context.now()),
            has_displaced: false,
            borders: Some(definition.borders(&self.context, files).await?),
        };
        let old = self.catalog.rows.get(&path);
        let obsolete = old.filter(|old| old.id != how.id || !definition.watches());
        if definition.watches() {
            let (scope, before) = (definition.watched(), watched.map(|old| old.watched()));
            let borders = mounts::begin(&self.context, files, &how.id, scope, before).await?;
            warnings.extend(borders.iter().map(|path| left_out(path)));
        }
        self.catalog.put(files.context(), how, definition).await?;
        self.announce(&path, obsolete).await?;
        Ok(Workflow {
            address: trigger.url,
            signing_secret: trigger.signing_secret,
            warnings,
            ..self.to_api(files, &path).await?
        })
    }

    /// Tells the engine that a workflow has changed, and removes the positions that are no longer used.
    async fn announce(&self, path: &str, obsolete: Option<Arc<EnabledRecord>>) -> Result<()> {
        self.engine
            .execute(EngineCommand::Changed(path.to_owned()))
            .await?;
        match obsolete {
            Some(old) => mounts::forget(&self.context, &old.id).await,
            None => Ok(()),
        }
    }

    /// Rejects a workflow that would fail on every execution, or that uses something its owner may
    /// not use.
    async fn check_allowed(&self, files: &Session, workflow: &Definition) -> Result<()> {
        if !workflow.source.secrets.is_empty() && !administers(files).await {
            return Err(Error::denied(
                "only an administrator can enable a workflow that uses `secrets`, because \
                 the workflow can read them",
            ));
        }
        if workflow
            .schedule
            .as_ref()
            .is_some_and(|it| it.next_after(self.context.now()).is_none())
        {
            return Err(Error::invalid(
                "the `cron` expression matches no future time; check the day and the month",
            ));
        }
        // A site checks its secrets and its model when it approves the workflow.
        let is_local = !self.context.means.is_confined;
        for name in workflow.source.secrets.iter().filter(|_| is_local) {
            self.context.vault.reveal(name)?;
        }
        for step in step::with_inner(&workflow.source.steps) {
            match &step.action {
                step::Action::Run(_) => {
                    crate::sites::check_not_confined(&self.context, "`run` steps")?;
                    self.catalog.check_commands(&workflow.directory)?;
                }
                step::Action::Plugin(it) => {
                    crate::sites::check_not_confined(&self.context, "plugins")?;
                    self.plugins.with_step(files, &it.name, &it.step).await?;
                }
                step::Action::Model(_) if is_local => drop(actions::model(&self.context)?),
                _ => {}
            }
        }
        Ok(())
    }

    /// Disables a workflow. The caller must be its owner or be allowed to write its file.
    pub async fn disable(&self, files: &Session, workflow: &str) -> Result<Workflow> {
        let path = self.find(files, workflow).await?;
        let _alone = self.changing.lock().await;
        if !self
            .catalog
            .rows
            .get(&path)
            .is_some_and(|how| self.context.is(files, &how.owner))
        {
            self.context.ask(files, &path, Question::MayWrite).await?;
        }
        let obsolete = self.catalog.rows.get(&path);
        if obsolete.is_none() {
            self.context.ask(files, &path, Question::Exists).await?;
        }
        self.catalog.remove(files.context(), &path).await?;
        self.announce(&path, obsolete).await?;
        self.to_api(files, &path).await
    }

    /// Allows or forbids `run` steps in a directory, if the request names one. Returns the
    /// directories in which they are allowed.
    pub async fn allow_commands(
        &self,
        files: &Session,
        ask: AllowCommands,
    ) -> Result<CommandDirectories> {
        files.check_administers().await?;
        let allowed = &self.catalog.commands;
        match ask.directory.as_deref().map(normalize).transpose()? {
            Some(directory) if ask.forbid => allowed.remove(files.context(), directory).await?,
            Some(directory) => drop(
                allowed
                    .put(files.context(), directory, || Ok(CommandsAllowed {}))
                    .await?,
            ),
            None => {}
        }
        Ok(CommandDirectories {
            directories: allowed.all().keys().cloned().collect(),
        })
    }

    /// Lists the workflows that the caller may read.
    pub async fn list(&self, files: &Session, ask: ListWorkflows) -> Result<Vec<Workflow>> {
        let mut result = Vec::new();
        for path in self
            .paths(files, ask.path.as_deref().unwrap_or("/"))
            .await?
        {
            result.push(self.to_api(files, &path).await?);
        }
        Ok(result)
    }

    /// Returns the paths of the workflow files under `directory`, including enabled workflows whose
    /// files have been deleted.
    async fn paths(&self, files: &Session, directory: &str) -> Result<Vec<String>> {
        let directory = normalize(directory)?;
        let mut paths = self
            .readable(files, |path| is_within(path, directory))
            .await;
        let mut tops = vec![directory.to_owned()];
        if self.context.has_mounts() {
            let survey = Scope::below(directory)?
                .survey(&self.context.client(files)?)
                .await;
            let mounts = survey.followed.into_iter().map(|mount| mount.path);
            tops.extend(mounts.filter(|path| !is_within(directory, path)));
        }
        for top in tops {
            let found: Vec<String> = match self.context.ask(files, &top, Question::Workflows).await
            {
                // The router names a subzone that is down.
                Err(why)
                    if top != directory
                        && (is_inaccessible(&why) || why.kind() == Kind::Unavailable) =>
                {
                    continue;
                }
                found => parsed(found?)?,
            };
            paths.extend(found.iter().map(|path| join(&top, path)));
            check_listed(&paths)?;
        }
        paths.retain(|path| crate::sandbox_forks::fork_of(path).is_none());
        paths.sort();
        paths.dedup();
        Ok(paths)
    }

    /// Returns the paths of the enabled workflows that match the predicate and that the caller may
    /// read.
    async fn readable(&self, files: &Session, such: impl Fn(&str) -> bool) -> Vec<String> {
        let mut paths = Vec::new();
        for path in self.catalog.rows.all().keys() {
            if such(path)
                && self
                    .context
                    .ask(files, path, Question::MayRead)
                    .await
                    .is_ok()
            {
                paths.push(path.clone());
            }
        }
        paths
    }

    /// Resolves a workflow's path or name to its path. Enabled workflows take precedence over
    /// disabled ones with the same name.
    async fn find(&self, files: &Session, given: &str) -> Result<String> {
        if given.starts_with('/') {
            return normalize(given).map(str::to_owned);
        }
        let mut found = self.readable(files, |path| is_named(path, given)).await;
        if found.is_empty() {
            found = self.paths(files, "/").await?;
            found.retain(|path| is_named(path, given));
        }
        match &found[..] {
            [path] => Ok(path.clone()),
            [] => Err(Error::not_found(
                "workflow not found; `nexus workflows list` shows the available workflows",
            )
            .with("name", given.escape_debug())),
            [one, other, ..] => Err(Error::invalid(format!(
                "several workflows have this name, including {one} and {other}; specify a \
                 path"
            ))),
        }
    }

    async fn to_api(&self, files: &Session, path: &str) -> Result<Workflow> {
        let (file, enabled) = (
            self.context.text_of(files, path).await,
            self.catalog.get(path),
        );
        let Some(enabled) = enabled else {
            let read = file.and_then(|(text, _)| Definition::read(path, &text));
            return Ok(Workflow {
                problem: match &read {
                    Ok(read) => names::check(read).err().map(|why| why.to_string()),
                    Err(why) => Some(why.to_string()),
                },
                ..described(path, read.as_ref().ok())
            });
        };
        let problem = enabled.files(&self.context).await.err();
        let state = if problem.is_some() {
            WorkflowState::Halted
        } else if file.is_ok_and(|(_, etag)| etag != enabled.how.etag) {
            WorkflowState::Edited
        } else {
            WorkflowState::Enabled
        };
        let next = match &enabled.definition.schedule {
            Some(schedule) if problem.is_none() => {
                schedule.next_after(enabled.last_tick(&self.context).await?)
            }
            _ => None,
        };
        Ok(Workflow {
            state,
            problem: problem.map(|why| why.to_string()),
            enabled_by: Some(enabled.how.owner.actor.clone()),
            next: next.map(Timestamp),
            ..described(path, Some(&enabled.definition))
        })
    }
}

fn left_out(mount: &str) -> String {
    format!("the mount {mount} is left out; to watch it, add a path that begins with it")
}

fn check_listed(paths: &[String]) -> Result<()> {
    match paths.len() > LISTED_MAX {
        true => Err(Error::limit(
            "too many workflows to list; specify a directory to narrow the list",
        )),
        false => Ok(()),
    }
}

/// Returns the workflow files that one zone has in a directory, relative to that directory.
pub(crate) async fn files_in(files: &Session, directory: &str) -> Result<Vec<String>> {
    let query = GlobQuery {
        pattern: format!("**{FOLDER}*.{{yaml,yml}}"),
        path: directory.to_owned(),
        ..GlobQuery::default()
    };
    let (mut found, mut paths) = (files.glob(query), Vec::new());
    while let Some(entry) = found.try_next().await? {
        match below(&entry.path, directory) {
            Some(path) => paths.push(path.to_owned()),
            None => {
                let (resolved, _) = files.locate(directory, nexus_fs::At::Latest).await?;
                paths.extend(below(&entry.path, &resolved).map(str::to_owned));
            }
        }
        check_listed(&paths)?;
    }
    Ok(paths)
}

/// Describes a workflow from its definition alone, with the state set to disabled.
fn described(path: &str, definition: Option<&Definition>) -> Workflow {
    Workflow {
        path: path.to_owned(),
        name: parts_of(path)
            .map(|(_, name)| name.to_owned())
            .unwrap_or_default(),
        state: WorkflowState::Disabled,
        problem: None,
        description: definition.and_then(|read| read.source.description.clone()),
        triggers: definition
            .iter()
            .flat_map(|read| read.triggers())
            .map(str::to_owned)
            .collect(),
        enabled_by: None,
        next: None,
        address: None,
        signing_secret: None,
        warnings: Vec::new(),
    }
}
