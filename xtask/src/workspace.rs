//! The packages of the workspace and their targets, as `cargo metadata` reports them.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::shell::{output, root};

/// The workspace's packages. Paths of manifests and source files are relative to the root of the
/// checkout.
#[derive(Deserialize)]
pub(crate) struct Workspace {
    pub(crate) packages: Vec<Package>,
    pub(crate) target_directory: PathBuf,
}

impl Workspace {
    /// Returns the output of `cargo metadata`.
    pub(crate) fn metadata() -> Result<String> {
        output("cargo", ["metadata", "--no-deps", "--format-version", "1"])
    }

    pub(crate) fn read() -> Result<Self> {
        let json = Self::metadata()?;
        let mut workspace: Self =
            serde_json::from_str(&json).context("could not read the output of cargo metadata")?;
        for package in &mut workspace.packages {
            package.manifest_path = relative(&package.manifest_path)?;
            for target in &mut package.targets {
                target.src_path = relative(&target.src_path)?;
            }
        }
        Ok(workspace)
    }

    /// Returns every target that needs no optional feature, with its package.
    pub(crate) fn targets(&self) -> impl Iterator<Item = (&Package, &Target)> {
        self.packages
            .iter()
            .flat_map(|package| package.targets.iter().map(move |target| (package, target)))
            .filter(|(_, target)| target.required_features.is_empty())
    }
}

fn relative(path: &str) -> Result<String> {
    Ok(Path::new(path).strip_prefix(root())?.display().to_string())
}

#[derive(Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) manifest_path: String,
    /// The registries to which the package may be published, or `None` for all.
    pub(crate) publish: Option<Vec<String>>,
    pub(crate) dependencies: Vec<Dependency>,
    pub(crate) targets: Vec<Target>,
}

impl Package {
    /// Returns whether the package was written against an earlier release. Such a package is never
    /// changed.
    pub(crate) fn is_released(&self) -> bool {
        self.manifest_path.starts_with("tests/released/")
    }
}

#[derive(Deserialize)]
pub(crate) struct Target {
    pub(crate) name: String,
    kind: [String; 1],
    pub(crate) src_path: String,
    /// Whether cargo builds a test harness for the target.
    pub(crate) test: bool,
    pub(crate) doctest: bool,
    #[serde(default, rename = "required-features")]
    required_features: Vec<String>,
}

impl Target {
    /// Returns `lib`, `bin`, `test`, `bench`, `example` or `custom-build`.
    pub(crate) fn kind(&self) -> &str {
        match self.kind[0].as_str() {
            "proc-macro" => "lib",
            kind => kind,
        }
    }

    /// Returns the cargo option that selects the target. It is not valid for a library.
    pub(crate) fn option(&self) -> String {
        format!("--{} {}", self.kind(), self.name)
    }
}

#[derive(Deserialize)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) kind: Kind,
}

/// The kind of a dependency. `cargo metadata` reports a normal dependency as null.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    Normal,
    Dev,
    Build,
}

impl<'de> Deserialize<'de> for Kind {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Option::<&str>::deserialize(deserializer)? {
            None => Ok(Self::Normal),
            Some("dev") => Ok(Self::Dev),
            Some("build") => Ok(Self::Build),
            Some(other) => Err(serde::de::Error::unknown_variant(other, &["dev", "build"])),
        }
    }
}

#[cfg(test)]
pub(crate) mod fixtures {
    use super::{Package, Target};

    /// Returns a package in `crates/NAME`.
    pub(crate) fn package(name: &str, targets: Vec<Target>) -> Package {
        Package {
            name: name.to_owned(),
            manifest_path: format!("crates/{name}/Cargo.toml"),
            publish: None,
            dependencies: Vec::new(),
            targets,
        }
    }

    /// Returns a target with a test harness and without doctests.
    pub(crate) fn target(kind: &str, name: &str, src_path: &str) -> Target {
        Target {
            name: name.to_owned(),
            kind: [kind.to_owned()],
            src_path: src_path.to_owned(),
            test: true,
            doctest: false,
            required_features: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests;
