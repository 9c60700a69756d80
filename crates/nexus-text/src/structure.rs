//! Notices when a merge of lines has damaged a JSON, YAML or TOML document.

use std::borrow::Cow;
use std::collections::HashSet;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

/// Returns whether both sides of a merge are valid documents, while the result is invalid or has a
/// key twice. The file's name selects the format. Any file that is not YAML, TOML or a log may be JSON.
#[must_use]
pub fn breaks_structure(path: &str, sides: [&str; 2], merged: &str) -> bool {
    let extension = path.rsplit(['.', '/']).next().unwrap_or_default();
    let formats: &[fn(&str) -> bool] = match &*extension.to_ascii_lowercase() {
        "yaml" | "yml" => &[is_yaml],
        "toml" | "pipfile" => &[is_toml],
        "lock" => &[is_json, is_toml],
        "jsonl" | "ndjson" | "log" => &[],
        _ => &[is_json],
    };
    formats.iter().any(|is_valid| {
        let is_valid = |text: &str| is_valid(text.strip_prefix('\u{feff}').unwrap_or(text));
        !is_valid(merged) && sides.into_iter().all(is_valid)
    })
}

fn is_yaml(text: &str) -> bool {
    let options = serde_saphyr::options! { strict_booleans: true, with_snippet: false };
    serde_saphyr::from_multiple_with_options::<IgnoredAny>(text, options).is_ok()
}

fn is_toml(text: &str) -> bool {
    toml::de::DeTable::parse(text).is_ok()
}

/// A lone number or string does not count, because a list of them is a common plain text.
fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<UniqueKeys>(text).is_ok()
}

/// A JSON value in which no object has a key twice. `serde_json` itself keeps the last one.
struct UniqueKeys;

impl<'de> Deserialize<'de> for UniqueKeys {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for UniqueKeys {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self, A::Error> {
        let mut keys = HashSet::new();
        while let Some((key, Self)) = map.next_entry::<Cow<'de, str>, Self>()? {
            if !keys.insert(key) {
                return Err(Error::custom("an object has a key twice"));
            }
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }
}
