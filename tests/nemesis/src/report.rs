//! Prints the summary of a trial, and saves its history and logs if it failed.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};

use crate::check::{Rule, Verdict};
use crate::door::Record;
use crate::faults::Tally;
use crate::history::{Call, History, Operation, Outcome};
use crate::{cluster, network};

/// The maximum number of violations that are printed for each rule.
const SHOWN: usize = 3;

pub(crate) fn print(history: &History, record: &Record, tally: &Tally, verdict: &Verdict) {
    println!(
        "\n{:<8}{:>11}  acknowledged  mismatch  refused  unknown",
        "", "operations"
    );
    let all = || history.operations.iter();
    for name in ["read", "write", "swap", "lock", "add", "unlock"] {
        row(name, all().filter(|one| kind(one.call) == name));
    }
    row("all", all());
    println!();
    for (error, times) in &record.errors {
        println!("{times:>7} times {error}");
    }
    let faults: usize = tally.faults.values().sum();
    println!("\n{faults} faults: {:?}", tally.faults);
    println!("node exits caused by a full disk: {}", tally.stops_for_room);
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

fn row<'h>(name: &str, operations: impl Iterator<Item = &'h Operation>) {
    let [mut done, mut mismatch, mut refused, mut unknown] = [0; 4];
    for operation in operations {
        *match operation.outcome {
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
    nodes: impl Iterator<Item = usize>,
    history: &History,
    record: &Record,
    tally: &Tally,
    verdict: &Verdict,
) -> Result<()> {
    std::fs::create_dir_all(folder).with_context(|| format!("no {}", folder.display()))?;
    let operations = record.operations.iter();
    let operations = operations.map(|(node, one)| (one.begin, format!("n{node} {one:?}")));
    let mut events: Vec<_> = operations.chain(tally.events.iter().cloned()).collect();
    events.sort();
    let events = events.iter().map(|(at, what)| format!("{at} {what}\n"));
    std::fs::write(folder.join("history.txt"), events.collect::<String>())?;
    let stored = history.stored.iter();
    let stored = stored.flat_map(|(key, all)| all.iter().map(move |it| format!("k{key} {it:?}\n")));
    std::fs::write(folder.join("stored.txt"), stored.collect::<String>())?;
    let broken = verdict.violations.iter().map(|one| format!("{one}\n"));
    std::fs::write(folder.join("violations.txt"), broken.collect::<String>())?;
    for node in nodes {
        let name = format!("{}.log", network::name(node));
        std::fs::copy(cluster::log(node), folder.join(name))?;
    }
    println!("the history and the logs are in {}", folder.display());
    Ok(())
}
