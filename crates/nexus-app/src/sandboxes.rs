//! Sandboxes: who has which, and for how long. Each is a run of `nexus run` in a fork of a
//! directory; [`runner`] starts its programs.

use std::collections::BTreeMap;
use std::sync::Arc;

use nexus_api::run_forks;
use nexus_dispatch::requests::{Bearer, Code, NewSandbox, Ran, SandboxInfo};
use nexus_fs::{At, RemoveOptions};
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_service_api::{Context, Principal, Rights};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::ServedZone;

mod runner;
mod workflows;

pub use runner::Runner;
pub(crate) use workflows::ForWorkflows;

const OF_NODE_MAX: usize = 64;
const OF_CALLER_MAX: usize = 8;

/// The sandboxes of a node, of all its zones. They end with it.
pub struct Sandboxes {
    runner: Runner,
    /// Who has less has none.
    pub(crate) least: Rights,
    all: Mutex<BTreeMap<String, Arc<Sandbox>>>,
}

pub(crate) struct Sandbox {
    id: String,
    asked: NewSandbox,
    owner: Arc<Principal>,
    created: Timestamp,
    state: Mutex<State>,
    /// Held while a program works in it.
    busy: Arc<tokio::sync::Mutex<()>>,
    /// Cancelled when it is to end, and when nothing of it is left.
    ending: CancellationToken,
    ended: CancellationToken,
}

#[derive(Clone)]
struct State {
    /// None until it is made.
    fork: Option<String>,
    paused: Option<Timestamp>,
    last_active: Timestamp,
    idle_until: Instant,
}

impl Sandboxes {
    /// For callers who have at least these rights.
    #[must_use]
    pub fn new(runner: Runner, least: Rights) -> Self {
        Self {
            runner,
            least,
            all: Mutex::default(),
        }
    }

    pub(crate) fn of(&self, who: &Principal) -> Vec<Arc<Sandbox>> {
        let all = self.all.lock();
        let own = all.values().filter(|sandbox| sandbox.is_of(who));
        own.cloned().collect()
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
                "this key has no such sandbox; it was stopped or idle for too long, so create another",
            )
        })
    }

    pub(crate) async fn create(
        self: &Arc<Self>,
        shared: &ServedZone,
        context: &Context,
        bearer: Bearer,
        asked: NewSandbox,
    ) -> Result<Arc<Sandbox>> {
        let files = shared.files(context.clone());
        // Says what is wrong with it by its kind, which a program that fails cannot.
        if !files.stat(&asked.directory, At::Latest).await?.is_dir() {
            let message = "a sandbox works in a fork of a directory; name one by template_id";
            return Err(Error::wrong_type(message).with("path", asked.directory));
        }
        let sandbox = Arc::new(Sandbox::new(shared, context, asked));
        let busy = Arc::clone(&sandbox.busy).lock_owned().await;
        self.add(&sandbox)?;
        tokio::spawn(Arc::clone(self).outlive(shared.clone(), Arc::clone(&sandbox)));
        let (this, shared) = (Arc::clone(self), shared.clone());
        to_its_end(async move {
            let _busy = busy;
            let unless_made = sandbox.ending.clone().drop_guard();
            this.runner.begin(&sandbox, &bearer).await?;
            let [beside, inside] = sandbox.fork_places();
            let is_beside = files.lstat(&beside, At::Latest).await.is_ok();
            sandbox.state.lock().fork = Some(if is_beside { beside } else { inside });
            sandbox.touch(shared.app.clock.now());
            unless_made.disarm();
            Ok(sandbox)
        })
        .await
    }

    fn add(&self, new: &Arc<Sandbox>) -> Result<()> {
        let mut all = self.all.lock();
        let own = || all.values().filter(|sandbox| sandbox.is_of(&new.owner));
        if own().any(|sandbox| sandbox.asked.name == new.asked.name) {
            return Err(Error::already_exists(
                "this key has a sandbox of this name; use that, or stop it",
            )
            .with("name", new.asked.name.escape_debug()));
        }
        if own().count() >= OF_CALLER_MAX || all.len() >= OF_NODE_MAX {
            return Err(Error::limit(format!(
                "a key has up to {OF_CALLER_MAX} sandboxes, and a node {OF_NODE_MAX}; stop one"
            )));
        }
        all.insert(new.id.clone(), Arc::clone(new));
        Ok(())
    }

    pub(crate) async fn run(
        self: Arc<Self>,
        shared: &ServedZone,
        sandbox: Arc<Sandbox>,
        bearer: Bearer,
        code: Code,
    ) -> Result<Ran> {
        if sandbox.state().paused.is_some() {
            return Err(Error::invalid("the sandbox is paused; resume it first"));
        }
        let busy = Arc::clone(&sandbox.busy).try_lock_owned().map_err(|_| {
            Error::limit("a sandbox runs one program at a time; wait for that one's end")
        })?;
        let clock = Arc::clone(&shared.app.clock);
        to_its_end(async move {
            let _busy = busy;
            let ran = self.runner.run(&sandbox, &bearer, &code).await;
            sandbox.touch(clock.now());
            ran
        })
        .await
    }

    /// Waits for the end of a sandbox, and takes away all of it.
    async fn outlive(self: Arc<Self>, shared: ServedZone, sandbox: Arc<Sandbox>) {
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
        let forgotten = self.runner.forget(&sandbox.id).await;
        if let Err(error) = forgotten.and(sandbox.remove_fork(&shared).await) {
            tracing::warn!(%error, sandbox = sandbox.id, "a part of a sandbox is left");
        }
        self.all.lock().remove(&sandbox.id);
    }

    pub(crate) async fn close(&self) {
        let all: Vec<_> = self.all.lock().values().cloned().collect();
        futures::future::join_all(all.iter().map(|sandbox| sandbox.stop())).await;
    }
}

