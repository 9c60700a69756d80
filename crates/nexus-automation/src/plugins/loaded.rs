//! Compiles, starts, calls and stops one enabled plugin.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nexus_api::PluginInfo;
use nexus_fs::Session;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{HookCall, Plugin, Verdict};
use nexus_services::task::run_to_completion;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::OnceCell;

use super::files::IN_A_HOOK;
use super::host::{Caller, Effects, Host};
use super::manifest::Installed;
use crate::context::ZoneContext;
use crate::relay::Relay;
use crate::tree::Wanted;

const COMMAND_WITHIN: Duration = Duration::from_secs(30);
const COMPILED_WITHIN: Duration = Duration::from_secs(30);
/// The time limit of a start or a stop, for which the opening or closing of the zone waits.
const NOTICE_WITHIN: Duration = Duration::from_secs(5);

#[derive(nexus_macros::SendSync)]
pub(crate) struct LoadedPlugin {
    context: Arc<ZoneContext>,
    relay: Relay,
    pub installed: Arc<Installed>,
    /// The compiled plugin, or the reason that it could not be loaded. In that case its hooks are
    /// still registered, and every call to them fails.
    code: OnceCell<Code>,
    started: OnceCell<()>,
    /// Why the last start failed. The next call tries again.
    failed_start: Mutex<Option<String>>,
}

type Code = Result<Arc<dyn Plugin>, String>;

fn usable(code: &Code) -> Result<Arc<dyn Plugin>> {
    code.clone()
        .map_err(|why| Error::unavailable("the plugin could not be loaded").with("cause", why))
}

pub(crate) async fn compile(context: &ZoneContext, component: Bytes) -> Result<Arc<dyn Plugin>> {
    let engine = context.means.plugins.as_ref().ok_or_else(|| {
        Error::unsupported(
            "this node was built without plugin support; build it with the feature `driver-wasm`",
        )
    })?;
    engine.load(component).await
}

async fn within<T>(
    limit: Duration,
    what: &str,
    call: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::time::timeout(limit, call).await.map_err(|_| {
        let seconds = limit.as_secs();
        Error::limit(format!(
            "the plugin's {what} did not finish within {seconds} seconds"
        ))
    })?
}

