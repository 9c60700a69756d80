//! Registration of hooks, which are handlers that are called before or after file operations. This
//! module adds, lists and removes hooks; [`table`] calls them.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::AddHook;
use nexus_fs::{Session, Zone};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Service;
use nexus_services::register::{Register, Registered, check_label};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::task::AbortOnDropHandle;

use crate::context::ZoneContext;
use crate::hook_rule::{Rule, TIMEOUT};
use crate::plugins::{Installed, Plugins};
use crate::relay::Relay;
use crate::sealing::open_register;
use crate::signing::Secret;
use crate::sites::without_login;
use crate::subscription::taken;

mod endpoint;
mod inherited;
mod plugins;
mod shared;
mod table;

use endpoint::Endpoint;
use inherited::InheritedHooks;
pub(crate) use shared::{check_target, is_url};
use table::{Hook, Table, Target};

const HOOKS_MAX: usize = 100;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct HookRegistration {
    rule: Rule,
    endpoint: Endpoint,
    /// The mounted directory through which the hook was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    entrance: Option<u64>,
}

fn too_many() -> Error {
    Error::limit("a zone can have at most 100 hooks; remove one first")
}

fn entrance_of(files: &Session) -> Option<u64> {
    files.context().principal.guest().map(|it| it.directory)
}

impl Registered for HookRegistration {
    const SERVICE: Service = Service {
        name: "hooks",
        secret: true,
    };
    const NOUN: &'static str = "hook";
}

/// The hooks and plugins of a zone. Only administrators can add or remove them.
#[derive(nexus_macros::SendSync)]
pub struct Hooks {
    context: Arc<ZoneContext>,
    added: Register<HookRegistration>,
    installed: Register<Installed>,
    inherited: Register<InheritedHooks>,
    relay: Relay,
    plugins: Plugins,
    table: Arc<Table>,
    after_task: Mutex<Option<AbortOnDropHandle<()>>>,
    /// Held from the change of a stored registration until the hook table reflects that change.
    changing: tokio::sync::Mutex<()>,
}

#[compile_once]
impl Hooks {
    pub(crate) fn problems(&self) -> Vec<nexus_api::HealthProblem> {
        self.context
            .vault
            .problems_of(&self.added, |it| it.endpoint.secret())
    }

    pub(crate) async fn open(context: &Arc<ZoneContext>, plugins: Plugins) -> Result<Self> {
        let (settings, (table, after_task)) = (context.zone.settings(), Table::new(&context.means));
        let hooks = Self {
            context: Arc::clone(context),
            added: open_register(context, |added: &mut HookRegistration, context| {
                added.endpoint.reseal(context)
            })
            .await?,
            installed: Register::open(&*settings).await?,
            inherited: Register::open(&*settings).await?,
            relay: context.sites().relay.clone(),
            plugins,
            table,
            after_task: Mutex::new(Some(AbortOnDropHandle::new(tokio::spawn(after_task)))),
            changing: tokio::sync::Mutex::default(),
        };
        for (name, added) in hooks.added.all().iter() {
            hooks.table.replace(name, vec![hooks.hook(name, added)?]);
        }
        if !context.means.is_confined {
            hooks.load_inherited()?;
            hooks.load_plugins().await?;
        }
        context.zone.intercept(hooks.table.clone())?;
        Ok(hooks)
    }

    /// Checks that a zone that is open read-only has no read hooks. Hooks run only in the process
    /// that writes to the zone, so reads here would bypass them.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` if the zone has a read hook, and any error from the underlying stores.
    pub async fn check_none_reads(zone: &Zone) -> Result<()> {
        let added = Register::<HookRegistration>::open(&*zone.settings())
            .await?
            .all();
        let installed = Register::<Installed>::open(&*zone.settings()).await?.all();
        let inherited = Register::<InheritedHooks>::open(&*zone.settings())
            .await?
            .all();
        let mut rules = added
            .values()
            .map(|one| &one.rule)
            .chain(inherited.values().flat_map(|all| all.rules()))
            .chain(installed.values().flat_map(|one| &one.rules));
        match rules.any(|rule| rule.actions.iter().any(|action| table::is_read(action))) {
            true => Err(Error::unsupported(
                "a zone with read hooks can be read only through the node that serves it",
            )),
            false => Ok(()),
        }
    }

    pub(crate) async fn close(&self) {
        let after_task = self.after_task.lock().take();
        if let Some(after_task) = after_task {
            after_task.abort();
            drop(after_task.await);
        }
        self.table.close();
        self.plugins.stop_all().await;
    }

    fn hook(&self, name: &str, added: &HookRegistration) -> Result<Arc<Hook>> {
        let context = Arc::clone(&self.context);
        let target = match added.awaiting(&context, name) {
            Some(shared) => Target::Shared(context, shared),
            None => Target::Endpoint(context, added.endpoint.clone()),
        };
        Hook::new(name.to_owned(), added.rule.clone(), target)
    }

