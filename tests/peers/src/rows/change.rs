//! Measures a small, durable change in a large file against the same change in a small file.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::load::Store;
use crate::mount::Mount;
use crate::noise::noise;
use crate::report::{MIB, Report, Unit, size};
use crate::rounds::{alternate, median, timed};
use crate::servers::nexus::Nexus;
use crate::site::Site;

const SAMPLES: usize = 20;
/// A round takes no further samples after this time.
const ROUND_MAX: Duration = Duration::from_secs(2);
const PAGE_BYTES: usize = 4096;

/// The name and the initial length of a file.
type Subject = (&'static str, usize);

/// Changes a file. The last argument is 4 KiB of new random bytes.
type Change<'a> = &'a mut dyn FnMut(Subject, &[u8]) -> Result<()>;

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    let nexus = Nexus::single(site)?;
    let mount = Mount::start(site, "nexus-mount", nexus.mount(site, nexus.address, None))?;
    let files = [("large", site.options.shrunk(1024) * MIB), ("small", MIB)];
    let path = |name: &str| mount.root().join(name);
    for (name, length) in files {
        super::large::write(&path(name), &noise(length, length))
            .with_context(|| format!("could not write a file of {}", size(length)))?;
    }
    let mut seed = 0;
    let mut compare = |what: &str, change: Change<'_>| -> Result<()> {
        rustix::fs::sync();
        let medians = alternate(site.options.rounds, files, |file| {
            let (mut times, start) = (Vec::new(), Instant::now());
            while times.is_empty() || times.len() < SAMPLES && start.elapsed() < ROUND_MAX {
                seed += 1;
                let bytes = noise(seed, PAGE_BYTES);
                times.push(timed(|| change(file, &bytes))?);
            }
            Ok([median(times)])
        });
        let [[large], [small]] = medians.with_context(|| format!("could not {what}"))?;
        report.row(
            &format!("{what}, file of {}, p50", size(files[0].1)),
            &Unit::Seconds.show(large),
            &format!("file of 1 MiB {}", Unit::Seconds.show(small)),
            &format!("{:.2}x as long", large / small),
        );
        Ok(())
    };
    let what = "append 200 bytes + fsync through a mount";
    compare(what, &mut |(name, _), bytes| {
        let mut file = File::options().append(true).open(path(name))?;
        file.write_all(&bytes[..200])?;
        Ok(file.sync_all()?)
    })?;
    let what = "overwrite 4 KiB + fsync through a mount";
    compare(what, &mut |(name, length), bytes| {
        let random = u32::from_le_bytes(bytes[..4].try_into()?) as usize;
        let offset = random % (length / PAGE_BYTES) * PAGE_BYTES;
        let file = File::options().write(true).open(path(name))?;
        file.write_all_at(bytes, offset as u64)?;
        Ok(file.sync_all()?)
    })?;
    mount.finish()?;
    let mut send = nexus.connect()?;
    compare("append 200 bytes over HTTP", &mut |(name, _), bytes| {
        send(&nexus.append(name, &bytes[..200]))
    })
}
