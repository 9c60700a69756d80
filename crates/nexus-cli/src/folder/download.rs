//! Downloads files beside their places, flushes many of them together, and then renames them.

use std::collections::HashMap;
use std::io::Write;
use std::path::PathBuf;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_client::{
    At, Client, Content, Durability, OPEN_AHEAD_MAX, ReadOptions, Result, Revision,
};
use nexus_types::{Etag, Hasher};

use super::disk::{Part, changed_meanwhile, on_disk};
use super::plan::{Action, Step};
use super::state::zone_of;
use super::tree::Item;
use super::{Folder, batches, is_fatal};
use crate::transfer::{Progress, resume_panic};

/// The number and the total size of the files of one flush.
const FLUSH_MAX: (usize, u64) = (20_000, 256 << 20);
/// The node sends smaller files than this several at a time.
const SMALL_BYTES: u64 = 64 << 10;
const IN_FLIGHT: usize = 32;

struct Job {
    step: Step,
    /// What the local file will be.
    item: Item,
    etag: Etag,
    size: u64,
    /// The inode number, if the file can be requested together with others.
    ino: Option<u64>,
    source: String,
    revision: Revision,
    place: PathBuf,
}

impl Folder {
    pub(super) async fn download(&mut self, steps: Vec<Step>) -> Result<()> {
        let size = |step: &Step| self.state.tree[&step.path].size;
        let progress = Progress::bar(self.shows_progress, steps.iter().map(size).sum());
        // A request by inode would open the proposal of a proposing key.
        let is_bulk = steps.len() >= OPEN_AHEAD_MAX && self.state.proposal.is_empty();
        let flushes = batches(steps, FLUSH_MAX, size);
        let zone = match is_bulk {
            true => Some(self.client_of_zone().await?),
            false => None,
        };
        for steps in flushes {
            let jobs = self.jobs(steps, is_bulk)?;
            let fetched = fetch_all(&self.client, zone.as_ref(), jobs, &progress).await;
            let parts = fetched.iter().filter_map(|(_, part)| part.as_ref().ok());
            let now = self.disk.flush(parts)?;
            for (job, part) in fetched {
                let done = part.and_then(|part| self.install(&job.step, part, job.item, now));
                if let Err(error) = done {
                    self.report.fail(&job.step.path, error)?;
                }
            }
        }
        progress.end();
        Ok(())
    }

    /// Returns a client whose inode numbers are those of the directory's zone.
    async fn client_of_zone(&self) -> Result<Client> {
        let (mut zone, path) = (self.client.clone(), self.state.directory.as_str());
        let ends = path.match_indices('/').map(|(at, _)| at);
        for end in ends.chain([path.len()]).filter(|end| *end > 1) {
            match self.client.lstat(&path[..end], At::latest()).await {
                Ok(stat) if stat.mount => zone = zone.through_mount(stat.ino),
                Err(error) if is_fatal(&error) => return Err(error),
                _ => {}
            }
        }
        Ok(zone)
    }

    fn jobs(&mut self, steps: Vec<Step>, is_bulk: bool) -> Result<Vec<Job>> {
        let mut jobs = Vec::with_capacity(steps.len());
        for step in steps {
            if self.report.is_blocked(&step.path) {
                continue;
            }
            let place = match self.disk.reach(&step.path) {
                Ok(place) => place,
                Err(error) => {
                    self.report.fail(&step.path, error)?;
                    continue;
                }
            };
            let entry = &self.state.tree[&step.path];
            let remote = entry.remote.expect("a download has a source");
            let zone = zone_of(&self.state.revisions, &step.path);
            let is_small = entry.size < SMALL_BYTES && remote.content().is_some();
            jobs.push(Job {
                item: remote.with_executable(step.action == Action::Write(true)),
                etag: remote.etag().expect("a file or link has an etag"),
                size: entry.size,
                ino: (is_bulk && is_small && zone.is_empty()).then_some(entry.ino),
                source: self.on_node(&step.path),
                revision: Revision(self.state.revisions[zone]),
                place,
                step,
            });
        }
        Ok(jobs)
    }
}

