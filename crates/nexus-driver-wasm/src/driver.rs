//! Compiles WebAssembly plugins and calls their hooks and commands.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_service_api::{HookCall, Plugin, PluginEngine, PluginFiles, Verdict};
use tokio::sync::{Semaphore, SemaphorePermit};
use wasmtime::component::{Component, HasSelf, Linker};
use wasmtime::{Store, UpdateDeadline};

use crate::call_slots::CallSlots;
use crate::config::{self, ANSWER_BYTES_MAX, CALLS_OF_ONE_PLUGIN_MAX, COMPONENT_BYTES_MAX};
use crate::error::{no_engine, no_plugin, short, trapped};
use crate::world::{self, Host, PluginPre};

/// Loads plugins from WebAssembly components, in binary or WAT text format.
///
/// At most 32 calls run concurrently, and at most 8 for one plugin; further calls wait. The engine
/// sets no timeout, so the caller must apply its own. A call keeps its slot while it reads a file,
/// so [`PluginFiles`] must not wait for another plugin call.
pub struct Engine {
    engine: wasmtime::Engine,
    call_slots: Arc<CallSlots>,
}

impl Engine {
    /// Creates the engine. It reserves address space for all instances, but commits no memory yet.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if the process cannot reserve the address space or start a thread.
    pub fn new() -> Result<Self> {
        let engine = wasmtime::Engine::new(&config::engine()).map_err(|why| no_engine(&why))?;
        let call_slots = CallSlots::new(engine.clone()).map_err(|why| no_engine(&why.into()))?;
        Ok(Self {
            engine,
            call_slots: Arc::new(call_slots),
        })
    }
}

#[async_trait]
impl PluginEngine for Engine {
    async fn load(&self, component: Bytes) -> Result<Arc<dyn Plugin>> {
        if component.len() > COMPONENT_BYTES_MAX {
            let why = "the plugin exceeds 32 MiB; build it with optimisation and without debug \
                 information";
            return Err(Error::invalid(why).with("size", component.len()));
        }
        let engine = self.engine.clone();
        let compiling = tokio::task::spawn_blocking(move || compile(&engine, &component));
        let compiled = compiling.await.unwrap_or_else(|panic| Err(panic.into()));
        Ok(Arc::new(Compiled {
            ready: compiled.map_err(|why| no_plugin(&why))?,
            own_slots: Semaphore::new(CALLS_OF_ONE_PLUGIN_MAX as usize),
            call_slots: self.call_slots.clone(),
        }))
    }
}

/// Compiles and links a component without running any of its code.
fn compile(engine: &wasmtime::Engine, bytes: &[u8]) -> wasmtime::Result<PluginPre<Host>> {
    let component = Component::new(engine, bytes)?;
    let mut linker = Linker::new(engine);
    world::Plugin::add_to_linker::<_, HasSelf<_>>(&mut linker, |host| host)?;
    linker.define_unknown_imports_as_traps(&component)?;
    PluginPre::new(linker.instantiate_pre(&component)?)
}

struct Compiled {
    ready: PluginPre<Host>,
    own_slots: Semaphore,
    call_slots: Arc<CallSlots>,
}

/// One running instance. `store` is declared first, so that it frees its place in the pool before
/// the permits let the next call start.
struct Instance<'a> {
    store: Store<Host>,
    _permits: [SemaphorePermit<'a>; 2],
}

impl Compiled {
    async fn instance(&self, files: Arc<dyn PluginFiles>) -> Result<(Instance<'_>, world::Plugin)> {
        let own_slot = self
            .own_slots
            .acquire()
            .await
            .expect("the semaphore is never closed");
        let turn = self.call_slots.take().await;
        let limits = config::limits();
        let mut store = Store::new(self.ready.engine(), Host { files, limits });
        store.limiter(|host| &mut host.limits);
        store.set_hostcall_fuel(ANSWER_BYTES_MAX);
        store.set_epoch_deadline(1);
        // Wasmtime's built-in yield wakes the task immediately, so Tokio would rarely poll timers
        // and sockets.
        store.epoch_deadline_callback(|_| {
            let pause = Box::pin(tokio::task::yield_now());
            Ok(UpdateDeadline::YieldCustom(1, pause))
        });
        let mut instance = Instance {
            store,
            _permits: [own_slot, turn],
        };
        let exports = self.ready.instantiate_async(&mut instance.store).await;
        Ok((instance, exports.map_err(|why| trapped(&why))?))
    }
}

#[async_trait]
impl Plugin for Compiled {
    async fn hook(&self, call: &HookCall, files: Arc<dyn PluginFiles>) -> Result<Verdict> {
        let (mut instance, exports) = self.instance(files).await?;
        let verdict = exports.call_hook(&mut instance.store, &call.into()).await;
        verdict.map(Verdict::from).map_err(|why| trapped(&why))
    }

    async fn command(
        &self,
        name: &str,
        arguments: &[String],
        files: Arc<dyn PluginFiles>,
    ) -> Result<String> {
        let (mut instance, exports) = self.instance(files).await?;
        let running = exports.call_command(&mut instance.store, name, arguments);
        let answer = running.await.map_err(|why| trapped(&why))?;
        answer.map_err(|words| Error::invalid(short(&words)))
    }
}
