//! Compiles Nexus for other platforms, on Linux.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::setup::tools::Tool;
use crate::setup::{self, Local};
use crate::shell::{Cargo, output, root, run};

/// A folder of its own, because the variables of these builds would invalidate the ordinary ones.
const FOLDER: &str = "target/cross";
const MACOS: &str = "aarch64-apple-darwin";

/// A C compiler and linker for Linux and macOS.
const ZIG: Tool = Tool::Local(Local::Uv("zig", "ziglang==0.15.2 cargo-zigbuild==0.24.1"));
const MINGW: Tool = Tool::Package(
    "gcc-mingw-w64-x86-64-win32",
    "command -v x86_64-w64-mingw32-gcc",
);
const BINUTILS: Tool = Tool::Package("binutils", "command -v readelf");
/// The source of the standard library, in the version of `rust-toolchain.toml`.
const RUST_SOURCE: Tool = Tool::Local(Local::Conda(
    "rust-src",
    concat!("rust-src=", env!("CARGO_PKG_RUST_VERSION"), ".0"),
));

/// A platform for which a static `nexus` is built.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    #[value(name = "x86_64-unknown-linux-musl")]
    Amd64,
    #[value(name = "aarch64-unknown-linux-musl")]
    Arm64,
    #[value(name = "x86_64-pc-windows-gnu")]
    Windows,
}

#[derive(Clone, Copy)]
pub(crate) enum Profile {
    Debug,
    Release,
}

impl Target {
    pub(crate) fn triple(self) -> String {
        let value = self.to_possible_value().expect("no target is hidden");
        value.get_name().to_owned()
    }

    pub(crate) fn tools(self) -> Vec<Tool> {
        let mut tools = match self {
            Self::Windows => vec![MINGW],
            Self::Amd64 | Self::Arm64 => vec![ZIG, BINUTILS],
        };
        tools.extend(library_source(&self.triple()));
        tools
    }

    /// Builds `nexus`, checks that it needs no other file, and returns its path.
    pub(crate) fn build(self, cargo: Cargo, profile: Profile) -> Result<PathBuf> {
        let triple = self.triple();
        let (options, folder) = match profile {
            Profile::Debug => ("", "debug"),
            Profile::Release => ("--release --config profile.release.lto='thin'", "release"),
        };
        let task = format!("rustc -p nexus-cli --bin nexus {options}");
        let (program, is_static) = if self == Self::Windows {
            let built = compile(cargo, "cargo", &task, &triple, &[])?;
            let program = built.join(folder).join("nexus.exe");
            let headers = output(
                "x86_64-w64-mingw32-objdump",
                ["-p".as_ref(), program.as_os_str()],
            )?;
            // The names of MinGW's libraries begin with `lib`, and those of Windows do not.
            (program, !headers.contains("DLL Name: lib"))
        } else {
            // Only rustup's target includes musl's start files. Otherwise zig supplies them.
            let link: &[&str] = match has_library(&triple) {
                true => &[],
                false => &["--", "-Clink-self-contained=no"],
            };
            let built = compile(cargo, "cargo-zigbuild", &task, &triple, link)?;
            let program = built.join(folder).join("nexus");
            let headers = output("readelf", ["-d".as_ref(), program.as_os_str()])?;
            (program, !headers.contains("NEEDED"))
        };
        ensure!(
            is_static,
            "{} needs a shared library; link it statically",
            program.display()
        );
        Ok(program)
    }
}

pub(crate) fn tools_for_macos() -> Vec<Tool> {
    [ZIG].into_iter().chain(library_source(MACOS)).collect()
}

/// Returns the source of the standard library, if that must be built for a target.
pub(crate) fn library_source(triple: &str) -> Option<Tool> {
    (!has_library(triple)).then_some(RUST_SOURCE)
}

/// Type-checks both programs for macOS. Linking them needs Apple's frameworks.
pub(crate) fn check_macos(cargo: Cargo) -> Result<()> {
    compile(
        cargo,
        "cargo-zigbuild",
        "check -p nexus-cli -p nexus-node",
        MACOS,
        &[],
    )
    .map(drop)
}

/// Returns whether rustup has installed the standard library for a target.
fn has_library(triple: &str) -> bool {
    let folder = output("rustc", ["--print", "target-libdir", "--target", triple]);
    folder.is_ok_and(|folder| PathBuf::from(folder.trim()).is_dir())
}

/// Runs a task of cargo. Without rustup's target, it builds the standard library too, which is an
/// unstable feature. Returns the target's folder.
pub(crate) fn compile(
    cargo: Cargo,
    program: &str,
    task: &str,
    triple: &str,
    last: &[&str],
) -> Result<PathBuf> {
    let tools = setup::folder();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut words = vec![format!(
        "PATH={}/zig/bin:{}",
        tools.display(),
        path.display()
    )];
    let mut task = format!("{task} --target {triple} --target-dir {FOLDER}");
    if !has_library(triple) {
        let source = tools.join("rust-src/lib/rustlib/src/rust/library");
        words.push("RUSTC_BOOTSTRAP=1".to_owned());
        words.push(format!("__CARGO_TESTS_ONLY_SRC_ROOT={}", source.display()));
        task += match triple.starts_with("wasm32") {
            true => " -Zbuild-std=std,panic_abort",
            false => " -Zbuild-std",
        };
    }
    let command = [program].into_iter().chain(cargo.words(&task));
    words.extend(command.chain(last.iter().copied()).map(str::to_owned));
    run("env", words)?;
    Ok(root().join(FOLDER).join(triple))
}
