//! Replaces `nexus run` on systems other than Linux.

use std::ffi::OsString;
use std::io::{Read, stdin};

use clap::Args;
use nexus_client::Result;
use serde_json::Value;

use super::mcp::conversation;
use crate::app::App;

const EVENT_BYTES_MAX: u64 = 64 << 20;

#[derive(Args, Debug)]
#[command(after_help = "\
Staged runs need Linux. On this system, `nexus folder` keeps an ordinary folder in step with a node,
where each change can be reviewed and undone.")]
pub struct RunCommand {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    words: Vec<OsString>,
}

impl RunCommand {
    pub(crate) fn enters(&self) -> bool {
        false
    }

    pub(crate) async fn run(self, _: &mut App) -> Result<()> {
        if self.words != ["point", "--hook"] {
            return Err(crate::os::needs_linux("staged runs"));
        }
        // The hook does what it does outside a run on Linux. An error would block the agent's tools.
        let event: Value =
            serde_json::from_reader(stdin().lock().take(EVENT_BYTES_MAX)).unwrap_or_default();
        match event["session_id"].as_str() {
            Some(id) if event["hook_event_name"] == "SessionStart" => conversation::announce(id),
            _ => Ok(()),
        }
    }
}
