//! Measures how soon an edit reaches a connected site, with Nexus and with Syncthing.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::{Options, Pair, SYNCTHING_PORT, compare, medians, poll};
use crate::enclosure::FOLDER;
use crate::shell::{output, within};
use crate::{install, network};

pub(super) fn measure(pair: &mut Pair, _: &Options) -> Result<()> {
    let [near, far] = pair.nodes;
    let [source, copy] = pair.nodes.map(|node| format!("{}/note", files(node)));
    let content = |number: usize| format!("edit {number}\n").repeat(128).into_bytes();
    pair.share("eventual")?;
    pair.apis[0].write(near, "eventual/note", &content(0))?;
    pair.wait("eventual")?;
    let processes = start_syncthing(pair.nodes)?;
    fs::write(&source, content(0))?;
    within(120, &mut || {
        ensure!(fs::read(&copy)? == content(0), "the copy differs");
        Ok(())
    })
    .context("Syncthing did not copy the first file")?;
    let [nexus, syncthing] = medians(1, |subject, number| {
        let edited = content(number + 1);
        if subject == 0 {
            pair.apis[0].write(near, "eventual/note", &edited)?;
            let request = "GET /api/v2/files/eventual/note";
            poll(&mut || Ok(pair.apis[1].call(far, request, b"")?.body == edited))
        } else {
            fs::write(&source, &edited)?;
            poll(&mut || Ok(fs::read(&copy).is_ok_and(|it| it == edited)))
        }
    })?;
    compare(
        "ms until an edit is at the other site, against Syncthing",
        nexus,
        syncthing,
    );
    for mut process in processes {
        // Syncthing passes this signal on to its child process.
        kill_process(Pid::from_child(&process), Signal::TERM)?;
        process.wait()?;
    }
    Ok(())
}

fn home(node: usize) -> String {
    format!("{FOLDER}/syncthing{node}")
}

/// Returns the folder that Syncthing synchronises.
fn files(node: usize) -> String {
    format!("{}/files", home(node))
}

/// Builds a command that runs in a node's network, without the user's settings and proxies.
fn syncthing(program: &Path, node: usize, line: &str) -> Command {
    let mut command = network::at(node);
    command.args(["env", "-i", &format!("HOME={}", home(node))]);
    command.arg(program).args(line.split(' '));
    command.args(["--home", &home(node)]);
    command
}

/// Starts Syncthing beside each node.
fn start_syncthing(nodes: [usize; 2]) -> Result<Vec<Child>> {
    let program = install::syncthing()?;
    let (mut members, mut devices) = (String::new(), String::new());
    for node in nodes {
        fs::create_dir_all(files(node))?;
        output(&mut syncthing(&program, node, "generate --no-port-probing"))?;
        let id = output(&mut syncthing(&program, node, "device-id"))?;
        let (id, url) = (id.trim(), url(node));
        members += &format!(r#"<device id="{id}"/>"#);
        devices += &format!(r#"<device id="{id}"><address>{url}</address></device>"#);
    }
    let start = |node: usize| -> Result<Child> {
        let settings = settings(node, &members, &devices);
        fs::write(format!("{}/config.xml", home(node)), settings)?;
        let log = File::create(format!("{}.log", home(node)))?;
        let line = "serve --no-browser --no-restart --no-upgrade";
        let mut command = syncthing(&program, node, line);
        command.stdin(Stdio::null()).stdout(log.try_clone()?);
        Ok(command.stderr(log).spawn()?)
    };
    nodes.into_iter().map(start).collect()
}

fn url(node: usize) -> String {
    format!("tcp://{}:{SYNCTHING_PORT}", network::host(node))
}

/// Turns off everything that would contact other hosts. All other settings keep their defaults,
/// including the ten seconds for which Syncthing collects changes before it scans them.
fn settings(node: usize, members: &str, devices: &str) -> String {
    let (files, url) = (files(node), url(node));
    format!(
        r#"<configuration version="51">
  <folder id="files" path="{files}">{members}</folder>
  {devices}
  <gui enabled="true"><address>127.0.0.1:8384</address></gui>
  <options>
    <listenAddress>{url}</listenAddress>
    <globalAnnounceEnabled>false</globalAnnounceEnabled>
    <localAnnounceEnabled>false</localAnnounceEnabled>
    <relaysEnabled>false</relaysEnabled>
    <natEnabled>false</natEnabled>
    <urAccepted>-1</urAccepted>
    <crashReportingEnabled>false</crashReportingEnabled>
    <autoUpgradeIntervalH>0</autoUpgradeIntervalH>
  </options>
</configuration>
"#
    )
}
