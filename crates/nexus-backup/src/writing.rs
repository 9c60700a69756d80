//! Creates a backup: exports each zone at one cut, uploads the chunks and blobs that the destination
//! lacks, and writes the manifest.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_api::{CutZones, ROOT_ZONE, ZoneCut, ZoneInCut, ask};
use nexus_archive::{BlobName, Block, Header, Progress, Reader, Writer, blob_named_by};
use nexus_kernel::{ByteStream, Entry, Error, Kind, Result, Timestamp};
use nexus_macros::compile_once;

use crate::chunks::{self, Chunker};
use crate::input::{input, of_stream};
use crate::manifest::{ChunkName, FORMAT, Manifest, SourceZone, ZoneBackup};
use crate::names::{DATA, blob_key, blob_of, manifest_key, name_of};
use crate::repository::{AT_ONCE, Repository, named_by};

/// The maximum number of cuts. Another is taken if a zone could not be exported, as when it has moved
/// or was destroyed, or a blob was garbage-collected. Only what has changed is then read again.
const CUTS_MAX: u32 = 6;
/// While more zones than this have changed, they are copied before the cut, so that the idle ones
/// need not pause. That is done at most `DEFERRALS_MAX` times.
const PAUSED_ZONES_MAX: u32 = 16;
const DEFERRALS_MAX: u32 = 3;
const PAUSE: Duration = Duration::from_millis(250);
const PROBLEMS_MAX: usize = 20;
/// Objects are buffered until they total this many bytes, and are then uploaded together.
const PENDING_BYTES_MAX: usize = 8 << 20;
const ROWS_PER_BLOCK: usize = 10_000;

/// The node or cluster that is backed up.
#[async_trait]
pub trait Source: Send + Sync {
    /// Returns the creation time of the root zone, which a restore preserves.
    async fn origin(&self) -> Result<Timestamp>;

    /// Lists all zones, with the root zone first.
    async fn zones(&self) -> Result<Vec<SourceZone>>;

    /// Takes a cut, and holds its states until the next call.
    async fn cut(&self, request: CutZones) -> Result<ZoneCut>;

    /// Exports the archive of a zone, including secrets. The backup reads only the metadata rows
    /// from it.
    async fn export(&self, zone: &SourceZone, cut: Option<String>) -> Result<ByteStream>;

    /// Resumes an export from `progress`, and includes only the given blobs.
    async fn export_rest(
        &self,
        zone: &SourceZone,
        progress: Progress,
        blobs: Vec<BlobName>,
    ) -> Result<ByteStream>;

    /// Confirms that the bucket holds the file contents that were not copied. It is called before
    /// the manifest is written.
    async fn confirm(&self) -> Result<()> {
        Ok(())
    }
}

#[compile_once]
impl Repository {
    /// Backs up all zones. `last` is the previous backup that this process created. A zone is not
    /// read again if it has not changed since `last`.
    ///
    /// If a zone other than the root zone cannot be read, it keeps its previous backup and is
    /// listed in the new backup's problems.
    ///
    /// # Errors
    ///
    /// `Conflict` if the destination is in use or holds the backups of another node. Errors from
    /// the source and the destination are passed on.
    pub async fn back_up(
        &self,
        source: &dyn Source,
        now: Timestamp,
        last: Option<&Manifest>,
    ) -> Result<Manifest> {
        // Query the source first, so that a caller without permission to back up is refused before
        // the destination is touched.
        source.zones().await?;
        let origin = source.origin().await?;
        let work = async {
            let previous = self.newest_of(origin).await?;
            let keys = self.storage.list(DATA).await?;
            let mut run = Run {
                repository: self,
                source,
                stored: keys.iter().filter_map(|key| blob_of(key)).collect(),
                pending: Vec::new(),
                at_once: AT_ONCE,
                added_bytes: 0,
                copies: HashMap::new(),
                missing: HashMap::new(),
            };
            drop(keys);
            if let Some((last, previous)) = last.zip(previous.as_ref())
                && (last.id, last.created_ns) == (previous.id, previous.created_ns)
            {
                run.reuse(last);
            }
            let Round {
                zones,
                mut problems,
                ..
            } = run.all(previous.as_ref()).await?;
            self.check_follows(previous.as_ref(), &zones)?;
            source.confirm().await?;
            self.storage.sync().await?;
            let newest = self.manifest_keys().await?.pop();
            problems.truncate(PROBLEMS_MAX);
            let manifest = Manifest {
                format: FORMAT,
                id: newest.map_or(0, |(id, _)| id) + 1,
                origin_ns: origin.0,
                created_ns: now.0,
                added_bytes: run.added_bytes,
                problems,
                zones,
            };
            let bytes = serde_json::to_vec(&manifest).expect("a manifest is always serialisable");
            let key = manifest_key(manifest.id, &bytes);
            self.storage.put(&key, bytes.into()).await?;
            self.storage.sync().await?;
            Ok(manifest)
        };
        self.exclusively(work).await
    }

