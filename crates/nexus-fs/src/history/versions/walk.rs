//! Walks the saves of a file backwards, also across the handovers that are not stored.

use nexus_kernel::{Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;

use super::states::{State, States};
use crate::cache::CachedInode;
use crate::history::identity::{Identity, Role, before};
use crate::session::Session;
use crate::types::At;

/// The number of states that are held in order to find where a save begins.
const GROUP_MAX: usize = 10_000;

/// A state of the file. For a save, it is the state that completed the content.
pub(crate) struct Found {
    pub ino: u64,
    pub state: State,
    /// The revision of the save's first state.
    pub begun: Revision,
    /// Whether its version number is among the versions of the current inode.
    pub is_numbered: bool,
}

pub(crate) struct Walk<'a> {
    session: &'a Session,
    pub identity: Identity<'a>,
    states: States<'a>,
    /// Later states are skipped.
    pub until: Revision,
    is_numbered: bool,
    has_lost_predecessor: bool,
    /// The newest state of the next group.
    ahead: Option<Found>,
    /// The saves of the current group, oldest first.
    ready: Vec<Found>,
}

impl<'a> Walk<'a> {
    /// Starts at a state that the caller may read.
    pub(crate) fn new(session: &'a Session, ino: u64, newest: &CachedInode) -> Self {
        Self {
            session,
            identity: Identity::new(session),
            states: States::new(session, ino, newest),
            until: Revision::MAX,
            is_numbered: true,
            has_lost_predecessor: false,
            ahead: None,
            ready: Vec::new(),
        }
    }

    /// Returns the next older save.
    #[compile_once]
    pub(crate) async fn next_save(&mut self) -> Result<Option<Found>> {
        if self.ready.is_empty() {
            let group = self.next_group().await?;
            self.ready = self.completed(group).await?;
        }
        Ok(self.ready.pop())
    }

    /// Returns whether the walk has ended where the caller may not read.
    pub(crate) fn ends_hidden(&self) -> bool {
        self.states.is_hidden()
    }

    /// Returns whether retention may have removed the save before `save`. `older` is the save that the
    /// walk has returned after it.
    #[compile_once]
    pub(crate) async fn follows_gap(&self, save: &Found, older: Option<&Found>) -> Result<bool> {
        let view = self.session.view(At::Latest).await?;
        let then = view.as_of(before(save.begun));
        let replaced = save.state.record.follows.map(|it| it.ino);
        for ino in [Some(save.ino), replaced].into_iter().flatten() {
            if none_if(Kind::NotFound, then.inode(ino).await)?.is_none() {
                return Ok(true);
            }
        }
        Ok(older.is_none() && self.has_lost_predecessor)
    }

    /// Returns the next states, oldest first, back to one that certainly begins a save.
    async fn next_group(&mut self) -> Result<Vec<Found>> {
        let mut group = Vec::from_iter(self.ahead.take());
        while let Some(mut one) = self.next_state().await? {
            if one.state.since > self.until {
                continue;
            }
            let is_full = group.len() >= GROUP_MAX;
            if let Some(Found { state: later, .. }) = group.last() {
                let (was, is) = (&one.state.record, &later.record);
                if (was.created, was.version) != (is.created, is.version) {
                    let pair = ((one.state.since, was), (later.since, is));
                    if is_full || !self.identity.may_continue(pair.0, pair.1).await? {
                        self.ahead = Some(one);
                        break;
                    }
                } else if is_full {
                    one.state.record.take_content_of(&later.record);
                    group.pop();
                }
            }
            group.push(one);
        }
        group.reverse();
        Ok(group)
    }

    async fn next_state(&mut self) -> Result<Option<Found>> {
        let Some((ino, state)) = self.states.next_state().await? else {
            return Ok(None);
        };
        let (record, is_numbered) = (&state.record, self.is_numbered);
        let has_arrived = self.states.peek().is_none_or(|(older_ino, older)| {
            older_ino == ino && (older.parent, &older.name) != (record.parent, &record.name)
        });
        let name = (record.parent, record.name.clone());
        if has_arrived && let Some(saved) = self.identity.predecessor(&name, state.since).await? {
            let then = self
                .session
                .view(At::Latest)
                .await?
                .as_of(before(saved.freed));
            match none_if(Kind::NotFound, then.inode(saved.old).await)?.flatten() {
                Some(old) => {
                    self.states = States::new(self.session, saved.old, &old);
                    self.is_numbered = false;
                }
                None => self.has_lost_predecessor = true,
            }
        }
        Ok(Some(Found {
            ino,
            begun: state.since,
            state,
            is_numbered,
        }))
    }

    /// Returns the state that completed the content of each save. Both lists are ordered oldest first.
    async fn completed(&mut self, found: Vec<Found>) -> Result<Vec<Found>> {
        let states = Vec::from_iter(found.iter().map(|it| (it.state.since, &it.state.record)));
        let roles = self.identity.roles(&states).await?;
        let mut saves = Vec::<Found>::new();
        for (one, role) in found.into_iter().zip(roles) {
            match saves.last_mut().filter(|_| role != Role::Write) {
                None => saves.push(one),
                Some(save) if save.state.record.version != one.state.record.version => {
                    let begun = save.begun;
                    *save = Found { begun, ..one };
                }
                Some(save) => save.state.record.take_content_of(&one.state.record),
            }
        }
        Ok(saves)
    }
}
