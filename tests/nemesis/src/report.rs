//! Prints the summary of a trial, and saves its history and logs if it failed.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};

use crate::check::{Rule, Verdict};
use crate::enclosure;
use crate::faults::Tally;
use crate::history::{Call, History, Outcome};
use crate::shared::{Entry, Protocol, Zone};

/// The maximum number of violations that are printed for each rule.
const SHOWN: usize = 3;

pub(crate) fn print(zones: &[Zone], tally: &Tally, verdict: &Verdict) {
    let (mut entries, mut errors) = (Vec::new(), BTreeMap::<String, usize>::new());
    for record in zones.iter().map(Zone::record) {
        entries.extend_from_slice(&record.entries);
        for (error, times) in &record.errors {
            *errors.entry(error.clone()).or_default() += times;
        }
    }
    println!(
        "\n{:<8}{:>11}  acknowledged  mismatch  refused  unknown",
        "", "operations"
    );
    let all = || entries.iter();
    for name in ["read", "write", "swap", "lock", "add", "unlock"] {
        row(name, all().filter(|one| kind(one.operation.call) == name));
    }
    for (name, protocol) in [("REST", Protocol::Rest), ("gRPC", Protocol::Grpc)] {
        row(name, all().filter(|one| one.protocol == protocol));
    }
    row("all", all());
    println!();
    for (error, times) in errors {
        println!("{times:>7} times {error}");
    }
    let faults: usize = tally.faults.values().sum();
    println!("\n{faults} faults: {:?}", tally.faults);
    println!("node exits caused by faults: {:?}", tally.exits);
    println!("longest recovery: {:.1?}", tally.longest_recovery);
    println!(
        "registers that are linearizable: {}; too long to search: {}",
        verdict.linearizable, verdict.undecided
    );
    let mut broken: BTreeMap<Rule, usize> = BTreeMap::new();
    for violation in &verdict.violations {
        let times = broken.entry(violation.rule).or_default();
        *times += 1;
        if *times <= SHOWN {
            println!("{violation}");
        }
    }
    match verdict.violations.len() {
        0 => println!("no violations"),
        all => println!("{all} violations: {broken:?}"),
    }
}

fn kind(call: Call) -> &'static str {
    match call {
        Call::Read => "read",
        Call::Write(_) => "write",
        Call::Swap { .. } => "swap",
        Call::Add { .. } => "add",
        Call::Lock => "lock",
        Call::Unlock { .. } => "unlock",
    }
}

fn row<'h>(name: &str, entries: impl Iterator<Item = &'h Entry>) {
    let [mut done, mut mismatch, mut refused, mut unknown] = [0; 4];
    for entry in entries {
        *match entry.operation.outcome {
            Outcome::Committed(_) | Outcome::Saw(_) | Outcome::Released => &mut done,
            Outcome::Mismatch => &mut mismatch,
            Outcome::Refused => &mut refused,
            Outcome::Unknown => &mut unknown,
        } += 1;
    }
    let all = done + mismatch + refused + unknown;
    println!("{name:<8}{all:>11}{done:>14}{mismatch:>10}{refused:>9}{unknown:>9}");
}

/// Writes all that it takes to understand a violation. An earlier run with this seed is replaced.
pub(crate) fn keep(
    folder: &Path,
    zones: &[Zone],
    histories: &[History],
    tally: &Tally,
    verdict: &Verdict,
) -> Result<()> {
    std::fs::create_dir_all(folder).with_context(|| format!("no {}", folder.display()))?;
    let (mut events, mut stored) = (tally.events.clone(), String::new());
    for (zone, history) in zones.iter().zip(histories) {
        let name = &zone.name;
        for entry in &zone.record().entries {
            let (node, protocol, one) = (entry.node, entry.protocol, entry.operation);
            events.push((one.begin, format!("n{node} {protocol:?} {name} {one:?}")));
        }
        for (key, versions) in &history.stored {
            stored.extend(versions.iter().map(|it| format!("{name} k{key} {it:?}\n")));
        }
    }
    events.sort();
    let events = events.iter().map(|(at, what)| format!("{at} {what}\n"));
    std::fs::write(folder.join("history.txt"), events.collect::<String>())?;
    std::fs::write(folder.join("stored.txt"), stored)?;
    let broken = verdict.violations.iter().map(|one| format!("{one}\n"));
    std::fs::write(folder.join("violations.txt"), broken.collect::<String>())?;
    keep_logs(folder)
}

pub(crate) fn keep_logs(folder: &Path) -> Result<()> {
    std::fs::create_dir_all(folder)?;
    for file in std::fs::read_dir(enclosure::FOLDER)? {
        let file = file?;
        if file.path().extension().is_some_and(|it| it == "log") {
            std::fs::copy(file.path(), folder.join(file.file_name()))?;
        }
    }
    println!("the logs are in {}", folder.display());
    Ok(())
}
