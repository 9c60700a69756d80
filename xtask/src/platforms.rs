//! The `platforms` command, which checks the code for macOS, and runs `xtask/platforms/smoke.py` on the
//! programs for the other platforms.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::ValueEnum;

use crate::Options;
use crate::cross::{self, Profile, Target};
use crate::setup::Setup;
use crate::setup::tools::Tool;
use crate::shell::{Steps, root, run};

const TOOLS: [Tool; 4] = [
    Tool::Package("python3", "command -v python3"),
    Tool::Package("qemu-user", "command -v qemu-aarch64"),
    Tool::Package("wine", "command -v wine"),
    Tool::Package("wine64", "command -v wine"),
];

pub(crate) fn test(options: Options, unoptimised: bool, node: Option<PathBuf>) -> Result<()> {
    let (cargo, targets) = (options.cargo(), Target::value_variants());
    let mut tools = [TOOLS.to_vec(), cross::tools_for_macos()].concat();
    tools.extend(targets.iter().flat_map(|target| target.tools()));
    Setup::start(&tools, options)?.finish()?;
    let node = match node {
        Some(node) => node
            .canonicalize()
            .with_context(|| format!("could not open {}", node.display()))?,
        None => {
            cargo.run("build -p nexus-node")?;
            root().join("target/debug/nexus-node")
        }
    };
    let profile = match unoptimised {
        true => Profile::Debug,
        false => Profile::Release,
    };
    let mut steps = Steps::default();
    steps.step("macOS", || cross::check_macos(cargo));
    for &target in targets {
        steps.step(&target.triple(), || {
            smoke(target, &target.build(cargo, profile)?, &node)
        });
    }
    steps.finish()
}

fn smoke(target: Target, program: &Path, node: &Path) -> Result<()> {
    let emulator = match (target, std::env::consts::ARCH) {
        (Target::Amd64, "x86_64") | (Target::Arm64, "aarch64") => None,
        (Target::Amd64, _) => Some("--emulator=qemu-x86_64"),
        (Target::Arm64, _) => Some("--emulator=qemu-aarch64"),
        (Target::Windows, _) => Some("--emulator=wine"),
    };
    let script = ["xtask/platforms/smoke.py"].into_iter().chain(emulator);
    let programs = [program.as_os_str(), node.as_os_str()];
    run("python3", script.map(OsStr::new).chain(programs))
}
