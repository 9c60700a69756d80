//! MCP sessions that their agents abandon.

use anyhow::Result;
use serde_json::json;

use crate::client::Client;
use crate::mcp::Session;

/// The number of sessions above which a zone ends the least recently used one.
const SESSIONS_MAX: usize = 1000;

/// The file that the abandoned sessions read.
const FILE: &str = "/abandoned.txt";

/// A zone keeps an abandoned session for hours, unless its table of sessions is full. Filling the
/// table first keeps that bounded growth from looking like a leak.
pub(super) fn fill_session_table(client: &mut Client) -> Result<()> {
    client.write(FILE, "Read by agents that crash.\n")?;
    (0..SESSIONS_MAX).try_for_each(|_| abandon_session(client))
}

/// Opens a session, reads a file, and never closes the session.
pub(super) fn abandon_session(client: &mut Client) -> Result<()> {
    let read = Session::open(client)?.call("read", json!({"path": FILE}));
    read.map(drop)
}
