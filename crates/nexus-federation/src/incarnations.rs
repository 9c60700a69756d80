//! The rules that tell a site or peer from its twins: nodes that were restored from its backup or
//! started on a copy of its disk, and so have its credentials.
//!
//! A zone begins an *incarnation* whenever it is opened in another place. Its messages list its latest
//! incarnations, and each recipient accepts one at a time. See `docs/internals/sites.md`.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// The header in which a peer states its incarnation.
pub const INCARNATION_HEADER: &str = "x-nexus-incarnation";
/// The setting in which a zone keeps its place and its [`Incarnation`].
pub(crate) const SETTING: &str = "federation/incarnation";
const ANCESTORS_MAX: usize = 8;
const OTHERS_MAX: usize = 16;

/// What a message says about its sender.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Incarnation {
    pub id: u64,
    /// The earlier incarnations, newest first. A restored zone has none.
    ancestors: Vec<u64>,
    /// Whether it took the zone over in stores that admit only one leader.
    is_failover: bool,
    pub is_heartbeat: bool,
    /// The rival that the recipient has named, after which the sender confirmed that it leads its zone.
    /// A delayed message or a deposed leader cannot state this.
    pub outlived: Option<u64>,
}

impl Incarnation {
    pub(crate) fn after(previous: Option<&Self>, id: u64, is_failover: bool) -> Self {
        let ancestors = previous.into_iter().flat_map(Self::lineage);
        Self {
            id,
            ancestors: ancestors.take(ANCESTORS_MAX).collect(),
            is_failover,
            ..Self::default()
        }
    }

    fn lineage(&self) -> impl Iterator<Item = u64> {
        std::iter::once(self.id).chain(self.ancestors.iter().copied().take(ANCESTORS_MAX))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    Current,
    /// It was followed by its own descendant.
    Succeeded,
    /// It fell silent, and a restored node or an older copy took over.
    Displaced,
    /// It ran beside an older incarnation.
    Refused,
    /// An administrator chose another one.
    Rejected,
}

/// What a recipient knows about the incarnations of one site or peer.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Known {
    pub current: Option<u64>,
    others: Vec<(u64, State)>,
    #[serde(skip)]
    pub presence: Arc<Mutex<Presence>>,
}

pub(crate) struct Presence {
    /// When the current incarnation was last heard, or else when this zone was opened.
    pub heard: Instant,
    /// The newcomer that waits to take over.
    pub waiting: Option<u64>,
    /// The last message of an incarnation in the state `Refused`.
    pub refused: Option<(u64, Instant)>,
}

impl Default for Presence {
    fn default() -> Self {
        Self {
            heard: Instant::now(),
            waiting: None,
            refused: None,
        }
    }
}

pub(crate) enum Verdict {
    Accept,
    /// The sender is older than the current incarnation, and replaces it if it proves to be running.
    AcceptOlder,
    Refuse,
    /// It is not known yet whether the current incarnation is running.
    Wait,
    /// Store this, and judge again.
    Record(Known),
}

impl Known {
    pub(crate) fn state_of(&self, id: u64) -> Option<State> {
        match self.current == Some(id) {
            true => Some(State::Current),
            false => self.others.iter().find(|it| it.0 == id).map(|it| it.1),
        }
    }

    /// `is_silent` says whether the current incarnation has stopped sending heartbeats.
    pub(crate) fn judge(&self, sender: &Incarnation, is_silent: bool) -> Verdict {
        let nearest = sender
            .lineage()
            .find_map(|id| Some((self.state_of(id)?, id == sender.id)));
        let mut next = self.clone();
        match nearest {
            Some((State::Current, true)) => match sender.outlived {
                Some(rival) if self.state_of(rival).is_none() => next.add(rival, State::Refused),
                _ => return Verdict::Accept,
            },
            Some((State::Refused | State::Rejected, true)) => return Verdict::Refuse,
            Some((state @ (State::Refused | State::Rejected), false)) => next.add(sender.id, state),
            Some((State::Succeeded, true) | (State::Displaced, _)) => {
                if sender.outlived != self.current {
                    return Verdict::AcceptOlder;
                }
                next.others
                    .retain(|it| matches!(it.1, State::Refused | State::Rejected));
                next.replace(sender.id, State::Refused);
            }
            Some((State::Current, false)) if is_silent || sender.is_failover => {
                next.replace(sender.id, State::Succeeded);
            }
            _ if is_silent || self.current.is_none() => next.replace(sender.id, State::Displaced),
            _ => return Verdict::Wait,
        }
        Verdict::Record(next)
    }

    /// Accepts an incarnation, and rejects its rivals.
    pub(crate) fn choose(&mut self, id: u64) {
        self.others.retain(|it| it.1 != State::Succeeded);
        for (_, state) in &mut self.others {
            *state = State::Rejected;
        }
        self.replace(id, State::Rejected);
    }

    /// Makes `id` the current incarnation, and gives the previous one a new state.
    fn replace(&mut self, id: u64, state: State) {
        self.others.retain(|it| it.0 != id);
        if let Some(previous) = self.current.replace(id).filter(|it| *it != id) {
            self.add(previous, state);
        }
        self.presence = Arc::default();
    }

    fn add(&mut self, id: u64, state: State) {
        if self.others.len() >= OTHERS_MAX {
            let ended = self.others.iter().position(|it| it.1 == State::Succeeded);
            self.others.remove(ended.unwrap_or(0));
        }
        self.others.push((id, state));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hear(known: &mut Known, sender: &Incarnation, is_silent: bool) -> Verdict {
        loop {
            match known.judge(sender, is_silent) {
                Verdict::Record(next) => *known = next,
                verdict => return verdict,
            }
        }
    }

    #[test]
    fn failovers_do_not_wait_and_late_messages_change_nothing() {
        let (mut known, mut leader) = (Known::default(), Incarnation::default());
        hear(&mut known, &leader, false);
        for id in 1..100 {
            let next = Incarnation::after(Some(&leader), id, true);
            assert!(matches!(hear(&mut known, &next, false), Verdict::Accept));
            assert!(matches!(
                hear(&mut known, &leader, true),
                Verdict::AcceptOlder
            ));
            leader = next;
        }
        assert_eq!(known.others.len(), OTHERS_MAX);
    }

    #[test]
    fn a_restored_node_takes_over_until_the_original_returns() {
        let [original, restored] = [1, 2].map(|id| Incarnation::after(None, id, false));
        let mut known = Known::default();
        hear(&mut known, &original, false);
        assert!(matches!(hear(&mut known, &restored, false), Verdict::Wait));
        assert!(matches!(hear(&mut known, &restored, true), Verdict::Accept));

        let mut returned = Incarnation::after(Some(&original), 3, false);
        returned.outlived = Some(2);
        assert!(matches!(
            hear(&mut known, &returned, false),
            Verdict::Accept
        ));
        let rebooted = Incarnation::after(Some(&restored), 4, false);
        assert!(matches!(hear(&mut known, &rebooted, true), Verdict::Refuse));

        known.choose(4);
        assert!(matches!(
            hear(&mut known, &rebooted, false),
            Verdict::Accept
        ));
        assert!(matches!(hear(&mut known, &returned, true), Verdict::Refuse));
    }
}
