//! Describes the save that wrote some lines, and why history ends there.

use nexus_api::{BlameCut, LineOrigin};
use nexus_kernel::{Result, Timestamp};

use crate::history::authorship::author;
use crate::history::identity::{Identity, Step};
use crate::history::log::{MERGE, RESTORE, UNDO};
use crate::history::versions::Found;

/// Why lines could not be followed further.
#[derive(Clone, Copy)]
pub(super) enum Cut {
    Collected,
    Hidden,
    Limit,
    NotText,
    Update,
    Zone,
}

impl From<Cut> for BlameCut {
    fn from(cut: Cut) -> Self {
        let (cause, message) = match cut {
            Cut::Collected => (
                "collected",
                "retention has removed history, so these lines may be older and their session unknown",
            ),
            Cut::Hidden => (
                "hidden",
                "history continues where you may not read, so these lines may be older",
            ),
            Cut::Limit => (
                "limit",
                "the limit on saves or on time was reached, so these lines may be older; blame the \
                 file at this revision to continue",
            ),
            Cut::NotText => (
                "not_text",
                "the previous content is not text or is too large, so these lines may be older",
            ),
            Cut::Update => (
                "update",
                "an update of the fork brought these lines, so they are older; blame the file in the \
                 fork's origin",
            ),
            Cut::Zone => (
                "zone",
                "the file was moved here from another zone, so these lines may be older",
            ),
        };
        Self {
            cause: cause.to_owned(),
            message: message.to_owned(),
        }
    }
}

/// Describes a save. Its commit is used only if the caller may read the file where it lay then.
pub(super) async fn describe(identity: &mut Identity<'_>, save: &Found) -> Result<LineOrigin> {
    let (record, revision) = (&save.state.record, save.state.since);
    let path = identity.readable_path(save.ino, record, revision).await?;
    let is_hidden = path.is_none() && !identity.sees_all().await?;
    let step = identity.step(revision).await?.filter(|_| !is_hidden);
    let (actor, commit) = (author(record), step.as_deref().map(Step::commit));
    let own = commit.filter(|it| it.actor == actor);
    let operation = commit.and_then(|it| it.operation.as_deref());
    Ok(LineOrigin {
        actor: actor.to_owned(),
        on_behalf_of: own.and_then(|it| it.on_behalf_of.clone()),
        session: own.and_then(|it| it.session.clone()),
        operation: operation
            .filter(|it| [UNDO, RESTORE, MERGE].contains(it))
            .map(str::to_owned),
        revision,
        time: Timestamp(record.changed),
        path,
        merge: None,
        cut: is_hidden.then(|| Cut::Hidden.into()),
    })
}
