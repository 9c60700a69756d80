//! Compares everyday operations in a very large zone with those in a zone of a tenth of its size.
//!
//! A zone consists of blocks, each with 100 directories of 100 small files: `/BLOCK/DIRECTORY/FILE`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nexus_peers::process::{output, pause};
use nexus_peers::report::{Report, Unit, size};
use nexus_peers::rounds::{alternate, timed};
use serde_json::{Value, json};

use super::Options;
use crate::client::{Client, Refusal, expect};
use crate::load::{in_parallel, pick};
use crate::node::{Folder, Node};

const WIDTH: usize = 100;
const BLOCK: usize = WIDTH * WIDTH;
const WRITERS: usize = 50;
/// The time for all rounds, from which their number is estimated.
const MEASURING: f64 = 60.0;

pub(super) fn parse_size(text: &str) -> Result<usize> {
    let size: usize = text.parse()?;
    ensure!(
        size > 0 && size.is_multiple_of(10 * BLOCK),
        "expected a multiple of 100000"
    );
    Ok(size)
}

/// Fills the zones by copying the first block. Unlike a fork, a copy stores every inode and name.
pub(super) fn files(options: &Options, folder: &Folder, report: &mut Report) -> Result<()> {
    compare(
        "files",
        options.files,
        options,
        folder,
        report,
        |admin, files| {
            for block in 1..files / BLOCK {
                admin.post("copy", json!({"from": "/0", "to": format!("/{block}")}))?;
                if block.is_multiple_of(100) {
                    eprintln!("{} of {files} files", block * BLOCK);
                }
            }
            Ok(files)
        },
    )
}

/// Fills the zones by overwriting the files of one block again and again.
pub(super) fn history(options: &Options, folder: &Folder, report: &mut Report) -> Result<()> {
    compare(
        "writes",
        options.operations,
        options,
        folder,
        report,
        |admin, writes| {
            for version in 1..writes / BLOCK {
                write_block(admin, version, options.batch as usize)?;
                if version.is_multiple_of(100) {
                    eprintln!("{} of {writes} writes", version * BLOCK);
                }
            }
            Ok(BLOCK)
        },
    )
}

