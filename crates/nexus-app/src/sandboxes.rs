//! The ownership and lifetime of sandboxes. A sandbox is a fork of a directory, and a
//! [`SandboxProvider`] starts the programs in it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use nexus_api::path::is_within;
use nexus_api::{Remove, StatPath, ZONE_MOUNT, ask, run_forks};
use nexus_dispatch::ZoneClient;
use nexus_dispatch::requests::{Bearer, Code, NewSandbox, Ran, SandboxInfo};
use nexus_fs::RemoveOptions;
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_service_api::{Context, Principal, Rights};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::ServedZone;

mod containers;
mod engine;
mod process;
mod provider;
mod runner;
mod workflows;

use containers::Containers;
pub use provider::{SandboxContext, SandboxProvider};
pub use runner::Runner;
pub(crate) use workflows::ForWorkflows;

const LOCAL: &str = "local";
const CONTAINER: &str = "container";
const OF_NODE_MAX: usize = 64;
const OF_CALLER_MAX: usize = 8;

/// The sandboxes of all zones of a node. They end when the node stops.
pub struct Sandboxes {
    runner: Arc<Runner>,
    providers: BTreeMap<String, Arc<dyn SandboxProvider>>,
    /// The minimum rights that a caller needs to use sandboxes.
    pub(crate) least: Rights,
    all: Mutex<BTreeMap<String, Arc<Sandbox>>>,
}

pub(crate) struct Sandbox {
    id: String,
    settings: NewSandbox,
    provider: Arc<dyn SandboxProvider>,
    owner: Arc<Principal>,
    created: Timestamp,
    state: Mutex<State>,
    /// Held while a program runs in the sandbox.
    busy: Arc<tokio::sync::Mutex<()>>,
    /// `ending` is cancelled to stop the sandbox, and `ended` when it has been removed.
    ending: CancellationToken,
    ended: CancellationToken,
}

#[derive(Clone)]
struct State {
    /// The path of the fork, or `None` until the fork has been created.
    fork: Option<String>,
    paused: Option<Timestamp>,
    last_active: Timestamp,
    idle_until: Instant,
}

impl Sandboxes {
    /// Creates an empty set of sandboxes for callers with at least the rights `least`.
    #[must_use]
    pub fn new(runner: Runner, least: Rights) -> Self {
        let runner = Arc::new(runner);
        let mut sandboxes = Self {
            runner: Arc::clone(&runner),
            providers: BTreeMap::new(),
            least,
            all: Mutex::default(),
        };
        sandboxes.add_provider(LOCAL, runner);
        sandboxes
    }

    /// Adds or replaces a provider. Callers select it as `NAME` or `NAME:IMAGE`, so the name must not
    /// contain a colon. Workflows use `local`, or `container` for a step that has an image.
    pub fn add_provider(&mut self, name: &str, provider: Arc<dyn SandboxProvider>) {
        self.providers.insert(name.to_owned(), provider);
    }

    /// Adds the provider `container`, which runs only `images`, through Docker's or Podman's program
    /// `engine`. It downloads a missing image only if `pulls` is set. `folder` must be an absolute
    /// path that nothing else uses; whatever an earlier node left in it is removed.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the name of an image is not valid, or if the runner has a rule
    /// that a container cannot enforce.
    pub async fn add_containers(
        &mut self,
        folder: PathBuf,
        engine: &str,
        images: &[String],
        pulls: bool,
    ) -> Result<()> {
        let containers = Containers::new(Arc::clone(&self.runner), folder, engine, images, pulls)?;
        containers.clear_leftovers().await;
        self.add_provider(CONTAINER, Arc::new(containers));
        Ok(())
    }

    fn provider(&self, settings: &NewSandbox) -> Result<Arc<dyn SandboxProvider>> {
        let name = settings.provider.split(':').next().unwrap_or_default();
        self.providers.get(name).cloned().ok_or_else(|| {
            Error::unsupported(
                "this node has no such provider of sandboxes; use provider=\"local\", or \
                 provider=\"container:IMAGE\"",
            )
        })
    }

    pub(crate) fn of(&self, who: &Principal) -> Vec<Arc<Sandbox>> {
        let all = self.all.lock();
        let own = all.values().filter(|sandbox| sandbox.is_of(who));
        own.cloned().collect()
    }

    /// Stops the sandboxes that `actors` have in a zone, and describes them.
    pub(crate) fn end_all_of(
        &self,
        zone: &str,
        actors: &std::collections::BTreeSet<String>,
        dry_run: bool,
    ) -> Vec<String> {
        let mut ended = Vec::new();
        for sandbox in self.all.lock().values() {
            if sandbox.owner.zone == zone && actors.contains(&sandbox.owner.actor()) {
                if !dry_run {
                    sandbox.ending.cancel();
                }
                ended.push(format!("sandbox {}", sandbox.id));
            }
        }
        ended
    }