#[compile_once]
impl LoadedPlugin {
    /// Without `code`, the first call compiles the component.
    pub(crate) fn new(
        context: &Arc<ZoneContext>,
        installed: Arc<Installed>,
        code: Option<Arc<dyn Plugin>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: Arc::clone(context),
            relay: context.sites().relay.clone(),
            installed,
            code: OnceCell::new_with(code.map(Ok)),
            started: OnceCell::new(),
            failed_start: Mutex::default(),
        })
    }

    /// Returns the plugin's code, once it is compiled and has started.
    pub(crate) async fn ready(self: &Arc<Self>) -> Result<Arc<dyn Plugin>> {
        let code = match self.code.get() {
            Some(code) => usable(code)?,
            None => {
                // Compiling may take longer than the call that needs it may wait.
                let this = Arc::clone(self);
                let loading =
                    async move { usable(this.code.get_or_try_init(|| this.load()).await?) };
                run_to_completion(loading).await?
            }
        };
        if code.is_extended() {
            self.started.get_or_try_init(|| self.start(&*code)).await?;
        }
        Ok(code)
    }

    /// Waits until the plugin is compiled, so that this does not count towards a hook's timeout. The call that
    /// follows reports any failure.
    pub(crate) async fn await_compiled(self: &Arc<Self>) {
        if !self.code.initialized() {
            let _ = tokio::time::timeout(COMPILED_WITHIN, self.ready()).await;
        }
    }

    /// Fails only if a later attempt may succeed. If somebody has changed the component, the enabled one
    /// is taken from history.
    async fn load(&self) -> Result<Code> {
        let (files, of) = (self.context.system(), &self.installed);
        let versions = [Wanted::Whole]
            .into_iter()
            .chain(of.enabled.map(Wanted::WholeAt));
        for wanted in versions {
            match IN_A_HOOK
                .scope((), self.relay.read(&files, &of.component, wanted))
                .await
            {
                Err(error) if error.kind() == Kind::Unavailable => return Err(error),
                Ok(bytes) if blake3::hash(&bytes).to_string() == of.hash => {
                    return Ok(compile(&self.context, bytes)
                        .await
                        .map_err(|why| why.to_string()));
                }
                _ => {}
            }
        }
        Ok(Err(format!(
            "the component {} has changed or is gone, and history no longer has the enabled one; check who \
             changed it, and enable or disable the plugin",
            of.component
        )))
    }

    async fn start(&self, code: &dyn Plugin) -> Result<()> {
        // The plugin's own read hooks would wait for this start.
        let starting = IN_A_HOOK.scope((), code.start(self.host(None)?));
        let started = within(NOTICE_WITHIN, "start", starting).await;
        let started = started
            .map_err(|why| Error::new(why.kind(), format!("the plugin did not start: {why}")));
        *self.failed_start.lock() = started.as_ref().err().map(Error::to_string);
        started
    }

    /// Tells the plugin that it stops, if it has started. It cannot refuse.
    pub(crate) async fn stop(&self) {
        let Some((Ok(code), ())) = self.code.get().zip(self.started.get()) else {
            return;
        };
        let stopping = async { IN_A_HOOK.scope((), code.stop(self.host(None)?)).await };
        if let Err(error) = within(NOTICE_WITHIN, "stop", stopping).await {
            tracing::warn!(plugin = self.installed.directory, %error, "a plugin failed as it stopped");
        }
    }

    /// Checks that the caller may read the plugin's directory.
    pub(crate) async fn check_usable_by(&self, caller: &Session) -> Result<()> {
        let directory = &self.installed.directory;
        self.relay
            .read(caller, directory, Wanted::Permission)
            .await
            .map(drop)
    }

    fn host(&self, caller: Option<Caller>) -> Result<Arc<Host>> {
        let files = self.context.files_of(&self.installed.owner)?;
        Ok(self.host_with(&files, caller))
    }

    fn host_with(&self, files: &Session, caller: Option<Caller>) -> Arc<Host> {
        Arc::new(Host {
            context: Arc::clone(&self.context),
            relay: self.relay.clone(),
            installed: Arc::clone(&self.installed),
            files: files.distrusting_links(),
            caller,
        })
    }

    fn host_for(
        &self,
        caller: &Session,
        directory: &str,
    ) -> Result<(Arc<Host>, Arc<Mutex<Effects>>)> {
        let effects = Arc::default();
        let caller = Caller {
            // It only checks permissions, so it need not distrust links.
            files: self.context.zone.session(caller.context().clone()),
            directory: directory.to_owned(),
            effects: Arc::clone(&effects),
        };
        Ok((self.host(Some(caller))?, effects))
    }

    /// Calls the plugin's hook. Paths that the plugin's API key may not read are withheld from it.
    pub(crate) async fn hook(self: &Arc<Self>, call: &HookCall) -> Result<Verdict> {
        let files = self.context.files_of(&self.installed.owner)?;
        let mut call = call.clone();
        let sees_old = match &call.old_path {
            Some(path) => self.relay.may_read(&files, path).await?,
            None => false,
        };
        call.old_path.take_if(|_| !sees_old);
        if !self.relay.may_read(&files, &call.path).await? {
            if !sees_old {
                return Ok(Verdict::Allow);
            }
            call.path.clear();
        }
        let code = self.ready().await?;
        code.hook(&call, self.host_with(&files, None)).await
    }

    pub(crate) async fn command(
        self: &Arc<Self>,
        caller: &Session,
        name: &str,
        arguments: &[String],
    ) -> Result<(String, Effects)> {
        let ((host, effects), code) = (self.host_for(caller, "/")?, self.ready().await?);
        let text = within(
            COMMAND_WITHIN,
            "command",
            code.command(name, arguments, host),
        )
        .await?;
        Ok((text, std::mem::take(&mut *effects.lock())))
    }

    /// Performs a workflow step. The workflow limits its time. The inner error is the plugin's own.
    pub(crate) async fn step(
        self: &Arc<Self>,
        caller: &Session,
        directory: &str,
        name: &str,
        input: &Value,
    ) -> Result<(Result<Value>, Effects)> {
        let ((host, effects), code) = (self.host_for(caller, directory)?, self.ready().await?);
        let result = code.step(name, &input.to_string(), host).await;
        let result = result.and_then(|json| {
            let parsed = json.parse::<Value>();
            parsed.map_err(|why| {
                Error::invalid("the result is not JSON; fix the plugin").with("cause", why)
            })
        });
        Ok((result, std::mem::take(&mut *effects.lock())))
    }

    pub(crate) fn to_api(&self, name: &str, with_settings: bool) -> PluginInfo {
        let of = &self.installed;
        let code = self.code.get().map(usable).transpose();
        let problem = code.and(self.context.files_of(&of.owner)).err();
        let problem = problem.map(|why| why.to_string());
        let described = |all: &BTreeMap<String, String>| {
            Vec::from_iter(all.iter().map(|(name, help)| format!("{name}: {help}")))
        };
        let settings = of.settings.iter().filter(|_| with_settings);
        PluginInfo {
            name: name.to_owned(),
            version: of.version.clone(),
            description: of.description.clone(),
            directory: of.directory.clone(),
            acts_as: of.owner.actor.clone(),
            commands: described(&of.commands),
            problem: problem.or_else(|| self.failed_start.lock().clone()),
            steps: described(&of.steps),
            write: of.grant.write.clone(),
            hosts: of.grant.hosts.clone(),
            settings: settings
                .map(|(name, it)| (name.clone(), it.value.clone()))
                .collect(),
        }
    }
}
