//! Installs the tools that have a folder of their own.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::tools::{CURL, MICROMAMBA, NEXTEST, NODE_JS, PYTHON, PYTHON_PACKAGES, Tool, VENV};
use super::{folder, has};
use crate::privileges::is_root;
use crate::shell::{root, run, succeeds};
use crate::{console, sources};

const REQUIREMENTS: &str = "clients/requirements.txt";
const FETCH_MODEL: &str = "deploy/fetch-model.sh";
const TYPESCRIPT: &str = "clients/typescript";
const PGVECTOR: &str = "postgresql pgvector=0.8";

/// The file in a tool's folder that says what was installed. It is written last.
const COMPLETE: &str = "complete";

/// A debug build is enough for tools that run for seconds or mostly wait, and is much quicker.
const CARGO_INSTALL: &str = "install --quiet --locked --debug --config profile.dev.debug=false \
    --config profile.dev.debug-assertions=false --config profile.dev.codegen-units=1";

/// A tool. Where it has fields, the first also names its folder in `.tools`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Local {
    /// A crate and its version.
    Cargo(&'static str, &'static str),
    /// An npm package and its version.
    Npm(&'static str, &'static str),
    /// An environment and its packages from conda-forge.
    Conda(&'static str, &'static str),
    /// A Python environment and its packages.
    Uv(&'static str, &'static str),
    /// The Python environment that has pip and uv.
    Python,
    /// The Python environment of `clients/requirements.txt`.
    Clients,
    /// The console's linter, type checker and test libraries.
    Console,
    /// The linter, compiler and peer dependencies of the TypeScript package.
    TypeScript,
    /// Two embedding models.
    Models,
    /// A second PostgreSQL, unless the system's has pgvector 0.8 or later.
    Pgvector,
}

impl Local {
    pub(super) fn folder(self) -> PathBuf {
        folder().join(match self {
            Self::Cargo(name, _)
            | Self::Npm(name, _)
            | Self::Conda(name, _)
            | Self::Uv(name, _) => name,
            Self::Python => "python",
            Self::Clients => "clients",
            Self::Console => return root().join(console::FOLDER).join("node_modules"),
            Self::TypeScript => return root().join(TYPESCRIPT).join("node_modules"),
            Self::Models => "models",
            // Root's tests run the server as `nobody`, who may have no access to the checkout.
            Self::Pgvector if is_root() => return "/opt/nexus-tools/pgvector".into(),
            Self::Pgvector => "pgvector",
        })
    }

