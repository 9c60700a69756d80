//! Seeded edits in two folders and on the node, with killed passes and lost responses.
//!
//! Every edit writes a line that no other edit writes. Such a line must be somewhere in the end,
//! unless somebody has deleted or overwritten a file that had it.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;

use nexus_tests::{Polling, Random, widened};

use super::*;

const SYNC: &str = "sync --allow-mass-deletion --recreate-directories";

#[test]
fn two_folders_and_a_node_converge() {
    let home = Home::new();
    let node = home.start();
    for seed in 0..widened(2) as u64 {
        Story::new(&node, seed).play();
        nexus(&node.cli(), "rm -r /p");
    }
}

/// What the proxy does to the responses of the node.
#[derive(Default)]
struct Fault {
    /// The number of reads until the fault. It is 0 or less if none is due.
    countdown: AtomicI64,
    /// Whether the connection hangs, so that the test can kill the client. Otherwise it is closed.
    hangs: AtomicBool,
    is_hanging: AtomicBool,
}

/// Starts a proxy on loopback for the test's own node, and returns its URL.
fn proxy(node: String, fault: Arc<Fault>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let (node, fault) = (node.clone(), Arc::clone(&fault));
            thread::spawn(move || relay(&client, &node, &fault));
        }
    });
    url
}

fn relay(mut client: &TcpStream, node: &str, fault: &Fault) -> io::Result<()> {
    let mut server = TcpStream::connect(node)?;
    server.set_nodelay(true)?;
    client.set_nodelay(true)?;
    let (mut requests, mut onward) = (client.try_clone()?, server.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut requests, &mut onward);
        onward.shutdown(Shutdown::Both)
    });
    let mut buffer = vec![0; 64 << 10];
    while let count @ 1.. = server.read(&mut buffer)? {
        if fault.countdown.fetch_sub(1, Ordering::SeqCst) != 1 {
            client.write_all(&buffer[..count])?;
        } else if fault.hangs.load(Ordering::SeqCst) {
            fault.is_hanging.store(true, Ordering::SeqCst);
            return Ok(());
        } else {
            break;
        }
    }
    client.shutdown(Shutdown::Both)
}

struct Story {
    seed: u64,
    random: Random,
    cli: Cli,
    http: Http,
    fault: Arc<Fault>,
    folders: [Local; 2],
    edits: usize,
    /// The lines that must survive.
    owed: BTreeSet<String>,
}

impl Story {
    fn new(node: &Node<'_>, seed: u64) -> Self {
        let text = "1\n2\n3\n";
        put(
            node,
            &["a", "b", "d/a", "d/b", "d/e/a"].map(|it| (it, text)),
        );
        let fault = Arc::new(Fault::default());
        let url = proxy(node.address().to_owned(), Arc::clone(&fault));
        let cli = Cli::new(&url, node.key());
        Self {
            seed,
            random: Random::new(seed),
            folders: [Local::of(&cli), Local::of(&cli)],
            cli,
            http: node.http(),
            fault,
            edits: 0,
            owed: BTreeSet::new(),
        }
    }

    fn play(mut self) {
        for _ in 0..24 {
            for _ in 0..3 {
                let side = self.random.below(3);
                self.edit(side);
            }
            self.pass_with_fault();
        }
        for index in [0, 1, 0, 1] {
            let done = self.folders[index].run(&self.cli, SYNC);
            assert!([0, 4].contains(&done.status), "{}: {done:#?}", self.seed);
        }
        let (seed, revision, files) = (self.seed, self.http.revision(), on_node(&self.http));
        for folder in &self.folders {
            assert_eq!(folder.files(), files, "seed {seed}");
            let done = folder.ok(&self.cli, "sync");
            assert!(done.paths("pulled").is_empty(), "{seed}: {done:#?}");
        }
        assert_eq!(self.http.revision(), revision, "seed {seed}");
        for line in files.values().flat_map(|text| text.lines()) {
            self.owed.remove(line);
        }
        assert!(self.owed.is_empty(), "seed {seed} lost {:?}", self.owed);
    }

