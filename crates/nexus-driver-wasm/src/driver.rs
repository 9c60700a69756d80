//! Compiles WebAssembly plugins and calls their exports.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_service_api::{HookCall, Plugin, PluginEngine, PluginHost, Verdict};
use tokio::sync::{Semaphore, SemaphorePermit};
use wasmtime::component::{Component, ComponentNamedList, HasSelf, Lift, Linker, Lower};
use wasmtime::{Store, UpdateDeadline};

use crate::call_slots::CallSlots;
use crate::config::{self, ANSWER_BYTES_MAX, CALLS_OF_ONE_PLUGIN_MAX, COMPONENT_BYTES_MAX};
use crate::error::{no_component, no_engine, no_plugin, refused, trapped};
use crate::world::{self, Host, PluginPre};

/// How a core module begins, which is what a compiler makes unless it is asked for a component.
const MODULE_HEADER: &[u8] = b"\0asm\x01\0\0\0";
/// The exports that the world `extended-plugin` adds.
const EXTENSIONS: [&str; 3] = ["step", "start", "stop"];

/// Loads plugins from WebAssembly components, in binary or WAT text format.
///
/// At most 32 calls run concurrently, and at most 8 for one plugin; further calls wait. The engine
/// sets no timeout, so the caller must apply its own. A call keeps its slot while it reads a file,
/// so [`PluginHost`] must not wait for another plugin call.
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
        if component.starts_with(MODULE_HEADER) {
            return Err(no_component());
        }
        let engine = self.engine.clone();
        let compiling = tokio::task::spawn_blocking(move || compile(&engine, &component));
        let compiled = compiling.await.unwrap_or_else(|panic| Err(panic.into()));
        let ready = compiled.map_err(|why| no_plugin(&why))?;
        let component = ready.instance_pre().component();
        let is_exported = |name| component.get_export_index(None, name).is_some();
        Ok(Arc::new(Compiled {
            is_extended: EXTENSIONS.into_iter().all(is_exported),
            ready,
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
    is_extended: bool,
    own_slots: Semaphore,
    call_slots: Arc<CallSlots>,
}

/// The place of one running instance. `store` is declared first, so that it frees its place in the
/// pool before the permits let the next call start.
struct Slot<'a> {
    store: Store<Host>,
    _permits: [SemaphorePermit<'a>; 2],
}

impl Compiled {
    async fn slot(&self, node: Arc<dyn PluginHost>) -> Slot<'_> {
        let own_slot = self
            .own_slots
            .acquire()
            .await
            .expect("the semaphore is never closed");
        let turn = self.call_slots.take().await;
        let limits = config::limits();
        let mut store = Store::new(self.ready.engine(), Host { node, limits });
        store.limiter(|host| &mut host.limits);
        store.set_hostcall_fuel(ANSWER_BYTES_MAX);
        store.set_epoch_deadline(1);
        // Wasmtime's built-in yield wakes the task immediately, so Tokio would rarely poll timers
        // and sockets.
        store.epoch_deadline_callback(|_| {
            let pause = Box::pin(tokio::task::yield_now());
            Ok(UpdateDeadline::YieldCustom(1, pause))
        });
        Slot {
            store,
            _permits: [own_slot, turn],
        }
    }

    /// Calls an export that returns a value or an error message. It is found by its name, because the
    /// generated bindings would require the exports that only the extended world has.
    async fn call<Arguments, T>(
        &self,
        name: &str,
        arguments: Arguments,
        node: Arc<dyn PluginHost>,
    ) -> Result<T>
    where
        Arguments: ComponentNamedList + Lower + Send + Sync,
        (Result<T, String>,): ComponentNamedList + Lift + Send + Sync + 'static,
    {
        let store = &mut self.slot(node).await.store;
        let answer = async {
            let instance = self
                .ready
                .instance_pre()
                .instantiate_async(&mut *store)
                .await?;
            let export = instance.get_typed_func::<_, (Result<T, String>,)>(&mut *store, name)?;
            export.call_async(store, arguments).await
        };
        let (answer,) = answer.await.map_err(|why| trapped(&why))?;
        answer.map_err(refused)
    }
}

#[async_trait]
impl Plugin for Compiled {
    async fn hook(&self, call: &HookCall, host: Arc<dyn PluginHost>) -> Result<Verdict> {
        let store = &mut self.slot(host).await.store;
        let verdict = async {
            let exports = self.ready.instantiate_async(&mut *store).await?;
            exports.call_hook(store, &call.into()).await
        };
        verdict
            .await
            .map(Verdict::from)
            .map_err(|why| trapped(&why))
    }

    async fn command(
        &self,
        name: &str,
        arguments: &[String],
        host: Arc<dyn PluginHost>,
    ) -> Result<String> {
        self.call("command", (name, arguments), host).await
    }

    fn is_extended(&self) -> bool {
        self.is_extended
    }

    async fn step(&self, name: &str, input: &str, host: Arc<dyn PluginHost>) -> Result<String> {
        self.call("step", (name, input), host).await
    }

    async fn start(&self, host: Arc<dyn PluginHost>) -> Result<()> {
        self.call("start", (), host).await
    }

    async fn stop(&self, host: Arc<dyn PluginHost>) -> Result<()> {
        self.call("stop", (), host).await
    }
}
