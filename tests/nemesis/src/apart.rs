//! Lets two sites of an eventual zone work through FUSE and MCP while all packets between them are
//! dropped. It then heals the link, and checks both trees against the rules in the manual.

mod site;
mod strong;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use self::site::Site;
use crate::network;
use crate::shell::{patiently, pause};

const ROUND_SECONDS: f64 = 10.0;
const TEXT: &str = "first\n2\n3\n4\nlast\n";

#[derive(clap::Args)]
pub(crate) struct Options {
    /// How long the sites are apart.
    #[arg(long, default_value_t = 10.0)]
    minutes: f64,
    /// Instead, cut off each of three sites of a strong zone in turn.
    #[arg(long, conflicts_with = "minutes")]
    strong: bool,
}

/// What both sites must have in the end, by path.
#[derive(Default)]
struct Expected {
    files: BTreeMap<String, String>,
    losers: BTreeMap<String, String>,
}

pub(crate) fn run(program: &Path, nodes: usize, options: &Options) -> Result<bool> {
    if options.strong {
        return strong::run(program, nodes);
    }
    let mut sites = [
        Site::start(program, 1, nodes)?,
        Site::start(program, 2, nodes)?,
    ];
    sites[0].run("zones create team --at /team")?;
    sites[0].run("zones consistency team eventual")?;
    let invitation = sites[0].run("zones share /team --replica")?;
    sites[1].run(&format!(
        "zones join {invitation} /team --replica --public-url {}",
        sites[1].url()
    ))?;
    sites.iter().try_for_each(Site::mount)?;
    let rounds = (options.minutes * 60.0 / ROUND_SECONDS).ceil().max(1.0) as usize;
    for round in 0..rounds {
        fs::create_dir(sites[0].local(&format!("/team/{round}")))?;
        for name in ["merged", "contested", "edited", "deleted", "renamed"] {
            sites[0].save(&format!("/team/{round}/{name}"), TEXT)?;
        }
    }
    settle(&sites)?;

    for (one, other) in
        (1..=nodes).flat_map(|one| (nodes + 1..=2 * nodes).map(move |other| (one, other)))
    {
        network::drop_packets(one, other, 100)?;
        network::drop_packets(other, one, 100)?;
    }
    let (mut expected, begin) = (Expected::default(), Instant::now());
    sites[0].agent("mistake")?.call(
        "write",
        &json!({"path": "/team/mistake", "content": "oops"}),
    )?;
    for round in 0..rounds {
        work(&sites, round, &mut expected).with_context(|| format!("in round {round}"))?;
        sites.reverse();
        pause((((round + 1) as f64 * ROUND_SECONDS - begin.elapsed().as_secs_f64()) * 1e3) as u64);
    }
    sites.sort_by_key(|site| site.number);
    ensure!(
        !sites[1].local("/team/mistake").exists(),
        "the sites were not apart"
    );
    println!(
        "After {:.0} s apart, {}\n",
        begin.elapsed().as_secs_f64(),
        sites[0].run("zones status team")?
    );

    (1..=2 * nodes).try_for_each(network::heal)?;
    let healed = Instant::now();
    settle(&sites)?;
    println!(
        "The sites had exchanged everything {:.1} s after the link returned.",
        healed.elapsed().as_secs_f64()
    );
    sites[1].run("undo --session mistake --path /team")?;
    settle(&sites)?;
    for site in &sites {
        // The kernel caches names and attributes for a moment.
        if let Err(error) = patiently(|| check(site, &expected)) {
            println!("Site {} is wrong: {error:#}", site.number);
            return Ok(false);
        }
    }
    println!(
        "Both have the expected {} files and {} conflicts, and one undid a session of the other.",
        expected.files.len(),
        expected.losers.len()
    );
    Ok(true)
}

fn settle(sites: &[Site; 2]) -> Result<()> {
    sites
        .iter()
        .chain(sites)
        .try_for_each(|site| site.run("zones wait /team --timeout 5m").map(drop))
}

/// A person works through FUSE at one site, and then an agent through MCP at the other.
fn work([person, other]: &[Site; 2], round: usize, expected: &mut Expected) -> Result<()> {
    let path = |name: &str| format!("/team/{round}/{name}");
    let edited = |old, new| TEXT.replace(old, new);
    let large = String::from_iter((0..20_000).map(|line| format!("{round} {line}\n")));
    // Editors save by renaming a new file over the old one.
    person.save(&path("merged.tmp"), &edited("first", "person"))?;
    fs::rename(
        person.local(&path("merged.tmp")),
        person.local(&path("merged")),
    )?;
    person.save(&path("contested"), &edited("last", "person"))?;
    person.save(&path("large"), &large)?;
    fs::remove_file(person.local(&path("edited")))?;
    fs::remove_file(person.local(&path("deleted")))?;
    fs::rename(person.local(&path("renamed")), person.local(&path("moved")))?;
    person.run("sync")?;

    let mut agent = other.agent(&format!("round-{round}"))?;
    for name in ["merged", "contested", "edited", "renamed"] {
        agent.call("read", &json!({"path": path(name)}))?;
        agent.call(
            "edit",
            &json!({"path": path(name), "old_string": "last", "new_string": "agent"}),
        )?;
        expected.files.insert(path(name), edited("last", "agent"));
    }
    agent.call("write", &json!({"path": path("new"), "content": TEXT}))?;

    expected
        .losers
        .insert(path("contested"), edited("last", "person"));
    expected.files.extend([
        (
            path("merged"),
            edited("first", "person").replace("last", "agent"),
        ),
        (path("large"), large),
        (path("moved"), TEXT.to_owned()),
        (path("new"), TEXT.to_owned()),
    ]);
    Ok(())
}

fn check(site: &Site, expected: &Expected) -> Result<()> {
    let (mut found, mut ahead) = (Expected::default(), vec!["/team".to_owned()]);
    while let Some(directory) = ahead.pop() {
        for entry in fs::read_dir(site.local(&directory))? {
            let path = format!("{directory}/{}", entry?.file_name().display());
            match site.local(&path) {
                local if local.is_dir() => ahead.push(path),
                local => drop(found.files.insert(path, fs::read_to_string(local)?)),
            }
        }
    }
    for line in site.run("conflicts --json")?.lines() {
        let conflict: Value = serde_json::from_str(line)?;
        let path = conflict["path"]
            .as_str()
            .context("a conflict has no path")?;
        let loser = site.run(&format!("cat {path} --version {}", conflict["version"]))? + "\n";
        ensure!(
            found.losers.insert(path.to_owned(), loser).is_none(),
            "{path} has two conflicts"
        );
    }
    for (what, found, expected) in [
        ("file", &found.files, &expected.files),
        ("conflict", &found.losers, &expected.losers),
    ] {
        for path in found.keys().chain(expected.keys()) {
            let [is, should] =
                [found, expected].map(|it| it.get(path).map_or("(absent)", String::as_str));
            ensure!(
                is == should,
                "the {what} {path} is\n{is:.100}\ninstead of\n{should:.100}"
            );
        }
    }
    Ok(())
}
