//! Measures the rate of batched writes in zones that do not wait for their second site.

use anyhow::Result;

use super::{
    BATCH_FILE_BYTES, Options, Pair, ROUNDS, TIMEOUT_SECONDS, batches, compare, median, seconds,
    send_batch,
};
use crate::api::Api;
use crate::shell::{concurrently, pause};

const CLIENTS: usize = 4;
const ZONES: [&str; 3] = ["single", "eventual", "async"];

pub(super) fn measure(pair: &mut Pair, options: &Options) -> Result<()> {
    let files = options.files_or(100_000).div_ceil(ROUNDS * CLIENTS);
    pair.create(0, ZONES[0])?;
    ZONES[1..].iter().try_for_each(|mode| pair.share(mode))?;
    let mut acknowledged = ZONES.map(|_| Vec::new());
    let mut arrived = acknowledged.clone();
    for round in 0..ROUNDS {
        for (number, zone) in ZONES.into_iter().enumerate() {
            pause(500);
            let writing = write(pair, &format!("/{zone}/{round}"), files)?;
            let waiting = match number {
                0 => 0.0,
                _ => seconds(|| pair.wait(zone))?,
            };
            let writes = (files * CLIENTS) as f64;
            acknowledged[number].push(writes / writing);
            arrived[number].push(writes / (writing + waiting));
        }
    }
    for (rates, result) in [
        (acknowledged, "acknowledged"),
        (arrived, "at the second site"),
    ] {
        let rates = rates.map(median);
        for (mode, rate) in ZONES.into_iter().zip(rates).skip(1) {
            compare(
                &format!(
                    "batched writes of {BATCH_FILE_BYTES} bytes {result} per s, {mode} against one site"
                ),
                rate,
                rates[0],
            );
        }
    }
    Ok(())
}

/// Returns the seconds in which all clients write `files` files each at the first site.
fn write(pair: &Pair, directory: &str, files: usize) -> Result<f64> {
    let (near, key) = (pair.nodes[0], pair.sites[0].key());
    let work = (0..CLIENTS)
        .map(|client| batches(&format!("{directory}-{client}"), files))
        .collect::<Result<Vec<_>>>()?;
    let times = concurrently(CLIENTS, &|client| {
        let mut api = Api::new(key, TIMEOUT_SECONDS);
        seconds(|| {
            work[client]
                .iter()
                .try_for_each(|batch| send_batch(&mut api, near, batch))
        })
    })?;
    Ok(times.into_iter().fold(0.0, f64::max))
}
