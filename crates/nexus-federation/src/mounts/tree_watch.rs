//! Follows the change feeds of all zones below a directory, and merges them into one stream.

use std::collections::BTreeMap;
use std::time::Duration;

use async_stream::{stream, try_stream};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::{BoxStream, SelectAll, select_all};
use nexus_api::quoting::literal_glob;
use nexus_api::{ChangeKind, ListMounts, Record, TreeEvent, WatchTree, ask};
use nexus_dispatch::ZoneClient;
use nexus_dispatch::requests::{Feed, Watch, WatchStart};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::mounts::mapping::rebase;

/// The maximum number of mounts in one watch. Every event has a position for each.
const MOUNTS_MAX: usize = 256;
/// The interval at which a lost feed is opened again, and at which new mounts are looked for.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The revision that has been reached in each zone, by the mount points that lead to it.
type Positions = BTreeMap<Vec<u64>, Revision>;

/// One zone of the watch.
#[derive(Clone, PartialEq)]
struct Source {
    via: Vec<u64>,
    /// The mount point, or for the first zone the watched directory.
    path: String,
}

enum Step {
    Reached(Revision),
    Commit(Box<Record>),
    Failed(Error),
}

/// Watches the changes below a directory, including those in mounted zones.
///
/// # Errors
///
/// `InvalidArgument` for a malformed cursor, `LimitExceeded` for too many mounts, and the errors of
/// a watch in the directory's own zone.
#[compile_once]
pub async fn watch_tree(
    tree: ZoneClient,
    request: WatchTree,
) -> Result<BoxStream<'static, Result<TreeEvent>>> {
    let top = nexus_fs::normalize(request.path.as_deref().unwrap_or("/"))?.to_owned();
    let mut positions = request
        .cursor
        .as_deref()
        .map_or_else(|| Ok(Positions::new()), parse)?;
    let mut sources = sources(&tree, &top).await?;
    let mut steps = follow(&tree, &sources, &mut positions).await?;
    Ok(Box::pin(try_stream! {
        yield event(&sources[0], &positions);
        let (mut ticks, mut may_have_new_mounts) = (interval(RETRY_EVERY), false);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let step = tokio::select! {
                step = steps.next() => step,
                _ = ticks.tick(), if may_have_new_mounts => None,
            };
            let Some((index, step)) = step else {
                may_have_new_mounts = false;
                let now = self::sources(&tree, &top).await?;
                if now != sources {
                    steps = follow(&tree, &now, &mut positions).await?;
                    sources = now;
                }
                continue;
            };
            let source = &sources[index];
            match step {
                Step::Reached(revision) => _ = positions.insert(source.via.clone(), revision),
                Step::Commit(record) => {
                    may_have_new_mounts |= changes_directories(&record);
                    positions.insert(source.via.clone(), record.revision);
                    yield TreeEvent { record: Some(*record), ..event(source, &positions) };
                }
                Step::Failed(error) if index == 0 && error.kind() != Kind::Unavailable => Err(error)?,
                Step::Failed(error) => {
                    let problem = Some(error.message().to_owned());
                    yield TreeEvent { problem, ..event(source, &positions) };
                }
            }
        }
    }))
}

fn changes_directories(record: &Record) -> bool {
    use ChangeKind::{DirCreate, DirDelete, DirRename};
    record
        .changes
        .iter()
        .any(|change| matches!(change.kind, DirCreate | DirDelete | DirRename))
}

fn event(source: &Source, positions: &Positions) -> TreeEvent {
    let position = |(via, revision): (&Vec<u64>, &Revision)| {
        let numbers = via.iter().chain([&revision.0]).map(u64::to_string);
        numbers.collect::<Vec<_>>().join(".")
    };
    TreeEvent {
        mount: if source.via.is_empty() {
            "/".to_owned()
        } else {
            source.path.clone()
        },
        record: None,
        problem: None,
        cursor: format!(
            "z{}",
            positions.iter().map(position).collect::<Vec<_>>().join("-")
        ),
    }
}

fn parse(cursor: &str) -> Result<Positions> {
    let position = |text: &str| {
        let mut numbers: Vec<u64> = text
            .split('.')
            .map(|it| it.parse().ok())
            .collect::<Option<_>>()?;
        let revision = Revision(numbers.pop()?);
        Some((numbers, revision))
    };
    let positions = cursor
        .strip_prefix('z')
        .and_then(|text| text.split('-').map(position).collect());
    positions.ok_or_else(|| {
        Error::invalid("unknown cursor; use the cursor of an event of this watch")
            .with("cursor", nexus_api::path::shown(cursor))
    })
}

async fn sources(tree: &ZoneClient, top: &str) -> Result<Vec<Source>> {
    let mounts = tree
        .call(ask!(ListMounts {
            path: Some(top.to_owned())
        }))
        .await?;
    if mounts.len() > MOUNTS_MAX {
        return Err(Error::limit(
            "the directory has too many mounts for one watch; watch its subdirectories",
        )
        .with("mounts_max", MOUNTS_MAX));
    }
    let own = Source {
        via: Vec::new(),
        path: top.to_owned(),
    };
    let mounted = mounts.into_iter().map(|mount| Source {
        via: mount.via,
        path: mount.path,
    });
    Ok([own].into_iter().chain(mounted).collect())
}

/// Opens the feeds of all zones, and records where each starts.
async fn follow(
    tree: &ZoneClient,
    sources: &[Source],
    positions: &mut Positions,
) -> Result<SelectAll<BoxStream<'static, (usize, Step)>>> {
    let opening = sources
        .iter()
        .map(|source| Box::pin(source.open(tree, positions.get(&source.via).copied())));
    let feeds = join_all(opening.collect::<Vec<_>>()).await;
    let mut all = Vec::new();
    for ((index, source), feed) in sources.iter().enumerate().zip(feeds) {
        let feed = match feed {
            Err(error) if index == 0 => return Err(error),
            feed => feed,
        };
        if let Ok(feed) = &feed {
            positions.insert(source.via.clone(), feed.position().whole_until());
        }
        let steps = source
            .clone()
            .steps(tree.clone(), feed, positions.get(&source.via).copied());
        all.push(steps.map(move |step| (index, step)).boxed());
    }
    Ok(select_all(all))
}

impl Source {
    async fn open(&self, tree: &ZoneClient, after: Option<Revision>) -> Result<Box<dyn Feed>> {
        let mut watch = Watch::default();
        watch.query.start = after.map_or(WatchStart::Now, WatchStart::from);
        if self.via.is_empty() && self.path != "/" {
            watch.query.patterns.push(literal_glob(&self.path));
        }
        tree.clone().via(self.via.clone()).call(watch).await
    }

    /// Reads a zone's feed for ever, and opens it again after each failure.
    fn steps(
        self,
        tree: ZoneClient,
        mut opened: Result<Box<dyn Feed>>,
        mut after: Option<Revision>,
    ) -> BoxStream<'static, Step> {
        Box::pin(stream! {
            let mut reported = None;
            loop {
                let error = match opened {
                    Err(error) => error,
                    Ok(mut feed) => loop {
                        let reached = *after.insert(feed.position().whole_until());
                        yield Step::Reached(reached);
                        let batch = match feed.next().await {
                            Ok(batch) => batch,
                            Err(error) => break error,
                        };
                        reported = None;
                        for record in batch.into_records() {
                            yield Step::Commit(Box::new(self.rewritten(record.into())));
                        }
                    },
                };
                if reported.replace(error.kind()) != Some(error.kind()) {
                    yield Step::Failed(error);
                }
                sleep(RETRY_EVERY).await;
                opened = self.open(&tree, after).await;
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