    pub(crate) fn has_any_in(&self, zone: &str) -> bool {
        self.all
            .lock()
            .values()
            .any(|sandbox| sandbox.owner.zone == zone)
    }

    pub(crate) fn find(&self, who: &Principal, id: &str) -> Result<Arc<Sandbox>> {
        let found = self.of(who).into_iter().find(|sandbox| sandbox.id == id);
        found.ok_or_else(|| {
            Error::not_found(
                "this key has no such sandbox; it may have been stopped or idle for too \
                 long, so create a new one",
            )
        })
    }

    pub(crate) async fn create(
        self: &Arc<Self>,
        shared: &ServedZone,
        context: &Context,
        bearer: Bearer,
        settings: NewSandbox,
    ) -> Result<Arc<Sandbox>> {
        let provider = self.provider(&settings)?;
        let tree = ZoneClient::new(shared.dispatcher(), context.clone());
        let path = settings.directory.clone();
        // Check the directory here to get a specific error kind, which a failing child process
        // cannot provide.
        if !tree.call(ask!(StatPath { path })).await?.is_dir() {
            let message =
                "a sandbox works in a fork of a directory, so template_id must name a directory";
            return Err(Error::wrong_type(message).with("path", settings.directory));
        }
        let sandbox = Arc::new(Sandbox::new(shared, context, settings, provider));
        let busy = Arc::clone(&sandbox.busy).lock_owned().await;
        self.add(&sandbox)?;
        tokio::spawn(Arc::clone(self).remove_when_ended(shared.clone(), Arc::clone(&sandbox)));
        let (new, shared) = (Arc::clone(&sandbox), shared.clone());
        let made = run_to_completion(async move {
            let _busy = busy;
            let unless_made = sandbox.ending.clone().drop_guard();
            sandbox.provider.begin(&sandbox.context(bearer)).await?;
            let [beside, inside] = sandbox.fork_places();
            let (path, no_follow) = (beside.clone(), true);
            let is_beside = tree.call(ask!(StatPath { path, no_follow })).await.is_ok();
            sandbox.state.lock().fork = Some(if is_beside { beside } else { inside });
            sandbox.touch(shared.app.clock.now());
            unless_made.disarm();
            Ok(sandbox)
        })
        .await;
        if made.is_err() {
            // The caller may try again at once, with the same name.
            new.stop().await;
        }
        made
    }

    fn add(&self, new: &Arc<Sandbox>) -> Result<()> {
        let mut all = self.all.lock();
        let own = || all.values().filter(|sandbox| sandbox.is_of(&new.owner));
        if own().any(|sandbox| sandbox.settings.name == new.settings.name) {
            return Err(Error::already_exists(
                "this key already has a sandbox with this name; use it, or stop it first",
            )
            .with("name", new.settings.name.escape_debug()));
        }
        if own().count() >= OF_CALLER_MAX || all.len() >= OF_NODE_MAX {
            return Err(Error::limit(format!(
                "too many sandboxes: the limit is {OF_CALLER_MAX} per key and \
                 {OF_NODE_MAX} per node; stop one"
            )));
        }
        all.insert(new.id.clone(), Arc::clone(new));
        Ok(())
    }

    pub(crate) async fn run(
        shared: &ServedZone,
        sandbox: Arc<Sandbox>,
        bearer: Bearer,
        code: Code,
    ) -> Result<Ran> {
        if sandbox.state().paused.is_some() {
            return Err(Error::invalid("the sandbox is paused; resume it first"));
        }
        let busy = Arc::clone(&sandbox.busy).try_lock_owned().map_err(|_| {
            Error::limit(
                "a sandbox runs one program at a time; wait for the current program to finish",
            )
        })?;
        let clock = Arc::clone(&shared.app.clock);
        run_to_completion(async move {
            let _busy = busy;
            let ran = sandbox.provider.run(&sandbox.context(bearer), &code).await;
            sandbox.touch(clock.now());
            ran
        })
        .await
    }

    /// Waits until the sandbox is stopped or has been idle for too long, then removes its folder
    /// and its fork.
    async fn remove_when_ended(self: Arc<Self>, shared: ServedZone, sandbox: Arc<Sandbox>) {
        let _ended = sandbox.ended.clone().drop_guard();
        let _busy = loop {
            let idle = tokio::time::sleep_until(sandbox.state().idle_until);
            sandbox.ending.run_until_cancelled(idle).await;
            let busy = sandbox.busy.lock().await;
            if sandbox.ending.is_cancelled() || sandbox.state().idle_until <= Instant::now() {
                break busy;
            }
        };
        sandbox.ending.cancel();
        let forgotten = sandbox.provider.forget(&sandbox.id).await;
        if let Err(error) = forgotten.and(sandbox.remove_fork(&shared).await) {
            tracing::warn!(%error, sandbox = sandbox.id, "failed to remove a sandbox completely");
        }
        self.all.lock().remove(&sandbox.id);
    }

