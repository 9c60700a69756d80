//! Tests `nexus models` against a mock of Hugging Face that serves the files of MiniLM.

use std::collections::VecDeque;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use nexus_tests::{Cli, installed_tools};

use super::finds_by_meaning;

/// A response to a request for the weights.
#[derive(Clone, Copy, PartialEq)]
enum Reply {
    Correct,
    /// Closes the connection after 1,000 bytes.
    Broken,
    /// Like `Broken`, but starts at the beginning whatever range was requested.
    WithoutRanges,
    Refusal,
    LoginPage,
}

#[derive(Default)]
struct Script {
    replies: VecDeque<Reply>,
    /// The offsets from which the weights were requested.
    offsets: Vec<usize>,
}

struct Hub {
    url: String,
    script: Arc<Mutex<Script>>,
    cli: Cli,
}

impl Hub {
    fn start() -> Self {
        let port = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", port.local_addr().unwrap());
        let script = Arc::<Mutex<Script>>::default();
        let shared = Arc::clone(&script);
        std::thread::spawn(move || {
            for stream in port.incoming().flatten() {
                respond(&stream, &mut shared.lock().unwrap());
            }
        });
        let cli = Cli::new(&url, "unused");
        Self { url, script, cli }
    }

    /// Runs `nexus models`, with the mock as both the hub and the proxy.
    fn models(&self, line: &str) -> Result<String, String> {
        let mut command = self.cli.command(["models"]);
        command
            .args(line.split(' '))
            .env("XDG_DATA_HOME", self.cli.folder());
        command.envs([("HF_ENDPOINT", &self.url), ("HTTP_PROXY", &self.url)]);
        let output = command.output().unwrap();
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout).unwrap()),
            false => Err(String::from_utf8(output.stderr).unwrap()),
        }
    }

    /// Installs MiniLM. `requests` has the expected offset and the reply for each request.
    #[track_caller]
    fn install(&self, requests: &[(usize, Reply)]) -> Result<String, String> {
        let (offsets, replies): (Vec<_>, _) = requests.iter().copied().unzip();
        self.script.lock().unwrap().replies = replies;
        let said = self.models("install minilm");
        let requested = std::mem::take(&mut self.script.lock().unwrap().offsets);
        assert_eq!(requested, offsets, "{said:?}");
        said
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cli.folder().join("nexus/models").join(name)
    }
}

fn respond(mut stream: &TcpStream, script: &mut Script) {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    assert!(head[0].starts_with("GET http://"), "the proxy is not used");
    let range = head.iter().find_map(|it| it.strip_prefix("range: bytes="));
    let offset = range.map_or(0, |range| range.trim_end_matches('-').parse().unwrap());
    let read = |file| fs::read(installed_tools().join("models/minilm").join(file)).unwrap();
    let mut send = |status: &str, body: &[u8], sent: usize| {
        let length = body.len();
        let head =
            format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
        drop(stream.write_all(&[head.as_bytes(), &body[..sent.min(length)]].concat()));
    };
    if head[0].contains("/tokenizer.json") {
        return send("200 OK", &read("tokenizer.json"), usize::MAX);
    }
    // Hugging Face redirects requests for large files.
    if head[0].contains("/resolve/") {
        return send("302 Found\r\nlocation: /weights", b"", 0);
    }
    script.offsets.push(offset);
    let status = range.map_or("200 OK", |_| "206 Partial Content");
    match script.replies.pop_front().unwrap_or(Reply::Refusal) {
        Reply::Correct => send(status, &read("model.onnx")[offset..], usize::MAX),
        Reply::Broken => send(status, &read("model.onnx")[offset..], 1000),
        Reply::WithoutRanges => send("200 OK", &read("model.onnx"), 1000),
        Reply::Refusal => send("503 Service Unavailable", b"", 0),
        Reply::LoginPage => send("200 OK", b"<p>Please log in.", usize::MAX),
    }
}

#[test]
fn a_broken_download_resumes_and_the_node_finds_the_model_by_name() {
    let hub = Hub::start();
    let said = hub.install(&[(0, Reply::Broken), (1000, Reply::Refusal)]);
    assert!(said.unwrap_err().contains("503"));
    let said = hub.install(&[(1000, Reply::WithoutRanges)]);
    assert!(said.unwrap_err().contains("again to resume"));
    assert!(!hub.path("minilm").exists());
    assert!(!hub.models("list").unwrap().contains("installed"));

    let said = hub.install(&[(1000, Reply::Broken), (2000, Reply::Correct)]);
    assert!(said.unwrap().contains("--set search.embedder=minilm"));
    assert!(hub.models("list").unwrap().contains("installed"));
    assert_eq!(fs::read_dir(hub.path("")).unwrap().count(), 1);
    let data = ("XDG_DATA_HOME", hub.cli.folder().to_str().unwrap());
    finds_by_meaning(&[("NEXUS_SEARCH_EMBEDDER", "minilm"), data], 0.479);
}

#[test]
fn wrong_bytes_are_never_installed() {
    let hub = Hub::start();
    assert!(hub.models("install mini").unwrap_err().contains("minilm"));
    let said = hub.install(&[(0, Reply::LoginPage)]);
    assert!(said.unwrap_err().contains("SHA-256"));
    assert!(!hub.path("minilm").exists());

    fs::write(hub.path(".minilm.part/model.onnx"), "wrong").unwrap();
    hub.install(&[(5, Reply::Correct), (0, Reply::Correct)])
        .unwrap();
    let said = hub.models("install minilm --folder nexus/models").unwrap();
    assert!(said.contains("search.embedder=/"), "{said}");

    fs::write(hub.path("minilm/model.onnx"), "mine").unwrap();
    assert!(hub.install(&[]).unwrap_err().contains("different model"));
    assert_eq!(fs::read(hub.path("minilm/model.onnx")).unwrap(), b"mine");
}
