//! Undoes and redoes the deletion of S3 versions. Their [rows](crate::history::hidden_versions) have no history,
//! but the log names each version, and changes to different versions do not conflict.

use std::collections::{BTreeMap, BTreeSet};

use nexus_kernel::Result;

use super::UndoKind;
use super::marks::Marks;
use super::places::DirectoryPaths;
use super::plan::Plan;
use super::report::Step;
use super::selection::{Act, Part};
use crate::history::hidden_versions::{HiddenVersions, is_note, note};
use crate::history::identity::Name;
use crate::history::log::Change;
use crate::path;
use crate::tx::Tx;

/// Shows or hides the versions in `tx`, and returns a step for each name that this changes.
pub(super) async fn stage(
    tx: &mut Tx<'_>,
    part: &Part<'_>,
    marks: &Marks,
    plan: &Plan,
) -> Result<Vec<Step>> {
    let notes = part.touches.iter().filter(|it| it.act == Act::Note);
    let selected: BTreeSet<Name> = notes.map(|it| (it.parent, it.name().to_owned())).collect();
    let mut names = BTreeMap::<Name, (u64, BTreeMap<u64, bool>)>::new();
    for (record, stands) in &marks.deletions {
        if let (Some(change), Some(id)) = (record.changes.first(), record.about.first())
            && let Some(name) = noted_name(change).filter(|it| selected.contains(it))
        {
            let (_, versions) = names.entry(name).or_insert((change.ino.0, BTreeMap::new()));
            *versions.entry(id.0).or_default() |= *stands;
        }
    }
    let (mut paths, mut steps) = (DirectoryPaths::after(tx.view(), plan), Vec::new());
    for (name, (ino, mut versions)) in names {
        tx.caller.check_may_continue()?;
        let mut hidden = HiddenVersions::of(tx.view(), name.0, &name.1).await?;
        versions.retain(|id, hides| hidden.start_of(*id).is_some() != *hides);
        let Some(at) = paths
            .name(&name, ino)
            .await?
            .filter(|_| !versions.is_empty())
        else {
            continue;
        };
        for (id, hides) in versions {
            match hides {
                true => _ = hidden.hide(id, id),
                false => hidden.show(id),
            }
        }
        hidden.save(tx);
        note(tx, &at.0, ino, name.0);
        steps.push(Step {
            ino,
            kind: UndoKind::Metadata,
            at,
            from: None,
        });
    }
    Ok(steps)
}

fn noted_name(change: &Change) -> Option<Name> {
    let (_, name) = is_note(change).then(|| path::split(&change.path))??;
    Some((change.parent.0, name.to_owned()))
}
