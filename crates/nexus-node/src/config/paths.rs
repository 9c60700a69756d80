//! Where the settings hold paths of this machine, and the expansion of `~` and variables in them.

use std::ffi::OsString;

use nexus_text::{escape_path, expand_path, is_unexpanded};

use super::settings::{self as set, Setting};

/// The settings whose value may be a plain path. Any setting may hold one in a URI.
const PLAIN: [&Setting; 7] = [
    &set::DATA,
    &set::TLS_CERTIFICATE,
    &set::TLS_KEY,
    &set::SEARCH_EMBEDDER,
    &set::MOUNT_DIRECTORY,
    &set::HOOKS_PROGRAMS,
    &set::SANDBOXES_HIDDEN,
];
/// The settings whose value is a list, separated by commas.
const LISTS: [&Setting; 2] = [&set::SANDBOXES_HIDDEN, &set::MOUNTABLE];
/// The schemes that a path follows.
const PATH_SCHEMES: [&str; 4] = ["redb", "local", "sqlite", "file"];
/// The options of a PostgreSQL URL that name a file, or the folder of a socket.
const PATH_OPTIONS: [&str; 8] = [
    "host",
    "sslrootcert",
    "ssl-root-cert",
    "ssl-ca",
    "sslcert",
    "ssl-cert",
    "sslkey",
    "ssl-key",
];

/// A path in the value of a setting.
#[derive(Clone, Copy)]
struct Found<'a> {
    text: &'a str,
    /// Whether it is an option of a URL, and so percent-encoded.
    is_encoded: bool,
}

type Rewrite<'a> = &'a dyn Fn(Found<'_>) -> Result<String, String>;

/// Expands the paths in a value. Passwords and commands stay as they are, and so does a path from
/// outside a file that a shell has expanded already.
pub fn expand(
    setting: &str,
    value: &str,
    is_from_file: bool,
    variable: &dyn Fn(&str) -> Option<OsString>,
) -> Result<String, String> {
    rewrite(setting, value, &|path| {
        if !is_from_file && !is_unexpanded(path.text) {
            return Ok(path.text.to_owned());
        }
        let variable = |name: &str| match variable(name)?.into_string() {
            Ok(text) if path.is_encoded => Some(encode(&text).into()),
            Ok(text) => Some(text.into()),
            Err(bytes) => Some(bytes),
        };
        let expanded = expand_path(path.text, variable);
        if !expanded.as_ref().is_ok_and(|it| it == path.text) {
            check_not_in_use(path.text)?;
        }
        let expanded = expanded.map_err(|why| why.to_string())?;
        let not_text = |_| "a variable in the path is not UTF-8; write the path out".to_owned();
        expanded.into_string().map_err(not_text)
    })
}

/// Earlier versions took `~` and `$` literally. A node that has its data in such a folder must not start empty elsewhere.
fn check_not_in_use(literal: &str) -> Result<(), String> {
    let Ok(found) = std::fs::canonicalize(literal) else {
        return Ok(());
    };
    let found = found.to_string_lossy();
    Err(format!(
        "{literal} is now expanded, but {found} exists, where earlier versions kept it; move that to the expanded path, \
         or write \"{}\" in the configuration file",
        escape_path(&found)
    ))
}

/// Writes an expanded value so that a configuration file means the same by it.
pub fn escape(setting: &str, value: &str) -> String {
    rewrite(setting, value, &|path| Ok(escape_path(path.text))).expect("escaping cannot fail")
}

fn rewrite(setting: &str, value: &str, change: Rewrite<'_>) -> Result<String, String> {
    let is_among = |settings: &[&Setting]| settings.iter().any(|one| one.name == setting);
    let one = |item: &str| match item.split_once(':') {
        _ if is_among(&PLAIN) && !item.contains("://") => change(plain(item)),
        Some((scheme, rest)) if PATH_SCHEMES.contains(&scheme) => {
            let rest = rest.strip_prefix("//").unwrap_or(rest);
            let start = &item[..item.len() - rest.len()];
            let size = rest
                .rfind(',')
                .filter(|_| setting == set::OBJECT_CACHE.name);
            let (path, size) = rest.split_at(size.unwrap_or(rest.len()));
            Ok(format!("{start}{}{size}", change(plain(path))?))
        }
        Some(("postgres" | "postgresql", _)) => rewrite_options(item, change),
        _ => Ok(item.to_owned()),
    };
    if !is_among(&LISTS) {
        return one(value);
    }
    let items: Result<Vec<_>, _> = value.split(',').map(|item| one(item.trim())).collect();
    Ok(items?.join(","))
}

fn rewrite_options(url: &str, change: Rewrite<'_>) -> Result<String, String> {
    let Some((place, options)) = url.split_once('?') else {
        return Ok(url.to_owned());
    };
    let options = options
        .split('&')
        .map(|option| match option.split_once('=') {
            Some((name, text)) if PATH_OPTIONS.contains(&name) => {
                let is_encoded = true;
                Ok(format!("{name}={}", change(Found { text, is_encoded })?))
            }
            _ => Ok(option.to_owned()),
        });
    let options: Result<Vec<_>, String> = options.collect();
    Ok(format!("{place}?{}", options?.join("&")))
}

fn plain(text: &str) -> Found<'_> {
    Found {
        text,
        is_encoded: false,
    }
}

/// Encodes the characters that have a meaning among the options of a URL.
fn encode(text: &str) -> String {
    let encoded = text.chars().map(|next| match next {
        '%' | '&' | '+' | '#' => format!("%{:02X}", u32::from(next)),
        _ => next.to_string(),
    });
    encoded.collect()
}
