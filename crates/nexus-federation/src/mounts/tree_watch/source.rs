//! Reads the feed of one zone of a watch, and opens it again after each failure.

use async_stream::stream;
use futures::stream::BoxStream;
use nexus_api::quoting::literal_glob;
use nexus_dispatch::ZoneClient;
use nexus_dispatch::requests::{Feed, Watch, WatchStart};
use nexus_kernel::{Error, Result, Revision};
use nexus_types::Record;
use tokio::time::sleep;

use super::RETRY_EVERY;
use crate::mounts::mapping::rebase;

#[derive(Clone)]
pub(super) struct Source {
    pub via: Vec<u64>,
    /// The mount point, or for the first zone the watched directory.
    pub path: String,
    pub durable: bool,
    /// Why the mounts inside it could not be listed.
    pub problem: Option<String>,
}

pub(super) enum Step {
    /// The zone may have other mounts than when its feed was lost.
    Reopened,
    Reached(Revision),
    Idle,
    Commit(Box<Record>),
    Failed(Error),
}

impl Source {
    pub(super) async fn open(
        &self,
        tree: &ZoneClient,
        after: Option<Revision>,
    ) -> Result<Box<dyn Feed>> {
        let mut watch = Watch::default();
        watch.query.start = after.map_or(WatchStart::Now, WatchStart::from);
        watch.query.durable = self.durable;
        if self.via.is_empty() && self.path != "/" {
            watch.query.patterns.push(literal_glob(&self.path));
        }
        tree.clone().via(self.via.clone()).call(watch).await
    }

    pub(super) fn steps(
        self,
        tree: ZoneClient,
        mut opened: Result<Box<dyn Feed>>,
        mut after: Option<Revision>,
    ) -> BoxStream<'static, Step> {
        if let Some(problem) = &self.problem {
            opened = opened.and(Err(Error::unavailable(problem.clone())));
        }
        Box::pin(stream! {
            let mut reported = None;
            loop {
                let error = match opened {
                    Err(error) => error,
                    Ok(mut feed) => loop {
                        let reached = *after.insert(feed.position().whole_until());
                        yield Step::Reached(reached);
                        match feed.next_within(5 * RETRY_EVERY).await {
                            Ok(Some(batch)) => for record in batch.into_records() {
                                yield Step::Commit(Box::new(self.rewritten(record)));
                            },
                            Ok(None) => { yield Step::Idle; }
                            Err(error) => break error,
                        }
                        reported = None;
                    },
                };
                if error.fact(Record::SPLIT).is_some() {
                    sleep(RETRY_EVERY / 20).await;
                } else {
                    if reported.replace(error.kind()) != Some(error.kind()) {
                        yield Step::Failed(error);
                    }
                    sleep(RETRY_EVERY).await;
                }
                opened = self.open(&tree, after).await;
                if opened.is_ok() {
                    yield Step::Reopened;
                }
            }
        })
    }

    fn rewritten(&self, mut record: Record) -> Record {
        for change in record.changes.iter_mut().filter(|_| !self.via.is_empty()) {
            for path in change.old_path.iter_mut().chain([&mut change.path]) {
                rebase(path, "/", &self.path);
            }
        }
        record
    }
}
