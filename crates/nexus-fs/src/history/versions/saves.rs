//! Lists the saves of a file.

use nexus_api::{ListSaves, Save};
use nexus_kernel::{Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;

use super::page_size;
use super::states::{State, States, version};
use crate::history::identity::{Identity, Role, before};
use crate::session::Session;
use crate::types::At;

/// The number of further states that are read to find where the oldest listed save begins.
const MARGIN_MAX: usize = 10_000;

/// A state of the file.
struct Found {
    ino: u64,
    state: State,
    /// Whether its version number is among the versions of the current inode.
    is_numbered: bool,
}

/// Walks the states of a file backwards, also across the handovers that are not stored.
struct Walk<'a> {
    session: &'a Session,
    identity: Identity<'a>,
    states: States<'a>,
    is_numbered: bool,
}

#[compile_once]
impl Session {
    /// Returns the saves of a file, newest first. The list ends where the file lay in a place that the
    /// caller may not read.
    ///
    /// # Errors
    ///
    /// Fails as [`versions`](Self::versions) does.
    pub async fn list_saves(&self, query: ListSaves) -> Result<Vec<Save>> {
        let limit = page_size(query.limit)?;
        let until = Revision(query.before.unwrap_or(u64::MAX));
        let mut walk = Walk {
            session: self,
            identity: Identity::new(self),
            states: self.states(&query.path).await?,
            is_numbered: true,
        };
        let current = walk.states.newest();
        let (mut found, mut begun, mut unsure) = (Vec::<Found>::new(), 0, 0);
        while begun <= limit
            && unsure <= limit + MARGIN_MAX
            && let Some(one) = walk.next().await?
        {
            if let Some(Found { state: later, .. }) = found.last() {
                let (was, is) = (&one.state.record, &later.record);
                if (was.created, was.version) != (is.created, is.version) {
                    match walk
                        .identity
                        .may_continue((one.state.since, was), (later.since, is))
                        .await?
                    {
                        true => unsure += 1,
                        false => begun += 1,
                    }
                }
            }
            found.extend(Some(one).filter(|it| it.state.since <= until));
        }
        found.reverse();
        let mut saves = Vec::new();
        for save in walk.completed(found).await?.iter().rev() {
            if save.state.since < until && saves.len() < limit {
                let is_newest = saves.is_empty() && query.before.is_none();
                saves.push(walk.describe(save, current, is_newest).await?);
            }
        }
        Ok(saves)
    }
}

impl Walk<'_> {
    async fn next(&mut self) -> Result<Option<Found>> {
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
            if let Some(old) = none_if(Kind::NotFound, then.inode(saved.old).await)?.flatten() {
                self.states = States::new(self.session, saved.old, &old);
                self.is_numbered = false;
            }
        }
        Ok(Some(Found {
            ino,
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
                Some(save) if save.state.record.version != one.state.record.version => *save = one,
                Some(save) => save.state.record.take_content_of(&one.state.record),
            }
        }
        Ok(saves)
    }

    async fn describe(&mut self, save: &Found, current: u64, is_newest: bool) -> Result<Save> {
        let Found { ino, state, .. } = save;
        let path = self
            .identity
            .readable_path(*ino, &state.record, state.since)
            .await?;
        let step = self
            .identity
            .step(state.since)
            .await?
            .filter(|_| path.is_some());
        let version = version(state, current)?;
        Ok(Save {
            version: save.is_numbered.then_some(version.version),
            etag: version.etag.to_string(),
            size: version.size,
            revision: version.revision,
            created: version.created,
            author: version.author,
            current: is_newest || save.is_numbered && version.current,
            path,
            program: step.and_then(|step| step.program().map(str::to_owned)),
        })
    }
}
