//! Formats the output of the `nexus-node cluster` commands. A `root` parameter is the name of the
//! root zone.

use nexus_kernel::{Error, Result};

use crate::disk::ROOT;
use crate::operator::{Checked, Operator};
use crate::recovery::{REVISIONS_LEFT_OUT, RecoveredZone, Recovery};

fn shown<'a>(zone: &'a str, root: &'a str) -> &'a str {
    if zone == ROOT { root } else { zone }
}

/// Checks every zone on every member, and returns one line for each pair.
///
/// # Errors
///
/// `Corrupt` if the members differ or file contents are lost, `Unavailable` if a member could not
/// be checked.
pub async fn compare(operator: &Operator, root: &str) -> Result<String> {
    let (mut sound, mut unsound, mut is_damaged) = (String::new(), String::new(), false);
    // Check the root zone last. A member that differs there stops, and could not be checked in the
    // other zones.
    for zone in operator.zones().await?.iter().rev() {
        let checked = operator.check(zone).await?;
        let is_sound = is_sound(&checked);
        is_damaged |= !is_sound;
        let is_complete = checked.iter().all(|one| one.failure.is_none());
        *(if is_complete && is_sound {
            &mut sound
        } else {
            &mut unsound
        }) += &findings(shown(zone, root), &checked);
    }
    match unsound.is_empty() {
        true => Ok(sound + "all nodes have the same data\n"),
        false if !is_damaged => Err(Error::unavailable(format!(
            "not all nodes could be checked, and the others agree; check again when all are up to date:\n{}",
            unsound.trim_end()
        ))),
        false => Err(Error::corrupt(format!(
            "the nodes differ, or file contents are lost:\n{}",
            unsound.trim_end()
        ))),
    }
}

/// Returns whether all checked members have the same rows and no lost blobs.
fn is_sound(checked: &[Checked]) -> bool {
    let done = || checked.iter().filter(|one| one.failure.is_none());
    let first = done().next().map(|one| &one.checksum);
    done().all(|one| one.lost == 0 && Some(&one.checksum) == first)
}

fn findings(zone: &str, checked: &[Checked]) -> String {
    let line = |one: &Checked| {
        let Checked {
            address,
            blobs,
            mended,
            lost,
            ..
        } = one;
        let sum: String = one
            .checksum
            .iter()
            .take(6)
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let found = match &one.failure {
            Some(failure) => format!("not checked: {failure}"),
            None => format!("rows {sum}, {blobs} blobs read, {mended} repaired, {lost} lost"),
        };
        let verdict = if one.is_quarantined {
            "; QUARANTINED: remove this node, and join again with an empty data folder"
        } else {
            ""
        };
        format!("{zone}  {address:<21} {found}{verdict}\n")
    };
    checked.iter().map(line).collect()
}

/// Describes what a recovery keeps and loses.
#[must_use]
pub fn plan(recovery: &Recovery, root: &str) -> String {
    let kept = recovery.zones.iter().map(|RecoveredZone { id, committed, last }| {
        format!("{}: this node has the log up to entry {last}, and knows it to be committed up to {committed}\n", shown(id, root))
    });
    let lost = recovery.lost.iter().map(|zone| {
        format!(
            "{zone}: this node has no data for this zone; destroy the zone after the recovery\n"
        )
    });
    let rest = format!(
        "recovery keeps all of these entries; a change that only other nodes have is \
         lost, even if it was acknowledged\n{REVISIONS_LEFT_OUT} revisions are skipped, \
         so that none is used twice\n"
    );
    let removed = recovery
        .removed
        .iter()
        .map(|(id, address)| format!("permanently removed: {id}  {address}\n"));
    kept.chain(lost).chain([rest]).chain(removed).collect()
}
