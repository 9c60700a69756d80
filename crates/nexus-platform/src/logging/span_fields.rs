//! Stores the fields of a span as a JSON object, for the lines that are logged within the span.
//!
//! Every request has a span, and few log anything. The formatter of `tracing-subscriber` builds a
//! map of JSON values first, which costs several times as much as writing the text directly.

use std::fmt::{self, Write};

use tracing::field::{Field, Visit};
use tracing::span::Record;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FormatFields, FormattedFields};

/// Enough for the span of a request.
const USUAL_BYTES: usize = 160;

pub(super) struct SpanFields;

impl<'writer> FormatFields<'writer> for SpanFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = String::with_capacity(USUAL_BYTES);
        text.push('{');
        fields.record(&mut Members(&mut text));
        text.push('}');
        writer.write_str(&text)
    }

    /// The text is parsed for each line, and the last value of a repeated name then counts.
    fn add_fields(
        &self,
        current: &'writer mut FormattedFields<Self>,
        fields: &Record<'_>,
    ) -> fmt::Result {
        current.fields.pop();
        fields.record(&mut Members(&mut current.fields));
        current.fields.push('}');
        Ok(())
    }
}

/// Appends to an object that lacks its closing brace. A write fails only if a value's own
/// formatting does, and the part that it has written is then kept.
struct Members<'a>(&'a mut String);

impl Members<'_> {
    fn name(&mut self, field: &Field) {
        if self.0.len() > 1 {
            self.0.push(',');
        }
        self.0.push('"');
        let name = field.name();
        let _ = Escaped(self.0).write_str(name.strip_prefix("r#").unwrap_or(name));
        self.0.push_str("\":");
    }

    fn unquoted(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.name(field);
        let _ = write!(self.0, "{value:?}");
    }
}

impl Visit for Members<'_> {
    fn record_f64(&mut self, field: &Field, value: f64) {
        match value.is_finite() {
            true => self.unquoted(field, &value),
            false => self.unquoted(field, &format_args!("null")),
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.unquoted(field, &value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.unquoted(field, &value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.unquoted(field, &value);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.name(field);
        self.0.push('"');
        let _ = write!(Escaped(self.0), "{value:?}");
        self.0.push('"');
    }
}

/// Appends to a JSON string.
struct Escaped<'a>(&'a mut String);

impl Write for Escaped<'_> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        let is_special = |byte: u8| matches!(byte, 0..=0x1f | b'"' | b'\\');
        while let Some(at) = text.bytes().position(is_special) {
            write!(self.0, "{}\\u{:04x}", &text[..at], text.as_bytes()[at])?;
            text = &text[at + 1..];
        }
        self.0.push_str(text);
        Ok(())
    }
}
