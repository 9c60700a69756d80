//! Follows the change feeds of all zones below a directory, and merges them into one stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::stream::{self, BoxStream, SelectAll};
use futures::{FutureExt, StreamExt};
use nexus_api::{ListMounts, MountFilter, TreeEvent, WatchTree, ZoneMount, ask};
use nexus_dispatch::ZoneClient;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_types::{ChangeKind, Record};
use tokio::time::{Instant, sleep_until};

use crate::mounts::globs;
use crate::records::{SplitRecord, Target};
use crate::site::Site;
use crate::transport::calls::Call;

mod filter;
mod source;

use filter::Filter;
use source::{Source, Step};

/// The maximum number of mounts in one watch. Every event has a position for each.
const MOUNTS_MAX: usize = 256;
/// The interval at which a lost feed is opened again, and at which new mounts are looked for.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The revision that has been reached in each zone, by the mount points that lead to it.
type Positions = BTreeMap<Vec<u64>, Revision>;

/// The steps of one source, each with the source's index.
type Steps = BoxStream<'static, (usize, Step)>;

struct TreeWatch {
    scope: Scope,
    positions: Positions,
    sources: Vec<Source>,
    steps: SelectAll<Steps>,
    /// For each new subzone, its parent and the revision of its split. The subzone is not read before
    /// the parent is there, so that the changes of one file stay in order.
    awaited: BTreeMap<Vec<u64>, (Vec<u64>, Revision)>,
    held: BTreeMap<Vec<u64>, Steps>,
    named_borders: BTreeSet<String>,
    /// Mount points, each with a problem that is yet to be reported.
    problems: VecDeque<(String, &'static str)>,
    may_have_new_mounts: bool,
    listed: Instant,
}

struct Scope {
    site: Site,
    tree: ZoneClient,
    request: WatchTree,
    filter: Filter,
}

/// Watches the changes below a directory, including those in mounted zones.
///
/// # Errors
///
/// `InvalidArgument` for a malformed cursor, `LimitExceeded` for too many mounts, and the errors of
/// a watch in the directory's own zone.
#[compile_once]
pub async fn watch_tree(
    site: Site,
    tree: ZoneClient,
    request: WatchTree,
) -> Result<BoxStream<'static, Result<TreeEvent>>> {
    let after = request.after.filter(|_| request.cursor.is_none());
    let positions = match &request.cursor {
        Some(cursor) => parse(cursor)?,
        None => Positions::from_iter(after.map(|it| (Vec::new(), Revision(it)))),
    };
    let filter = Filter::new(&request)?;
    let mut watch = TreeWatch {
        scope: Scope {
            site,
            tree,
            request,
            filter,
        },
        positions,
        sources: Vec::new(),
        steps: SelectAll::new(),
        awaited: BTreeMap::new(),
        held: BTreeMap::new(),
        named_borders: BTreeSet::new(),
        problems: VecDeque::new(),
        may_have_new_mounts: false,
        listed: Instant::now(),
    };
    watch.refresh().await?;
    for source in &watch.sources[1..] {
        if after.is_some() && !watch.awaited.contains_key(&source.via) {
            let problem = "its earlier changes are not included, because a revision belongs to one \
                           zone; resume by a cursor, as `nexus watch --mounts --resume` does";
            watch.problems.push_back((source.path.clone(), problem));
        }
    }
    let first = event(&watch.sources[0], &watch.positions);
    let rest = stream::try_unfold(watch, |mut watch| async move {
        let event = watch.next_event().await?;
        Ok::<_, Error>(Some((event, watch)))
    });
    Ok(stream::iter([Ok(first)]).chain(rest).boxed())
}

#[compile_once]
impl TreeWatch {
    async fn next_event(&mut self) -> Result<TreeEvent> {
        loop {
            if let Some((mount, problem)) = self.problems.pop_front() {
                let problem = Some(problem.to_owned());
                return Ok(TreeEvent {
                    mount,
                    problem,
                    ..event(&self.sources[0], &self.positions)
                });
            }
            let step = tokio::select! {
                step = self.steps.next() => step,
                () = sleep_until(self.listed + RETRY_EVERY), if self.may_have_new_mounts => None,
            };
            let (index, step) = step.unwrap_or((0, Step::Reopened));
            let source = &self.sources[index];
            match step {
                Step::Reopened => self.refresh().await?,
                Step::Idle => self.release(index, Revision(u64::MAX)),
                Step::Reached(revision) => {
                    self.positions.insert(source.via.clone(), revision);
                    self.release(index, revision);
                }
                Step::Commit(record) => {
                    self.may_have_new_mounts |= changes_directories(&record);
                    self.positions.insert(source.via.clone(), record.revision);
                    let record = self.scope.filter.select(*record);
                    if record.is_some() {
                        return Ok(TreeEvent {
                            record,
                            ..event(source, &self.positions)
                        });
                    }
                }
                Step::Failed(error) if index == 0 && error.kind() != Kind::Unavailable => {
                    return Err(error);
                }
                Step::Failed(error) => {
                    let problem = Some(error.message().to_owned());
                    return Ok(TreeEvent {
                        problem,
                        ..event(source, &self.positions)
                    });
                }
            }
        }
    }

    /// Begins to read the subzones that were split off a source up to a revision.
    fn release(&mut self, index: usize, reached: Revision) {
        self.awaited.retain(|via, (parent, split)| {
            let is_due = *parent == self.sources[index].via && *split <= reached;
            if is_due {
                self.steps.extend(self.held.remove(via));
            }
            !is_due
        });
    }

