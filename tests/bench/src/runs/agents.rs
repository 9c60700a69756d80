//! Measures a real agent's whole conversation of one tool call, with a scripted model.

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
        for (name, agent) in AGENTS {
            let mut times = [Vec::new(), Vec::new()];
            for _ in 0..ROUNDS {
                for (prefix, times) in ["", "nexus run --"].iter().zip(&mut times) {
                    times.push(shell.time(&format!(
                        "{prefix} {agent} zebra < /dev/null > /dev/null 2>&1"
                    ))?);
                    shell.time(
                        "grep -q 42th /mnt/plays/zebra.seen && rm -f new /mnt/plays/zebra.seen",
                    )?;
                }
            }
            let [outside, ours] = times.map(median);
            let ratio = ours.as_secs_f64() / outside.as_secs_f64();
            let baseline = format!("outside a run {}", time(outside));
            self.report.row(
                format!("{name}: start, one tool call and exit"),
                time(ours),
                baseline,
                Some(ratio),
                "<= 1.3",
                ratio <= 1.3,
            );
        }
        Ok(())
    }
}