async fn fetch_all(
    client: &Client,
    zone: Option<&Client>,
    jobs: Vec<Job>,
    progress: &Progress,
) -> Vec<(Job, Result<Part>)> {
    let size = |job: &Job| job.ino.map_or(u64::MAX, |_| job.size);
    let groups = batches(jobs, (OPEN_AHEAD_MAX, 1 << 20), size);
    let start =
        |jobs: Vec<Job>| tokio::spawn(fetch(client.clone(), zone.cloned(), jobs, progress.clone()));
    let mut running = stream::iter(groups).map(start).buffered(IN_FLIGHT);
    let mut all: Vec<(Job, Result<Part>)> = Vec::new();
    while !has_ended(&all)
        && let Some(group) = running.next().await
    {
        all.extend(group.unwrap_or_else(|failure| resume_panic(failure)));
    }
    all
}

/// Returns whether the last download has failed as all further ones would.
fn has_ended(done: &[(Job, Result<Part>)]) -> bool {
    done.last()
        .is_some_and(|(_, part)| part.as_ref().is_err_and(is_fatal))
}

async fn fetch(
    client: Client,
    zone: Option<Client>,
    jobs: Vec<Job>,
    progress: Progress,
) -> Vec<(Job, Result<Part>)> {
    let inos: Vec<u64> = jobs.iter().filter_map(|job| job.ino).collect();
    let mut small = match zone {
        Some(zone) if !inos.is_empty() => read_small(zone, inos).await,
        _ => HashMap::new(),
    };
    let mut done = Vec::with_capacity(jobs.len());
    for job in jobs {
        let bytes = job.ino.and_then(|ino| small.remove(&ino));
        let part = match bytes.filter(|it| Etag::of(job.etag.algorithm, it) == job.etag) {
            Some(bytes) => {
                progress.advance(job.size);
                Part::of_bytes(&job.place, job.is_executable(), &bytes)
                    .map_err(|error| on_disk(&job.place, &error))
            }
            None => Box::pin(job.fetch(&client, &progress)).await,
        };
        progress.file();
        done.push((job, part));
        if has_ended(&done) {
            break;
        }
    }
    done
}

/// Reads several files in one request. The node leaves out those whose reads it must record or
/// refuse. They are then read by their paths, which also reports any error.
async fn read_small(zone: Client, inos: Vec<u64>) -> HashMap<u64, Bytes> {
    let inodes = zone.inodes(Durability::Relaxed);
    let opened = inodes.open_ahead(inos).await.unwrap_or_default();
    let handles: Vec<u64> = opened.iter().filter_map(|it| it.handle).collect();
    if !handles.is_empty() {
        // A handle that stays open expires.
        let _ = inodes.close(handles).await;
    }
    opened
        .into_iter()
        .map(|it| (it.stat.ino, it.head))
        .collect()
}

impl Job {
    fn is_executable(&self) -> bool {
        self.item.executable() == Some(true)
    }

    async fn fetch(&self, client: &Client, progress: &Progress) -> Result<Part> {
        let failed = |error: std::io::Error| on_disk(&self.place, &error);
        if self.item.content().is_none() {
            let link = client.lstat(&self.source, At::latest()).await?;
            let target = link.target.unwrap_or_default();
            return match Etag::of(self.etag.algorithm, target.as_bytes()) == self.etag
                && super::names::stays_inside(&self.step.path, &target)
            {
                true => Part::of_link(&self.place, &target).map_err(failed),
                false => Err(changed_meanwhile(&self.place)),
            };
        }
        let mut body = self.open(client).await?.body;
        let mut file = Part::begin(&self.place, self.is_executable()).map_err(failed)?;
        let mut hasher = Hasher::new(self.etag.algorithm);
        while let Some(piece) = body.try_next().await? {
            hasher.update(&piece);
            file.as_file_mut().write_all(&piece).map_err(failed)?;
            progress.advance(piece.len() as u64);
        }
        match hasher.finish() == self.etag {
            true => Part::end(file).map_err(failed),
            false => Err(changed_meanwhile(&self.place)),
        }
    }

    /// Opens the latest version, which the node has cached, unless the plan was made for an earlier one.
    async fn open(&self, client: &Client) -> Result<Content> {
        match client.open(&self.source, ReadOptions::default()).await {
            Ok(content) if content.stat.etag == Some(self.etag.to_string()) => return Ok(content),
            Err(error) if is_fatal(&error) => return Err(error),
            _ => {}
        }
        let options = ReadOptions {
            at: At::revision(self.revision),
            ..ReadOptions::default()
        };
        client.open(&self.source, options).await
    }
}