    fn pass_with_fault(&mut self) {
        let (fault, kind) = (&self.fault, self.random.below(3));
        let reads = if kind == 0 {
            0
        } else {
            2 + self.random.below(12)
        };
        fault.hangs.store(kind == 1, Ordering::SeqCst);
        fault.is_hanging.store(false, Ordering::SeqCst);
        fault.countdown.store(reads as i64, Ordering::SeqCst);
        let action = ["sync", "sync", "pull", "push"][self.random.below(4)];
        let words = format!("{action} --allow-mass-deletion");
        let mut command = self.folders[self.random.below(2)].command(&self.cli, &words);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = command.spawn().expect("nexus starts");
        Polling::by_system_call().until("the pass ends or hangs", || {
            fault.is_hanging.load(Ordering::SeqCst) || !matches!(child.try_wait(), Ok(None))
        });
        // It may have ended already.
        let _ = child.kill();
        let status = child.wait().expect("the child is ours");
        assert_ne!(status.code(), Some(101), "seed {} panicked", self.seed);
        fault.countdown.store(0, Ordering::SeqCst);
    }

    /// Makes one edit in a folder, or on the node if `side` is 2.
    fn edit(&mut self, side: usize) {
        let folder = self.folders.get(side);
        let mut files = folder.map_or_else(|| on_node(&self.http), Local::files);
        // A killed pass may have left downloads, which are not the user's files.
        files.retain(|path, _| !path.contains(".nexus-folder"));
        self.edits += 1;
        let line = format!("line {}", self.edits);
        let chosen = files.iter().nth(self.random.below(files.len().max(1)));
        let (Some((path, text)), kind @ 1..) = (chosen, self.random.below(10)) else {
            // Few names are used, so that the sides often create the same one.
            let path = ["n", "m"][self.random.below(2)];
            if !files.keys().any(|it| it.trim_end_matches('/') == path) {
                self.write(side, path, &format!("{line}\n"), line);
            }
            return;
        };
        let (bare, inside) = (path.trim_end_matches('/'), format!("{path}{}", self.edits));
        match (kind, path.ends_with('/')) {
            (1 | 2, _) => self.rename(side, bare, &format!("{bare}-{}", self.edits)),
            (3, _) => self.remove(side, bare, &files),
            (4, true) => {
                self.remove(side, bare, &files);
                self.write(side, bare, &format!("{line}\n"), line);
            }
            (4, false) => {
                self.remove(side, bare, &files);
                self.write(side, &format!("{bare}/in"), &format!("{line}\n"), line);
            }
            (_, true) => self.write(side, &inside, &format!("{line}\n"), line),
            (5, false) => self.write(side, path, &format!("{text}\0\n{line}\n"), line),
            (6 | 7, false) => self.write(side, path, &format!("{line}\n{text}"), line),
            (_, false) => self.write(side, path, &format!("{text}{line}\n"), line),
        }
    }

    fn write(&mut self, side: usize, path: &str, text: &str, line: String) {
        let is_written = match self.folders.get(side) {
            Some(folder) => {
                let place = folder.root.join(path);
                fs::create_dir_all(place.parent().expect("it is in the folder")).is_ok()
                    && fs::write(place, text).is_ok()
            }
            None => self.http.write(&format!("/p/{path}"), text).status < 300,
        };
        self.owed.extend(is_written.then_some(line));
    }

    fn rename(&self, side: usize, from: &str, to: &str) {
        if let Some(folder) = self.folders.get(side) {
            fs::rename(folder.root.join(from), folder.root.join(to)).expect("the name is free");
        } else {
            let body = json!({"from": format!("/p/{from}"), "to": format!("/p/{to}")});
            self.http.post("/api/v2/rename", &body);
        }
    }

    fn remove(&mut self, side: usize, top: &str, files: &Files) {
        for (path, text) in files {
            if path == top || path.starts_with(&format!("{top}/")) {
                self.owed
                    .retain(|owed| !text.lines().any(|it| it == owed.as_str()));
            }
        }
        if let Some(folder) = self.folders.get(side) {
            let place = folder.root.join(top);
            let removed = fs::remove_file(&place).or_else(|_| fs::remove_dir_all(&place));
            removed.expect("the folder is ours");
        } else {
            let step = json!({"op": "remove", "path": format!("/p/{top}"), "recursive": true});
            self.http.post("/api/v2/batch", &json!({"steps": [step]}));
        }
    }
}
