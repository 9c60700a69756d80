//! Loads a real `nexus-node` over HTTP with the work of several tenants. Run it with
//! `cargo xtask soak`, `cargo xtask bench tenants` or `cargo xtask bench queue`.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool reports on its output"
)]

mod bench;
mod client;
mod load;
mod mcp;
mod node;
mod queue;
mod soak;

use std::process::ExitCode;

use clap::Parser;

#[derive(Parser)]
enum Command {
    #[command(bin_name = "cargo xtask soak")]
    Soak(soak::Options),
    #[command(bin_name = "cargo xtask bench tenants")]
    Bench(bench::Options),
    #[command(bin_name = "cargo xtask bench queue")]
    Queue(queue::Options),
}

fn main() -> ExitCode {
    let ended = match Command::parse() {
        Command::Soak(options) => soak::run(&options),
        Command::Bench(options) => bench::run(&options),
        Command::Queue(options) => queue::run(&options),
    };
    if let Err(error) = ended {
        eprintln!("error: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