    /// Waits until the sandboxes of the zones that are closing have been removed.
    pub(crate) async fn finish_ending(&self) {
        let mut all: Vec<_> = self.all.lock().values().cloned().collect();
        all.retain(|sandbox| sandbox.ending.is_cancelled());
        futures::future::join_all(all.iter().map(|sandbox| sandbox.stop())).await;
    }
}

impl Sandbox {
    fn new(
        shared: &ServedZone,
        context: &Context,
        settings: NewSandbox,
        provider: Arc<dyn SandboxProvider>,
    ) -> Self {
        let now = shared.app.clock.now();
        Self {
            id: run_forks::sandbox_id(shared.app.entropy.id() as u64),
            owner: Arc::clone(&context.principal),
            created: now,
            state: Mutex::new(State {
                fork: None,
                paused: None,
                last_active: now,
                idle_until: Instant::now() + settings.ttl,
            }),
            settings,
            provider,
            busy: Arc::default(),
            ending: shared.app.closing.child_token(),
            ended: CancellationToken::new(),
        }
    }

    /// Returns whether `who` owns the sandbox. The key must match too, because another key of the
    /// same holder may not be allowed to see the data already read into the sandbox.
    fn is_of(&self, who: &Principal) -> bool {
        let owner = &self.owner;
        (&owner.zone, owner.kind, &owner.id, &owner.key_id)
            == (&who.zone, who.kind, &who.id, &who.key_id)
    }

    fn state(&self) -> State {
        self.state.lock().clone()
    }

    fn context(&self, bearer: Bearer) -> SandboxContext {
        let image = self.settings.provider.split_once(':');
        let mut fork_places = self.fork_places();
        // An attempt outside the key's paths would be logged and audited as a refusal.
        let is_reached = |prefix| is_within(&fork_places[0], prefix);
        if self.owner.prefix.is_some() && !self.owner.prefixes().any(is_reached) {
            fork_places.reverse();
        }
        SandboxContext {
            id: self.id.clone(),
            zone: self.owner.zone.clone(),
            directory: self.settings.directory.clone(),
            image: image.map(|(_, image)| image.to_owned()),
            fork_places,
            fork: self.state().fork,
            key: bearer.0,
            ending: self.ending.clone(),
        }
    }

    pub(crate) fn info(&self) -> SandboxInfo {
        let state = self.state();
        SandboxInfo {
            id: self.id.clone(),
            settings: self.settings.clone(),
            fork: state.fork,
            created: self.created,
            last_active: state.last_active,
            paused: state.paused,
            stopped: self.ending.is_cancelled(),
        }
    }

    /// Records activity, which restarts the sandbox's time to live.
    pub(crate) fn touch(&self, now: Timestamp) {
        let mut state = self.state.lock();
        (state.last_active, state.idle_until) = (now, Instant::now() + self.settings.ttl);
    }

    pub(crate) fn set_paused(&self, since: Option<Timestamp>) {
        self.state.lock().paused = since;
    }

    /// Stops any running program, and returns when the sandbox has been removed.
    pub(crate) async fn stop(&self) {
        self.ending.cancel();
        self.ended.cancelled().await;
    }

    fn fork_places(&self) -> [String; 2] {
        run_forks::paths(&self.settings.directory, &self.id)
    }

    /// Removes the fork as the system principal, because the owner's key is not stored and may have
    /// expired.
    async fn remove_fork(&self, shared: &ServedZone) -> Result<()> {
        let mut context = Context::new(Arc::new(Principal {
            zone: self.owner.zone.clone(),
            ..Principal::system()
        }));
        context.on_behalf_of = Some(self.owner.actor().into());
        let files = shared.files(context.clone());
        let options = RemoveOptions {
            recursive: true,
            ..RemoveOptions::default()
        };
        let known = self.state().fork;
        for place in known.map_or_else(|| self.fork_places().to_vec(), |fork| vec![fork]) {
            let mut removed = files.remove(&place, options).await.map(drop);
            if removed
                .as_ref()
                .is_err_and(|it| it.fact(ZONE_MOUNT).is_some())
            {
                // The system has no role beyond a border.
                for who in [context.clone(), Context::new(Arc::clone(&self.owner))] {
                    let (path, recursive) = (place.clone(), true);
                    let tree = ZoneClient::new(shared.dispatcher(), who);
                    removed = tree.call(ask!(Remove { path, recursive })).await.map(drop);
                    if removed.is_ok() {
                        break;
                    }
                }
            }
            match removed {
                Err(error) if error.kind() != Kind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Runs `work` to completion even if the caller disconnects, so that no program is left
/// unsupervised.
async fn run_to_completion<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let done = tokio::spawn(work).await;
    done.map_err(|error| {
        Error::unavailable("internal error in the node; see the node's log").because(error)
    })?
}
