//! Which tools a program is given.

use rmcp::model::Tool;

use crate::tools::{self, Row, Run};
use crate::{filesystem, memory};

/// A set of tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Those that agents have for files of their own, and history and undo.
    Files,
    /// Those of the reference filesystem server, for what was made for that.
    Filesystem,
    /// The one tool for memories that models of Anthropic know.
    Memory,
}

const FILES: &str = "Files that several agents and people share. Every change is recorded and can be undone: \
                     `history` shows who changed what, `undo` takes it back. A relative path begins at the \
                     directory that your key is for. Read a file before you write it whole; use `edit` for small changes.";
const FILESYSTEM: &str =
    "Files that several agents and people share. Every change is recorded and can be undone.";
const MEMORY: &str = "Notes that outlast a conversation. View /memories before you begin a task.";

impl Profile {
    /// All there are.
    pub const ALL: [Self; 3] = [Self::Files, Self::Filesystem, Self::Memory];

    /// Its name in addresses and options.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Files => "files",
            Self::Filesystem => "filesystem",
            Self::Memory => "memory",
        }
    }

    pub(crate) const fn instructions(self) -> &'static str {
        match self {
            Self::Files => FILES,
            Self::Filesystem => FILESYSTEM,
            Self::Memory => MEMORY,
        }
    }

    pub(crate) fn tools(self) -> Vec<Tool> {
        match self {
            Self::Files => tools::FILES.iter().map(Row::described).collect(),
            Self::Filesystem => filesystem::described(),
            Self::Memory => memory::TOOLS.iter().map(Row::described).collect(),
        }
    }

    pub(crate) fn find(self, name: &str) -> Option<Run> {
        match self {
            Self::Files => tools::find(tools::FILES, name),
            Self::Filesystem => filesystem::find(name),
            Self::Memory => tools::find(memory::TOOLS, name),
        }
    }
}
