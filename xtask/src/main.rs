//! The project's development commands. A change is accepted if `cargo xtask ci` passes.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool reports on its output"
)]

mod bench;
mod builds;
mod ci;
mod conformance;
mod console;
mod containers;
mod cross;
mod demo;
mod deployments;
mod dist;
mod docs;
mod groups;
mod nemesis;
mod nextest;
mod platforms;
mod plugins;
mod privileges;
mod promises;
mod relations;
mod reports;
mod rivals;
mod runner;
mod select;
mod setup;
mod shell;
mod sources;
mod subset;
mod tidy;
mod workspace;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use builds::Build;
use groups::Group;

/// The project's development commands.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    options: Options,
}

#[derive(Args, Clone, Copy)]
struct Options {
    /// Refuse to change Cargo.lock. `CI=true` sets this.
    #[arg(long, global = true, env = "CI", value_parser = clap::builder::BoolishValueParser::new())]
    locked: bool,
    /// Install missing system packages without asking, with apt-get and, if necessary, sudo.
    #[arg(long, global = true)]
    install: bool,
    /// Fail if a test is skipped that this machine might run as root.
    #[arg(long, global = true)]
    strict: bool,
}

impl Options {
    fn cargo(self) -> shell::Cargo {
        shell::Cargo {
            locked: self.locked,
        }
    }
}

