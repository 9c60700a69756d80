//! The agent hook, which an agent's program calls after each tool call. It creates a point and
//! reports the changed files to the model. At the start of a conversation, it tells `nexus mcp` the id.
//!
//! Claude Code, Codex CLI and Gemini CLI send the event's name in `hook_event_name`, and read the
//! reply from `hookSpecificOutput`. Copilot CLI uses neither field.

use std::io::{Read, stdin};

use nexus_client::Result;
use nexus_run::{Reply, Request};
use serde_json::{Value, json};

use super::show;
use crate::app::App;
use crate::commands::mcp::conversation;
use crate::format::shell_word;
use crate::style::Style;

/// The maximum size of an event, which includes the tool's whole output.
const EVENT_BYTES_MAX: u64 = 64 << 20;

/// Handles one event. Outside a run it prints nothing, so the hook can stay installed.
pub(super) fn answer(app: &mut App, is_inside: bool) -> Result<()> {
    // Create the point even if the event cannot be parsed.
    let event: Value =
        serde_json::from_reader(stdin().lock().take(EVENT_BYTES_MAX)).unwrap_or_default();
    if let (Some("SessionStart"), Some(id)) = (
        event["hook_event_name"].as_str(),
        event["session_id"].as_str(),
    ) {
        // What the agent did to start, such as adding a worktree, is no part of its first step.
        if is_inside {
            Request::Mark("start of a conversation".to_owned()).ask_own_run()?;
        }
        return conversation::announce(id);
    }
    let mut labels = ["/tool_input/command", "/tool_name", "/toolName"].into_iter();
    let label = labels
        .find_map(|place| event.pointer(place)?.as_str())
        .unwrap_or("tool");
    let reply = is_inside
        .then(|| Request::Mark(label.to_owned()).ask_own_run())
        .transpose()?;
    let Some(Reply::Summary(mut summary)) = reply else {
        return Ok(());
    };
    summary
        .lines
        .retain(|line| !line.path.starts_with("~/.cache/"));
    if summary.lines.is_empty() {
        return Ok(());
    }
    let text = format!(
        "Files changed by this step:\n{}\nIf any of these changes were unintended, revert \
         the step with: {} run back {} {}",
        show::lines(&summary.lines, Style::default()).join("\n"),
        program(),
        summary.run,
        summary.since
    );
    let answer = match event["hook_event_name"].as_str() {
        Some(name) => {
            json!({"hookSpecificOutput": {"hookEventName": name, "additionalContext": text}})
        }
        None => json!({"additionalContext": text}),
    };
    app.out.line(&answer.to_string())
}

/// Returns this program as the agent must name it: a login shell resets `PATH`, and a sandbox replaces `/dev`.
fn program() -> String {
    let path = std::env::current_exe()
        .ok()
        .filter(|path| !path.starts_with("/dev"));
    shell_word(
        path.as_ref()
            .and_then(|path| path.to_str())
            .unwrap_or("nexus"),
    )
}
