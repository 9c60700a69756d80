//! Collects the unparsed values of settings from the configuration file, the environment and the
//! command line, and records the source of each.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use nexus_platform::process::variable;
use nexus_store_api::store_uri::mask;
use nexus_text::ExpandError;

use super::paths;
use super::settings::{ALL, Setting};

/// The sources of settings, in order of increasing precedence.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The path of a TOML configuration file.
    pub file: Option<PathBuf>,
    /// The environment variables. Only those that begin with `NEXUS_` are used.
    pub environment: Vec<(String, String)>,
    /// The settings from the command line, each as its name, its value and the flag that set it.
    pub flags: Vec<(String, String, String)>,
}

/// The text and source of every setting that was specified. Names have been validated, but values
/// have not.
#[derive(Clone, Debug, Default)]
pub struct RawConfig {
    given: BTreeMap<&'static str, RawValue>,
    /// The configuration file that was read, if any.
    pub(super) file: Option<PathBuf>,
    /// The drivers for [`Config::drivers`](crate::Config::drivers).
    pub drivers: crate::registry::Registry,
}

#[derive(Clone, Debug)]
struct RawValue {
    value: String,
    by: String,
    is_from_file: bool,
}

/// The variables that clients read. A node ignores them, because it may be started in the same
/// shell as a client.
const CLIENT_VARIABLES: [&str; 9] = [
    "NEXUS_ZONE",
    "NEXUS_URL",
    "NEXUS_API_KEY",
    "NEXUS_KEY_FILE",
    "NEXUS_SESSION",
    "NEXUS_FINGERPRINT",
    "NEXUS_FENCE",
    "NEXUS_RUN",
    "NEXUS_REVISION",
];
/// The variable that names the configuration file. The command-line parser reads it.
const FILE_VARIABLE: &str = "NEXUS_CONFIG";

impl RawConfig {
    /// Reads all sources in order of precedence, and expands `~` and variables in paths.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for invalid TOML, an unknown setting or a path with an unset
    /// variable. Returns `NotFound` or `Unavailable` if the file cannot be read.
    pub fn load(sources: Sources) -> Result<Self> {
        let mut raw = Self::default();
        if let Some(file) = sources.file {
            let file = expand_file(file)?;
            raw.add_file(&file)?;
            raw.file = Some(file);
            for given in raw.given.values_mut() {
                given.is_from_file = true;
            }
        }
        for (name, value) in &sources.environment {
            raw.add_variable(name, value)?;
        }
        for (name, value, flag) in &sources.flags {
            raw.set(name, value, flag)?;
        }
        for (name, given) in &mut raw.given {
            let expanded = paths::expand(name, &given.value, given.is_from_file, &variable);
            given.value = expanded.map_err(|why| {
                Error::invalid(why)
                    .with("setting", name)
                    .with("from", &given.by)
            })?;
        }
        Ok(raw)
    }

    /// Sets the value of one setting. `by` describes the value's source, for errors and
    /// `config show`.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if no setting has that name.
    pub fn set(&mut self, name: &str, value: &str, by: &str) -> Result<()> {
        let setting = ALL.iter().find(|setting| setting.name == name);
        let setting = setting.ok_or_else(|| unknown(name, by))?;
        self.given.insert(
            setting.name,
            RawValue {
                value: value.to_owned(),
                by: by.to_owned(),
                is_from_file: false,
            },
        );
        Ok(())
    }

    fn add_file(&mut self, path: &Path) -> Result<()> {
        let shown = path.display().to_string();
        let bytes = std::fs::read(path).map_err(|error| unreadable(path, error))?;
        let text = nexus_text::decode(&bytes).ok_or_else(|| {
            Error::invalid(
                "the configuration file is not Unicode text (it may use a code page such as \
                 Windows-1252); save it as UTF-8",
            )
            .with("file", &shown)
        })?;
        let table: toml::Table = text.parse().map_err(|error: toml::de::Error| {
            let line = error
                .span()
                .map_or(0, |span| text[..span.start].lines().count().max(1));
            Error::invalid(format!(
                "the configuration file is not valid TOML: {}",
                error.message()
            ))
            .with("file", &shown)
            .with("line", line)
        })?;
        self.add_table("", &table, &shown)
    }