    /// Returns the tools that install this one.
    pub(super) fn needs(self) -> &'static [Tool] {
        match self {
            Self::Cargo(..) => &[],
            Self::Npm(..) | Self::Console | Self::TypeScript => &[NODE_JS],
            Self::Conda(..) | Self::Pgvector => &[MICROMAMBA],
            Self::Uv(..) | Self::Clients => &[PYTHON],
            Self::Python => &[VENV],
            Self::Models => &[CURL, PYTHON],
        }
    }

    /// Returns a text that changes whenever the tool must be installed again.
    fn version(self) -> Result<String> {
        let read =
            |path: &str| sources::read(path).with_context(|| format!("could not read {path}"));
        match self {
            Self::Cargo(_, it) | Self::Npm(_, it) | Self::Conda(_, it) | Self::Uv(_, it) => {
                Ok(it.to_owned())
            }
            Self::Python => Ok(PYTHON_PACKAGES.to_owned()),
            Self::Clients => read(REQUIREMENTS),
            Self::Console => read(&format!("{}/package-lock.json", console::FOLDER)),
            Self::TypeScript => read(&format!("{TYPESCRIPT}/package-lock.json")),
            Self::Models => read(FETCH_MODEL),
            Self::Pgvector => Ok(PGVECTOR.to_owned()),
        }
    }

    /// Returns the shell script that installs the tool into the folder `$1`.
    fn script(self) -> String {
        const NPM: &str = "--no-audit --no-fund --loglevel=error";
        let conda = |packages| {
            format!(
                r#"micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$1" {packages}"#
            )
        };
        let uv = |action: String| {
            format!(
                r#"uv=.tools/python/bin/uv; $uv venv -q --python .tools/python "$1"; $uv pip {action} -q --python "$1""#
            )
        };
        match self {
            Self::Cargo(name, version) => {
                format!(r#"cargo {CARGO_INSTALL} --root "$1" {name}@{version}"#)
            }
            Self::Npm(name, version) => {
                format!(r#"npm install {NPM} --prefix "$1" {name}@{version}"#)
            }
            Self::Conda(_, packages) => conda(packages),
            Self::Uv(_, packages) => uv(format!("install {packages}")),
            Self::Python => format!(
                r#"python3 -m venv "$1"; "$1/bin/pip" install -q --no-compile --disable-pip-version-check {PYTHON_PACKAGES}"#
            ),
            Self::Clients => uv(format!("sync {REQUIREMENTS}")),
            Self::Console => format!("cd {}; npm ci --ignore-scripts {NPM}", console::FOLDER),
            Self::TypeScript => format!("cd {TYPESCRIPT}; npm ci --ignore-scripts {NPM}"),
            Self::Models => format!(
                r#"for it in minilm wordllama; do PYTHON="$PWD/.tools/python/bin/python" {FETCH_MODEL} $it "$1/$it"; done"#
            ),
            Self::Pgvector => conda(PGVECTOR),
        }
    }

    pub(super) fn is_installed(self) -> bool {
        const IN_SYSTEM: &str = "cd /usr/lib/postgresql && \
            test -e /usr/share/postgresql/$(ls | tail -n 1)/extension/vector--0.7.4--0.8.0.sql";
        let installed = fs::read_to_string(self.folder().join(COMPLETE));
        matches!((installed, self.version()), (Ok(found), Ok(wanted)) if found == wanted)
            || self == Self::Pgvector && has(IN_SYSTEM)
    }

    pub(super) fn install(self) -> Result<()> {
        if self.is_installed() {
            return Ok(());
        }
        let folder = self.folder();
        println!("installing {}", folder.display());
        if folder.exists() {
            fs::remove_dir_all(&folder).context("could not remove an earlier installation")?;
        }
        let script = self.script();
        run(
            "sh",
            [
                Path::new("-ec"),
                Path::new(&script),
                Path::new("sh"),
                &folder,
            ],
        )
        .with_context(|| {
            format!(
                "could not install {}; is its registry reachable?",
                folder.display()
            )
        })?;
        Ok(fs::write(folder.join(COMPLETE), self.version()?)?)
    }
}

/// Returns the path of nextest, after installing it into `.tools` if it is missing or too old.
pub(crate) fn nextest() -> Result<PathBuf> {
    let ours = folder().join("bin/cargo-nextest");
    let usable = |program: &&Path| succeeds(program, ["nextest", "show-config", "version"]);
    if let Some(program) = [&*ours, Path::new("cargo-nextest")]
        .into_iter()
        .find(usable)
    {
        return Ok(program.to_owned());
    }
    println!(
        "building {NEXTEST} into .tools; a prebuilt one from https://nexte.st saves these minutes"
    );
    let install = format!("{CARGO_INSTALL} --no-default-features --root .tools {NEXTEST}");
    run("cargo", install.split(' '))
        .with_context(|| format!("cargo could not install {NEXTEST}, which runs the tests"))?;
    Ok(ours)
}

/// Downloads the embedding models into `.tools/models`.
pub(crate) fn models() -> Result<()> {
    Local::Python.install()?;
    Local::Models.install()
}

/// Returns a Python interpreter that can build the Python package.
pub(crate) fn python_builder() -> Result<PathBuf> {
    let pinned = Local::Clients.version()?;
    let backend = pinned.lines().find(|line| line.starts_with("flit-core=="));
    let backend = backend.with_context(|| format!("{REQUIREMENTS} does not list flit-core"))?;
    let builder = Local::Uv("builder", backend.to_owned().leak());
    Local::Python.install()?;
    builder.install()?;
    Ok(builder.folder().join("bin/python"))
}
