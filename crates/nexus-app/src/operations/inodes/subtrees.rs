//! Handlers for subtree leases, and for the changes that a remote mount defers under them.

use nexus_dispatch::requests::Raw;
use nexus_fs::{DeferredAction, Ino, NewInode};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_proto::v1::deferred_change::Action;
use nexus_proto::v1::*;

use super::{Table, messages};

pub(super) fn serve(table: &mut Table) {
    table.serve_message(|call, Raw(request): Raw<LeaseSubtreeRequest>| async move {
        let top = Ino(request.ino);
        let (now, directory) = match request.existing {
            true => call.files.lease_existing_subtree(top).await?.unzip(),
            false => (call.files.lease_subtree(top).await?, None),
        };
        Ok(Raw(SubtreeLease {
            now_ns: now.map(|now| now.0),
            directory: directory.map(messages::leased),
        }))
    });
    table.serve_message(|call, _: Raw<AwaitSubtreeRecallRequest>| async move {
        crate::audit::note_wait(true);
        let recall = async { Ok(call.files.await_subtree_recall().await) };
        let recalled = call.zone()?.until_closing(recall).await?;
        Ok(Raw(SubtreeRecall { recalled }))
    });
    table.serve_message(|call, _: Raw<ReleaseSubtreesRequest>| async move {
        call.files.release_subtrees();
        Ok(Raw(ReleaseSubtreesResponse {}))
    });
    table.serve_message(|call, Raw(request): Raw<ReserveInodesRequest>| async move {
        let range = call.files.reserve_inodes(Ino(request.directory)).await?;
        let (first, end) = (range.start, range.end);
        Ok(Raw(ReservedInodes { first, end }))
    });
    table.serve_message(|call, Raw(request): Raw<ApplyDeferredRequest>| async move {
        let version = |it: &DeferredChange| Some((it.sequence, it.removed_version?));
        let versions = request.changes.iter().filter_map(version).collect();
        let changes = request.changes.into_iter().map(change);
        let changes = changes.collect::<Result<_>>()?;
        let (reservation, after) = (request.reservation, request.after);
        let files = call.files;
        let applied = files.apply_deferred_expecting(reservation, after, changes, versions);
        let revision = Some(applied.await?.0);
        Ok(Raw(ApplyDeferredResponse { revision }))
    });
}

fn change(change: DeferredChange) -> Result<nexus_fs::DeferredChange> {
    let action = change.action.filter(|_| change.sequence > 0);
    let action = action.ok_or_else(|| {
        Error::invalid("a deferred change needs an action and a positive sequence number")
    })?;
    Ok(nexus_fs::DeferredChange {
        sequence: change.sequence,
        time: Timestamp(change.time_ns),
        ino: Ino(change.ino),
        action: action_of(action)?,
    })
}

fn action_of(action: Action) -> Result<DeferredAction> {
    Ok(match action {
        Action::Make(make) if make.kind() != FileKind::File && !make.content.is_empty() => {
            return Err(Error::invalid("only a file can have a content"));
        }
        Action::Make(make) => DeferredAction::Make {
            new: NewInode {
                kind: messages::new_kind(make.kind(), make.target)?,
                mode: make.mode,
                uid: make.uid,
                gid: make.gid,
            },
            at: (Ino(make.parent), make.name),
            content: make.content,
            written: make.written_ns.map(Timestamp),
        },
        Action::Fill(content) => DeferredAction::Fill(content),
        Action::Remove(remove) => DeferredAction::Remove {
            at: (Ino(remove.parent), remove.name),
            directory: remove.directory,
        },
        Action::Rename(rename) => DeferredAction::Rename {
            from: (Ino(rename.from_parent), rename.from_name),
            to: (Ino(rename.to_parent), rename.to_name),
            replaced: rename.replaced.map(Ino),
        },
        Action::SetAttributes(set) => {
            DeferredAction::SetAttributes(messages::deferred_attributes(set))
        }
    })
}
