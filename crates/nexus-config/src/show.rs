//! Formats the effective configuration as TOML or JSON, for `nexus-node config show`.

use nexus_store_api::store_uri::mask;
use serde_json::{Value, json};

use super::settings::{ALL, MASTER_KEY, MODEL_KEY, SEARCH_KEY, Setting};
use super::{KeySource, RawConfig, paths};

impl RawConfig {
    /// Returns a TOML configuration file that lists every setting with its help text, effective
    /// value and source. Passwords are masked.
    #[must_use]
    pub fn to_toml(&self) -> String {
        let mut out = String::new();
        for setting in ALL {
            let (value, by) = self.text(setting);
            let value = toml::Value::String(paths::escape(setting.name, &shown(setting, value)));
            let (name, doc, variable) = (setting.name, setting.doc, setting.variable());
            out += &format!("# {doc}\n# {variable}; from: {by}\n{name} = {value}\n\n");
        }
        out
    }

    /// Returns every setting with its help text, effective value, default and source, as a JSON
    /// array. Passwords are masked.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let row = |setting: &&Setting| {
            let (value, by) = self.text(setting);
            json!({
                "name": setting.name,
                "value": shown(setting, value),
                "source": by,
                "default": setting.default,
                "variable": setting.variable(),
                "about": setting.doc,
            })
        };
        ALL.iter().map(row).collect()
    }

    /// Returns the name and masked value of every setting.
    pub(super) fn shown(&self) -> Vec<(&'static str, String)> {
        let row = |setting: &&Setting| (setting.name, shown(setting, self.text(setting).0));
        ALL.iter().map(row).collect()
    }
}

/// Masks the secrets in a value. This includes a secret that was entered by mistake in a setting
/// that expects the source of a secret.
fn shown(setting: &Setting, value: &str) -> String {
    let sources = [MASTER_KEY, MODEL_KEY, SEARCH_KEY];
    let names_a_source = sources.iter().any(|source| source.name == setting.name)
        || setting.name.ends_with(".client_secret");
    match names_a_source && !value.is_empty() && KeySource::parse(value).is_none() {
        true => "***".into(),
        false => mask(value),
    }
}
