//! The project's own commands. `cargo xtask ci` is the truth: what it accepts, the project accepts.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool reports on its output"
)]

mod bench;
mod ci;
mod conformance;
mod dist;
mod nemesis;
mod privileges;
mod promises;
mod relations;
mod rivals;
mod select;
mod setup;
mod shell;
mod slowest;
mod sources;
mod subset;
mod tidy;
mod workspace;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// The project's own commands.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Refuse to change Cargo.lock. `CI=true` sets this.
    #[arg(long, global = true, env = "CI", value_parser = clap::builder::BoolishValueParser::new())]
    locked: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Everything a change has to pass: formatting, lints, tidy, bans, tests. Writes no source file.
    Ci,
    /// Install what the tests need, then build and run every test, or only those that a filter selects.
    Test {
        /// A crate (`nexus-fs`), a test target (`protocols`), a part of a test's name (`backup::`), or
        /// such a part within a crate or target (`nexus-fs/snapshots::`). A test runs if any filter selects it.
        filters: Vec<String>,
        /// Options for nextest, such as `--no-capture`.
        #[arg(last = true)]
        options: Vec<String>,
    },
    /// The rules of the tree that no compiler checks.
    Tidy,
    /// What is promised, each with the test that proves it; with words, those that have them.
    Promises { words: Vec<String> },
    /// Measure what docs/PERFORMANCE.md claims, in release builds; a few minutes after the build.
    Bench {
        /// What to measure and how; `--help` lists it.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// What is released, in target/dist: an archive, a Debian package and a container file.
    Dist {
        /// Pack the programs in this folder, instead of building them with every driver.
        #[arg(long, value_name = "FOLDER")]
        from: Option<PathBuf>,
    },
    /// The conformance suite of MCP, on the door for agents' programs; needs npm.
    Conformance,
    /// The test suites of SpiceDB and OpenFGA, on the engine of permissions; needs PyYAML.
    Relations {
        /// Has their YAML files in `spicedb/` and `openfga/`.
        folder: PathBuf,
    },
    /// Random questions to the engine of permissions, SpiceDB and OpenFGA; needs npm and pip.
    Differential(rivals::Worlds),
    /// Measure the engine of permissions beside Cedar and SpiceDB, as `bench permissions` does last.
    Rivals,
    /// The simulation of clusters, with more seeds than `ci` tries.
    Sim {
        /// FIRST..END.
        #[arg(default_value = "100..5000")]
        seeds: String,
    },
    /// More of the random work that `ci` cuts short: the reference model, fsx on a mount, and faults of real nodes in a cluster.
    Wide {
        /// So many times as much.
        #[arg(default_value_t = 10)]
        times: u32,
    },
    /// The tests of plugins in WebAssembly, whose engine `ci` does not build.
    Plugins,
    /// Real nodes, each in a network namespace of its own, until Ctrl-C; needs root, ip and nft.
    #[command(disable_help_flag = true)]
    Cluster {
        /// Such as `--nodes 5`; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// The same cluster with clients and faults, and a check of what the clients were told.
    #[command(disable_help_flag = true)]
    Nemesis {
        /// Such as `--minutes 10`; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Install what the tests need into `.tools/`. Quick when it is there already.
    Setup,
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> anyhow::Result<()> {
    let cargo = shell::Cargo {
        locked: arguments.locked,
    };
    match arguments.command {
        Command::Ci => ci::everything(cargo),
        Command::Test { filters, options } if filters.is_empty() => ci::test(cargo, &options),
        Command::Test { filters, options } => subset::test(cargo, &filters, &options),
        Command::Sim { seeds } => subset::simulation(cargo, &seeds),
        Command::Wide { times } => subset::wide(cargo, times),
        Command::Plugins => ci::plugins(cargo),
        Command::Cluster { arguments } => nemesis::run(cargo, "cluster", &arguments),
        Command::Nemesis { arguments } => nemesis::run(cargo, "nemesis", &arguments),
        Command::Tidy => tidy::check(),
        Command::Promises { words } => promises::list(&words),
        Command::Bench { arguments } => bench::run(cargo, &arguments),
        Command::Dist { from } => dist::make(cargo, from),
        Command::Conformance => conformance::run(cargo),
        Command::Relations { folder } => relations::run(cargo, &folder),
        Command::Differential(worlds) => rivals::compare(cargo, &worlds),
        Command::Rivals => rivals::measure(cargo),
        Command::Setup => setup::install(),
    }
}
