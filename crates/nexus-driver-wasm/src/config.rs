//! The resource limits for plugins, and the Wasmtime configuration that enforces them.

use std::time::Duration;

use wasmtime::{Config, Enabled, PoolingAllocationConfig, StoreLimits, StoreLimitsBuilder};

pub(crate) const COMPONENT_BYTES_MAX: usize = 32 << 20;
/// The maximum size of a plugin's result, of the arguments of a host function, and of an HTTP response.
pub(crate) const ANSWER_BYTES_MAX: usize = 16 << 20;
pub(crate) const FETCH_WITHIN: Duration = Duration::from_secs(30);
/// The maximum number of concurrent calls. Further calls wait.
pub(crate) const CALLS_MAX: u32 = 32;
/// The limit for one plugin, so that a plugin that hangs leaves capacity for others.
pub(crate) const CALLS_OF_ONE_PLUGIN_MAX: u32 = 8;

const MEMORY_BYTES_MAX: usize = 64 << 20;
const TABLE_ELEMENTS_MAX: usize = 50_000;
const TABLES_MAX: u32 = 4;
const CORE_INSTANCES_MAX: u32 = 32;
/// This much of a memory or table is reset by overwriting it, which is faster than having the
/// kernel remap it.
const RESIDENT_BYTES: usize = 128 << 10;

/// Returns the engine's configuration. The pool has space for `CALLS_MAX` instances of the maximum
/// size, and a plugin that declares more resources is rejected when it is loaded.
pub(crate) fn engine() -> Config {
    let mut pool = PoolingAllocationConfig::new();
    pool.total_component_instances(CALLS_MAX)
        .total_stacks(CALLS_MAX)
        .max_core_instances_per_component(CORE_INSTANCES_MAX)
        .total_core_instances(CALLS_MAX * CORE_INSTANCES_MAX)
        .max_memories_per_component(1)
        .total_memories(CALLS_MAX)
        .max_memory_size(MEMORY_BYTES_MAX)
        .max_tables_per_component(TABLES_MAX)
        .max_tables_per_module(TABLES_MAX)
        .total_tables(CALLS_MAX * TABLES_MAX)
        .table_elements(TABLE_ELEMENTS_MAX)
        .linear_memory_keep_resident(RESIDENT_BYTES)
        .table_keep_resident(RESIDENT_BYTES)
        // A plugin in Rust has a stack of 1 MiB, of which a call touches a few pages.
        .pagemap_scan(Enabled::Auto);
    let mut config = Config::new();
    config
        .allocation_strategy(pool)
        // Otherwise each memory in the pool reserves 4 GiB of address space.
        .memory_reservation(MEMORY_BYTES_MAX as u64)
        .memory_may_move(false)
        .epoch_interruption(true)
        .wasm_backtrace_max_frames(None);
    config
}

/// Returns the limits for one call. Growing beyond a limit causes a trap that names the limit,
/// regardless of how the plugin would handle a failed allocation.
pub(crate) fn limits() -> StoreLimits {
    StoreLimitsBuilder::new()
        .memory_size(MEMORY_BYTES_MAX)
        .table_elements(TABLE_ELEMENTS_MAX)
        .trap_on_grow_failure(true)
        .build()
}
