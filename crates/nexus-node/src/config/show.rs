//! The configuration in effect, for people and for programs.

use std::borrow::Cow;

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

/// Hides the passwords of a URI: `s3://id:secret@host` becomes `s3://id:***@host`, and
/// `?sentinelPassword=secret` likewise.
pub(super) fn mask(text: &str) -> String {
    let masked = text.split_once("://").and_then(|(scheme, rest)| {
        let (login, place) = rest.rsplit_once('@')?;
        let (user, _) = login.split_once(':')?;
        Some(format!("{scheme}://{user}:***@{place}"))
    });
    let masked = masked.unwrap_or_else(|| text.to_owned());
    match masked.split_once('?') {
        Some((place, options)) => {
            let options: Vec<_> = options.split('&').map(mask_option).collect();
            format!("{place}?{}", options.join("&"))
        }
        None => masked,
    }
}

fn mask_option(option: &str) -> Cow<'_, str> {
    // Anywhere in it: its value may be an address with options of its own.
    const SECRETS: [&str; 7] = [
        "password",
        "secret",
        "token",
        "signature",
        "sig=",
        "sig%3d",
        "key=",
    ];
    let lower = option.to_ascii_lowercase();
    match option.split_once('=') {
        Some((name, _)) if SECRETS.iter().any(|word| lower.contains(word)) => {
            format!("{name}=***").into()
        }
        _ => option.into(),
    }
}
