//! Measures what the rename of a large directory costs the other site of an eventual zone.

use std::time::Instant;

use anyhow::Result;
use serde_json::json;

use super::{Options, Pair, ROUNDS, batches, compare, median, poll, send_batch};
use crate::shell::pause;

pub(super) fn measure(pair: &mut Pair, options: &Options) -> Result<()> {
    let (near, files) = (pair.nodes[0], options.files_or(100_000));
    pair.share("eventual")?;
    pair.apis[0].post(near, "mkdir", &json!({"path": "/eventual/empty0"}))?;
    for batch in batches("/eventual/full0", files)? {
        send_batch(&mut pair.apis[0], near, &batch)?;
    }
    // The two do not take turns, because work that a large rename leaves behind would slow down
    // the baseline.
    let empty = rounds(pair, "empty", &[String::new()])?;
    let full = rounds(pair, "full", &[0, files - 1].map(|it| format!("/{it}")))?;
    let results = ["the new name is usable", "a later write has arrived"];
    for ((result, full), empty) in results.into_iter().zip(full).zip(empty) {
        compare(
            &format!("ms after renaming {files} files until {result}, against an empty directory"),
            full,
            empty,
        );
    }
    Ok(())
}

/// Renames a directory repeatedly. Returns the median milliseconds until the other site has the
/// `samples` under the new name only, and until it has a file that was written after the rename.
fn rounds(pair: &mut Pair, name: &str, samples: &[String]) -> Result<[f64; 2]> {
    let (near, mut usable, mut later) = (pair.nodes[0], Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        pair.wait("eventual")?;
        pause(500);
        let [from, to] = [round, round + 1].map(|it| format!("/eventual/{name}{it}"));
        let file = format!("eventual/after-{name}{round}");
        pair.apis[0].post(near, "rename", &json!({"from": from, "to": to}))?;
        let begin = Instant::now();
        pair.apis[0].write(near, &file, b"later")?;
        poll(&mut || {
            let elapsed = || 1e3 * begin.elapsed().as_secs_f64();
            if usable.len() == round && has_moved(pair, &from, &to, samples)? {
                usable.push(elapsed());
            }
            if later.len() == round && exists(pair, &format!("/{file}"))? {
                later.push(elapsed());
            }
            Ok(usable.len() > round && later.len() > round)
        })?;
    }
    Ok([usable, later].map(median))
}

fn has_moved(pair: &mut Pair, from: &str, to: &str, samples: &[String]) -> Result<bool> {
    for sample in samples {
        if !exists(pair, &format!("{to}{sample}"))? {
            return Ok(false);
        }
    }
    Ok(!exists(pair, from)?)
}

/// Returns whether the second site has a path.
fn exists(pair: &mut Pair, path: &str) -> Result<bool> {
    let request = format!("GET /api/v2/stat?path={path}");
    let answer = pair.apis[1].send(pair.nodes[1], &request, &[], b"")?;
    if answer.status == 404 {
        return Ok(false);
    }
    answer.success().map(|_| true)
}
