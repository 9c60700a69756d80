//! Tests moving back and forward between the checkpoints of a run, from both outside and inside the
//! run.

use serde_json::Value;

use super::Desk;

#[test]
fn each_command_is_told_by_itself_and_logged_with_its_process() {
    let desk = Desk::with("echo a > a; echo b > b");
    assert_eq!(desk.exec("r", "echo more >> a; echo c > c"), ["M a", "A c"]);
    assert_eq!(
        desk.exec("r", "rm b; nexus run point >/dev/null; mv c d"),
        ["D b", "D c", "A d"]
    );
    assert_eq!(desk.exec("r", "cat a; touch gone; rm gone"), [""; 0]);
    let log = desk.sh("nexus run log r --json");
    let events = log
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let of_processes =
        events.filter(|event| event["process"].is_object() && event["subject"] != "gone");
    let told: Vec<_> = of_processes
        .map(|event| {
            format!(
                "{} {} {}",
                event["process"]["name"], event["kind"], event["subject"]
            )
            .replace('"', "")
        })
        .collect();
    assert_eq!(
        told,
        ["sh write a", "sh create c", "rm remove b", "mv rename c"]
    );
    desk.sh(r#"refused "0 to 3" nexus run back r 9
        status=0; nexus run exec r -- sh -c 'exit 42' || status=$?; same $status 42
        nexus run keep r; refused "undo r" nexus run back r 1"#);
}

#[test]
fn a_command_that_is_running_is_taken_back_at_once() {
    Desk::with("mkdir src; echo a > src/a; echo b > b").sh(
        r#"enter --name r
        has "$(inside 'nexus run exec r -- sh -c "echo one >> b"')" "M b"
        has "$(inside 'rm -r src; echo two >> b; mkdir new; echo c > new/c; cat b; nexus run point')" "D src/"
        inside 'nexus run back r 1' >/dev/null
        same "$(inside 'ls; cat src/a b' | xargs)" "b src a b one"
        has "$(nexus run list)" running
        nexus run back r 2
        same "$(inside 'ls; cat new/c b' | xargs)" "b new c b one two"
        refused "still running" nexus run drop r
        has "$(inside 'nexus run keep r')" "exit the run for anything else"
        has "$(inside 'nexus run -- true')" "runs cannot be nested"
        leave
        same "$(cat src/a b | xargs)" "a b""#,
    );
}

/// The command of each ready hook file tells the model what its tool changed, and is silent outside of a run.
#[test]
fn the_hooks_of_agents_tell_what_a_tool_changed() {
    let hooks = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/agents");
    for (file, event, command, answer) in [
        (
            "claude-code",
            "PostToolUse",
            "/hooks/PostToolUse/0/hooks/0/command",
            "/hookSpecificOutput/additionalContext",
        ),
        (
            "codex",
            "PostToolUse",
            "/hooks/PostToolUse/0/hooks/0/command",
            "/hookSpecificOutput/additionalContext",
        ),
        (
            "gemini",
            "AfterTool",
            "/hooks/AfterTool/0/hooks/0/command",
            "/hookSpecificOutput/additionalContext",
        ),
        (
            "copilot",
            "",
            "/hooks/postToolUse/0/bash",
            "/additionalContext",
        ),
    ] {
        let settings: Value =
            serde_json::from_slice(&std::fs::read(format!("{hooks}/{file}.json")).unwrap())
                .unwrap();
        let command = settings.pointer(command).and_then(Value::as_str).unwrap();
        let event = serde_json::json!({"hook_event_name": Some(event).filter(|event| !event.is_empty()), "tool_input": {"command": "lint"}});
        let desk = Desk::with(&format!(
            "echo a > a; echo '{event}' > ~/event; same \"$({command} < ~/event)\" ''"
        ));
        let said = desk.sh(&format!(
            "nexus run -q --name r -- sh -c 'rm a; mkdir ~/.claude; {command} < ~/event'"
        ));
        let said: Value = serde_json::from_str(&said).unwrap();
        let text = said.pointer(answer).and_then(Value::as_str).unwrap();
        assert!(
            text.contains("  D a\n")
                && text.ends_with("nexus run back r 0")
                && !text.contains("claude"),
            "{text}"
        );
        assert!(desk.sh("nexus run points r").ends_with("lint"));
    }
}
