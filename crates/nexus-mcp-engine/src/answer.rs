//! Tool results: text of bounded length that explains how to continue if it was truncated, images,
//! and errors.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nexus_api::ReplicationLevel;
use nexus_kernel::{Error, Outcome};
use rmcp::model::{CallToolResult, ContentBlock};

/// The maximum size of a result's text, which is about 15,000 tokens. MCP clients reject or
/// truncate much longer results.
pub(crate) const TEXT_BYTES_MAX: usize = 60_000;
/// The default length at which a line is truncated.
pub(crate) const LINE_BYTES_MAX: usize = 2_000;

pub(crate) enum Answer {
    Text(String),
    Image {
        mime: &'static str,
        bytes: bytes::Bytes,
    },
}

impl From<Answer> for CallToolResult {
    fn from(answer: Answer) -> Self {
        let content = match answer {
            Answer::Text(text) => ContentBlock::text(text),
            Answer::Image { mime, bytes } => ContentBlock::image(STANDARD.encode(bytes), mime),
        };
        Self::success(vec![content])
    }
}

/// Adds how far a tool's changes have been replicated, unless their zone is strong.
pub(crate) fn with_notes(
    mut result: CallToolResult,
    notes: &nexus_dispatch::Notes,
) -> CallToolResult {
    if let Some(level) = notes.level().map(ReplicationLevel::as_str) {
        let note = format!("[replication: {level}; other copies may not have this change yet]");
        result.content.push(ContentBlock::text(note));
    }
    for warning in notes.left_out.take_warnings() {
        result
            .content
            .push(ContentBlock::text(format!("[warning: {warning}]")));
    }
    let left_out = notes.left_out.take();
    if !left_out.is_empty() {
        let note =
            format!("[mounted zones are not included: {left_out:?}; name each by its own path]");
        result.content.push(ContentBlock::text(note));
    }
    result
}

/// Converts an error into a tool result for the agent to read.
pub(crate) fn refusal(error: &Error) -> CallToolResult {
    // Leave out etags. A model that is given the current etag retries with it, and overwrites
    // content that it has never seen.
    let facts = error
        .context()
        .iter()
        .filter(|(name, _)| !name.ends_with("etag"));
    let bare = Error::new(error.kind(), error.message().to_owned());
    let mut shown = facts.fold(bare, |shown, (name, value)| shown.with(name, value));
    if error.outcome() == Outcome::Unknown {
        shown = shown.outcome_unknown();
    }
    CallToolResult::error(vec![ContentBlock::text(shown.to_string())])
}

/// Collects lines until the result is full.
#[derive(Default)]
pub(crate) struct Lines {
    text: String,
    pub(crate) count: usize,
}

impl Lines {
    /// Adds a line and returns `true`, or returns `false` if the result is full.
    pub(crate) fn add(&mut self, line: &str) -> bool {
        self.add_up_to(line, LINE_BYTES_MAX)
    }

    /// Like [`add`](Self::add), but truncates the line at `bytes_max`.
    pub(crate) fn add_up_to(&mut self, line: &str, bytes_max: usize) -> bool {
        let shown = shortened(line, bytes_max);
        if self.text.len() + shown.len() > TEXT_BYTES_MAX {
            return false;
        }
        self.text.push_str(&shown);
        self.text.push('\n');
        self.count += 1;
        true
    }

    /// Returns the lines followed by a closing note.
    pub(crate) fn and(self, note: &str) -> Answer {
        Answer::Text(self.text_and(note))
    }

    pub(crate) fn text_and(mut self, note: &str) -> String {
        self.text.push_str(note);
        self.text
    }
}

fn shortened(line: &str, bytes_max: usize) -> std::borrow::Cow<'_, str> {
    if line.len() <= bytes_max {
        return line.into();
    }
    let end = line.floor_char_boundary(bytes_max);
    format!(
        "{}[{} more bytes in this line]",
        &line[..end],
        line.len() - end
    )
    .into()
}
