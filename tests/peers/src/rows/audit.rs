//! Measures what the record of reads costs readers.

use anyhow::Result;

use crate::load::{self, Store};
use crate::noise::noise;
use crate::process::output;
use crate::report::{Report, Unit};
use crate::rounds::alternate;
use crate::servers::nexus::Nexus;
use crate::site::Site;

const DIRECTORIES: [&str; 2] = ["recorded", "other"];
const CLIENTS: usize = 16;
const FILES: usize = 10_000;

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    let files = site.options.shrunk(FILES).max(CLIENTS);
    let [with, without] = alternate(site.options.rounds, [true, false], |records| {
        let node = Nexus::single(site)?;
        for directory in DIRECTORIES {
            output(node.cli(site).args(["mkdir", &format!("/{directory}")]))?;
            let put = |file| node.put(&format!("{directory}/{file}"), &noise(file, 4096));
            load::rate_of(&node, CLIENTS, files, &put)?;
        }
        if records {
            output(
                node.cli(site)
                    .args(["audit", "start", "/recorded", "--keep", "30d"]),
            )?;
        }
        let [recorded, other] = DIRECTORIES.map(|directory| {
            let get = |file| node.request("GET", &format!("{directory}/{file}"), b"");
            load::rate_of(&node, CLIENTS, files, &get)
        });
        Ok([recorded?, other?])
    })?;
    for ((directory, with), without) in DIRECTORIES.iter().zip(with).zip(without) {
        let what =
            format!("HTTP GET of 4 KiB, {CLIENTS} clients, each file once: {directory} directory");
        report.versus(&what, Unit::PerSecond, with, "no record", without);
    }
    Ok(())
}
