//! The configuration in effect, for people and for programs.

use nexus_platform::store_uri::mask;
use serde_json::{Value, json};

use super::settings::{ALL, MASTER_KEY, MODEL_KEY, OIDC_CLIENT_SECRET, SEARCH_KEY, Setting};
use super::{KeySource, RawConfig, paths};

impl RawConfig {
    /// Every setting with what it is for, its value in effect and its source, as a TOML file
    /// that can be edited and used. Passwords are masked.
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

    /// The same as a JSON array.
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

    /// Only their names and values.
    pub(super) fn shown(&self) -> Vec<(&'static str, String)> {
        let row = |setting: &&Setting| (setting.name, shown(setting, self.text(setting).0));
        ALL.iter().map(row).collect()
    }
}

/// Somebody may have put a secret where its source belongs.
fn shown(setting: &Setting, value: &str) -> String {
    let sources = [MASTER_KEY, MODEL_KEY, OIDC_CLIENT_SECRET, SEARCH_KEY];
    let names_a_source = sources.iter().any(|source| source.name == setting.name);
    match names_a_source && !value.is_empty() && KeySource::parse(value).is_none() {
        true => "***".into(),
        false => mask(value),
    }
}
