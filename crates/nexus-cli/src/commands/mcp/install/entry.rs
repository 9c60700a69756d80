//! A server's entry in a program's configuration, and the edits that JSON and TOML have in common.

use std::ops::Range;

use nexus_client::{Error, Result};

pub(super) use crate::os::MCP_KEYS as KEYS;

/// How many digits of the hash of the configuration file's path are in the name of a key file.
pub(super) const HASH_DIGITS: usize = 12;

pub(super) struct Entry {
    /// The server's name, which needs no quoting or escaping.
    pub(super) name: String,
    pub(super) command: String,
    pub(super) args: Vec<String>,
    pub(super) key_file: String,
}

impl Entry {
    /// Returns the values of `command` and `args`, in syntax that is both JSON and TOML.
    pub(super) fn values(&self) -> (String, String) {
        let quoted = |text: &String| serde_json::Value::from(text.as_str()).to_string();
        let args: Vec<_> = self.args.iter().map(quoted).collect();
        (quoted(&self.command), format!("[{}]", args.join(", ")))
    }

    /// Returns the command and its arguments as one JSON array.
    pub(super) fn command_line(&self) -> String {
        let (command, args) = self.values();
        format!("[{command}, {}", &args[1..])
    }

    /// Finds the key file of an earlier installation. Its hash differs if the configuration has moved.
    pub(super) fn key_name_in<'a>(&self, text: &'a str) -> Option<&'a str> {
        let start = format!("{KEYS}/{}-", self.name);
        text.match_indices(&start).find_map(|(at, _)| {
            let name = text.get(at..at + start.len() + HASH_DIGITS + ".key".len())?;
            let hash = name[start.len()..].strip_suffix(".key")?;
            hash.bytes()
                .all(|byte| byte.is_ascii_hexdigit())
                .then_some(name)
        })
    }

    /// Replaces `command` and `args` in an existing entry, and keeps its other settings. `field`
    /// returns the position of a field's value in `text`.
    pub(super) fn update(
        &self,
        text: &str,
        field: &dyn Fn(&str) -> Option<Range<usize>>,
    ) -> Result<String> {
        let is_own = |words: &Range<usize>| {
            text[words.clone()].starts_with('[') && self.key_name_in(&text[words.clone()]).is_some()
        };
        if let Some(line) = field("command").filter(is_own) {
            return Ok([&text[..line.start], &self.command_line(), &text[line.end..]].concat());
        }
        let own_args = field("args").filter(is_own);
        let (Some(old_command), Some(old_args)) = (field("command"), own_args) else {
            return Err(Error::invalid(
                "the file already has a server with this name, which this command did not install \
                 there; remove that entry, or choose another name with --name",
            )
            .with("name", &self.name));
        };
        let (command, args) = self.values();
        let mut edits = [(old_command, command), (old_args, args)];
        edits.sort_by_key(|(old, _)| old.start);
        let mut text = text.to_owned();
        for (old, new) in edits.into_iter().rev() {
            text.replace_range(old, &new);
        }
        Ok(text)
    }
}

pub(super) fn line_end(text: &str) -> &'static str {
    if text.contains("\r\n") { "\r\n" } else { "\n" }
}

/// The `reason` must not quote the file, which may hold secrets.
pub(super) fn malformed(reason: &str) -> Error {
    Error::invalid("the configuration file is malformed; correct it and repeat the command")
        .with("reason", reason)
}