    /// Checks that this node is not behind the newest backup. A restore advances the revision
    /// number, so a node that is behind has a restored copy that also backs up to this destination,
    /// and the two would prune each other's backups. A node's own bucket is protected by an owner
    /// record instead.
    fn check_follows(&self, previous: Option<&Manifest>, zones: &[ZoneBackup]) -> Result<()> {
        let (Some(previous), Some(root)) = (previous, zones.first()) else {
            return Ok(());
        };
        if root.zone.id_in_bucket.is_some() || root.revision >= previous.zones[0].revision {
            return Ok(());
        }
        Err(Error::conflict(
            "the newest backup in this destination is ahead of this node, so a restored \
             or newer copy of the node also backs up here; give each node its own \
             destination",
        )
        .with("destination", &self.name)
        .with("backup", previous.id))
    }
}

struct Run<'a> {
    repository: &'a Repository,
    source: &'a dyn Source,
    stored: HashSet<BlobName>,
    pending: Vec<(BlobName, Bytes)>,
    /// The maximum number of concurrent uploads.
    at_once: usize,
    added_bytes: u64,
    /// The latest copy of each zone, and the number of damaged blobs that it lacks, by name.
    copies: HashMap<String, ZoneBackup>,
    missing: HashMap<String, usize>,
}

/// The result of exporting one cut.
#[derive(Default)]
struct Round {
    zones: Vec<ZoneBackup>,
    problems: Vec<String>,
    /// Whether another cut may give a better result.
    is_worth_repeating: bool,
}

