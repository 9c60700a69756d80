//! What a plugin may use.

use wasmtime::{Config, Enabled, PoolingAllocationConfig, StoreLimits, StoreLimitsBuilder};

pub(crate) const COMPONENT_BYTES_MAX: usize = 32 << 20;
/// Of an answer, and of a path to read.
pub(crate) const ANSWER_BYTES_MAX: usize = 16 << 20;
/// Calls that run at one time; others wait.
pub(crate) const CALLS_MAX: u32 = 32;
/// Fewer, so that a plugin that hangs leaves room for the others.
pub(crate) const CALLS_OF_ONE_PLUGIN_MAX: u32 = 8;

const MEMORY_BYTES_MAX: usize = 64 << 20;
const TABLE_ELEMENTS_MAX: usize = 50_000;
const TABLES_MAX: u32 = 4;
const CORE_INSTANCES_MAX: u32 = 32;
/// So much of a memory or a table is cleared by writing to it, which is faster than having the kernel map it anew.
const RESIDENT_BYTES: usize = 128 << 10;

/// The pool has room for `CALLS_MAX` of the largest instances, and a plugin that asks for more is refused when it is loaded.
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
        .pagemap_scan(Enabled::No);
    let mut config = Config::new();
    config
        .allocation_strategy(pool)
        // Else each memory of the pool takes 4 GiB of addresses.
        .memory_reservation(MEMORY_BYTES_MAX as u64)
        .memory_may_move(false)
        .epoch_interruption(true)
        .wasm_backtrace_max_frames(None);
    config
}

/// Growing past a limit is a trap that names it, whatever the plugin would have made of a refusal.
pub(crate) fn limits() -> StoreLimits {
    StoreLimitsBuilder::new()
        .memory_size(MEMORY_BYTES_MAX)
        .table_elements(TABLE_ELEMENTS_MAX)
        .trap_on_grow_failure(true)
        .build()
}