/// Writes a version of every file in the first block, with `batch` files in each commit.
fn write_block(admin: &Client, version: usize, batch: usize) -> Result<()> {
    let write = |file| {
        let path = format!("/0/{}/{}", file / WIDTH, file % WIDTH);
        let content = format!("file {file}, version {version}\n");
        json!({"op": "write", "path": path, "content": content, "parents": true})
    };
    let written = in_parallel(Vec::from_iter(0..BLOCK).chunks(BLOCK / WRITERS), |files| {
        let mut client = admin.another();
        files.chunks(batch).try_for_each(|files| {
            let steps = Value::from_iter(files.iter().map(write));
            let body = format!(r#"{{"durability": "relaxed", "steps": {steps}}}"#);
            client.send("POST", "batch", &[], body.as_bytes()).map(drop)
        })
    });
    written.map(drop)
}

/// The root zone of a node after it was filled.
struct Zone {
    node: Node,
    files: usize,
    /// The revision at which only the first version of the first block existed.
    early: Value,
}

/// `fill` grows a zone with one block to the given size, and returns its number of files.
fn compare(
    unit: &str,
    count: usize,
    options: &Options,
    folder: &Folder,
    report: &mut Report,
    fill: impl Fn(&mut Client, usize) -> Result<usize>,
) -> Result<()> {
    let mut filled = |count| -> Result<Zone> {
        let node = folder.start(&format!("{unit}-{count}"), &options.program, &[])?;
        let (mut admin, start) = (node.admin(), Instant::now());
        admin.post("mkdir", json!({"path": "/0"}))?;
        write_block(&admin, 0, WIDTH)?;
        let early = admin.get("revision")?["revision"].take();
        let files = fill(&mut admin, count)?;
        eprintln!(
            "{count} {unit} took {:.0?}; waiting until the node is idle",
            start.elapsed()
        );
        wait_until_idle(&node)?;
        let usage = node.usage()?;
        let (disk, memory) = (size(node.files().values().sum()), size(usage.resident));
        let commits = admin.get("revision")?["revision"].take();
        let figure = format!(
            "{:.0?}, CPU {:.0}s, {commits} commits, disk {disk}, memory {memory}",
            start.elapsed(),
            usage.cpu_seconds
        );
        report.row(
            &format!("Filling a zone with {count} {unit}"),
            &figure,
            "",
            "",
        );
        Ok(Zone { node, files, early })
    };
    let (tenth, mut seed) = (count / 10, 0);
    let (small, large) = (filled(tenth)?, filled(count)?);
    let mut next_round = |zone| {
        seed += 1;
        round(zone, seed)
    };
    let warm_up = timed(|| alternate(1, [&small, &large], &mut next_round))?;
    let rounds = (MEASURING / warm_up).clamp(5.0, 200.0) as u32;
    eprintln!("measuring {rounds} rounds");
    let [small, large] = alternate(rounds, [&small, &large], next_round)?;
    for (((name, _), small), large) in OPERATIONS.iter().zip(small).zip(large) {
        report.row(
            &format!("At {count} {unit}: {name}, p50"),
            &Unit::Seconds.show(large),
            &format!("at {tenth} {}", Unit::Seconds.show(small)),
            &format!("{:.2}", large / small),
        );
    }
    Ok(())
}

/// Waits for the background work that filling caused, such as updating the SQL tables.
fn wait_until_idle(node: &Node) -> Result<()> {
    let start = Instant::now();
    loop {
        output(&mut std::process::Command::new("sync"))?;
        let before = node.usage()?.cpu_seconds;
        pause(Duration::from_secs(2));
        if node.usage()?.cpu_seconds - before < 0.3 && has_current_tables(&mut node.admin())? {
            return Ok(());
        }
        ensure!(
            start.elapsed() < Duration::from_hours(1),
            "the node is still busy after an hour"
        );
    }
}

fn has_current_tables(admin: &mut Client) -> Result<bool> {
    match admin.get("records") {
        Ok(records) => Ok(records["revision"] == records["newest"]),
        // With record_store=none, the node has no tables.
        Err(error) if Refusal::of(&error, 501).is_some() => Ok(true),
        Err(error) => Err(error),
    }
}

/// Does each operation once, and returns the seconds that each took.
fn round(zone: &Zone, seed: usize) -> Result<[f64; OPERATIONS.len()]> {
    let mut round = Round {
        client: zone.node.admin(),
        zone,
        seed: seed << 8,
        name: format!("round-{seed}"),
        place: String::new(),
    };
    round.place = round.directory();
    // This opens the connection before any clock starts.
    round.client.get("revision")?;
    let mut seconds = [0.0; OPERATIONS.len()];
    for ((name, operation), seconds) in OPERATIONS.iter().zip(&mut seconds) {
        *seconds = timed(|| operation(&mut round)).with_context(|| format!("could not {name}"))?;
    }
    round.client.remove(&format!("/{}", round.name))?;
    round.client.delete(&format!("snapshots/{}", round.name))?;
    Ok(seconds)
}

struct Round<'a> {
    client: Client,
    zone: &'a Zone,
    seed: usize,
    /// The name of the round's new file, session, snapshot and fork.
    name: String,
    /// The directory for the operations that build on each other.
    place: String,
}

