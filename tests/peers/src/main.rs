//! Benchmarks the real `nexus-node` and `nexus` programs against the systems that people would pick
//! instead: JuiceFS, MinIO and etcd. Run it with `cargo xtask bench peers`.
//!
//! Every measurement starts its own servers on empty folders and stops them afterwards, so that no
//! system's background work is charged to another.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool reports on its output"
)]

mod enclosure;
mod grpc;
mod install;
mod load;
mod mount;
mod options;
mod projects;
mod rows;
mod servers;
mod signer;
mod site;
mod volume;

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Parser;
use nexus_peers::{http, noise, process, report, rounds};

use crate::enclosure::Stage;
use crate::options::Options;
use crate::report::Report;
use crate::site::Site;

fn main() -> ExitCode {
    run(Options::parse()).unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

fn run(options: Options) -> Result<ExitCode> {
    if let Some(directory) = &options.serve_memory {
        return nexus_peers::memory::serve(directory).map(|()| ExitCode::SUCCESS);
    }
    options.check()?;
    let site = Site::new(options)?;
    match site.options.stage {
        None => {
            enclosure::check()?;
            let _claim = site.claim()?;
            install::prepare(&site)?;
            enclosure::enter()
        }
        Some(Stage::Init) => enclosure::supervise(),
        Some(Stage::Measure) => measure(&site),
    }
}

/// Measures the chosen rows and prints the table. A group that fails does not stop the others.
fn measure(site: &Site) -> Result<ExitCode> {
    let mut report = Report::default();
    let mut code = ExitCode::SUCCESS;
    for group in site.options.groups() {
        let measured = rows::measure(group, site, &mut report).with_context(|| {
            let logs = site.logs();
            format!("the rows `{group}` failed (logs: {})", logs.display())
        });
        if let Err(error) = measured {
            eprintln!("error: {error:#}");
            code = ExitCode::FAILURE;
        }
    }
    println!("{}\n{}", report.table(), install::versions(site)?);
    Ok(code)
}
