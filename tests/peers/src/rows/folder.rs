//! Measures `nexus folder` against unison: the first clone, an idle pass, and a pass after one edit.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::http::Connection;
use crate::load::Store;
use crate::noise::noise;
use crate::process::output;
use crate::report::{MIB, Report, Unit, size};
use crate::rounds::{alternate, timed};
use crate::servers::{nexus::Nexus, unison::Unison};
use crate::site::Site;

const PASSES: [&str; 3] = ["first clone", "idle pass", "pass after one edit"];
const MEMORY_MAX: usize = 200 * MIB;
const EDIT: &[u8] = b"edited\n";

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    let (node, source) = (Nexus::single(site)?, site.scratch()?);
    let files = site.options.shrunk(100_000);
    fill(&node, source.path(), files)?;
    let (on_node, on_disk) = (format!("tree/{}", name(0)), source.path().join(name(0)));
    let mut peak = 0;
    let [ours, theirs] = alternate(site.options.rounds, [true, false], |is_nexus| {
        let folder = site.scratch()?;
        let (seconds, received);
        // Each side gets its first content back, for the next round.
        if is_nexus {
            let (mut clone, mut sync) = (node.cli(site), node.cli(site));
            clone.args(["folder", "clone", "nx:/tree", "."]);
            sync.args(["folder", "sync"]);
            let (times, memory) = passes(site, folder.path(), files, [&clone, &sync, &sync])?;
            (seconds, peak) = (times, memory.max(peak));
            let mut connection = Connection::open(node.address)?;
            received = connection.send(&node.request("GET", &on_node, &[]))?;
            connection.send(&node.put(&on_node, content(0).as_bytes()))?;
        } else {
            let server = Unison::start(site)?;
            let pass = server.pass(site, folder.path(), source.path());
            seconds = passes(site, folder.path(), files, [&pass; 3])?.0;
            received = fs::read(&on_disk)?;
            fs::write(&on_disk, content(0))?;
        }
        ensure!(received == EDIT, "the edit did not reach the server");
        Ok(seconds)
    })?;
    for (index, pass) in PASSES.into_iter().enumerate() {
        let what = format!("nexus folder: {pass}, {files} files");
        report.versus(&what, Unit::Seconds, ours[index], "unison", theirs[index]);
    }
    report.row(
        "nexus folder: peak resident memory",
        &size(peak),
        &format!("limit {}", size(MEMORY_MAX)),
        &format!("{:.2}x as much", peak as f64 / MEMORY_MAX as f64),
    );
    Ok(())
}

fn name(file: usize) -> String {
    format!("{}/{file}.txt", file / 100)
}

fn content(file: usize) -> String {
    hex::encode(noise(file, 128))
}

/// Writes the same files below the node's `/tree` and below `source`.
fn fill(node: &Nexus, source: &Path, files: usize) -> Result<()> {
    const BATCH: usize = 1_000;
    for first in (0..files).step_by(BATCH) {
        let mut steps = Vec::new();
        for file in first..files.min(first + BATCH) {
            let (local, text) = (source.join(name(file)), content(file));
            fs::create_dir_all(local.with_file_name(""))?;
            fs::write(local, &text)?;
            let path = format!("/tree/{}", name(file));
            steps.push(json!({"op": "write", "path": path, "content": text, "parents": true}));
        }
        node.post("batch", &json!({ "steps": steps }).to_string())?;
    }
    Ok(())
}

/// Runs the [`PASSES`] in `folder`. Returns the seconds until each is durable, and the peak memory.
fn passes(
    site: &Site,
    folder: &Path,
    files: usize,
    commands: [&Command; 3],
) -> Result<([f64; 3], usize)> {
    let (mut seconds, mut peak) = ([0.0; 3], 0);
    for (index, command) in commands.into_iter().enumerate() {
        let (pass, is_edited) = (PASSES[index], index == 2);
        if is_edited {
            fs::write(folder.join(name(0)), EDIT)?;
        }
        // The peak of a process that has exited is no longer in /proc, so GNU time reports it.
        let memory = site.logs().join("folder-memory");
        let mut time = site.command("time");
        time.args(["-f", "%M", "-o"])
            .arg(&memory)
            .current_dir(folder);
        time.arg(command.get_program()).args(command.get_args());
        time.envs(
            command
                .get_envs()
                .filter_map(|(key, value)| Some((key, value?))),
        );
        rustix::fs::sync();
        seconds[index] = timed(|| output(&mut time).map(|_| rustix::fs::sync()))?;
        let kib: usize = fs::read_to_string(&memory)?.trim().parse()?;
        peak = (kib << 10).max(peak);
        check(folder, files, is_edited)
            .with_context(|| format!("the tree is wrong after the {pass}"))?;
    }
    Ok((seconds, peak))
}

/// Checks that `folder` holds exactly the expected files.
fn check(folder: &Path, files: usize, is_edited: bool) -> Result<()> {
    let mut found = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name() != ".nexus-folder" {
            found += fs::read_dir(entry.path())?.count();
        }
    }
    ensure!(found == files, "it has {found} files instead of {files}");
    for file in 0..files {
        let (path, first) = (name(file), content(file));
        let expected = if is_edited && file == 0 {
            EDIT
        } else {
            first.as_bytes()
        };
        let bytes =
            fs::read(folder.join(&path)).with_context(|| format!("could not read {path}"))?;
        ensure!(bytes == expected, "{path} has other contents");
    }
    Ok(())
}
