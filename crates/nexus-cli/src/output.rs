//! Writes the results of commands to standard output, as text or as JSON.

use std::io::{BufWriter, Write};
use std::process::{Command, Stdio};

use futures::{Stream, TryStreamExt};
use nexus_client::Result;
use serde_json::Value;

use crate::io::io_error;
use crate::style::Style;
use crate::terminal::{self, ChunkEscaper};

/// The destination and the format of results. Output to a terminal is escaped; output to a pipe or
/// a file is not.
pub struct Output {
    sink: BufWriter<Box<dyn Write + Send>>,
    json: bool,
    live: bool,
    style: Style,
    pieces: ChunkEscaper,
}

impl Output {
    /// Creates an output that writes to `sink`, either as one JSON document per line or as text,
    /// optionally coloured. `live` means that the sink is a terminal: each line is flushed
    /// immediately, and text shows times in the local time zone.
    #[must_use]
    pub fn new(sink: Box<dyn Write + Send>, json: bool, color: bool, live: bool) -> Self {
        let sink = BufWriter::with_capacity(64 * 1024, sink);
        Self {
            sink,
            json,
            live,
            style: Style {
                color: color && !json,
                local: live && !json,
                deferred: true,
            },
            pieces: ChunkEscaper::default(),
        }
    }

    pub(crate) fn is_json(&self) -> bool {
        self.json
    }

    /// Returns whether the output is a terminal.
    pub(crate) fn is_live(&self) -> bool {
        self.live
    }

    pub(crate) fn style(&self) -> Style {
        self.style
    }

    /// Writes one result, as JSON or as text. Empty text is not written.
    pub(crate) fn show(
        &mut self,
        json: impl FnOnce() -> Value,
        text: impl FnOnce(Style) -> String,
    ) -> Result<()> {
        if self.json {
            return self.line(&json().to_string());
        }
        match text(self.style).as_str() {
            "" => Ok(()),
            text => self.line(text),
        }
    }

    /// Like [`Self::show`], using the serialised `value` as the JSON.
    pub(crate) fn show_value(
        &mut self,
        value: &impl serde::Serialize,
        text: impl FnOnce(Style) -> String,
    ) -> Result<()> {
        self.show(|| crate::json::of(value), text)
    }

    /// Writes one line for each item.
    pub(crate) fn show_each<T: serde::Serialize>(
        &mut self,
        all: &[T],
        line: impl Fn(&T, Style) -> String,
    ) -> Result<()> {
        all.iter().try_for_each(|one| {
            self.show_value(one, |style| {
                crate::format::printable(line(one, style).trim_end())
            })
        })
    }

    /// Like [`Self::show_each`], for values whose `field` is a time in nanoseconds since 1970. The
    /// JSON also has that time as RFC 3339.
    pub(crate) fn show_each_with_time<T: serde::Serialize>(
        &mut self,
        all: &[T],
        field: &str,
        line: impl Fn(&T, Style) -> String,
    ) -> Result<()> {
        all.iter().try_for_each(|one| {
            self.show(
                || crate::json::with_rfc3339(one, field),
                |style| crate::format::printable(line(one, style).trim_end()),
            )
        })
    }

    /// Shows the items of a stream as they arrive.
    pub(crate) async fn show_stream<T: serde::Serialize>(
        &mut self,
        mut all: impl Stream<Item = Result<T>> + Unpin,
        text: impl Fn(&T, Style) -> String,
    ) -> Result<()> {
        while let Some(one) = all.try_next().await? {
            self.show_value(&one, |style| text(&one, style))?;
        }
        Ok(())
    }

    /// Writes a line of text.
    pub(crate) fn line(&mut self, text: &str) -> Result<()> {
        let mut text = match (self.live, self.json) {
            (true, true) => terminal::escaped_json(text),
            (true, false) => self.pieces.finish() + &terminal::escaped(text),
            (false, _) => text.to_owned(),
        };
        if self.style.color {
            text = terminal::colored(&text);
        }
        self.write(text.as_bytes())?;
        self.write(b"\n")?;
        if self.live { self.flush() } else { Ok(()) }
    }

    /// Like [`Self::line`], but a terminal gets the text through `$PAGER`, or through `less` if that is
    /// installed.
    pub(crate) fn paged(&mut self, text: &str) -> Result<()> {
        let pager = match std::env::var_os("PAGER") {
            _ if !self.live => return self.line(text),
            Some(pager) if pager.is_empty() => return self.line(text),
            Some(pager) => pager,
            None => "if command -v less >/dev/null; then exec less; else exec cat; fi".into(),
        };
        self.flush()?;
        let mut command = Command::new("sh");
        // These options keep colours, and show a short text without waiting for a key.
        command.arg("-c").arg(pager).env(
            "LESS",
            std::env::var_os("LESS").unwrap_or_else(|| "FRX".into()),
        );
        let failed = |error| {
            io_error(
                "could not start the pager; set PAGER, or add --no-pager",
                &error,
            )
        };
        let mut pager = command.stdin(Stdio::piped()).spawn().map_err(failed)?;
        // The user may quit before the end.
        let _ = pager
            .stdin
            .take()
            .map(|mut input| writeln!(input, "{}", terminal::colored(&terminal::escaped(text))));
        match pager.wait().map_err(failed)?.code() {
            // The shell has said that it found no such program.
            Some(126 | 127) => self.line(text),
            _ => Ok(()),
        }
    }

    /// Writes a chunk of a file's content.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<()> {
        if !self.live {
            return self.write(bytes);
        }
        let shown = self.pieces.push(bytes);
        self.write(shown.as_bytes())
    }

    /// Fails if the output is a terminal, where escaping would damage an archive.
    pub(crate) fn check_takes_archive(&self) -> Result<()> {
        match self.live {
            true => Err(nexus_client::Error::invalid(
                "an archive cannot be written to a terminal; name a file, or redirect the output",
            )),
            false => Ok(()),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.sink.write_all(bytes).map_err(|error| failed(&error))
    }

    /// Flushes all buffered output.
    pub(crate) fn flush(&mut self) -> Result<()> {
        let rest = self.pieces.finish();
        self.write(rest.as_bytes())?;
        self.sink.flush().map_err(|error| failed(&error))
    }
}

fn failed(error: &std::io::Error) -> nexus_client::Error {
    io_error("could not write the output", error)
}