impl Round<'_> {
    fn below(&mut self, end: usize) -> usize {
        self.seed += 1;
        pick(self.seed, end)
    }

    /// Picks a directory from the whole zone, so that most are not in the node's caches.
    fn directory(&mut self) -> String {
        format!(
            "/{}/{}",
            self.below(self.zone.files / BLOCK),
            self.below(WIDTH)
        )
    }

    fn file(&mut self) -> String {
        format!("{}/{}", self.directory(), self.below(WIDTH))
    }

    /// Sends a query about a path, and checks that the response has a value at a JSON pointer.
    fn query(&mut self, route: &str, path: fn(&mut Self) -> String, pointer: &str) -> Result<()> {
        let route = format!("{route}={}", path(self));
        let response = Value::from(self.client.lines(&route)?);
        ensure!(
            response.pointer(pointer).is_some(),
            "`GET {route}` returned {response}"
        );
        Ok(())
    }

    fn post(&mut self, route: &str, body: Value) -> Result<()> {
        self.client.post(route, body).map(drop)
    }
}

type Operation = (&'static str, fn(&mut Round<'_>) -> Result<()>);

const OPERATIONS: [Operation; 19] = [
    ("stat", |it| it.query("stat?path", Round::file, "/0/etag")),
    ("read", |it| {
        let path = it.file();
        ensure!(
            it.client.read(&path)?.starts_with(b"file "),
            "{path} is wrong"
        );
        Ok(())
    }),
    ("read an early revision", |it| {
        let path = format!(
            "/0/{}/{}?at={}",
            it.below(WIDTH),
            it.below(WIDTH),
            it.zone.early
        );
        ensure!(
            it.client.read(&path)?.ends_with(b"version 0\n"),
            "{path} is wrong"
        );
        Ok(())
    }),
    ("list 100 files", |it| {
        it.query("list?details=true&path", Round::directory, "/0/entries/99")
    }),
    ("glob 100 files", |it| {
        it.query("glob?pattern=*7&path", Round::directory, "/9/path")
    }),
    ("grep 100 files", |it| {
        it.query("grep?pattern=file&path", Round::directory, "/99/path")
    }),
    ("list the newest versions", |it| {
        it.query("versions?limit=10&path", Round::file, "/0/0")
    }),
    ("take a snapshot", |it| {
        it.post("snapshots", json!({"path": "/", "name": it.name}))
    }),
    ("create", |it| {
        it.client
            .write(&format!("{}/new", it.place), &it.name)
            .map(drop)
    }),
    ("rename", |it| {
        let (from, to) = (format!("{}/new", it.place), format!("{}/renamed", it.place));
        it.post("rename", json!({"from": from, "to": to}))
    }),
    ("diff with the snapshot", |it| {
        expect(
            &it.client
                .get(&format!("diff/tree?path=/&from={}", it.name))?,
            "/total",
            1,
        )
    }),
    ("delete", |it| {
        it.client.remove(&format!("{}/renamed", it.place))
    }),
    ("read the log of a directory", |it| {
        let route = "log?newest_first=true&limit=10&path_prefix";
        it.query(route, |it| it.place.clone(), "/0/records/2")
    }),
    ("append", |it| {
        let path = it.file();
        it.client.append(&path, "one more line\n")
    }),
    ("edit", |it| {
        let path = it.file();
        it.client.edit(&path, "version", "edited version")
    }),
    ("overwrite", |it| {
        let (route, session) = (
            format!("files{}", it.file()),
            format!("X-Nexus-Session: {}", it.name),
        );
        it.client
            .send("PUT", &route, &[&session], b"a mistake")
            .map(drop)
    }),
    ("undo a session", |it| {
        let undone = it.client.post("undo", json!({"session": it.name}))?;
        expect(&undone, "/effects/0/kind", "restore_content")
    }),
    ("fork 100 files", |it| {
        it.post(
            "forks",
            json!({"from": it.place, "to": format!("/{}", it.name)}),
        )
    }),
    ("change the fork and merge it", |it| {
        it.client
            .append(&format!("/{}/0", it.name), "one more line\n")?;
        let merge = json!({"fork": format!("/{}", it.name)});
        expect(&it.client.post("merge", merge)?, "/applied", true)
    }),
];