#[derive(Subcommand)]
enum Command {
    /// Build Nexus, and let it stage, show and drop a change to a project.
    Demo {
        /// The project, which stays as it is. The default is this checkout.
        folder: Option<PathBuf>,
    },
    /// Run every check that a change must pass: lints and all test groups. Changes no source file.
    Ci {
        /// Leave out the groups that `cargo xtask test` runs.
        #[arg(long)]
        remaining: bool,
    },
    /// Run the test groups `core` and `mounts`, other groups, or the tests that a filter selects.
    Test {
        /// The groups to run, separated by commas.
        #[arg(long, value_delimiter = ',', value_name = "NAME")]
        group: Vec<Group>,
        /// A crate (`nexus-fs`), a test target (`protocols`), a part of a test's name (`backup::`), or
        /// such a part within a crate or target (`nexus-fs/snapshots::`). A test runs if any filter selects it.
        filters: Vec<String>,
        /// Options for nextest, such as `--no-capture`.
        #[arg(last = true)]
        nextest_options: Vec<String>,
    },
    /// Check the repository's rules that the compiler does not enforce.
    Tidy,
    /// Regenerate the reference pages of commands, settings, errors and metrics in docs/reference.
    Docs,
    /// Work on the web console. Needs npm.
    #[command(subcommand)]
    Console(console::Task),
    /// List the guarantees with the tests that prove them, or only those that contain all of the given words.
    Promises { words: Vec<String> },
    /// Run the benchmarks of docs/PERFORMANCE.md in release builds. All groups together take about an hour.
    Bench {
        /// What to measure and how; `--help` lists it. `peers` compares Nexus with JuiceFS, MinIO and etcd.
        /// `scaling` measures how a cluster grows, which is also the last step of `cluster`.
        /// `tenants` measures a quiet tenant beside noisy ones, very large zones and many zones.
        /// `queue` measures a work queue in which a million tasks wait.
        /// `sites` measures zones whose sites are far apart.
        /// `console` measures the web console in Chromium.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run mixed agent work against a node for a long time, and check that its use of resources levels off.
    #[command(disable_help_flag = true)]
    Soak {
        /// Options such as `--minutes 60`; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Build the release files in target/dist: an archive, a Debian package, Python wheels and a container file.
    Dist {
        /// Pack the programs in this folder, instead of building them with every driver.
        #[arg(long, value_name = "FOLDER")]
        from: Option<PathBuf>,
        /// Build only a static `nexus` for this target, and add its archive to target/dist.
        #[arg(long, conflicts_with = "from")]
        target: Option<cross::Target>,
    },
    /// Type-check the code for macOS, and try the static `nexus` for Linux and Windows against a node, with qemu and Wine.
    Platforms {
        /// Build without optimisation, which is quicker.
        #[arg(long)]
        unoptimised: bool,
        /// Use this node, instead of building one.
        #[arg(long, value_name = "FILE")]
        node: Option<PathBuf>,
    },
    /// Build and run the container image, run real agents in a container without FUSE, and install and upgrade the Helm chart on a Kubernetes API server. Needs root.
    Containers {
        /// Use the programs in this folder, instead of building them with every driver.
        #[arg(long, value_name = "FOLDER")]
        programs: Option<PathBuf>,
        /// The commit whose chart is upgraded. The default is that of version 0.1.0.
        #[arg(long, value_name = "COMMIT", default_value = "cbff67d5")]
        from: String,
    },
    /// Run the MCP conformance suite against the MCP server. Needs npm.
    Conformance,
    /// Run the test suites of SpiceDB and OpenFGA against the permission engine. Needs PyYAML.
    Relations {
        /// The folder that has their YAML files in `spicedb/` and `openfga/`.
        folder: PathBuf,
    },
    /// Compare the permission engine with SpiceDB and OpenFGA on random queries. Needs npm and pip.
    Differential(rivals::Worlds),
    /// Benchmark the permission engine against Cedar and SpiceDB. This is also the last step of `bench permissions`.
    Rivals,
    /// Run the cluster simulation with more seeds than `ci` uses.
    Sim {
        /// The range of seeds, as FIRST..END.
        #[arg(default_value = "100..5000")]
        seeds: String,
    },
    /// Run the randomised tests for longer than `ci` does, and repeat whole suites in each deployment.
    Wide {
        /// The factor by which to multiply the amount of work.
        #[arg(default_value_t = 10)]
        times: u32,
    },
    /// Try every limit of docs/reference/limits.md against a release build, including the cases that are too slow for `ci`.
    Limits {
        /// Use this node, instead of building one.
        #[arg(long, value_name = "FILE")]
        program: Option<PathBuf>,
        /// Try only the rows whose first cell contains one of these texts.
        items: Vec<String>,
    },
    /// Build the example plugins into target/plugins.
    Plugins,
    /// Run a cluster of real nodes, each in its own network namespace, until Ctrl-C. Needs root, ip and nft.
    #[command(disable_help_flag = true)]
    Cluster {
        /// Options such as `--nodes 5`; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run a cluster with clients and injected faults, then check the responses that the clients received.
    #[command(disable_help_flag = true)]
    Nemesis {
        /// Options such as `--minutes 10`; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Check that a cluster spreads busy zones evenly, and takes a new node without a client error.
    #[command(disable_help_flag = true)]
    Balance {
        /// Options such as `--mode database`; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Let two sites of an eventual zone work apart through FUSE and MCP, and check how they heal.
    #[command(disable_help_flag = true)]
    Apart {
        /// Options such as `--minutes 10`; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Check that several mounts see each other's changes, while one is paused or killed.
    #[command(disable_help_flag = true)]
    Mounts {
        /// Options such as `--minutes 10`; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Upgrade a cluster or a site of an earlier release, and check that it keeps working.
    #[command(disable_help_flag = true)]
    Upgrade {
        /// Options such as `--from OLD_NODE`; `--help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Install what all test groups need. Asks before it installs system packages.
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
    let (options, cargo) = (arguments.options, arguments.options.cargo());
    match arguments.command {
        Command::Demo { folder } => demo::show(cargo, folder),
        Command::Ci { remaining: false } => ci::check(options, Group::all().collect()),
        Command::Ci { remaining: true } => ci::check(options, Group::of(Build::Full)),
        Command::Test {
            group,
            filters,
            nextest_options,
        } => subset::test(options, group, &filters, &nextest_options),
        Command::Sim { seeds } => subset::simulation(options, &seeds),
        Command::Wide { times } => subset::wide(options, times),
        Command::Limits { program, items } => subset::limits(options, program, &items),
        Command::Plugins => plugins::install_and_build(options),
        Command::Cluster { arguments } => nemesis::run(cargo, "cluster", &arguments),
        Command::Nemesis { arguments } => nemesis::run(cargo, "nemesis", &arguments),
        Command::Balance { arguments } => nemesis::run(cargo, "balance", &arguments),
        Command::Mounts { arguments } => nemesis::run(cargo, "mounts", &arguments),
        Command::Apart { arguments } => nemesis::run(cargo, "apart", &arguments),
        Command::Upgrade { arguments } => nemesis::run(cargo, "upgrade", &arguments),
        Command::Console(task) => console::perform(options, &task),
        Command::Tidy => tidy::check(),
        Command::Docs => docs::write(options),
        Command::Promises { words } => promises::list(&words),
        Command::Bench { arguments } => bench::run(options, &arguments),
        Command::Soak { arguments } => bench::tenants(cargo, "soak", &arguments),
        Command::Dist {
            target: Some(target),
            ..
        } => dist::make_for(options, target),
        Command::Dist { from, target: None } => dist::make(cargo, from),
        Command::Platforms { unoptimised, node } => platforms::test(options, unoptimised, node),
        Command::Containers { programs, from } => containers::test(options, programs, &from),
        Command::Conformance => conformance::run(cargo),
        Command::Relations { folder } => relations::run(cargo, &folder),
        Command::Differential(worlds) => rivals::compare(cargo, &worlds),
        Command::Rivals => rivals::measure(cargo),
        Command::Setup => {
            let tools = groups::tools_of(&Vec::from_iter(Group::all()));
            setup::Setup::start(&tools, options)?.finish()
        }
    }
}
