//! The programs that `nexus mcp install` knows, and where each lists its MCP servers.

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use nexus_client::{Error, Result};

use super::entry::Entry;
use super::{in_json, in_toml};

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Program {
    /// Claude Code
    Claude,
    /// Cursor
    Cursor,
    /// Visual Studio Code
    Vscode,
    /// Codex
    Codex,
    /// Gemini CLI
    Gemini,
    /// opencode
    Opencode,
}

impl Program {
    pub(super) fn name(self) -> String {
        let value = self.to_possible_value().expect("no program is hidden");
        value.get_name().to_owned()
    }

    /// Returns the configuration file that applies to all of the user's projects.
    pub(super) fn user_file(self) -> Result<PathBuf> {
        let home = std::env::home_dir()
            .ok_or_else(|| Error::invalid("this user has no home folder; set HOME"))?;
        let folder = |variable: &str, default: &str| {
            let given = std::env::var_os(variable).filter(|folder| !folder.is_empty());
            given.map_or_else(|| home.join(default), PathBuf::from)
        };
        Ok(match self {
            Self::Claude => folder("CLAUDE_CONFIG_DIR", "").join(".claude.json"),
            Self::Cursor => home.join(".cursor/mcp.json"),
            Self::Vscode => match std::env::consts::OS {
                "macos" => home.join("Library/Application Support"),
                "windows" => folder("APPDATA", "AppData/Roaming"),
                _ => folder("XDG_CONFIG_HOME", ".config"),
            }
            .join("Code/User/mcp.json"),
            Self::Codex => folder("CODEX_HOME", ".codex").join("config.toml"),
            Self::Gemini => folder("GEMINI_CLI_HOME", "").join(".gemini/settings.json"),
            Self::Opencode => {
                let commented =
                    folder("XDG_CONFIG_HOME", ".config").join("opencode/opencode.jsonc");
                commented.with_extension(if commented.exists() { "jsonc" } else { "json" })
            }
        })
    }

    /// Returns the `text` of the configuration `file` with the entry added or updated.
    pub(super) fn edit(self, file: &Path, text: &str, entry: &Entry) -> Result<String> {
        // VS Code also reads these files, whose format it shares with other programs.
        let is_portable = file.ends_with(".mcp.json") || file.ends_with("mcp-config.json");
        match self {
            Self::Opencode => in_json::edit(text, in_json::OPENCODE, entry),
            Self::Codex => in_toml::edit(text, entry),
            Self::Vscode
                if file.ends_with("settings.json")
                    || file.extension().is_some_and(|it| it == "code-workspace") =>
            {
                Err(Error::invalid(
                    "this file holds VS Code's settings, not its list of MCP servers; use --file \
                 .vscode/mcp.json for one project, or omit --file for all projects",
                ))
            }
            Self::Vscode if !is_portable => in_json::edit(text, "servers", entry),
            _ => in_json::edit(text, "mcpServers", entry),
        }
    }
}