impl Run<'_> {
    fn reuse(&mut self, last: &Manifest) {
        let is_stored =
            |chunk: &ChunkName| chunk.blob().is_ok_and(|name| self.stored.contains(&name));
        for copy in &last.zones {
            let lacks_no_blob = last.problems.is_empty() || copy.zone.id_in_bucket.is_some();
            if lacks_no_blob && copy.chunks.iter().all(is_stored) {
                self.copies.insert(copy.zone.name.clone(), copy.clone());
            }
        }
    }

    async fn all(&mut self, previous: Option<&Manifest>) -> Result<Round> {
        let (mut cuts, mut deferrals) = (0, 0);
        loop {
            let mut copied = BTreeMap::new();
            for copy in self.copies.values() {
                copied.extend(copy.id.clone().map(|id| (id, copy.revision)));
            }
            let destination = self.repository.name.clone();
            let changed_max = (deferrals < DEFERRALS_MAX).then_some(PAUSED_ZONES_MAX);
            let request = ask!(CutZones {
                destination,
                copied,
                changed_max
            });
            let cut = self.source.cut(request).await?;
            let round = self.round(&cut, previous).await;
            let repeats = match &round {
                Ok(_) if cut.is_deferred => {
                    deferrals += 1;
                    continue;
                }
                Ok(round) => round.is_worth_repeating,
                Err(error) => {
                    [Kind::Conflict, Kind::LimitExceeded].contains(&error.kind())
                        && self.flush().await.is_ok()
                }
            };
            cuts += 1;
            if !repeats || cuts == CUTS_MAX {
                return round;
            }
            tokio::time::sleep(PAUSE * cuts).await;
        }
    }

    async fn round(&mut self, cut: &ZoneCut, previous: Option<&Manifest>) -> Result<Round> {
        let (mut round, mut listed) = (Round::default(), self.listed().await?);
        if let Some(why) = &cut.problem {
            round.problems.push(format!(
                "the zones were saved one by one, so a change across zones may be incomplete: {why}"
            ));
        }
        for part in &cut.zones {
            let name = &part.name;
            let error = match self.copy(part, listed.remove(name)).await {
                Ok(copy) => {
                    round.zones.push(copy);
                    round.problems.extend(self.missing.get(name).map(|missing| format!(
"damaged blobs left out of the backup of zone {name}: {missing}; run `nexus \
                             verify` to list the affected files")));
                    continue;
                }
                Err(error) if name == ROOT_ZONE => return Err(error),
                Err(error) => error,
            };
            // These two calls fail if the fault lies with the destination or the whole node rather
            // than with this zone.
            self.flush().await?;
            self.source.origin().await?;
            round.is_worth_repeating |= part.problem.is_none() && error.kind() != Kind::Corrupt;
            let earlier = previous.and_then(|previous| previous.zone(name).ok());
            let outcome = earlier.map_or("is left out", |_| "keeps its previous backup");
            round
                .problems
                .push(format!("zone {name} cannot be read and {outcome}: {error}"));
            round.zones.extend(earlier.cloned());
        }
        // Until the manifest is written, nothing keeps the contents of a destroyed zone in the bucket.
        let listed = self.listed().await?;
        for ZoneBackup { zone, .. } in &round.zones {
            let now = listed.get(&zone.name);
            if zone.id_in_bucket.is_some()
                && now.is_none_or(|now| now.id_in_bucket != zone.id_in_bucket)
            {
                round.is_worth_repeating = true;
                round
                    .problems
                    .push(gone().with("zone", &zone.name).to_string());
            }
        }
        Ok(round)
    }

    async fn listed(&self) -> Result<HashMap<String, SourceZone>> {
        let zones = self.source.zones().await?.into_iter();
        Ok(zones.map(|zone| (zone.name.clone(), zone)).collect())
    }

    /// Returns the copy of a zone at a cut, and exports the zone if there is none yet.
    async fn copy(&mut self, part: &ZoneInCut, zone: Option<SourceZone>) -> Result<ZoneBackup> {
        let zone = zone.ok_or_else(gone)?;
        if let Some(problem) = &part.problem {
            return Err(Error::unavailable(problem.clone()));
        }
        let copy = match self.copies.remove(&part.name) {
            Some(copy) if copy.zone.id_in_bucket != zone.id_in_bucket && part.is_copied => {
                return Err(gone());
            }
            Some(copy) if part.is_copied => copy,
            earlier => self.export(&zone, part, earlier).await?,
        };
        let copy = ZoneBackup { zone, ..copy };
        self.copies.insert(part.name.clone(), copy.clone());
        Ok(copy)
    }

    async fn export(
        &mut self,
        zone: &SourceZone,
        part: &ZoneInCut,
        earlier: Option<ZoneBackup>,
    ) -> Result<ZoneBackup> {
        let export = input(self.source.export(zone, part.cut.clone()).await?);
        let mut archive = of_stream(Reader::begin(export).await)?;
        let (header, id) = (archive.header().clone(), Some(part.id.clone()));
        if let Some(same) =
            earlier.filter(|it| it.id == id && it.revision == header.revision_number)
        {
            return Ok(same);
        }
        self.missing.remove(&zone.name);
        let (mut chunker, mut chunks, mut wanted) = (Chunker::default(), Vec::new(), Vec::new());
        while let Some(Block::Rows(rows)) = of_stream(archive.next().await)? {
            for row in rows {
                let copied = blob_named_by(&row)?.filter(|_| zone.id_in_bucket.is_none());
                if copied.is_some_and(|name| !self.stored.contains(&name)) {
                    // Copy the row, so that the block whose buffer it shares can be freed.
                    let mut own = row.clone();
                    own.key = Bytes::copy_from_slice(&row.key);
                    own.value.bytes = Bytes::copy_from_slice(&row.value.bytes);
                    wanted.push(own);
                }
                if let Some(rows) = chunker.add(row) {
                    chunks.push(self.chunk(rows).await?);
                }
            }
        }
        drop(archive);
        if let Some(rows) = chunker.rest() {
            chunks.push(self.chunk(rows).await?);
        }
        if !wanted.is_empty() {
            self.blobs(zone, &header, wanted).await?;
        }
        self.flush().await?;
        Ok(ZoneBackup {
            zone: zone.clone(),
            revision: header.revision_number,
            id,
            hash: header.hash,
            created_ns: header.created_ns,
            program: header.program,
            site: header.site,
            chunks,
        })
    }

    async fn chunk(&mut self, rows: Vec<Entry>) -> Result<ChunkName> {
        let names_blobs = !named_by(&rows)?.is_empty();
        let bytes = chunks::encode(rows);
        let name = name_of(&bytes);
        self.store(name, bytes).await?;
        Ok(ChunkName {
            name: name.to_string(),
            names_blobs,
        })
    }

    /// Stores the blobs that `rows` refer to. It starts an archive that contains only these rows,
    /// and has the node export the rest of that archive.
    async fn blobs(&mut self, zone: &SourceZone, header: &Header, rows: Vec<Entry>) -> Result<()> {
        let (mut writer, first) = Writer::begin(header)?;
        let mut beginning = vec![Ok(first)];
        for block in rows.chunks(ROWS_PER_BLOCK) {
            beginning.push(writer.rows(block.to_vec()));
        }
        beginning.push(writer.rows_end());
        let (progress, names) = (*writer.progress(), named_by(&rows)?);
        drop(rows);
        let rest = self.source.export_rest(zone, progress, names).await?;
        let whole = input(stream::iter(beginning).chain(rest).boxed());
        let mut archive = of_stream(Reader::begin(whole).await)?;
        let mut missing = 0;
        while let Some(block) = of_stream(archive.next().await)? {
            missing += archive.missing().len();
            if let Block::Blobs(blobs) = block {
                for (name, bytes) in blobs {
                    self.store(name, bytes).await?;
                }
            }
        }
        if missing > 0 {
            self.missing.insert(zone.name.clone(), missing);
        }
        Ok(())
    }

    async fn store(&mut self, name: BlobName, bytes: Bytes) -> Result<()> {
        if self.stored.insert(name) {
            self.pending.push((name, bytes));
        }
        let size: usize = self.pending.iter().map(|(_, bytes)| bytes.len()).sum();
        match size >= PENDING_BYTES_MAX {
            true => self.flush().await,
            false => Ok(()),
        }
    }

    /// Uploads the pending objects. After a failure they remain pending, so no manifest is written
    /// without them.
    async fn flush(&mut self) -> Result<()> {
        match self.put_pending().await {
            // On a slow connection, parallel uploads wait in send buffers for so long that they
            // appear stalled. Retry with one upload at a time.
            Err(error) if error.kind() == Kind::Unavailable && self.at_once > 1 => {
                self.at_once = 1;
                self.put_pending().await?;
            }
            stored => stored?,
        }
        let sizes = self.pending.drain(..).map(|(_, bytes)| bytes.len() as u64);
        self.added_bytes += sizes.sum::<u64>();
        Ok(())
    }

    async fn put_pending(&self) -> Result<()> {
        let (storage, mut puts) = (&*self.repository.storage, Vec::new());
        for (name, bytes) in &self.pending {
            let (key, bytes) = (blob_key(DATA, *name), bytes.clone());
            puts.push(async move { storage.put(&key, bytes).await });
        }
        stream::iter(puts)
            .buffer_unordered(self.at_once)
            .try_collect()
            .await
    }
}

fn gone() -> Error {
    Error::conflict("the zone was destroyed or replaced during the backup; back up again")
}
