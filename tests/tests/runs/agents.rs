//! Drives the real agents, with a scripted model, through runs and through MCP.

use std::process::{Command, Stdio};

use nexus_tests::{binary, run};

use super::Desk;
use crate::tour::{read_page, shell_blocks};

const ORDINARY_USER: &str = "4242";

struct Agent {
    /// The heading of its recipe in the manual.
    title: &'static str,
    /// The commands that take a prompt, for a new conversation and for the last one.
    start: &'static str,
    resume: &'static str,
    /// The shell pattern of the session of a conversation.
    session: &'static str,
}

const AGENTS: [Agent; 4] = [
    Agent {
        title: "Claude Code",
        start: "claude --permission-mode default --allowedTools=Bash,mcp__nexus -p",
        resume: "claude --continue -p",
        session: "claude-????????-*",
    },
    Agent {
        title: "Codex",
        start: "codex exec -s workspace-write --dangerously-bypass-hook-trust",
        resume: "codex exec resume --last",
        session: "codex-????????-*",
    },
    Agent {
        title: "Gemini CLI",
        start: "gemini --yolo -p",
        resume: "gemini --resume latest -p",
        session: "mcp-????????-????-*",
    },
    Agent {
        title: "opencode",
        start: "opencode run",
        resume: "opencode run --continue",
        session: "mcp-*",
    },
];
const CLAUDE: &Agent = &AGENTS[0];
const CODEX: &Agent = &AGENTS[1];

/// The last two take ten seconds for each conversation, so only `cargo xtask wide` drives them.
fn agents() -> &'static [Agent] {
    &AGENTS[..std::env::var_os("NEXUS_WIDE").map_or(2, |_| 4)]
}

impl Agent {
    #[track_caller]
    fn drive(&self, user: &str, script: &str) {
        let (desk, Self { start, resume, .. }) = (Desk::with(""), self);
        run(Command::new("sh")
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/agents/isolated.sh"))
            .args([desk.0.path(), &binary("nexus").with_file_name("")])
            .args([
                user,
                &format!(". /mnt/functions; start='{start}' resume='{resume}'\n{script}"),
            ])
            .stdin(Stdio::null()));
    }
}

