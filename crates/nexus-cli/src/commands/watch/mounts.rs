//! `nexus watch --mounts`: follows a directory together with the zones that are mounted in it.

use std::pin::pin;

use futures::StreamExt;
use nexus_api::{WatchTree, ask};
use nexus_client::{Client, Error, Result};
use tokio::time::Instant;

use super::{Watch, exec, log, resuming};
use crate::app::App;
use crate::exit::Exit;
use crate::report::warn;

/// Prints commits until `most` of them were seen, or the watch's time is up.
pub(super) async fn watch(
    app: &mut App,
    client: &Client,
    watch: Watch,
    most: Option<u64>,
) -> Result<()> {
    if watch.patterns.len() > 1 {
        return Err(Error::invalid(
            "--mounts follows one directory; name only one",
        ));
    }
    let path = watch
        .patterns
        .first()
        .map(|it| format!("/{}", it.trim_start_matches('/')));
    let cursor = watch.resume;
    let mut events = resuming::watch_tree(client, ask!(WatchTree { path, cursor })).await?;
    let mut time_is_up = pin!(exec::at(
        watch.timeout.map(|timeout| Instant::now() + timeout)
    ));
    let mut seen = 0;
    while most.is_none_or(|most| seen < most) {
        let event = tokio::select! {
            event = events.next() => event.transpose()?,
            () = &mut time_is_up => {
                app.exit = if most.is_some() { Exit::Failure } else { Exit::Ok };
                return Ok(());
            }
        };
        let Some(event) = event else { break };
        if let Some(problem) = &event.problem {
            warn(&format!(
                "{} is not being followed: {problem} (this watch retries by itself, and misses nothing)",
                event.mount
            ));
        }
        let text = |style| event.record.as_ref().map(|record| log::text(record, style));
        app.out
            .show_value(&event, |style| text(style).unwrap_or_default())?;
        app.out.flush()?;
        seen += u64::from(event.record.is_some());
    }
    Ok(())
}
