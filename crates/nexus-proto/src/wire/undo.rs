//! Protobuf conversions for undo and restore.

use nexus_api::{OnConflict, Restore, Undo, UndoKind, ask};
use nexus_kernel::{Error, Result};

use super::{Field, Wire, enumerations, messages, requests};
use crate::v1;
use crate::v1::undo_request::What;

enumerations! {
    OnConflict = OnConflict { Abort, Skip, Force } or Abort;
    UndoKind = UndoKind {
        Remove, BringBack, RenameBack, RestoreContent, Attributes, Metadata
    } any Unknown;
}

messages! {
    UndoLines = UndoLines { first, count, }
    UndoMerged = UndoMerged { path, odds, }
    UndoDiff = UndoDiff { path, diff, omitted, }
    UndoEffect = UndoEffect { path, kind, from, }
    UndoRemainder = UndoRemainder { path, cause, message, }
    UndoConflict = UndoConflict { path, revision, actor, can_force, collected, message, }
    MountUndo = MountUndo { path, revisions, operations, job, }
    UndoReport = UndoResponse {
        revisions, operations, effects, conflicts, merged, kept, mounts, replication, remaining,
        backups, actors, zone_path, job, diffs,
    }
    UndoJob = UndoJob { job, report, error_kind, }
}

requests! {
    GetUndoJob = GetUndoJobRequest { id, path, wait_ms, }
}

impl Wire for Restore {
    type Message = v1::RestoreRequest;

    fn into_message(self) -> Self::Message {
        let (path, only_deleted_path) = match self.only_deleted {
            true => (String::new(), Some(self.path)),
            false => (self.path, None),
        };
        v1::RestoreRequest {
            path,
            only_deleted_path,
            at: self.at.give(),
            cross_mounts: self.cross_mounts,
            dry_run: self.dry_run,
            paths: self.paths,
            durability: self.durability.give(),
            restore_times: self.restore_times,
            allow_job: self.allow_job,
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        let only_deleted = message.only_deleted_path.is_some();
        if only_deleted && !message.path.is_empty() {
            return Err(Error::invalid(
                "a restore has one path; set either `path` or `only_deleted_path`",
            ));
        }
        Ok(ask!(Self {
            only_deleted,
            path: message.only_deleted_path.unwrap_or(message.path),
            at: Field::take(message.at)?,
            cross_mounts: message.cross_mounts,
            dry_run: message.dry_run,
            paths: message.paths,
            durability: Field::take(message.durability)?,
            restore_times: message.restore_times,
            allow_job: message.allow_job,
        }))
    }
}

impl Wire for Undo {
    type Message = v1::UndoRequest;

    fn into_message(self) -> Self::Message {
        let operation = self.operation.map(What::Operation);
        let range = self.from.zip(self.to);
        let range = range.map(|(from, to)| What::Range(v1::RevisionRange { from, to }));
        let (since, until) = (self.since.give(), self.until.give());
        let actor = self.actor.map(|actor| v1::ActorRange {
            actor,
            since,
            until,
        });
        let work = match (self.session, actor) {
            (Some(session), None) => Some(What::Session(session)),
            (Some(session), actor) => Some(What::SessionPart(v1::SessionPart { session, actor })),
            (None, actor) => actor.map(What::Actor),
        };
        v1::UndoRequest {
            what: operation.or(self.save.map(What::Save)).or(range).or(work),
            diff: self.diff,
            sub_agents: self.sub_agents,
            restore_times: self.restore_times,
            allow_job: self.allow_job,
            dry_run: self.dry_run,
            on_conflict: self.on_conflict.give(),
            path_prefix: self.path_prefix,
            durability: self.durability.give(),
            discard: self.discard,
            paths: self.paths,
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        let mut undo = ask!(Self {
            dry_run: message.dry_run,
            on_conflict: Field::take(message.on_conflict)?,
            path_prefix: message.path_prefix,
            durability: Field::take(message.durability)?,
            discard: message.discard,
            diff: message.diff,
            sub_agents: message.sub_agents,
            restore_times: message.restore_times,
            allow_job: message.allow_job,
            paths: message.paths,
        });
        match message.what {
            None => {}
            Some(What::Operation(revision)) => undo.operation = Some(revision),
            Some(What::Range(range)) => {
                (undo.from, undo.to) = (Some(range.from), Some(range.to));
            }
            Some(What::Session(session)) => undo.session = Some(session),
            Some(What::Save(revision)) => undo.save = Some(revision),
            Some(What::Actor(range)) => select_actor(&mut undo, range)?,
            Some(What::SessionPart(part)) => {
                undo.session = Some(part.session);
                select_actor(&mut undo, part.actor.unwrap_or_default())?;
            }
        }
        Ok(undo)
    }
}

fn select_actor(undo: &mut Undo, range: v1::ActorRange) -> Result<()> {
    undo.actor = Some(range.actor);
    undo.since = Field::take(range.since)?;
    undo.until = Field::take(range.until)?;
    Ok(())
}
