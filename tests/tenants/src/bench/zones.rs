//! Measures what open zones cost.

use anyhow::{Result, ensure};
use nexus_peers::report::{Report, size};

use super::Options;
use crate::node::Folder;

pub(super) fn measure(options: &Options, folder: &Folder, report: &mut Report) -> Result<()> {
    let node = folder.start("zones", &options.program, &[])?;
    let (mut admin, mut created) = (node.admin(), 0);
    let mut grow_to = |count| {
        for zone in std::mem::replace(&mut created, count)..count {
            admin.create_zone(&format!("z{zone}"))?;
        }
        // Every zone is used just before the measurement, so that none counts as idle.
        for zone in 0..count {
            let route = format!("/zone:z{zone}/api/v2/files/{count}");
            admin.send("PUT", &route, &[], route.as_bytes())?;
            let read = admin.send("GET", &route, &[], b"")?.body;
            ensure!(
                read == route.as_bytes(),
                "{route} differs from what was written"
            );
        }
        node.usage()
    };
    let (tenth, all) = (options.zones / 10, options.zones);
    let (few, many) = (grow_to(tenth)?, grow_to(all)?);
    let mut row = |what, many: usize, few: usize, show: fn(usize) -> String| {
        let baseline = format!("{tenth} zones {}", show(few));
        let ratio = format!("{:.2}", many as f64 / few as f64);
        report.row(
            &format!("{all} open zones: {what}"),
            &show(many),
            &baseline,
            &ratio,
        );
    };
    row("resident memory", many.resident, few.resident, size);
    row("threads", many.threads, few.threads, |it| it.to_string());
    row("descriptors", many.descriptors, few.descriptors, |it| {
        it.to_string()
    });
    Ok(())
}
