//! The `nexus-node` program, which runs a node until it receives a signal to stop.

/// With the C library's allocator, a busy node spends a fifth of its time allocating.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    nexus_node::run_program()
}
