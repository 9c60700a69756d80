//! Shows the text that an undo produces, as a diff from the present content of each path.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use nexus_api::{DiffMode, FileDiff, UndoDiff};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use super::UndoKind;
use super::places::{DirectoryPaths, Found};
use super::plan::{NewContents, Plan};
use super::report::Step;
use super::rows::Rows;
use super::visibility::permit_one;
use crate::DiffSide;
use crate::caller::{ContentRead, ReadKind};
use crate::records::InodeRecord;
use crate::session::Session;
use crate::tx::Tx;
use crate::types::FileKind;

/// No further diff is begun after this many files or bytes of text, or after this time in one commit.
const FILES_MAX: usize = 1_000;
const BYTES_MAX: usize = 4 << 20;
const TIME_MAX: Duration = Duration::from_secs(20);

/// What the diffs of an undo have used so far. The parts of a job share it.
#[derive(Default)]
pub(super) struct DiffBudget {
    files: AtomicUsize,
    bytes: AtomicUsize,
}

/// The file at a path, before or after the undo.
pub(super) struct Side {
    ino: u64,
    place: Found,
    record: InodeRecord,
    /// A text that takes the place of the record's content, and is not stored yet.
    merged: Option<Bytes>,
}

/// The two sides of each path whose content changes. They are compared after the transaction has ended.
pub(super) type Pairs = BTreeMap<String, [Option<Side>; 2]>;

/// Pairs files by path, because a save may have given the path to another inode.
#[compile_once]
pub(super) async fn pairs(tx: &Tx<'_>, rows: &Rows, plan: &Plan, steps: &[Step]) -> Result<Pairs> {
    let (mut pairs, mut now) = (Pairs::new(), DirectoryPaths::now(tx.view()));
    let removals = steps.iter().filter(|it| it.kind == UndoKind::Remove);
    let removed = BTreeSet::from_iter(removals.map(|it| &it.at.0));
    for step in steps {
        let (ino, path) = (step.ino, &step.at.0);
        let present = tx.view().inode(ino).await?.map(|it| it.record.clone());
        let revived = || rows.inodes.get(&ino)?.to_revive().cloned();
        let record = present.or_else(revived);
        let Some(record) = record.filter(|it| it.file_kind() == FileKind::File) else {
            continue;
        };
        let side = |place: Found| Side {
            ino,
            place,
            record: record.clone(),
            merged: None,
        };
        let old = match step.kind {
            UndoKind::Attributes | UndoKind::Metadata => continue,
            UndoKind::Remove => {
                pairs.entry(path.clone()).or_default()[0] = Some(side(step.at.clone()));
                continue;
            }
            UndoKind::BringBack => None,
            UndoKind::RenameBack | UndoKind::RestoreContent => now.file(ino).await?.map(side),
        };
        let mut new = side(step.at.clone());
        match plan.inodes.get(&ino).and_then(|it| it.contents.as_ref()) {
            Some(NewContents::Back(contents)) => new.record = contents.as_record(),
            Some(NewContents::Merged(merged)) => new.merged = Some(merged.text.clone()),
            None => {}
        }
        let pair = pairs.entry(path.clone()).or_default();
        pair[1] = Some(new);
        if !removed.contains(path) {
            pair[0] = old;
        }
    }
    pairs.retain(|_, pair| match pair {
        [Some(old), Some(new)] => new.merged.is_some() || old.record.etag != new.record.etag,
        _ => true,
    });
    Ok(pairs)
}

impl DiffBudget {
    /// Compares the sides. The undo may be committed already, so a failure only omits a diff.
    #[compile_once]
    pub(super) async fn diffs(&self, session: &Session, pairs: Pairs) -> Vec<UndoDiff> {
        let (started, mut diffs) = (Instant::now(), Vec::new());
        for (path, sides) in pairs {
            let has_room = self.files.fetch_add(1, Relaxed) < FILES_MAX
                && self.bytes.load(Relaxed) < BYTES_MAX
                && started.elapsed() < TIME_MAX;
            let compared = match has_room {
                true => compare(session, &path, &sides).await,
                false => Err(Error::limit(
                    "there are too many changes to show; choose fewer files with `paths` (--only)",
                )),
            };
            let omitted = compared.as_ref().err().map(|it| it.message().to_owned());
            let diff = compared.ok();
            if let Some(FileDiff { text, readable, .. }) = &diff {
                let more = readable.as_ref().map_or(0, |it| it.text.len());
                self.bytes.fetch_add(text.len() + more, Relaxed);
            }
            diffs.push(UndoDiff {
                path,
                diff,
                omitted,
            });
        }
        diffs
    }
}

#[compile_once]
async fn compare(session: &Session, path: &str, sides: &[Option<Side>; 2]) -> Result<FileDiff> {
    let mut shown = [path; 2].map(|it| DiffSide::new(it, None));
    for (index, side) in sides.iter().enumerate() {
        let Some(side) = side else { continue };
        let (path, chain) = (side.place.0.as_str(), side.place.1.as_slice());
        // The right to change a file does not include the right to read it.
        permit_one(session, Action::Read, side.ino, (path, chain)).await?;
        let read = ContentRead::of_file(ReadKind::Diff, path, chain, &side.record);
        session.caller.admit_read(read.in_past(index == 1)).await?;
        let merged = side.merged.as_ref().map(|text| text.len() as u64);
        shown[index] = DiffSide::new(path, merged.or(Some(side.record.size)));
    }
    let load = |index: usize| {
        let side = sides[index].as_ref();
        async move {
            match side.map(|it| (&it.merged, &it.record)) {
                Some((None, record)) => session.zone.content.bytes(record, 0..record.size).await,
                Some((Some(text), _)) => Ok(text.clone()),
                None => Ok(Bytes::new()),
            }
        }
    };
    let comparer = session.comparer();
    comparer.contents(shown, DiffMode::Unified, load).await
}
