//! Lists the changes of a plan, and checks that the caller may make each of them.

use nexus_kernel::Result;
use nexus_service_api::Action;

use super::places::{DirectoryPaths, Found};
use super::plan::{Moves, Plan};
use super::visibility::permit_one;
use super::{UndoEffect, UndoKind};
use crate::history::identity::Name;
use crate::session::Session;
use crate::tx::Tx;
use crate::types::{At, Ino};

/// One change to a name or inode, with its path.
pub(super) struct Step {
    pub ino: u64,
    pub kind: UndoKind,
    pub at: Found,
    /// For a reverted rename, the current name and path.
    pub from: Option<(Name, Found)>,
}

impl Step {
    /// Returns the parent directory of the name.
    pub(super) fn parent(&self) -> u64 {
        let (_, chain) = &self.at;
        let above = chain.len().checked_sub(2);
        above.map_or(Ino::ROOT.0, |above| chain[above])
    }
}

/// Returns the steps of a plan that affect paths in the tree before or after the undo.
pub(super) async fn steps(tx: &Tx<'_>, plan: &Plan) -> Result<Vec<Step>> {
    let mut paths = Paths {
        now: DirectoryPaths::now(tx.view()),
        after: DirectoryPaths::after(tx.view(), plan),
    };
    let mut steps = Vec::new();
    for (ino, moves) in &plan.moves {
        paths.of_moves(*ino, moves, &mut steps).await?;
    }
    for (ino, changed) in &plan.inodes {
        let moves = plan.moves.get(ino);
        let links = tx
            .stored_inode(*ino)
            .map_or(0, |(record, _)| record.links as usize);
        let goes = |moves: &Moves| moves.is_removal() && moves.lost.len() >= links;
        let comes = links == 0 && moves.is_some();
        if comes || moves.is_some_and(goes) {
            continue;
        }
        let Some(at) = paths.after.file(*ino).await? else {
            continue;
        };
        let kinds = [
            (UndoKind::RestoreContent, changed.contents.is_some()),
            (
                UndoKind::Attributes,
                changed.attributes.is_some() || changed.modified.is_some(),
            ),
            (UndoKind::Metadata, !changed.metadata.is_empty()),
        ];
        for (kind, _) in kinds.into_iter().filter(|(_, changes)| *changes) {
            steps.push(step(*ino, kind, at.clone()));
        }
    }
    Ok(steps)
}

struct Paths<'p> {
    now: DirectoryPaths<'p>,
    after: DirectoryPaths<'p>,
}

impl Paths<'_> {
    async fn of_moves(&mut self, ino: u64, moves: &Moves, steps: &mut Vec<Step>) -> Result<()> {
        let renamed = moves.lost.len().min(moves.gained.len());
        let (from, lost) = moves.lost.split_at(renamed);
        let (to, gained) = moves.gained.split_at(renamed);
        for (from, to) in from.iter().zip(to) {
            let was = self.now.name(from, ino).await?;
            let Some(at) = self.after.name(to, ino).await? else {
                continue;
            };
            let kind = match was {
                Some(_) => UndoKind::RenameBack,
                None => UndoKind::BringBack,
            };
            steps.push(Step {
                ino,
                kind,
                at,
                from: was.map(|was| (from.clone(), was)),
            });
        }
        for name in lost {
            if let Some(at) = self.now.name(name, ino).await? {
                steps.push(step(ino, UndoKind::Remove, at));
            }
        }
        for name in gained {
            if let Some(at) = self.after.name(name, ino).await? {
                steps.push(step(ino, UndoKind::BringBack, at));
            }
        }
        Ok(())
    }
}

fn step(ino: u64, kind: UndoKind, at: Found) -> Step {
    Step {
        ino,
        kind,
        at,
        from: None,
    }
}

pub(super) fn effects(steps: &[Step]) -> Vec<UndoEffect> {
    let effects = steps.iter().map(|step| UndoEffect {
        path: step.at.0.clone(),
        kind: step.kind,
        from: step.from.as_ref().map(|(_, (path, _))| path.clone()),
    });
    let mut effects: Vec<UndoEffect> = effects.collect();
    effects.sort_unstable();
    effects.dedup();
    effects
}

/// Checks the roles of the entry itself and, if a directory is removed or moved, the roles of the
/// directories inside it.
async fn permit_tree(session: &Session, step: &Step) -> Result<()> {
    let (path, chain) = &step.at;
    permit_one(session, Action::Write, step.ino, (path, chain)).await?;
    let now = session.zone.view(At::Latest).await?.inode(step.ino).await?;
    let moves = matches!(step.kind, UndoKind::Remove | UndoKind::RenameBack);
    if moves && now.is_some_and(|inode| inode.record.is_dir()) {
        session
            .caller
            .permit_below(Action::Delete, path, chain)
            .await?;
    }
    Ok(())
}

/// Checks, for each step, the permissions that making the same change directly would need.
pub(super) async fn permit(session: &Session, tx: &Tx<'_>, steps: &[Step]) -> Result<()> {
    for step in steps {
        let (path, chain) = &step.at;
        let above = &chain[..chain.len() - 1];
        let inodes = match step.kind {
            UndoKind::BringBack | UndoKind::RenameBack => above,
            _ => chain,
        };
        let action = match step.kind {
            UndoKind::Remove => Action::Delete,
            UndoKind::BringBack | UndoKind::RenameBack => Action::Create,
            _ => Action::Write,
        };
        permit_one(session, action, step.ino, (path, inodes)).await?;
        if let Some((_, (path, chain))) = &step.from {
            permit_one(session, Action::Delete, step.ino, (path, chain)).await?;
            tx.permit_moving_quota(step.ino, path).await?;
        } else if step.kind == UndoKind::Remove {
            tx.permit_moving_quota(step.ino, path).await?;
        }
        if session.caller.follows_inodes() {
            permit_tree(session, step).await?;
        }
    }
    Ok(())
}
