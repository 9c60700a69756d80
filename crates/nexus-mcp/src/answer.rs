//! What tools answer: text of a bounded length, that says how to go on where it was cut.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nexus_kernel::{Error, Outcome};
use rmcp::model::{CallToolResult, ContentBlock};

/// Most bytes of text in an answer: about 15,000 tokens. Programs of agents refuse or cut what is much
/// longer.
pub(crate) const TEXT_BYTES_MAX: usize = 60_000;
/// Longest line that is usually shown whole.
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

/// An error as the agent reads it: what failed, on what, and what to do.
pub(crate) fn refusal(error: &Error) -> CallToolResult {
    // A model that is given the current etag retries with it, and overwrites content that it has never seen.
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

/// Lines, as many as fit into an answer.
#[derive(Default)]
pub(crate) struct Lines {
    text: String,
    pub(crate) count: usize,
}

impl Lines {
    /// Adds a line, unless the answer is full.
    pub(crate) fn add(&mut self, line: &str) -> bool {
        self.add_up_to(line, LINE_BYTES_MAX)
    }

    /// As [`add`](Self::add), with another limit for the line.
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

    /// The lines with a last one about them.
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
