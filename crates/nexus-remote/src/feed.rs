//! Follows a remote zone's change feed, reconnecting when the connection is lost.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use nexus_client::{At, Client, LeftOut, LogQuery, WatchQuery};
use nexus_kernel::{Kind, Result, Revision};
use nexus_types::Record;

/// The delay before reconnecting.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);

/// Streams every commit after a revision, resuming after the node has been unavailable.
pub(crate) fn changes(client: Client, after: Revision) -> BoxStream<'static, Result<Record>> {
    let feed = Feed {
        // Each mounted zone has a feed of its own.
        client: client.noting_left_out(LeftOut::default()),
        after,
        records: None,
        is_lost: false,
    };
    let next = |mut feed: Feed| async move { Some((feed.next().await, feed)) };
    stream::unfold(feed, next).boxed()
}

/// Streams the commits between two existing revisions.
pub(crate) fn changes_until(
    client: Client,
    after: Revision,
    until: Revision,
) -> BoxStream<'static, Result<Record>> {
    let query = LogQuery {
        since: Some(At::revision(after)),
        until: Some(At::revision(until)),
        ..LogQuery::default()
    };
    let records = client.log_all(query);
    records
        .map(|record| record.and_then(Record::try_from))
        .boxed()
}

struct Feed {
    client: Client,
    after: Revision,
    /// `None` while disconnected.
    records: Option<BoxStream<'static, Result<nexus_client::Record>>>,
    is_lost: bool,
}

impl Feed {
    async fn next(&mut self) -> Result<Record> {
        loop {
            match self.try_next().await {
                Ok(Some(record)) => return Ok(record),
                Ok(None) => self.lost(),
                Err(error) if error.kind() == Kind::Unavailable => {
                    tracing::debug!(?error, "the change feed is unavailable");
                    self.lost();
                }
                Err(error) => {
                    self.records = None;
                    return Err(error);
                }
            }
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }

    /// Returns the next record, or `None` when the connection ends.
    async fn try_next(&mut self) -> Result<Option<Record>> {
        let records = match &mut self.records {
            Some(records) => records,
            None => {
                let query = WatchQuery {
                    start: self.after.into(),
                    ..WatchQuery::default()
                };
                let records = self.client.watch(query).await?;
                if std::mem::take(&mut self.is_lost) {
                    tracing::info!(after = %self.after, "reconnected to the node");
                }
                self.records.insert(records)
            }
        };
        let Some(record) = records.next().await.transpose()? else {
            return Ok(None);
        };
        self.after = record.revision;
        Record::try_from(record).map(Some)
    }

    fn lost(&mut self) {
        self.records = None;
        if !std::mem::replace(&mut self.is_lost, true) {
            tracing::warn!(
                "lost the connection to the node, or to a zone that is mounted there; changes made \
                 elsewhere in that zone are not visible until it is restored"
            );
        }
    }
}
