//! One site as its users reach it: through the `nexus` command, a FUSE mount and MCP.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::enclosure::FOLDER;
use crate::shell::{output, patiently};
use crate::sites::{self, Access};

pub(super) struct Site {
    pub(super) number: usize,
    nexus: PathBuf,
    access: Access,
}

impl Site {
    pub(super) fn start(program: &Path, number: usize, nodes: usize) -> Result<Self> {
        let nexus = program.with_file_name("nexus");
        ensure!(
            nexus.exists(),
            "`nexus` must be in the same folder as {}",
            program.display()
        );
        Ok(Self {
            number,
            nexus,
            access: sites::found(program, number, nodes)?,
        })
    }

    pub(super) fn url(&self) -> &str {
        &self.access.url
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.nexus);
        command
            .args(line.split(' '))
            .env_clear()
            .env("HOME", FOLDER)
            .envs(self.access.variables());
        command
    }

    pub(super) fn run(&self, line: &str) -> Result<String> {
        Ok(output(&mut self.command(line))?.trim().to_owned())
    }

    /// Mounts the site's tree until this program ends.
    pub(super) fn mount(&self) -> Result<()> {
        fs::create_dir(self.local(""))?;
        let log = File::create(format!("{FOLDER}/mount{}.log", self.number))?;
        self.command("mount")
            .arg(self.local(""))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        patiently(|| Ok(fs::metadata(self.local("/team"))?))
            .map(drop)
            .context("the mount did not appear")
    }

    /// Returns where a path is in the mount.
    pub(super) fn local(&self, path: &str) -> PathBuf {
        format!("{FOLDER}/mount{}{path}", self.number).into()
    }

    pub(super) fn save(&self, path: &str, text: &str) -> Result<()> {
        let mut file = File::create(self.local(path))?;
        file.write_all(text.as_bytes())?;
        Ok(file.sync_all()?)
    }

    pub(super) fn agent(&self, session: &str) -> Result<Agent> {
        let mut relay = self
            .command("mcp")
            .env("NEXUS_SESSION", session)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let responses = BufReader::new(relay.stdout.take().context("the output is piped")?);
        let mut agent = Agent {
            relay,
            responses,
            requests: 0,
        };
        agent.request("initialize", &json!({"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "apart", "version": "1"}}))?;
        agent.send(&json!({"jsonrpc": "2.0", "method": "notifications/initialized"}))?;
        Ok(agent)
    }
}

/// An MCP connection through `nexus mcp`.
pub(super) struct Agent {
    relay: Child,
    responses: BufReader<ChildStdout>,
    requests: u64,
}

impl Agent {
    pub(super) fn call(&mut self, tool: &str, arguments: &Value) -> Result<()> {
        self.request("tools/call", &json!({"name": tool, "arguments": arguments}))
    }

    fn send(&mut self, message: &Value) -> Result<()> {
        Ok(writeln!(
            self.relay.stdin.as_mut().context("the input is piped")?,
            "{message}"
        )?)
    }

    fn request(&mut self, method: &str, params: &Value) -> Result<()> {
        self.requests += 1;
        self.send(
            &json!({"jsonrpc": "2.0", "id": self.requests, "method": method, "params": params}),
        )?;
        loop {
            let line = (&mut self.responses)
                .lines()
                .next()
                .context("`nexus mcp` has ended")??;
            let response: Value = serde_json::from_str(&line)?;
            if response["id"] == self.requests {
                ensure!(
                    response["error"].is_null() && response["result"]["isError"] != true,
                    "{params} failed: {line}"
                );
                return Ok(());
            }
        }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // Waiting closes the relay's input, which ends it.
        let _ = self.relay.wait();
    }
}