    fn add_table(&mut self, above: &str, table: &toml::Table, file: &str) -> Result<()> {
        for (key, value) in table {
            let name = if above.is_empty() {
                key.clone()
            } else {
                format!("{above}.{key}")
            };
            match value {
                toml::Value::Table(inner) => self.add_table(&name, inner, file)?,
                toml::Value::String(text) => self.set(&name, text, file)?,
                toml::Value::Integer(_) | toml::Value::Float(_) | toml::Value::Boolean(_) => {
                    self.set(&name, &value.to_string(), file)?;
                }
                toml::Value::Array(_) | toml::Value::Datetime(_) => {
                    return Err(Error::invalid(
                        "a setting's value must be a single string, number or boolean",
                    )
                    .with("setting", name)
                    .with("file", file));
                }
            }
        }
        Ok(())
    }

    fn add_variable(&mut self, variable: &str, value: &str) -> Result<()> {
        if let Some(setting) = ALL.iter().find(|setting| setting.variable() == variable) {
            return self.set(setting.name, value, variable);
        }
        if !variable.starts_with("NEXUS_") || variable == FILE_VARIABLE || foreign(variable) {
            return Ok(());
        }
        Err(unknown(variable, "the environment"))
    }

    /// Returns the text of a setting and its source.
    pub(super) fn text(&self, setting: &Setting) -> (&str, &str) {
        match self.given.get(setting.name) {
            Some(given) => (&given.value, &given.by),
            None => (setting.default, "default"),
        }
    }

    /// Parses a setting. An error includes the setting's name, masked value and source.
    pub(super) fn read<T, E: fmt::Display>(
        &self,
        setting: &Setting,
        meaning: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<T> {
        let (text, by) = self.text(setting);
        meaning(text).map_err(|why| {
            Error::invalid(why.to_string())
                .with("setting", setting.name)
                .with("value", mask(text).escape_debug())
                .with("from", by)
        })
    }
}

/// Expands the path of the configuration file, unless a shell has already expanded it.
fn expand_file(file: PathBuf) -> Result<PathBuf> {
    match file.to_str() {
        Some(text) if nexus_text::is_unexpanded(text) => {
            let expanded = nexus_text::expand_path(text, variable);
            let wrong = |why: ExpandError| Error::invalid(why.to_string()).with("file", text);
            expanded.map(PathBuf::from).map_err(wrong)
        }
        _ => Ok(file),
    }
}

/// Returns whether a variable is not meant for a node. These are the clients' variables, and those
/// that Kubernetes sets in every container if a service is called `nexus`, such as
/// `NEXUS_PORT_2026_TCP_ADDR`.
fn foreign(variable: &str) -> bool {
    CLIENT_VARIABLES.contains(&variable)
        || variable == "NEXUS_PORT"
        || variable.starts_with("NEXUS_PORT_")
        || variable.starts_with("NEXUS_SERVICE_")
}

fn unknown(name: &str, by: &str) -> Error {
    Error::invalid("unknown setting; `nexus-node config show` lists all settings")
        .with("setting", name.escape_debug())
        .with("from", by)
}

fn unreadable(path: &Path, error: std::io::Error) -> Error {
    let answer = match error.kind() {
        std::io::ErrorKind::NotFound => {
            Error::not_found("configuration file not found; check --config and NEXUS_CONFIG")
        }
        _ => Error::unavailable("cannot read the configuration file; check its permissions"),
    };
    answer
        .with("file", path.display())
        .with("cause", &error)
        .because(error)
}
