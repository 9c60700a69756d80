//! Keeps an undo or a restore from reverting what an update has brought into a fork.
//!
//! What a fork inherits has no history in the fork, and seems to have been written by the last update. Reverting
//! that would become the fork's own change, which its next merge would apply to the origin.

use std::collections::HashMap;

use nexus_kernel::{Error, Result, Revision};

use super::UndoWhat;
use super::collect::Collector;
use super::remainder::Remains;
use super::selection::{Act, Part, Touch};
use crate::forks::part_of;
use crate::keys;
use crate::session::Session;
use crate::view::View;

/// What the updates of a fork have done to an earlier change in it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// The history of its rows is enough to undo it.
    Intact,
    /// It is no longer the fork's own, because the origin has it too or it was discarded.
    Dropped,
    /// It is still in effect, but the state before it cannot be brought back.
    Stuck,
}

async fn fate(now: View<'_>, touch: &Touch) -> Result<Fate> {
    let Some(part) = now.part(touch.ino).await? else {
        return Ok(Fate::Intact);
    };
    if touch.act == Act::Note || now.epoch(&part).await?.since <= touch.revision {
        return Ok(Fate::Intact);
    }
    let (then, parent, name) = (now.as_of(touch.revision), touch.parent, touch.name());
    if touch.act == Act::DeleteTree {
        // The update has deleted the whiteouts below the directory.
        return Ok(match now.get(&keys::dentry(parent, name)).await? {
            Some(_) => Fate::Stuck,
            None => Fate::Dropped,
        });
    }
    let key = keys::inode(touch.ino);
    let spans = keys::spans_between(part.fork(), &key, touch.revision, Revision::MAX);
    if let Some(span) = now.tree.first_row(spans).await? {
        // A file that the fork has both created and deleted only loses its whiteout.
        let last = keys::ended_inode(touch.ino, Revision(keys::last_number(&span.key)));
        if now.get(&last).await?.is_some() || then.shown_inode(touch.ino).await?.is_some() {
            return Ok(Fate::Dropped);
        }
    }
    let was = then.shown_dentry(parent, name).await?.map(|(it, _)| it.ino);
    let is = now.shown_dentry(parent, name).await?.map(|(it, _)| it.ino);
    Ok(match was == is || touch.act == Act::Describe {
        true => Fate::Intact,
        false => Fate::Stuck,
    })
}

/// Explains how to get the files of a directory whose deletion is stuck.
fn how_to_recover(deletion: Revision) -> String {
    let before = deletion.0.saturating_sub(1);
    format!(
        "the deletion of this directory cannot be undone, because the fork or proposal has since been \
         updated with the changes of others; read its files at revision {before} and write them again, \
         with `nexus cp -r --at {before}` to a local folder and back, or with the operations `list` and \
         `read_text` and `at` set to \"{before}\""
    )
}

impl Collector<'_> {
    /// Drops the changes that an update has overtaken, with the earlier changes of the same inodes.
    pub(super) async fn leave_out_updated(&mut self) -> Result<()> {
        self.selection.updates_until = self.session.zone.revision().await?;
        let (now, what) = (View::latest(&self.session.zone), &self.request.what);
        // The merges of a session or an actor are selected too, so dropped work is undone there.
        let follows_merges = matches!(what, UndoWhat::OfSession(_) | UndoWhat::OfActor { .. });
        let (selection, mut overtaken) = (&mut self.selection, HashMap::<u64, Revision>::new());
        for touch in selection.touches.iter().filter(|it| part_of(it.ino) != 0) {
            self.session.caller.check_may_continue()?;
            let found = Box::pin(fate(now, touch)).await?;
            if found == Fate::Intact {
                continue;
            }
            let last = overtaken.entry(touch.ino).or_default();
            *last = touch.revision.max(*last);
            if found == Fate::Dropped && follows_merges {
                continue;
            }
            selection.partial.insert(touch.revision);
            if self.request.scope.root_of(&touch.path).is_some() {
                let mut remainder = Remains::Updated.at(Some(touch.path.to_string()));
                if found == Fate::Stuck && touch.act == Act::DeleteTree {
                    remainder.message = how_to_recover(touch.revision);
                }
                if matches!(what, UndoWhat::Operation(_)) {
                    return Err(Error::conflict(remainder.message).with("path", &*touch.path));
                }
                selection.remaining.insert(remainder);
            }
        }
        let stays = |it: &Touch| overtaken.get(&it.ino).is_none_or(|at| *at < it.revision);
        selection.touches.retain(stays);
        Ok(())
    }
}

/// Returns whether an undo must select again, because an update has since overtaken one of its changes. Call
/// this after its transaction has begun, whose guard on the topology covers later updates.
pub(super) async fn is_overtaken(session: &Session, ours: &Part<'_>) -> Result<bool> {
    if ours.is_restore() {
        return Ok(false);
    }
    let now = View::latest(&session.zone);
    for touch in ours.touches {
        let Some(part) = now.part(touch.ino).await? else {
            continue;
        };
        if now.epoch(&part).await?.since <= ours.selection.updates_until
            || Box::pin(fate(now, touch)).await? == Fate::Intact
        {
            continue;
        }
        if ours.selection.is_final {
            return Err(Error::conflict(
                "the undo has stopped, because a fork was updated meanwhile and would lose its origin's \
                 changes; run the undo again for the rest",
            ));
        }
        return Ok(true);
    }
    Ok(false)
}
