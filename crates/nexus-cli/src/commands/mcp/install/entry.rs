//! A server's entry in a program's configuration, and the edits that JSON and TOML have in common.

use std::ops::Range;

use nexus_client::{Error, Result};

pub(super) struct Entry {
    /// The server's name, which needs no quoting or escaping.
    pub(super) name: String,
    pub(super) command: String,
    pub(super) args: Vec<String>,
    /// The argument by which an entry from an earlier installation is recognised.
    pub(super) key_file: String,
}

impl Entry {
    /// Returns the values of `command` and `args`, in syntax that is both JSON and TOML.
    pub(super) fn values(&self) -> (String, String) {
        let quoted = |text: &String| serde_json::Value::from(text.as_str()).to_string();
        let args: Vec<_> = self.args.iter().map(quoted).collect();
        (quoted(&self.command), format!("[{}]", args.join(", ")))
    }

    /// Replaces `command` and `args` in an existing entry, and keeps its other settings. `field`
    /// returns the position of a field's value in `text`.
    pub(super) fn update(
        &self,
        text: &str,
        field: &dyn Fn(&str) -> Option<Range<usize>>,
    ) -> Result<String> {
        let key_name = self.key_file.rsplit('/').next().unwrap_or_default();
        let own_args = field("args").filter(|args| text[args.clone()].contains(key_name));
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
