//! The `nexus-node` program, which runs a node until it receives a signal to stop.

#[cfg(target_os = "linux")]
mod allocator;

/// The version and the commit. It is not in the library, so that a new commit rebuilds only this file.
const VERSION: &str = git_version::git_version!(
    args = ["--always", "--exclude=*", "--abbrev=8"],
    prefix = concat!(env!("CARGO_PKG_VERSION"), " ("),
    suffix = ")",
    fallback = env!("CARGO_PKG_VERSION"),
);

fn main() -> std::process::ExitCode {
    #[cfg(target_os = "linux")]
    let _freed = allocator::set_up();
    nexus_node::run_program_with_version(VERSION)
}
