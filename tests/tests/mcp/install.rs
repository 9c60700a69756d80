//! Tests `nexus mcp install`. Each `Cli` has a temporary home folder of its own.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use nexus_tests::{Cli, Home};
use serde_json::{Value, json};

use super::Program;

/// A program, its file before the installation, and the file afterwards.
const LAYOUTS: [(&str, &str, &str); 7] = [
    (
        "vscode",
        "\u{feff}// é\r\n{\r\n\t\"servers\": {\r\n\t\t\"z\": [\"//\\\"}\",], /* } */\r\n\t},\r\n}",
        "\u{feff}// é\r\n{\r\n\t\"servers\": {\r\n\t\t\"z\": [\"//\\\"}\",], /* } */\r\n\
         \t\t\"nexus\": {\r\n\t\t\t\"type\": \"stdio\",\r\n\t\t\t\"command\": COMMAND,\r\n\
         \t\t\t\"args\": ARGS\r\n\t\t},\r\n\t},\r\n}",
    ),
    (
        "gemini",
        "{\n \"z\": {\"mcpServers\": {}},\n \"a\": 1.50e999 // last\n}\n",
        "{\n \"z\": {\"mcpServers\": {}},\n \"a\": 1.50e999, // last\n \"mcpServers\": {\n  \
         \"nexus\": {\n   \"type\": \"stdio\",\n   \"command\": COMMAND,\n   \"args\": ARGS\n  \
         }\n }\n}\n",
    ),
    (
        "cursor",
        "// empty",
        "// empty\n{\n  \"mcpServers\": {\n    \"nexus\": {\n      \"type\": \"stdio\",\n      \
         \"command\": COMMAND,\n      \"args\": ARGS\n    }\n  }\n}\n",
    ),
    (
        "codex",
        "\u{feff}z = 'é'\r\n[mcp_servers.a] # last",
        "\u{feff}z = 'é'\r\n[mcp_servers.a] # last\r\n\r\n\
         [mcp_servers.nexus]\r\ncommand = COMMAND\r\nargs = ARGS\r\n",
    ),
    (
        "codex",
        "mcp_servers.a.url = '[mcp_servers.nexus]'\n",
        "mcp_servers.a.url = '[mcp_servers.nexus]'\n\n\
         [mcp_servers.nexus]\ncommand = COMMAND\nargs = ARGS\n",
    ),
    (
        "codex",
        "mcp_servers = { a = {} }",
        "mcp_servers = { nexus = { command = COMMAND, args = ARGS }, a = {} }",
    ),
    (
        "codex",
        "mcp_servers = {}",
        "mcp_servers = { nexus = { command = COMMAND, args = ARGS } }",
    ),
];

/// A program, a file that must be refused, and part of the message.
const REFUSED: [(&str, &[u8], &str); 11] = [
    ("claude", b"{\n\"a\": \"hunter2\"\n\"b\": 1}", "line 3"),
    ("claude", b"{\"a\": \"hunter2\\", "line 1"),
    ("claude", b"\"hunter2\"", "the top level is not an object"),
    ("cursor", b"{,}", "line 1"),
    ("cursor", b"{\"mcpServers\": []}", "mcpServers is not an"),
    ("cursor", b"{\"mcpServers\": {\"nexus\": {}}}", "--name"),
    ("vscode", b"{}\n/*/", "the comment at line 2"),
    ("gemini", b"\xff\xfe{\0}\0", "UTF-8"),
    ("codex", b"\ntoken = \"hunter2", "line 2"),
    ("codex", b"[[mcp_servers]]", "not a table"),
    (
        "codex",
        b"[mcp_servers.nexus]\ncommand='a'\nargs=[]",
        "--name",
    ),
];

