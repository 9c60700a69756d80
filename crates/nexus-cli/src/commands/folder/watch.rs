//! `nexus folder sync --watch`: repeats the pass. Every pass compares everything, so the node's feed
//! only ends the pause early, and a lost event loses nothing.

use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use nexus_api::{TreeEvent, WatchTree, ask};
use nexus_client::{Client, Kind, Result};
use tokio::time::{sleep, timeout};

use crate::app::App;
use crate::folder::{Folder, Options};
use crate::report::{note, warn};

/// The pause is this many times as long as a comparison, within the two limits.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);

type Feed = BoxStream<'static, Result<TreeEvent>>;

pub(super) async fn watch(app: &mut App, folder: &mut Folder, mut options: Options) -> Result<()> {
    let client = app.client().await?;
    note(&format!("following {}; Ctrl-C stops", folder.directory()));
    let (mut feed, mut known, mut was_down) = (None::<Feed>, Vec::<String>::new(), false);
    loop {
        if feed.is_none() {
            feed = follow(&client, folder.directory()).await;
        }
        let mut report = folder.pass(&options).await;
        options.full = false;
        let outage = report.error.take_if(|it| it.kind() == Kind::Unavailable);
        match (&outage, was_down) {
            (Some(error), false) => warn(&format!("{error}; trying again until it works")),
            (None, true) => note("synchronising again"),
            _ => {}
        }
        was_down = outage.is_some();
        let problems = report.problems();
        let is_news = problems.iter().any(|it| !known.contains(it));
        if report.has_changes() || is_news || report.error.is_some() {
            report.show(app)?;
        }
        known = problems;
        // However busy the node is, at most half of the time goes into comparing.
        let pause = (folder.cost * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        let (start, rest) = (folder.cost.min(pause), pause.saturating_sub(folder.cost));
        sleep(start).await;
        let is_open = match &mut feed {
            Some(events) => timeout(rest, next_change(events)).await.unwrap_or(true),
            None => false,
        };
        if !is_open {
            feed = None;
            sleep(rest).await;
        }
    }
}

/// Opens the feed. Without it, the node's changes arrive after each pause.
async fn follow(client: &Client, directory: &str) -> Option<Feed> {
    let request = ask!(WatchTree {
        path: Some(directory.to_owned()),
        durable: true
    });
    client.stream(request).await.ok()
}

/// Waits for a change, and takes all others that have arrived. Returns `false` if the feed has ended.
async fn next_change(events: &mut Feed) -> bool {
    loop {
        match events.next().await {
            Some(Ok(event)) if event.record.is_some() => break,
            Some(Ok(_)) => {}
            _ => return false,
        }
    }
    while let Some(event) = events.next().now_or_never() {
        if !matches!(event, Some(Ok(_))) {
            return false;
        }
    }
    true
}