    /// Returns the endpoint of a new hook, and its secret. A hook that other sites will know gets its
    /// secret from each site that approves it.
    fn endpoint(
        &self,
        url: Option<String>,
        program: Option<String>,
    ) -> Result<(Endpoint, Option<Secret>)> {
        let context = &*self.context;
        let (target, has_url) = match (url, program) {
            (Some(url), None) => (url.trim().to_owned(), true),
            (None, Some(name)) => (name, false),
            _ => {
                return Err(Error::invalid(
                    "a hook needs either a URL or a program; specify exactly one",
                ));
            }
        };
        if context.means.is_confined || context.sites().is_eventual() {
            if has_url != is_url(&target) {
                return Err(Error::invalid(
                    "give a URL that begins with https:// or http://, or a program's file name",
                ));
            }
            let (id, target) = (context.random_id(), without_login(&target));
            return Ok((Endpoint::Shared { id, target }, None));
        }
        if !has_url {
            endpoint::program(context, &target)?;
            return Ok((Endpoint::Program(target), None));
        }
        context.means.http.check(&target)?;
        let new = Secret::new(context);
        let (secret, url) = (new.stored(context, &target), target);
        Ok((Endpoint::Address { url, secret }, Some(new)))
    }

    /// Adds a hook. For a hook with a URL, the result includes the signing secret.
    pub async fn add(&self, files: &Session, ask: AddHook) -> Result<nexus_api::Hook> {
        files.check_administers().await?;
        check_label(HookRegistration::NOUN, &ask.name)?;
        let entrance = entrance_of(files);
        let is_absolute = |glob: &String| glob.starts_with('/');
        if entrance.is_some() && (ask.paths.is_empty() || !ask.paths.iter().all(is_absolute)) {
            return Err(Error::invalid(
                "a hook that is added through a mount must stay below it; give it absolute paths",
            ));
        }
        let (endpoint, secret) = self.endpoint(ask.url, ask.program)?;
        let rule = Rule {
            when: ask.when,
            actions: ask.actions,
            paths: ask.paths,
            order: ask.order,
            timeout: ask.timeout_ms.map_or(TIMEOUT, Duration::from_millis),
            on_failure: ask.on_failure,
        };
        rule.check_enforceable(&self.context)?;
        let added = HookRegistration {
            rule,
            endpoint,
            entrance,
        };
        let hook = self.hook(&ask.name, &added)?;
        let new = || match self.added.all() {
            all if all.contains_key(&ask.name) => Err(taken(HookRegistration::NOUN, &ask.name)),
            all if all.len() >= HOOKS_MAX => Err(too_many()),
            _ => Ok(added),
        };
        let _alone = self.changing.lock().await;
        self.added.put(files.context(), &ask.name, new).await?;
        self.table.replace(&ask.name, vec![Arc::clone(&hook)]);
        Ok(nexus_api::Hook {
            secret: secret.as_ref().map(Secret::reveal),
            ..hook.to_api()
        })
    }

    /// Through a mount, only the hooks that were added that way can be seen and removed.
    fn is_visible(&self, files: &Session, name: &str) -> bool {
        let entrance = entrance_of(files);
        entrance.is_none()
            || self
                .added
                .get(name)
                .is_some_and(|it| it.entrance == entrance)
    }

    /// Lists all hooks, including those of plugins, in the order in which they are called.
    pub async fn list(&self, files: &Session) -> Result<Vec<nexus_api::Hook>> {
        files.check_administers().await?;
        let mut hooks: Vec<_> = self.table.all().iter().map(|hook| hook.to_api()).collect();
        hooks.retain(|hook| self.is_visible(files, &hook.name));
        Ok(hooks)
    }

    /// Removes a hook.
    pub async fn remove(&self, files: &Session, name: &str) -> Result<nexus_api::Hook> {
        files.check_administers().await?;
        let _alone = self.changing.lock().await;
        if !self.is_visible(files, name) {
            return Err(Error::not_found(
                "there is no such hook; see `nexus hooks list`",
            ));
        }
        if let Some((plugin, _)) = name
            .split_once('/')
            .filter(|it| self.installed.get(it.0).is_some())
        {
            return Err(Error::invalid(format!(
                "the hook belongs to a plugin; use `nexus plugins disable {plugin}`"
            )));
        }
        let hook = self.hook(name, &*self.added.find(name)?)?;
        self.added.remove(files.context(), name).await?;
        self.table.replace(name, Vec::new());
        Ok(hook.to_api())
    }
}

/// Breaks a reference cycle: the zone holds the hook table, and the hooks in the table hold the
/// zone.
impl Drop for Hooks {
    fn drop(&mut self) {
        self.table.close();
    }
}
