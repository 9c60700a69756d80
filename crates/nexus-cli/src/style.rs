//! The style of text output: colours and local time on a terminal, and plain text and UTC
//! elsewhere.

use std::io::IsTerminal;

use jiff::tz::TimeZone;
use nexus_client::Timestamp;

use crate::format::{printable, rfc3339};
use crate::{terminal, times};

/// Returns whether to colour the output on `stream`: it must be a terminal, and `NO_COLOR` must be
/// unset or empty (see <https://no-color.org>).
#[must_use]
pub fn has_colors(stream: &impl IsTerminal) -> bool {
    let refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !refused && stream.is_terminal() && crate::os::enable_colors()
}

/// The options for formatting text.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Style {
    /// Whether to use colours.
    pub(crate) color: bool,
    /// Whether times are shown in the local time zone instead of UTC.
    pub(crate) local: bool,
    /// Whether colours become escape sequences only in [`terminal::colored`], after the text has been escaped.
    pub(crate) deferred: bool,
}

/// The role of a piece of text, which determines its colour.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Paint {
    Directory,
    Link,
    Match,
    Path,
    Faint,
    Added,
    Removed,
    Strong,
}

impl Style {
    #[cfg(test)]
    pub(crate) fn colored() -> Self {
        Self {
            color: true,
            ..Self::default()
        }
    }

    pub(crate) fn paint(self, paint: Paint, text: &str) -> String {
        if !self.color || text.is_empty() {
            return text.to_owned();
        }
        let code = match paint {
            Paint::Directory => "1;34",
            Paint::Link => "36",
            Paint::Match => "1;31",
            Paint::Path => "35",
            Paint::Faint => "2",
            Paint::Added => "32",
            Paint::Removed => "31",
            Paint::Strong => "1",
        };
        let escape = match self.deferred {
            true => terminal::OWN_ESCAPE.as_str(),
            false => "\x1b",
        };
        format!("{escape}[{code}m{text}{escape}[0m")
    }

    /// Formats a time to the second, with its offset, in a form that `--at` accepts.
    pub(crate) fn time(self, time: Timestamp) -> String {
        let zone = match self.local {
            true => TimeZone::system(),
            false => TimeZone::UTC,
        };
        times::shown(time, zone)
    }

    /// Formats a time as RFC 3339, with full precision.
    pub(crate) fn exact_time(self, time: Timestamp) -> String {
        match self.local {
            true => times::exact(time, TimeZone::system()),
            false => rfc3339(time),
        }
    }

    /// Formats a unified diff for a terminal: colours the changed lines and escapes control
    /// characters.
    pub(crate) fn diff(self, diff: &str) -> String {
        let line = |line: &str| {
            let text = printable(line);
            match line.as_bytes().first() {
                Some(b'+') => self.paint(Paint::Added, &text),
                Some(b'-') => self.paint(Paint::Removed, &text),
                Some(b'@') => self.paint(Paint::Faint, &text),
                _ => text,
            }
        };
        diff.lines().map(line).collect::<Vec<_>>().join("\n")
    }
}

#[cfg(test)]
mod tests;