    /// Follows the present mounts. They are listed again after the feeds were opened, because a feed
    /// reports only the splits after that.
    async fn refresh(&mut self) -> Result<()> {
        loop {
            let now = self.scope.sources().await?;
            let mut pairs = now.iter().zip(&self.sources);
            if now.len() == self.sources.len()
                && pairs.all(|(a, b)| a.via == b.via && a.path == b.path)
            {
                break;
            }
            self.sources = now;
            self.place_new_subzones().await?;
            self.follow().await?;
        }
        (self.may_have_new_mounts, self.listed) = (false, Instant::now());
        if self.scope.request.subzones_only {
            for border in self.scope.mounts(MountFilter::Borders).await? {
                if border.problem.is_none() && self.named_borders.insert(border.path.clone()) {
                    let problem = "this mounted zone is not included; watch it by its own path, or \
                                   use `nexus watch --mounts`";
                    self.problems.push_back((border.path, problem));
                }
            }
        }
        Ok(())
    }

    /// Makes each subzone that was split off after its parent's position start at the end of its copy.
    async fn place_new_subzones(&mut self) -> Result<()> {
        for Source { via, .. } in &self.sources[1..] {
            let mut parent = via[..via.len().saturating_sub(1)].to_vec();
            if !self.sources.iter().any(|it| it.via == parent) {
                parent.clear();
            }
            if !self.positions.contains_key(via)
                && let Some(reached) = self.positions.get(&parent).copied()
                && let Some(split) = self.scope.site.subzone_split(via.clone()).await?
                && reached.0 <= split.revision
            {
                self.positions
                    .insert(via.clone(), Revision(split.copied_until));
                self.awaited
                    .insert(via.clone(), (parent, Revision(split.revision)));
            }
        }
        Ok(())
    }

    /// Opens the feeds of all zones, and records where each starts.
    async fn follow(&mut self) -> Result<()> {
        (self.steps, self.held) = (SelectAll::new(), BTreeMap::new());
        let (tree, positions, mut opening) = (&self.scope.tree, &mut self.positions, Vec::new());
        for source in &self.sources {
            opening.push(
                source
                    .open(tree, positions.get(&source.via).copied())
                    .boxed(),
            );
        }
        for (index, feed) in join_all(opening).await.into_iter().enumerate() {
            let feed = match feed {
                Err(error) if index == 0 => return Err(error),
                feed => feed,
            };
            let source = &self.sources[index];
            if let Ok(feed) = &feed {
                positions.insert(source.via.clone(), feed.position().whole_until());
            }
            let after = positions.get(&source.via).copied();
            let steps = source.clone().steps(tree.clone(), feed, after);
            let steps = steps.map(move |step| (index, step)).boxed();
            match self.awaited.contains_key(&source.via) {
                true => drop(self.held.insert(source.via.clone(), steps)),
                false => self.steps.push(steps),
            }
        }
        Ok(())
    }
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

#[compile_once]
impl Scope {
    async fn mounts(&self, only: MountFilter) -> Result<Vec<ZoneMount>> {
        use Kind::{NotFound, WrongType};
        let (path, patterns) = (Some(self.filter.top.clone()), &self.request.patterns);
        let mut mounts = match self.tree.call(ask!(ListMounts { path, only })).await {
            // A pattern may name what does not exist yet.
            Err(error) if !patterns.is_empty() && matches!(error.kind(), NotFound | WrongType) => {
                Vec::new()
            }
            listed => listed?,
        };
        mounts.retain(|mount| globs::may_reach(patterns, &mount.path));
        Ok(mounts)
    }

    async fn sources(&self) -> Result<Vec<Source>> {
        let only = match self.request.subzones_only {
            true => MountFilter::Subzones,
            false => MountFilter::All,
        };
        let mounts = self.mounts(only).await?;
        if mounts.len() > MOUNTS_MAX {
            return Err(Error::limit(
                "the directory has too many mounts for one watch; watch its subdirectories",
            )
            .with("mounts_max", MOUNTS_MAX));
        }
        let own = ZoneMount {
            path: self.filter.top.clone(),
            ..ZoneMount::default()
        };
        let sources = [own].into_iter().chain(mounts).map(|mount| Source {
            via: mount.via,
            path: mount.path,
            durable: self.request.durable,
            problem: mount.problem,
        });
        Ok(sources.collect())
    }
}

impl Site {
    /// Returns the split that made the last of these mounts, if that is a subzone in this cluster.
    pub(crate) fn subzone_split(
        &self,
        via: Vec<u64>,
    ) -> BoxFuture<'_, Result<Option<SplitRecord>>> {
        Box::pin(async move {
            let Some(mount) = via.first().and_then(|ino| self.state.mount(*ino)) else {
                return Ok(None);
            };
            let via = via[1..].to_vec();
            match &mount.target {
                _ if via.is_empty() => Ok(mount.split.filter(|_| mount.is_subzone())),
                Target::Here => self.subzone_split(via).await,
                Target::Peer(_) => Ok(None),
                Target::Zone(zone) => match self.call(zone, Call::SubzoneSplit { via }).await {
                    // A member that cannot read the call has no subzones.
                    Err(error) if error.kind() == Kind::Unsupported => Ok(None),
                    found => found,
                },
            }
        })
    }
}
