//! Decides which attributes an undo restores. Saving a file changes its owner and its times as a side
//! effect, so a later change of an attribute simply stands. Only the mode can be a conflict.

use nexus_kernel::Revision;

use super::classify::Classifier;
use super::rows::InodeRows;
use super::timeline::{Known, Timeline};
use super::values::Attributes;

type History = Timeline<Known<Attributes>>;

impl<F: Fn(Revision) -> bool> Classifier<'_, F> {
    /// Returns the history of the attributes, as if those that others have set had always been so.
    pub(super) fn attributes(&self, rows: &InodeRows) -> History {
        let mut history = rows.timeline.side(Attributes::of);
        let foreign = self.changes_of_others(&history);
        if foreign.is_empty() {
            return history;
        }
        let modes = history.side(|it| Some(it.mode)).writes;
        if !modes
            .iter()
            .any(|(by, mode)| (self.ours)(*by) && mode.is_some())
        {
            backdate(&mut history, &foreign, |it| &mut it.mode);
        }
        backdate(&mut history, &foreign, |it| &mut it.uid);
        backdate(&mut history, &foreign, |it| &mut it.gid);
        backdate(&mut history, &foreign, |it| &mut it.owner);
        backdate(&mut history, &foreign, |it| &mut it.accessed);
        history.forget_repeated();
        history
    }

    /// Returns the earlier modification time of a file, if we were the last to set it.
    pub(super) fn modified(&self, rows: &InodeRows) -> Option<i64> {
        let status = self.standing(&rows.timeline.side(|it| Some(it.modified)));
        status
            .known_before()
            .filter(|_| status.conflicts().is_empty() && rows.is_there())?
    }
}

/// Gives a field the value of its last change by one of these writes, in all earlier states.
fn backdate<T: Clone + PartialEq>(
    history: &mut History,
    writes: &[Revision],
    field: fn(&mut Attributes) -> &mut T,
) {
    let states = history.writes.iter_mut().map(|(by, state)| (*by, state));
    let states = states.rev().chain([(Revision::ZERO, &mut history.before)]);
    let (mut next, mut set) = (None::<T>, None::<T>);
    for (by, state) in states {
        let Some(Known::Is(state)) = state else {
            next = None;
            continue;
        };
        let value = field(state);
        set = set.or(next.filter(|next| next != value));
        next = writes.contains(&by).then(|| value.clone());
        if let Some(set) = &set {
            value.clone_from(set);
        }
    }
}
