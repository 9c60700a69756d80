//! Measures a real agent's conversation of one tool call, with a scripted model.

use std::process::Command;

use anyhow::Result;

use super::{Bench, Shell, median};
use crate::report::time;

const ROUNDS: usize = 15;
const AGENTS: [(&str, &str); 2] = [
    (
        "Claude Code",
        "claude --permission-mode default --allowedTools=Bash -p",
    ),
    ("Codex", "codex exec --sandbox workspace-write"),
];

impl Bench<'_> {
    pub(super) fn agents(&mut self) -> Result<()> {
        let folder = self.project("agents", 0, "", |_| String::new())?;
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../agents/isolated.sh");
        let mut shell = Shell::start(
            Command::new("sh")
                .arg(script)
                .args([&folder, &self.nexus.with_file_name("")]),
        )?;
        shell.time("echo 'echo $((6 * 7))th | tee new' > /mnt/plays/zebra.play")?;
        // The model writes each request to this pipe.
        shell.time("seen=/mnt/plays/zebra.seen; mkfifo $seen")?;
        for (name, agent) in AGENTS {
            let (mut first_calls, mut wholes) =
                ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
            for (side, prefix) in ["", "nexus run --"]
                .iter()
                .enumerate()
                .cycle()
                .take(2 * ROUNDS)
            {
                let first_call = shell.time(&format!(
                    "{prefix} {agent} zebra < /dev/null > /dev/null 2>&1 & \
                     timeout 60 sh -c 'until tail -n 1 $0 | grep -q 42th; do :; done' $seen"
                ))?;
                first_calls[side].push(first_call);
                wholes[side].push(first_call + shell.time("wait $! && rm -f new")?);
            }
            for (what, times, limit) in [
                ("start and first tool call", first_calls, Some(1.3)),
                ("the same, until it has exited", wholes, None),
            ] {
                let [outside, ours] = times.map(median);
                let ratio = ours.as_secs_f64() / outside.as_secs_f64();
                let (baseline, target) = (
                    format!("outside a run {}", time(outside)),
                    limit.map(|it| format!("<= {it}")),
                );
                self.report.judged(
                    format!("{name}: {what}"),
                    time(ours),
                    baseline,
                    Some(ratio),
                    &target.unwrap_or_default(),
                    limit.map(|it| ratio <= it),
                );
            }
        }
        Ok(())
    }
}
