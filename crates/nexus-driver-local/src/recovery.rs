//! Opening of a store, including recovery after a crash.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use crate::backlog::Backlog;
use crate::config::LocalConfig;
use crate::core::Core;
use crate::disk::{Access, Disk};
use crate::error::{Failure, Result};
use crate::layout::{self, JournalFile};
use crate::overlay::{Entry, NamedByJournal, Overlay};
use crate::record::{Logged, Op, Scan, scan};
use crate::reserve::DiskReserve;
use crate::segments::{Sealed, Segment, Segments, unless_missing};
use crate::wal::WalWriter;

/// Reads the existing write-ahead log and starts a new segment. The existing segments are
/// checkpointed in the background.
///
/// Blobs may not use the last `reserve` bytes of the disk.
pub(crate) fn open(
    config: LocalConfig,
    disk: Arc<dyn Disk>,
    reserve: u64,
) -> Result<(Arc<Core>, WalWriter)> {
    create_layout(&*disk)?;
    let (logs, spares) = journal_files(&*disk)?;
    let newest = logs.iter().chain(&spares).max().copied().unwrap_or(0);
    let mut replayed = replay(&disk, &logs)?;
    check_chain(&replayed)?;
    let room = DiskReserve::new(Arc::clone(&disk), reserve);
    let bytes = config.segment_bytes;
    remove_spares(&*disk, &spares)?;
    let mut segments = Segments::new(Arc::clone(&disk), room.clone(), bytes, newest + 1);
    secure_last(&mut segments, &mut replayed)?;
    let overlay = build_overlay(&*disk, &replayed)?;
    remove_unnamed(&*disk, &replayed)?;

    let last = replayed.last_key_value();
    let previous = last.map_or((0, 0), |(number, (_, scan))| (*number, scan.end));
    let (active, end) = segments.make(previous)?;
    let sealed = replayed.into_values().map(|(segment, scan)| Sealed {
        segment,
        end: scan.end,
        damaged: scan.damaged,
    });
    let backlog = Backlog::new(sealed, &config, &disk.ledger());
    // Ids from before this start must not be reused, because a log record may still refer to them.
    let first_id = active.number << 32;
    let core = Core::new(config, disk, overlay, segments, backlog, room, first_id)?;
    let core = Arc::new(core);
    let journal = WalWriter::new(Arc::clone(&core), active, end);
    Ok((core, journal))
}

fn create_layout(disk: &dyn Disk) -> Result<()> {
    for dir in [layout::BLOBS, layout::STAGED, layout::JOURNAL] {
        disk.create_dir(dir)?;
    }
    Ok(disk.sync_dir("")?)
}

/// Removes the spare segments of an earlier process. That process may have had a write error on
/// them, after which ext4 does not store later writes to the same pages, although flushes report
/// success.
fn remove_spares(disk: &dyn Disk, spares: &[u64]) -> Result<()> {
    let mut removed = spares
        .iter()
        .map(|spare| disk.remove(&layout::spare(*spare)));
    Ok(removed.try_for_each(unless_missing)?)
}

/// Returns the numbers of the segments to replay, in ascending order, and of the spare segments.
fn journal_files(disk: &dyn Disk) -> Result<(Vec<u64>, Vec<u64>)> {
    let (mut logs, mut spares) = (Vec::new(), Vec::new());
    for item in disk.list(layout::JOURNAL)? {
        match layout::journal_file(&item.name) {
            Some(JournalFile::Log(number)) => logs.push(number),
            Some(JournalFile::Spare(number)) => spares.push(number),
            None => {}
        }
    }
    logs.sort_unstable();
    Ok((logs, spares))
}

type Replayed = BTreeMap<u64, (Arc<Segment>, Scan)>;

fn replay(disk: &Arc<dyn Disk>, numbers: &[u64]) -> Result<Replayed> {
    let mut replayed = Replayed::new();
    for &number in numbers {
        let file = disk.open(&layout::log(number), Access::ReadWrite)?;
        let scan = scan(&*file, number)?;
        if scan.damaged > 0 {
            let blobs = scan.damaged;
            tracing::error!(
                number,
                blobs,
                "the write-ahead log is damaged; run `nexus verify` to list the affected \
                 files"
            );
        }
        replayed.insert(number, (Arc::new(Segment { number, file }), scan));
    }
    Ok(replayed)
}

/// Makes the last segment durable by copying it to a new file. Its records may be only in the page
/// cache, because the process ended before flushing them or because write-back failed, in which
/// case another flush would falsely report success. Each earlier segment was flushed before its
/// successor was created.
fn secure_last(segments: &mut Segments, replayed: &mut Replayed) -> Result<()> {
    let Some(mut last) = replayed.last_entry() else {
        return Ok(());
    };
    let (segment, scan) = last.get_mut();
    if scan.changes.is_empty() {
        segments.discard(segment.number)?;
        last.remove();
    } else {
        *segment = Arc::new(segments.write_again(segment, scan.end)?);
    }
    Ok(())
}

/// Checks each segment's length against the length that its successor recorded, so that damage is
/// not mistaken for a torn write at the end of the log.
fn check_chain(replayed: &Replayed) -> Result<()> {
    for (number, (_, scan)) in replayed {
        let Some((before, end)) = scan.previous else {
            continue;
        };
        if let Some((_, earlier)) = replayed.get(&before)
            && earlier.end != end
        {
            let found = earlier.end;
            return Err(Failure::corrupt(format!(
                "segment {before} of the write-ahead log ends at byte {found}, but \
                 segment {number} records its length as {end}"
            )));
        }
    }
    Ok(())
}

fn build_overlay(disk: &dyn Disk, replayed: &Replayed) -> Result<Overlay> {
    let mut overlay = Overlay::default();
    for (segment, scan) in replayed.values() {
        for logged in &scan.changes {
            match entry(disk, segment, logged)? {
                Some(entry) => drop(overlay.set(logged.key.clone(), entry)),
                None => overlay.remove(&logged.key),
            }
        }
    }
    Ok(overlay)
}

/// Returns the overlay entry for a logged change, or `None` if the change is already in the blob's
/// own file.
fn entry(disk: &dyn Disk, segment: &Arc<Segment>, logged: &Logged) -> Result<Option<Entry>> {
    let modified = logged.modified;
    Ok(Some(match logged.op {
        Op::Put { at, size } => Entry::Journaled {
            segment: Arc::clone(segment),
            at,
            size,
            modified,
        },
        Op::Delete => Entry::Deleted {
            segment: segment.number,
        },
        Op::Place { id, size } => match disk.facts(&layout::staged(id)) {
            Err(cause) if cause.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(cause) => return Err(cause.into()),
            Ok(_) => Entry::Staged {
                id,
                size,
                modified,
                named: NamedByJournal::In(segment.number),
            },
        },
    }))
}

/// Removes the staged files that no record refers to. They belong to puts that never finished.
fn remove_unnamed(disk: &dyn Disk, replayed: &Replayed) -> Result<()> {
    let changes = replayed.values().flat_map(|(_, scan)| &scan.changes);
    let named = changes.filter_map(|logged| match logged.op {
        Op::Place { id, .. } => Some(id),
        _ => None,
    });
    let named: HashSet<u64> = named.collect();
    for item in disk.list(layout::STAGED)? {
        let kept = layout::staged_id(&item.name).is_some_and(|id| named.contains(&id));
        if !kept && !item.is_dir {
            let path = format!("{}/{}", layout::STAGED, item.name);
            unless_missing(disk.remove(&path))?;
        }
    }
    Ok(())
}
