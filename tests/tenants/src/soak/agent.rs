//! An agent that works in its own directory, and checks what it reads against what it wrote.
//!
//! The number and the sizes of its files are bounded. Names, contents, sessions and locks are always
//! new, so that anything that the node keeps for each of them shows as growth.

use std::collections::{BTreeSet, VecDeque};
use std::io::{BufRead, BufReader, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use nexus_peers::http;
use nexus_peers::noise::noise;
use nexus_peers::report::MIB;
use serde_json::json;

use super::{AGENTS_PER_ZONE, Done};
use crate::client::{Client, Refusal, expect, text};
use crate::load::{pick, prose};
use crate::mcp::Session;

/// A prime above the sum of the shares. Stepping by it mixes the tasks, and gives each exactly its
/// share. With random choices, the use of the disk would drift as if it grew.
const STRIDE: usize = 137;
const NOTES: usize = 100;
const MEMORIES: usize = 10;
const LOG_BYTES_MAX: usize = 64 << 10;
/// How long an agent waits for an event or for the search index.
const WAIT_MS: u64 = 60_000;
const WORKFLOW: &str = "\
on:
  files: { paths: 'inbox/*' }
steps:
  - move: { to: filed/ }
";

/// A name, a share of all tasks in percent, and the work.
type Task = (&'static str, usize, fn(&mut Agent) -> Result<()>);

pub(super) const TASKS: [Task; 21] = [
    ("read", 18, Agent::read),
    ("list", 4, Agent::list),
    ("write", 14, Agent::write),
    ("large", 2, Agent::large),
    ("edit", 10, Agent::edit),
    ("append", 8, Agent::append),
    ("rename", 4, Agent::rename),
    ("delete", 4, Agent::delete),
    ("grep", 4, Agent::grep),
    ("search", 3, Agent::search),
    ("memory", 2, Agent::memory),
    ("fork", 2, Agent::fork),
    ("snapshot", 2, Agent::snapshot),
    ("undo", 3, Agent::undo),
    ("lock", 3, Agent::lock),
    ("watch", 3, Agent::watch),
    ("mcp", 4, Agent::mcp),
    ("workflow", 3, Agent::workflow),
    ("refused", 2, Agent::refused),
    ("upload", 2, Agent::upload),
    ("reconnect", 3, Agent::reconnect),
];

/// What a text file must contain.
#[derive(Default)]
struct Note {
    path: String,
    /// A word in the text that no other file has.
    mark: String,
    text: String,
}

pub(super) struct Agent {
    client: Client,
    /// For requests that wait by design, whose time is not recorded.
    waiting: Client,
    admin: Client,
    /// A client of a zone whose quota refuses every write.
    full: Client,
    home: String,
    is_in_root: bool,
    /// Each task, as many times as its share.
    tasks: Vec<Task>,
    turn: usize,
    counter: usize,
    /// The note that the current task works on, and all the others.
    note: Note,
    others: Vec<Note>,
    log: String,
    large: Vec<u8>,
    memories: VecDeque<String>,
    /// The name of the agent's snapshot, and a path in it with its text.
    snapshot: Option<[String; 3]>,
}

impl Agent {
    pub(super) fn new(
        admin: &mut Client,
        index: usize,
        full: &Client,
        only: &[String],
    ) -> Result<Self> {
        let name = format!("agent-{index}");
        let key = json!({"name": name, "id": name, "kind": "agent", "rights": "read-write"});
        let client = admin.create("keys", key)?;
        let is_chosen = |task: &Task| only.is_empty() || only.iter().any(|it| it == task.0);
        let tasks = TASKS.into_iter().filter(is_chosen);
        let mut agent = Self {
            waiting: client.another(),
            client,
            admin: admin.another(),
            full: full.another(),
            is_in_root: index < AGENTS_PER_ZONE,
            home: format!("/{name}"),
            tasks: tasks.flat_map(|task| vec![task; task.1]).collect(),
            turn: index * 13,
            counter: index << 40,
            note: Note::default(),
            others: Vec::new(),
            log: String::new(),
            large: Vec::new(),
            memories: VecDeque::new(),
            snapshot: None,
        };
        for _ in 1..NOTES {
            agent.create()?;
            agent.others.push(std::mem::take(&mut agent.note));
        }
        agent.create()?;
        agent.client.write(&format!("/{name}/log.txt"), "")?;
        agent.client.write(&format!("/{name}/large.bin"), "")?;
        let workflow = format!("/{name}/.nexus/workflows/file.yaml");
        admin.write(&workflow, WORKFLOW)?;
        admin.post("workflows/enable", json!({"path": workflow}))?;
        Ok(agent)
    }

    pub(super) fn next_task(&mut self) -> Done {
        self.turn += 1;
        let task = self.turn * STRIDE % self.tasks.len();
        let note = self.below(self.others.len());
        std::mem::swap(&mut self.note, &mut self.others[note]);
        self.client.latencies = Some(Vec::new());
        let (name, _, work) = self.tasks[task];
        let outcome =
            work(self).with_context(|| format!("the task {name} failed in {}", self.home));
        (outcome, self.client.latencies.take().unwrap_or_default())
    }

    /// Returns a number that no agent has had before.
    fn unique(&mut self) -> usize {
        self.counter += 1;
        self.counter
    }

    fn below(&mut self, end: usize) -> usize {
        pick(self.unique(), end)
    }

    /// Returns a new word. It has no digits, at which search would split it.
    fn word(&mut self) -> String {
        let number = self.unique();
        let letter = |place: usize| char::from(b"bcfghjklmnpqrtvw"[number >> (place * 4) & 15]);
        (0..12).map(letter).collect()
    }

    fn new_path(&mut self, directory: &str) -> String {
        let name = self.word();
        format!("{}/{directory}/{name}.md", self.home)
    }

    /// Records that the note's mark was replaced, and reads the note back.
    fn marked(&mut self, mark: String) -> Result<()> {
        self.note.text = self.note.text.replace(&self.note.mark, &mark);
        self.note.mark = mark;
        self.read()
    }

    fn create(&mut self) -> Result<()> {
        self.note.path = self.new_path("notes");
        self.write()
    }

    fn read(&mut self) -> Result<()> {
        check(&mut self.client, &self.note.path, &self.note.text)
    }

    fn list(&mut self) -> Result<()> {
        let page = self.client.get(&format!(
            "list?path={}/notes&details=true&limit=1000",
            self.home
        ))?;
        let entries = page["entries"].as_array().into_iter().flatten();
        let listed = BTreeSet::from_iter(entries.filter_map(|it| it["path"].as_str()));
        let written = self
            .others
            .iter()
            .chain([&self.note])
            .map(|it| &*it.path)
            .collect();
        let wrong = Vec::from_iter(listed.symmetric_difference(&written));
        ensure!(wrong.is_empty(), "the listing is wrong about {wrong:?}");
        Ok(())
    }

    fn write(&mut self) -> Result<()> {
        let (mark, length) = (self.word(), 256 << self.below(7));
        let text = format!("{mark}\n{}", prose(self.unique(), length));
        self.client.write(&self.note.path, &text)?;
        (self.note.mark, self.note.text) = (mark, text);
        Ok(())
    }

    fn large(&mut self) -> Result<()> {
        let path = format!("{}/large.bin", self.home);
        check(&mut self.client, &path, &self.large)?;
        let content = noise(self.unique(), (MIB / 8) << (self.turn % 7));
        self.client.write(&path, &content)?;
        self.large = content;
        Ok(())
    }

    fn edit(&mut self) -> Result<()> {
        let mark = self.word();
        self.client.edit(&self.note.path, &self.note.mark, &mark)?;
        self.marked(mark)
    }

    fn append(&mut self) -> Result<()> {
        let (path, lines) = (format!("{}/log.txt", self.home), prose(self.unique(), 1024));
        if self.log.len() > LOG_BYTES_MAX {
            self.client.write(&path, "")?;
            self.log.clear();
        }
        self.client.append(&path, &lines)?;
        self.log += &lines;
        check(&mut self.client, &path, &self.log)
    }

    fn rename(&mut self) -> Result<()> {
        let to = self.new_path("notes");
        self.client
            .post("rename", json!({"from": self.note.path, "to": to}))?;
        let from = std::mem::replace(&mut self.note.path, to);
        refused_with(404, self.client.read(&from))?;
        self.read()
    }

    fn delete(&mut self) -> Result<()> {
        self.client.remove(&self.note.path)?;
        refused_with(404, self.client.read(&self.note.path))?;
        self.create()
    }

    fn grep(&mut self) -> Result<()> {
        let route = format!("grep?path={}/notes&pattern={}", self.home, self.note.mark);
        let found = self.client.lines(&route)?;
        ensure!(found.len() == 1, "expected one match: {found:?}");
        expect(&found[0], "/path", &*self.note.path)
    }

    fn search(&mut self) -> Result<()> {
        let query = json!({"query": self.note.mark, "path": self.home, "wait_ms": WAIT_MS});
        expect(
            &self.waiting.post("search", query)?,
            "/hits/0/path",
            &*self.note.path,
        )
    }

    fn memory(&mut self) -> Result<()> {
        let word = self.word();
        let memory = json!({"text": format!("The build of {word} needs a larger disk.")});
        let stored = self.waiting.post("memories", memory)?;
        let path = text(&stored, "/memory/path")?;
        self.memories.push_front(path.to_owned());
        let query = json!({"query": word, "wait_ms": WAIT_MS});
        expect(
            &self.waiting.post("memories/recall", query)?,
            "/memories/0/path",
            path,
        )?;
        for oldest in self.memories.split_off(self.memories.len().min(MEMORIES)) {
            self.client.delete(&format!("memories?path={oldest}"))?;
        }
        Ok(())
    }

    fn fork(&mut self) -> Result<()> {
        let (mark, origin) = (self.word(), format!("{}/notes", self.home));
        let fork = format!("{origin}-{mark}");
        self.client
            .post("forks", json!({"from": origin, "to": fork}))?;
        let path = self.note.path.replace(&origin, &fork);
        self.client.edit(&path, &self.note.mark, &mark)?;
        self.read()?;
        self.client.post("merge", json!({"fork": fork}))?;
        self.marked(mark)?;
        self.client.remove(&fork)
    }

    /// Replaces the agent's snapshot, after reading a version that only that snapshot protects.
    fn snapshot(&mut self) -> Result<()> {
        if let Some([name, path, text]) = self.snapshot.take() {
            check(&mut self.client, &format!("{path}?at={name}"), text)?;
            self.admin.delete(&format!("snapshots/{name}"))?;
        }
        let name = self.word();
        self.client
            .post("snapshots", json!({"path": self.home, "name": name}))?;
        self.snapshot = Some([name, self.note.path.clone(), self.note.text.clone()]);
        self.write()
    }

    fn undo(&mut self) -> Result<()> {
        let (session, route) = (self.word(), format!("files{}", self.note.path));
        let header = format!("X-Nexus-Session: {session}");
        self.client.send("PUT", &route, &[&header], b"a mistake")?;
        self.client.send("DELETE", &route, &[&header], b"")?;
        self.client.post("undo", json!({"session": session}))?;
        self.read()
    }

    /// Edits a note under a lock, and leaves a second lock to expire.
    fn lock(&mut self) -> Result<()> {
        let lock = json!({"resource": self.note.path, "ttl_ms": WAIT_MS});
        let lease = self.client.post("locks", lock)?;
        self.edit()?;
        let release = json!({"resource": lease["resource"], "token": lease["token"]});
        self.client.post("locks/release", release)?;
        let lock = json!({"resource": format!("name:{}", self.word()), "ttl_ms": 1000});
        self.client.post("locks", lock).map(drop)
    }

    /// Follows the change feed during `change` until it reports `path`, and then hangs up.
    fn watching(&mut self, path: &str, change: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let (route, accept) = (
            format!("events?pattern={path}"),
            "Accept: text/event-stream",
        );
        let mut stream = http::connect(self.client.address)?;
        stream.write_all(&self.client.encode("GET", &route, &[accept], b""))?;
        let mut lines = BufReader::new(stream).lines();
        let status = lines.next().context("the feed did not respond")??;
        ensure!(status.contains(" 200 "), "the feed responded with {status}");
        change(self)?;
        let end = Instant::now() + Duration::from_millis(WAIT_MS);
        for line in lines.take_while(|_| Instant::now() < end) {
            if line?.contains(&format!("\"path\":\"{path}\"")) {
                return Ok(());
            }
        }
        bail!("the feed did not report {path}")
    }

    fn watch(&mut self) -> Result<()> {
        self.watching(&self.note.path.clone(), Self::write)
    }

    /// Reads and edits a note in a new MCP session. In the root zone, whose table of sessions is
    /// already full, half of the sessions are abandoned.
    fn mcp(&mut self) -> Result<()> {
        let (new, is_closed) = (self.word(), !self.is_in_root || self.below(2) > 0);
        let Note { path, mark, .. } = &self.note;
        let mut session = Session::open(&mut self.client)?;
        let read = session.call("read", json!({"path": path}))?;
        ensure!(read.contains(mark), "{path} lacks the word {mark}");
        session.call(
            "edit",
            json!({"path": path, "old_string": mark, "new_string": new}),
        )?;
        if is_closed {
            session.close()?;
        }
        self.marked(new)
    }

    fn workflow(&mut self) -> Result<()> {
        let (path, text) = (self.new_path("inbox"), prose(self.unique(), 1024));
        let filed = path.replace("/inbox/", "/filed/");
        self.watching(&filed, |agent| agent.client.write(&path, &text).map(drop))?;
        check(&mut self.client, &filed, text)?;
        self.client.remove(&filed)
    }

    /// Writes against a precondition, with a wrong checksum, and beyond a quota.
    fn refused(&mut self) -> Result<()> {
        let (route, content) = (
            format!("files{}", self.note.path),
            noise(self.unique(), MIB / 4),
        );
        let checksum = "Content-MD5: AAAAAAAAAAAAAAAAAAAAAA==";
        for (status, header) in [(412, "If-None-Match: *"), (400, checksum)] {
            refused_with(status, self.client.send("PUT", &route, &[header], &content))?;
        }
        refused_with(413, self.full.write("/too-large", &content))?;
        self.read()
    }

    /// Abandons a resumable upload, and hangs up in the middle of a plain write.
    fn upload(&mut self) -> Result<()> {
        let (path, content) = (self.new_path("notes"), noise(self.unique(), MIB));
        let headers = [
            "Tus-Resumable: 1.0.0",
            "Content-Type: application/offset+octet-stream",
            &format!("Upload-Length: {MIB}"),
            &format!("Upload-Metadata: path {}", BASE64_STANDARD.encode(&path)),
        ];
        self.client
            .send("POST", "uploads", &headers, &content[..MIB / 4])?;
        let write = self
            .client
            .encode("PUT", &format!("files{path}"), &[], &content);
        http::connect(self.client.address)?.write_all(&write[..MIB / 2])?;
        refused_with(404, self.client.read(&path))
    }

    /// Hangs up without waiting for the response to a grep, and continues on a new connection.
    fn reconnect(&mut self) -> Result<()> {
        let grep = format!("grep?path={}/notes&pattern=bade", self.home);
        http::connect(self.client.address)?.write_all(&self.client.encode(
            "GET",
            &grep,
            &[],
            b"",
        ))?;
        self.client.disconnect();
        self.read()
    }
}

fn check(client: &mut Client, path: &str, written: impl AsRef<[u8]>) -> Result<()> {
    ensure!(
        client.read(path)? == written.as_ref(),
        "{path} differs from what was written"
    );
    Ok(())
}

fn refused_with<T>(status: u16, outcome: Result<T>) -> Result<()> {
    match outcome {
        Err(error) if Refusal::of(&error, status).is_some() => Ok(()),
        Err(error) => Err(error.context(format!("expected status {status}"))),
        Ok(_) => bail!("expected status {status}, but the request succeeded"),
    }
}
