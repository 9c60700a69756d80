//! Benchmarks `nexus mount`, connected to a node in another process on the same machine.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use super::Bench;
use super::figures::{each_timed, median, timed};
use super::trees::{repository, timed_clone};
use crate::report::time;
use crate::zone::noise;

const FILES: usize = 1000;

/// The measurements and their time limits.
const FIGURES: [(&str, Duration); 3] = [
    (
        "create + write 4 KiB + close, p50",
        Duration::from_micros(500),
    ),
    ("stat, cached by the kernel", Duration::from_micros(60)),
    ("git clone of 1,000 files", Duration::from_secs(3)),
];

pub(super) fn all(bench: &mut Bench<'_>) -> Result<()> {
    let subjects = &bench.subjects;
    let source = repository(&subjects.scratch("small-repository")?, FILES)?;
    let durable = subjects.remote("durable", &[])?;
    let relaxed = subjects.remote("relaxed", &["--relaxed"])?;
    let roots = [
        &subjects.ext4,
        subjects.nexus.root(),
        durable.0.root(),
        relaxed.0.root(),
    ];
    let mut rounds = roots.map(|_| Vec::new());
    for round in 0..bench.rounds {
        subjects.check_goes_on()?;
        for (root, rounds) in roots.iter().zip(&mut rounds) {
            rounds.push(measure(&root.join(format!("remote-{round}")), &source)?);
        }
    }
    for (figure, (what, most)) in FIGURES.into_iter().enumerate() {
        let of =
            |rounds: &Vec<[Duration; 3]>| median(rounds.iter().map(|all| all[figure]).collect());
        let [ext4, local, durable, relaxed] = rounds.each_ref().map(of);
        for (command, took) in [("nexus mount", durable), ("nexus mount --relaxed", relaxed)] {
            bench.report.row(
                format!("`{command}`: {what}"),
                time(took),
                format!("in the node's process {}, ext4 {}", time(local), time(ext4)),
                Some(took.div_duration_f64(local)),
                &format!("<= {}", time(most)),
                took <= most,
            );
        }
    }
    Ok(())
}

/// The [`FIGURES`], in a new folder.
fn measure(folder: &Path, source: &Path) -> Result<[Duration; 3]> {
    rustix::fs::sync();
    fs::create_dir(folder)?;
    let (content, file) = (noise(0, 4096), |i: usize| folder.join(i.to_string()));
    let created = each_timed(FILES, |i| Ok(fs::write(file(i), &content)?))?;
    let stat_all = || (0..FILES).try_for_each(|i| Ok(fs::metadata(file(i)).map(drop)?));
    stat_all()?;
    let stat = timed(stat_all)? / FILES as u32;
    Ok([
        median(created),
        stat,
        timed_clone(source, &folder.join("clone"))?,
    ])
}
