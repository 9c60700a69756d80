//! The tool profiles, each of which is a set of tools that an MCP client can be offered.

use rmcp::model::Tool;

use crate::tools::{self, Run, ToolDescriptor};
use crate::{filesystem, memory};

/// A set of tools that an MCP endpoint offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// File tools like those built into coding agents, plus search, memories, history and undo.
    Files,
    /// The tools of the reference MCP filesystem server, for clients and prompts that were written
    /// for it.
    Filesystem,
    /// The single memory tool on which Anthropic's models are trained.
    Memory,
}

const FILES: &str = "Files shared by several agents and people. Every change is recorded: `history` shows who \
     changed what, and `undo` reverts it. Relative paths start at your key's directory. Read \
     a file before you overwrite it; use `edit` for small changes.";
const FILESYSTEM: &str =
    "Files shared by several agents and people. Every change is recorded and can be undone.";
const MEMORY: &str =
    "Notes that persist across conversations. View /memories before you begin a task.";

impl Profile {
    /// All profiles.
    pub const ALL: [Self; 3] = [Self::Files, Self::Filesystem, Self::Memory];

    /// Returns the profile's name, as used in URLs and command-line options.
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
            Self::Files => tools::FILES.iter().map(ToolDescriptor::described).collect(),
            Self::Filesystem => filesystem::described(),
            Self::Memory => memory::TOOLS
                .iter()
                .map(ToolDescriptor::described)
                .collect(),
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