#[test]
fn the_recipes_of_the_manual_work() {
    let page = read_page("docs/guides/run-agents.md");
    for agent @ Agent { title, session, .. } in agents() {
        let section = page
            .split("\n##")
            .find(|it| it.starts_with(&format!("# {title}\n")));
        let recipe = shell_blocks(section.expect("the agent has a recipe")).concat();
        agent.drive(ORDINARY_USER, &format!(
            r#"start_node; play 'What did you change'
            play 'Fix the tests' 'echo fixed > a' '@write {{"path": "plan.md", "content": "planned"}}'
            trap 'cat /mnt/said' EXIT; {{ {recipe} }} 2> /mnt/said
            lacks "$(cat /mnt/said)" "outside the project"; lacks "$(cat /mnt/said)" discard
            same "$(cat a) $(nexus cat /project/plan.md)" "fixed planned"
            has "$(seen 'What did you change')" "echo fixed"
            session=$(nexus log /project/plan.md | grep -o -m 1 'session [^ ]*')
            [[ $session = "session "{session} ]] || same "$session" '{session}'
            nexus undo --$session; same "$(nexus ls /project)" """#
        ));
    }
}

#[test]
fn a_conversation_outlasts_a_drop_beside_another_one() {
    for agent in agents() {
        agent.drive(ORDINARY_USER,
            r#"play zebra 'rm a'; play quagga; play okapi; play tapir; $start quagga
            enter --name r; inside "$start zebra < /dev/null"; $start quagga; inside "$resume tapir < /dev/null"; leave
            known=$(grep -o zebra <(seen tapir) || echo quagga)
            lacks "$(nexus run drop r 2>&1)" warning; test -e a; grep -rqa zebra ~
            nexus run --name s -- $resume okapi; has "$(seen okapi)" tapir; has "$(seen okapi)" "${known:0:5}"
            lacks "$(nexus run drop s --everything 2>&1)" warning
            $resume quagga; has "$(seen quagga)" tapir; lacks "$(seen quagga)" okapi"#);
    }
}

#[test]
fn an_agent_reverts_a_step_as_the_hook_advises_and_remembers_its_task() {
    for (agent, user) in [
        (CLAUDE, ORDINARY_USER),
        (CODEX, ORDINARY_USER),
        (CODEX, "0"),
    ] {
        agent.drive(user,
            r#"cp /mnt/hooks/claude-code.json ~/.claude/settings.json; cp /mnt/hooks/codex.json ~/.codex/hooks.json
            play zebra 'rm b' '/mnt/bin/nexus run back r 1' 'echo good > c'; play okapi
            nexus run --name r -- $start zebra; has "$(seen zebra)" 'D b\nIf any'; has "$(seen zebra)" 'with: /mnt/bin/nexus run back r 1'
            nexus run exec r -- $resume okapi; has "$(seen okapi)" zebra
            nexus run keep r; same "$(git status -s)" '?? c'"#);
    }
}

#[test]
fn work_in_an_agents_worktree_is_reviewed() {
    for agent in [CLAUDE, CODEX] {
        agent.drive(
            ORDINARY_USER,
            r#"cp /mnt/hooks/claude-code.json ~/.claude/settings.json; cp /mnt/hooks/codex.json ~/.codex/hooks.json
            play zebra 'rm b' '/mnt/bin/nexus run back r 1' 'echo feature >> a'; nexus run --name r -- $start zebra --worktree
            same "$(nexus run diff r | grep '^[+-][a-z]')" +feature
            nexus run keep r --branch; same "$(git show nexus/r:a | xargs)" "a feature"
            has "$(nexus run drop r 2>&1)" "the work in the git worktree""#,
        );
    }
}

#[test]
fn codex_stays_signed_in_and_starts_no_daemon() {
    CODEX.drive(ORDINARY_USER,
        r#"echo 'requires_openai_auth = true' >> ~/.codex/config.toml; play zebra
        echo '{"auth_mode": "chatgpt", "last_refresh": "2020-01-01T00:00:00Z", "tokens":
            {"id_token": "e30.e30.e30", "access_token": "expired", "refresh_token": "once", "account_id": "ada"}}' > ~/.codex/auth.json
        enter --name r; inside "$start zebra < /dev/null"; nexus run -- $start zebra
        has "$(inside 'codex features list | grep daemon_auto_start')" false
        inside 'echo planted | codex login --with-api-key'; leave
        said=$(nexus run show r); has "$said" "replaced its login"; has "$said" "another account"; lacks "$said" "were read"
        nexus run keep r; lacks "$(cat ~/.codex/auth.json)" planted; $start zebra"#);
}

#[test]
fn servers_in_parallel_runs_have_sessions_of_their_own() {
    CLAUDE.drive(ORDINARY_USER,
        r#"start_node
        for n in 1 2 3 4; do
            printf '{"jsonrpc": "2.0", %s}\n' \
                '"id": 1, "method": "initialize", "params": {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "a", "version": "1"}}' \
                '"method": "notifications/initialized"' \
                '"id": 2, "method": "tools/call", "params": {"name": "write", "arguments": {"path": "'$n'", "content": ""}}' |
                nexus run -- nexus mcp --key $NEXUS_API_KEY & jobs+=($!)
        done
        wait "${jobs[@]}"; same "$(nexus sessions | grep -c mcp-)" 4"#);
}

#[test]
fn a_cleared_conversation_has_read_nothing() {
    CLAUDE.drive(ORDINARY_USER,
        r#"start_node; nexus mcp install claude /project; nexus write /project/notes.md precious
        play zebra '@read {"path": "notes.md"}' '@write {"path": "one", "content": "1"}'
        play okapi '@write {"path": "notes.md", "content": "blind"}' '@write {"path": "two", "content": "2"}'
        coproc nexus run -- $start --verbose --input-format stream-json --output-format stream-json
        for prompt in zebra /clear okapi; do
            echo '{"type": "user", "message": {"role": "user", "content": "'$prompt'"}}' >&"${COPROC[1]}"
            while read -r -u "${COPROC[0]}" line && [[ $line != *'"type":"result"'* ]]; do :; done
        done
        same "$(nexus cat /project/notes.md) $(nexus sessions | grep -c claude-)" "precious 2""#);
}

#[test]
fn an_agent_works_in_place_and_its_work_is_dropped() {
    let unsandboxed = &Agent {
        start: "codex exec -s danger-full-access --dangerously-bypass-hook-trust",
        ..*CODEX
    };
    for agent in [CLAUDE, CODEX, unsandboxed] {
        agent.drive(ORDINARY_USER,
            r#"cp /mnt/hooks/claude-code.json ~/.claude/settings.json; cp /mnt/hooks/codex.json ~/.codex/hooks.json; cp -a . /mnt/copy
            play zebra 'rm b' '/mnt/bin/nexus run back r 0' 'echo good > c' 'echo bad >> ~/.gitconfig'; play okapi
            nexus run --in-place --name r -- $start zebra; has "$(seen zebra)" 'D b\nIf any'
            same "$(git status -s)" '?? c'; has "$(nexus run diff r)" +good; lacks "$(cat ~/.gitconfig)" bad
            nexus run drop r; diff -r -x .git /mnt/copy .; git fsck --strict; $resume okapi; has "$(seen okapi)" zebra"#);
    }
}