#[test]
fn each_program_gets_a_working_entry_that_is_confined_and_holds_no_secret() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok_with_input(["write", "/private.txt"], b"hidden text");
    for (program, file, section) in [
        ("claude", ".claude.json", "mcpServers"),
        ("cursor", ".cursor/mcp.json", "mcpServers"),
        ("vscode", ".config/Code/User/mcp.json", "servers"),
        ("codex", ".codex/config.toml", "mcp_servers"),
        ("gemini", ".gemini/settings.json", "mcpServers"),
    ] {
        let key_file = install(&cli, &[program]);
        assert_eq!(mode(&key_file), 0o600);
        assert_eq!(read(&key_file.with_file_name(".gitignore")), "*\n");
        let text = read(&cli.folder().join(file));
        assert!(!text.contains(read(&key_file).trim()) && !text.contains(node.key()));
        let config: Value = match program {
            "codex" => toml::from_str(&text).unwrap(),
            _ => serde_json::from_str(&text).unwrap(),
        };
        let args = config[section]["nexus"]["args"].as_array().unwrap();
        let args: Vec<_> = args.iter().map(|arg| arg.as_str().unwrap()).collect();
        // The server inherits the administrator's NEXUS_API_KEY, and must not use it.
        let mut server = Program::start(&cli, &args[1..]);
        server.write("plan.md", "a plan");
        let outside = server.tool("read", &json!({"path": "/private.txt"}));
        assert!(!outside.contains("hidden text"), "{outside}");
        server.end();
        assert_eq!(cli.ok(["cat", &format!("/{program}/plan.md")]), "a plan");
    }
    for (program, variable, file) in [
        ("claude", "CLAUDE_CONFIG_DIR", ".claude.json"),
        ("vscode", "XDG_CONFIG_HOME", "Code/User/mcp.json"),
        ("codex", "CODEX_HOME", "config.toml"),
        ("gemini", "GEMINI_CLI_HOME", ".gemini/settings.json"),
    ] {
        let folder = cli.folder().join("elsewhere");
        let mut command = cli.command(["mcp", "install", program]);
        let output = command.env(variable, &folder).output().unwrap();
        assert!(folder.join(file).is_file(), "{output:?}");
    }
    install(&cli, &["vscode", "--file", ".mcp.json"]);
    assert!(read(&cli.folder().join(".mcp.json")).contains("mcpServers"));

    cli.ok(["zones", "create", "corp"]);
    let key = read(&install(
        &cli,
        &["claude", "/zone:corp/a", "--name", "corp"],
    ));
    assert!(node.cli_with(key.trim()).ok(["status"]).contains("corp"));
}

#[test]
fn the_rest_of_the_file_is_preserved_and_repeating_leaves_one_key() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let (link, file) = (cli.folder().join("link"), cli.folder().join("dotfiles/a"));
    symlink("dotfiles/a", &link).unwrap();
    let key_file = install(&cli, &["claude", "--file", "link"]);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    let command = fs::canonicalize(cli.command(["mcp"]).get_program()).unwrap();
    for (program, before, after) in LAYOUTS {
        fs::write(&file, before).unwrap();
        for profile in ["files", "memory"] {
            install(
                &cli,
                &[program, "/a", "--file", "link", "--profile", profile],
            );
            let key_file = key_file.to_str().unwrap();
            let args = [
                "mcp",
                "--profile",
                profile,
                "--url",
                node.url(),
                "--key-file",
                key_file,
                "--zone=",
            ];
            let after = after.replace("ARGS", &format!("{args:?}"));
            assert_eq!(
                read(&file),
                after.replace("COMMAND", &json!(command).to_string())
            );
        }
    }
    let customised = read(&file).replace("{ command", "{ enabled = false, command");
    fs::write(&file, &customised).unwrap();
    install(
        &cli,
        &["codex", "/a", "--file", "link", "--profile", "memory"],
    );
    assert_eq!(read(&file), customised);
    assert!(link.is_symlink());
    assert_eq!(mode(&file), 0o640);
    assert_eq!(fs::read_dir(file.parent().unwrap()).unwrap().count(), 1);
    assert_eq!(valid_agent_keys(&cli), 1);
}

