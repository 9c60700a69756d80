//! A model of the states that the store may have after power loss.

use super::KEYS;

/// The state of a key: either absent, or a blob generated from a seed and a length.
pub(super) type State = Option<(u8, usize)>;

/// The states that each key may have after power loss, oldest first.
#[derive(Clone, Debug)]
pub(super) struct Model {
    keys: Vec<AllowedStates>,
}

#[derive(Clone, Debug)]
struct AllowedStates {
    /// The last state that was confirmed as durable, and all later states.
    states: Vec<State>,
    /// Changes with an unknown outcome, which may become visible at any time.
    maybe: Vec<State>,
}

impl Default for Model {
    fn default() -> Self {
        let nothing = AllowedStates {
            states: vec![None],
            maybe: Vec::new(),
        };
        Self {
            keys: vec![nothing; KEYS.len()],
        }
    }
}

impl Model {
    pub(super) fn now(&self, at: usize) -> State {
        *self.keys[at]
            .states
            .last()
            .expect("there is always a state")
    }

    /// Returns whether a running store may report `exists` for the key.
    pub(super) fn may_exist(&self, at: usize, exists: bool) -> bool {
        let maybe = self.keys[at].maybe.iter();
        self.now(at).is_some() == exists || maybe.copied().any(|state| state.is_some() == exists)
    }

    pub(super) fn change(&mut self, at: usize, state: State) {
        self.keys[at].states.push(state);
    }

    /// The newest state will survive.
    pub(super) fn promise(&mut self, at: usize) {
        let now = self.now(at);
        self.keys[at].states = vec![now];
    }

    pub(super) fn maybe(&mut self, at: usize, state: State) {
        self.keys[at].maybe.push(state);
    }

    /// Whether a running store may show this.
    pub(super) fn shows(&self, at: usize, state: State) -> bool {
        same(self.now(at), state) || self.keys[at].has_maybe(state)
    }

    /// Whether a store may show this after power loss.
    pub(super) fn allows(&self, at: usize, state: State) -> bool {
        let owed = &self.keys[at];
        owed.states.iter().any(|allowed| same(*allowed, state)) || owed.has_maybe(state)
    }

    /// After a restart: what was found is what there is, and durable, if the power was off.
    pub(super) fn settle(&mut self, found: &[State], all_durable: bool) {
        for (owed, state) in self.keys.iter_mut().zip(found) {
            if all_durable {
                owed.states.clear();
            }
            owed.states.push(*state);
            owed.maybe.clear();
        }
    }

    pub(super) fn describe(&self, at: usize) -> String {
        format!("{:?}", self.keys[at])
    }
}

impl AllowedStates {
    fn has_maybe(&self, state: State) -> bool {
        self.maybe.iter().any(|maybe| same(*maybe, state))
    }
}

/// Empty blobs look alike.
fn same(a: State, b: State) -> bool {
    a == b || matches!((a, b), (Some((_, 0)), Some((_, 0))))
}
