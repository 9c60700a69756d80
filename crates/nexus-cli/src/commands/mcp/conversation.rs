//! Finds the conversation that an MCP call belongs to. One `nexus mcp` serves several, as after `/clear`.
//!
//! Codex names the conversation in each call. Claude Code keeps it in a file for each of its processes. Any other
//! agent can tell its hook, which leaves such a file.

use std::fs;
use std::io::{self, Read, Write};
use std::path::PathBuf;

use nexus_client::Result;
use serde_json::Value;

use super::message::Meta;
use crate::io::io_error;
use crate::os;

const ID_BYTES_MAX: usize = 100;
/// The programs that may stand between an agent and its hook or server.
const SHELLS: &[&str] = match cfg!(windows) {
    true => &["sh", "bash", "cmd", "powershell", "pwsh"],
    false => &["sh", "bash", "dash", "zsh"],
};
const SHELLS_MAX: usize = 1000;

pub(super) struct Conversation {
    /// The session under which its changes are recorded.
    pub(super) session: String,
    /// Identifies the model's context, and thereby what it has read. A subagent has its own.
    pub(super) context: String,
}

impl Conversation {
    pub(super) fn of(meta: &Meta) -> Option<Self> {
        let (agent, id) = match (&meta.thread_id, &meta.claude_call) {
            (Some(thread), _) => ("codex", meta.session_id.as_ref().unwrap_or(thread).clone()),
            (_, Some(_)) => ("claude", of_claude().or_else(announced)?),
            _ => ("mcp", announced()?),
        };
        let context = meta.thread_id.as_ref().unwrap_or(&id).clone();
        let is_plain = |id: &str| {
            (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(|it| it.is_ascii_graphic())
        };
        (is_plain(&id) && is_plain(&context)).then(|| Self {
            session: format!("{agent}-{id}"),
            context,
        })
    }
}

/// Returns the id and the start time of the agent's process.
fn agent_process() -> Option<(u32, String)> {
    let mut pid = os::parent_id()?;
    // Windows keeps the id of a parent that has exited, so the chain may be a loop.
    for _ in 0..SHELLS_MAX {
        let process = os::process(pid)?;
        if !SHELLS.contains(&process.name.as_str()) {
            return Some((pid, process.start));
        }
        pid = process.parent;
    }
    None
}

fn of_claude() -> Option<String> {
    let folder = std::env::var_os("CLAUDE_CONFIG_DIR").map(PathBuf::from);
    let folder = folder.or_else(|| Some(std::env::home_dir()?.join(".claude")))?;
    let text = fs::read(folder.join(format!("sessions/{}.json", agent_process()?.0))).ok()?;
    // The file is rewritten in place, so the end of a longer text may follow.
    let record: Value = serde_json::Deserializer::from_slice(&text)
        .into_iter()
        .next()?
        .ok()?;
    record["sessionId"].as_str().map(str::to_owned)
}

/// The path does not depend on variables, because agents withhold them from servers.
fn announcement() -> Option<PathBuf> {
    agent_process().map(|(pid, start)| {
        os::common_temporary_folder().join(format!("nexus-conversation-{pid}-{start}"))
    })
}

/// Tells the servers of the agent that has started this process its present conversation.
pub(crate) fn announce(id: &str) -> Result<()> {
    let write = || -> io::Result<()> {
        let mut draft = tempfile::NamedTempFile::new_in(os::common_temporary_folder())?;
        draft.write_all(id.as_bytes())?;
        Ok(draft
            .persist(announcement().ok_or(io::ErrorKind::NotFound)?)
            .map(drop)?)
    };
    write().map_err(|error| {
        io_error("could not note the conversation for `nexus mcp`", &error)
            .with("folder", os::common_temporary_folder().display())
    })
}

fn announced() -> Option<String> {
    let (path, mut id) = (announcement()?, String::new());
    path.symlink_metadata()
        .ok()
        .filter(|it| it.is_file() && os::is_own(it))?;
    fs::File::open(path)
        .ok()?
        .take(ID_BYTES_MAX as u64 + 1)
        .read_to_string(&mut id)
        .ok()
        .map(|_| id)
}
