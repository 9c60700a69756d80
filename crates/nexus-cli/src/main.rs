//! The entry point of the `nexus` command.

use std::io::{IsTerminal, stdout};
use std::process::ExitCode;

use nexus_cli::{App, Cli, Output, has_colors, run};
use nexus_service_api::{Clock, SystemClock};

/// The version and the commit. It is not in the library, so that a new commit rebuilds only this file.
const VERSION: &str = git_version::git_version!(
    args = ["--always", "--exclude=*", "--abbrev=8"],
    prefix = concat!(env!("CARGO_PKG_VERSION"), " ("),
    suffix = ")",
    fallback = env!("CARGO_PKG_VERSION"),
);

#[cfg(not(target_os = "macos"))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if !cfg!(windows) {
        return execute();
    }
    // The main thread's stack has 8 MiB elsewhere, but too little for the parser on Windows.
    let thread = std::thread::Builder::new()
        .stack_size(8 << 20)
        .spawn(execute);
    let ended = thread.expect("a new process can start a thread").join();
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn execute() -> ExitCode {
    #[cfg(target_os = "linux")]
    if let Some(exit) = nexus_run::become_sandbox() {
        return exit;
    }
    let (cli, extras) = Cli::parse_with_version(VERSION, std::env::args_os().collect());
    #[cfg(target_os = "linux")]
    if cli.command.enters_run()
        && let Some(exit) = nexus_run::become_job()
    {
        return exit;
    }
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if cli.command.is_mount() {
        // Each call passes through several short tasks of one connection. More workers would wake
        // each other at every step, and send a call's headers and its body in separate packets.
        builder.worker_threads(1);
    }
    let runtime = builder.enable_all().build();
    let runtime = runtime.expect("a runtime needs no more than threads and a file descriptor");
    let output = Output::new(
        Box::new(stdout()),
        cli.json,
        has_colors(&stdout()),
        stdout().is_terminal(),
    );
    let app = App::new(cli.connection, output, SystemClock.now()).with(extras);
    let exit = runtime.block_on(run(cli.command, app));
    // A read of standard input cannot be cancelled, so do not wait for blocking tasks to finish.
    runtime.shutdown_background();
    exit.into()
}