impl Sandbox {
    fn new(shared: &ServedZone, context: &Context, asked: NewSandbox) -> Self {
        let now = shared.app.clock.now();
        Self {
            id: run_forks::sandbox_id(shared.app.entropy.id() as u64),
            owner: Arc::clone(&context.principal),
            created: now,
            state: Mutex::new(State {
                fork: None,
                paused: None,
                last_active: now,
                idle_until: Instant::now() + asked.ttl,
            }),
            asked,
            busy: Arc::default(),
            ending: shared.app.closing.child_token(),
            ended: CancellationToken::new(),
        }
    }

    /// Another key of the same bearer may reach less than what has been read in here.
    fn is_of(&self, who: &Principal) -> bool {
        let owner = &self.owner;
        (&owner.zone, owner.kind, &owner.id, &owner.key_id)
            == (&who.zone, who.kind, &who.id, &who.key_id)
    }

    fn state(&self) -> State {
        self.state.lock().clone()
    }

    pub(crate) fn info(&self) -> SandboxInfo {
        let state = self.state();
        SandboxInfo {
            id: self.id.clone(),
            settings: self.asked.clone(),
            fork: state.fork,
            created: self.created,
            last_active: state.last_active,
            paused: state.paused,
            stopped: self.ending.is_cancelled(),
        }
    }

    /// Its time to live begins anew.
    pub(crate) fn touch(&self, now: Timestamp) {
        let mut state = self.state.lock();
        (state.last_active, state.idle_until) = (now, Instant::now() + self.asked.ttl);
    }

    pub(crate) fn set_paused(&self, since: Option<Timestamp>) {
        self.state.lock().paused = since;
    }

    /// Ends what runs in it, and returns when nothing of it is left.
    pub(crate) async fn stop(&self) {
        self.ending.cancel();
        self.ended.cancelled().await;
    }

    fn fork_places(&self) -> [String; 2] {
        run_forks::paths(&self.asked.directory, &self.id)
    }

    /// The node does it, as the owner's key is not kept and may have ended.
    async fn remove_fork(&self, shared: &ServedZone) -> Result<()> {
        let mut context = Context::new(Arc::new(Principal {
            zone: self.owner.zone.clone(),
            ..Principal::system()
        }));
        context.on_behalf_of = Some(self.owner.actor().into());
        let files = shared.files(context);
        let options = RemoveOptions {
            recursive: true,
            ..RemoveOptions::default()
        };
        let known = self.state().fork;
        for place in known.map_or_else(|| self.fork_places().to_vec(), |fork| vec![fork]) {
            match files.remove(&place, options).await {
                Err(error) if error.kind() != Kind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Goes on when the caller hangs up, so that no program is left unwatched.
async fn to_its_end<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let done = tokio::spawn(work).await;
    done.map_err(|error| Error::unavailable("the node failed; its log says why").because(error))?
}
