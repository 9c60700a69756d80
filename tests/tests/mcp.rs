//! Tests `nexus mcp` as a child process that communicates over standard input and output, which is
//! how an agent's client uses it.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use nexus_tests::{Cli, Home, Http, WAIT_MAX};
use serde_json::{Value, json};

mod client;
mod encodings;
mod install;
mod mail;
mod names;
mod operations;
mod reference;
mod unseen;

/// A running `nexus mcp` process and the pipes to it.
pub(crate) struct Program {
    child: Child,
    to: ChildStdin,
    from: BufReader<ChildStdout>,
}

impl Program {
    /// Starts the process without sending a handshake, because protocol version 2026-07-28 has
    /// none.
    fn spawn(cli: &Cli, words: &[&str]) -> Self {
        let mut command = cli.command(words);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let (to, from) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let from = BufReader::new(from);
        Self { child, to, from }
    }

    pub(crate) fn start(cli: &Cli, options: &[&str]) -> Self {
        let mut program = Self::spawn(cli, &[&["mcp"], options].concat());
        let hello = json!({
            "protocolVersion": "2025-11-25",
            "capabilities": {},
            "clientInfo": { "name": "test", "version": "1" },
        });
        assert_eq!(
            program.ask("initialize", &hello)["result"]["serverInfo"]["name"],
            "nexus"
        );
        program.say(&json!({ "jsonrpc": "2.0", "method": "notifications/initialized" }));
        program
    }

    fn say(&mut self, message: &Value) {
        // `writeln!` would send each token of the JSON in a system call of its own.
        let line = format!("{message}\n");
        self.to.write_all(line.as_bytes()).unwrap();
    }

    pub(crate) fn ask(&mut self, method: &str, params: &Value) -> Value {
        self.say(&json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params }));
        self.hear()
    }

    /// Calls a tool and returns the text of its result.
    pub(crate) fn tool(&mut self, name: &str, arguments: &Value) -> String {
        let answer = self.ask("tools/call", &json!({"name": name, "arguments": arguments}));
        let text = answer["result"]["content"][0]["text"].as_str();
        text.unwrap_or_else(|| panic!("{answer}")).to_owned()
    }

    fn hear(&mut self) -> Value {
        let mut line = String::new();
        self.from.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap()
    }

    fn write(&mut self, path: &str, content: &str) {
        let arguments = json!({ "path": path, "content": content });
        let params = json!({ "name": "write", "arguments": arguments });
        let answer = self.ask("tools/call", &params);
        assert_eq!(answer["result"]["isError"], false, "{answer}");
    }

    /// Closes its input, as programs do that end.
    fn end(mut self) {
        drop(self.to);
        assert!(self.child.wait().unwrap().success());
    }
}

/// A program of an agent works through `nexus mcp`, over a restart of the node too, and all that it did is
/// one run, which can be undone by its name.
#[test]
fn an_agents_program_works_over_standard_input() {
    let home = Home::new();
    let node = home.start();
    let (address, cli) = (node.address().to_owned(), node.cli());
    let mut program = Program::start(&cli, &[]);
    program.write("/a", "1");
    node.kill();
    let node = home.launch_at(&address, &[]);
    node.wait_for_line("where it listens", WAIT_MAX, |line| {
        line.starts_with("listening on").then_some(())
    });
    program.write("/b", "2");
    // What is no text is refused, and the program goes on.
    program.to.write_all(b"\xff\n").unwrap();
    assert_eq!(program.hear()["error"]["code"], -32_700);
    program.end();
    let metrics = Http::new(&address, "").get("/metrics").text();
    assert!(metrics.contains("DELETE /mcp"), "the session is still open");
    let log = cli.ok(["log", "--json"]);
    let runs: Vec<Value> = log
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let run = runs[0]["session"].as_str().unwrap();
    assert!(run.starts_with("mcp-"), "{log}");
    cli.ok(["undo", "--session", run]);
    assert_eq!(cli.ok(["ls", "/"]), "");
}

/// A node that dies right after its answer has answered: the program gets no second one that says otherwise.
#[test]
fn an_answer_stands_though_its_stream_breaks_off() {
    let node = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let cli = Cli::new(&format!("http://{}", node.local_addr().unwrap()), "sk-any");
    std::thread::spawn(move || {
        let (mut stream, _) = node.accept().unwrap();
        BufReader::new(&stream).skip_until(b'}').unwrap();
        let head = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ncontent-length: 999";
        let answer = json!({ "jsonrpc": "2.0", "id": 1, "result": {} });
        write!(stream, "{head}\r\n\r\ndata: {answer}\n\n").unwrap();
    });
    let ping = json!({ "jsonrpc": "2.0", "id": 1, "method": "ping" });
    let said = cli.ok_with_input(["mcp"], format!("{ping}\n").as_bytes());
    assert!(said.contains("result") && !said.contains("error"), "{said}");
}

/// What a program sends is refused by its id, with what is wrong, or done: half a character becomes U+FFFD.
#[test]
fn no_message_of_a_program_is_lost() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let mut program = Program::start(&cli, &[]);
    let write = |text: &str| {
        let arguments = json!({ "path": "/a", "content": text });
        let params = json!({ "name": "write", "arguments": arguments });
        json!({ "jsonrpc": "2.0", "id": 7, "method": "tools/call", "params": params }).to_string()
    };
    let cut = write("HALF").replace("HALF", r"\ud83d");
    writeln!(program.to, "{cut}").unwrap();
    let written = program.hear();
    assert_eq!(
        (&written["id"], &written["result"]["isError"]),
        (&json!(7), &json!(false))
    );
    assert_eq!(cli.ok(["cat", "/a"]), "\u{fffd}");
    let large = write(&"x".repeat(65 << 20));
    writeln!(program.to, "{large}").unwrap();
    let refused = program.hear();
    let message = refused["error"]["message"].as_str().unwrap();
    assert_eq!(refused["id"], 7, "{message}");
    assert!(
        message.contains(&format!("bytes_max: {}", 64 << 20)),
        "{message}"
    );
    program.end();
}

/// A program on standard input is told of changes, over a restart of the node too.
#[test]
fn a_program_is_told_of_changes_over_a_restart() {
    let home = Home::new();
    let node = home.start();
    let (address, cli) = (node.address().to_owned(), node.cli());
    let mut program = Program::start(&cli, &[]);
    let uri = json!({ "uri": "nexus://files/plan" });
    assert!(program.ask("resources/subscribe", &uri)["result"].is_object());
    cli.ok_with_input(["write", "/plan"], b"1");
    assert_eq!(program.hear()["params"], uri);
    node.kill();
    let node = home.launch_at(&address, &[]);
    node.wait_for_line("where it listens", WAIT_MAX, |line| {
        line.starts_with("listening on").then_some(())
    });
    // Its next call finds that the session is gone, and begins it again with all that it was told.
    assert!(program.ask("ping", &json!({}))["result"].is_object());
    cli.ok_with_input(["write", "/plan"], b"2");
    assert_eq!(program.hear()["params"], uri);
    program.end();
}