#[test]
fn a_file_that_cannot_be_edited_is_left_alone_and_no_key_is_created() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let file = cli.folder().join("broken");
    let refusal = |program: &str| cli.fails(["mcp", "install", program, "--file", "broken"]);
    for (program, content, cause) in REFUSED {
        fs::write(&file, content).unwrap();
        let message = refusal(program);
        assert!(
            message.contains(cause) && message.contains("broken"),
            "{message}"
        );
        assert!(!message.contains("hunter2"), "{message}");
        assert_eq!(fs::read(&file).unwrap(), content);
    }
    fs::set_permissions(&file, fs::Permissions::from_mode(0o444)).unwrap();
    assert!(refusal("claude").contains("read-only"));
    for settings in [".vscode/settings.json", "a.code-workspace"] {
        let message = cli.fails(["mcp", "install", "vscode", "--file", settings]);
        assert!(message.contains(".vscode/mcp.json"), "{message}");
    }
    assert!(!cli.ok(["keys", "list"]).contains("agent:"));
}

#[test]
fn a_user_delegates_no_more_than_their_own_rights() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    admin.ok(["mkdir", "/team"]);
    let key =
        admin.ok("keys create ann --rights read-write --prefix /team --expires 1d".split(' '));
    let cli = node.cli_with(key.trim());
    cli.fails(["mcp", "install", "claude", "/"]);
    cli.fails(["mcp", "install", "claude", "/team/typo", "--read-only"]);
    assert!(!cli.folder().join(".claude.json").exists());

    let writer = node.cli_with(read(&install(&cli, &["claude"])).trim());
    writer.ok_with_input(["write", "/team/claude/a"], b"text");
    let key = read(&install(&cli, &["claude", "/team", "--read-only"]));
    writer.fails(["whoami"]);
    let message = cli.fails(["mcp", "install", "claude", "--key", key.trim()]);
    assert!(message.contains("your own key"), "{message}");
    let message = cli.fails(["mcp", "install", "claude"]);
    assert!(message.contains("name its directory"), "{message}");
    let output = cli.run(["mcp", "install", "codex"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("expires with yours"));
    let reader = node.cli_with(key.trim());
    assert_eq!(reader.ok(["cat", "/team/claude/a"]), "text");
    reader.fails(["rm", "/team/claude/a"]);
}

#[test]
fn repeating_warns_of_wider_access_and_works_after_the_file_has_moved() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let warnings = |words: &str| {
        let output = cli.run(format!("mcp install claude {words}").split(' '));
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    for (words, is_wider) in [("/p/q", false), ("/p", true), ("/p/q --read-only", false)] {
        let said = warnings(&format!("{words} --file a/mcp.json"));
        assert_eq!(said.contains("gains access"), is_wider, "{words}: {said}");
    }
    fs::rename(cli.folder().join("a"), cli.folder().join("b")).unwrap();
    let message = cli.fails(["mcp", "install", "claude", "--file", "b/mcp.json"]);
    assert!(message.contains("name its directory"), "{message}");
    let said = warnings("/p/q --file b/mcp.json");
    assert!(
        said.contains("had read-only") && said.contains("keys revoke"),
        "{said}"
    );
    assert!(!warnings("/p/q --file b/mcp.json").contains("keys revoke"));
    assert_eq!(valid_agent_keys(&cli), 2);
}

/// Runs the command, and returns the path of the key file.
fn install(cli: &Cli, words: &[&str]) -> PathBuf {
    let output = cli.ok([&["--json", "mcp", "install"], words].concat());
    let result: Value = serde_json::from_str(&output).unwrap();
    let key_file = PathBuf::from(result["key_file"].as_str().unwrap());
    assert!(!output.contains(read(&key_file).trim()));
    key_file
}

fn valid_agent_keys(cli: &Cli) -> usize {
    let is_valid = |line: &&str| line.contains("agent:") && !line.contains("revoked");
    cli.ok(["keys", "list"]).lines().filter(is_valid).count()
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap()
}

fn mode(file: &Path) -> u32 {
    fs::metadata(file).unwrap().permissions().mode() & 0o777
}

#[test]
fn opencode_gets_its_arguments_in_the_command_also_when_they_change() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    for profile in ["files", "memory"] {
        install(&cli, &["opencode", "/project", "--profile", profile]);
        let text = read(&cli.folder().join(".config/opencode/opencode.json"));
        let entry = &serde_json::from_str::<Value>(&text).unwrap()["mcp"]["nexus"];
        assert_eq!([&entry["type"], &entry["command"][3]], ["local", profile]);
    }
}
