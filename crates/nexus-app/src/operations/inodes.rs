//! Handlers for the operations that remote mounts use, which address names, attributes and metadata
//! by inode number.

use nexus_api as api;
use nexus_dispatch::requests::Raw;
use nexus_fs::{Ino, NewKind, OpenMode};
use nexus_kernel::{Error, Kind, Result};
use nexus_proto::Wire;
use nexus_proto::v1::*;

use super::{Call, Table};
use crate::paging::page_limit;
use messages::{at, past, value};

mod messages;
mod open_files;
mod subtrees;

/// A page of this many entries fits in one message, even with details.
const PAGE_ENTRIES_MAX: usize = 512;

pub(super) fn serve(table: &mut Table) {
    reads(table);
    metadata(table);
    changes(table);
    leases(table);
    open_files::serve(table);
    subtrees::serve(table);
}

fn reads(table: &mut Table) {
    table.serve_message(|call, Raw(request): Raw<LookupRequest>| async move {
        let (files, parent) = (call.files, Ino(request.parent));
        let found = match past(&request.at)? {
            None => files.lookup(parent, &request.name).await?,
            Some(at) => files.as_of(at).await?.lookup(parent, &request.name).await?,
        };
        Ok(found.into())
    });
    table.serve_message(|call, Raw(request): Raw<GetAttributesRequest>| async move {
        let found = match past(&request.at)? {
            None => call.files.getattr(Ino(request.ino)).await?,
            Some(at) => {
                call.files
                    .as_of(at)
                    .await?
                    .getattr(Ino(request.ino))
                    .await?
            }
        };
        Ok(found.into())
    });
    table.serve_message(|call, Raw(request): Raw<ReadDirectoryRequest>| async move {
        let (ino, details) = (Ino(request.ino), request.details);
        let after = (!request.after.is_empty()).then_some(request.after.as_str());
        let limit = (request.limit as usize).min(PAGE_ENTRIES_MAX);
        let entries = match past(&request.at)? {
            None if details => call.files.readdir_plus(ino, after, limit).await?,
            None => call.files.readdir(ino, after, limit).await?,
            Some(at) => {
                let then = call.files.as_of(at).await?;
                then.readdir(ino, after, limit, details).await?
            }
        };
        let entries = entries.into_iter().map(messages::entry).collect();
        Ok(Raw(DirectoryPage { entries }))
    });
    table.serve_message(|call, Raw(request): Raw<ParentOfRequest>| async move {
        let parent = match past(&request.at)? {
            None => call.files.parent_of(Ino(request.ino)).await?,
            Some(at) => {
                call.files
                    .as_of(at)
                    .await?
                    .parent_of(Ino(request.ino))
                    .await?
            }
        };
        Ok(Raw(ParentOfResponse { ino: parent.0 }))
    });
    table.serve_message(|call, Raw(request): Raw<InodeVersionsRequest>| async move {
        let (ino, limit) = (Ino(request.ino), page_limit(Some(request.limit as usize))?);
        let versions = match past(&request.at)? {
            None => call.files.versions_of(ino, limit).await?,
            Some(at) => call.files.as_of(at).await?.versions(ino, limit).await?,
        };
        let message = |version| api::Version::from(version).into_message();
        let versions = versions.into_iter().map(message).collect();
        Ok(Raw(InodeVersionsResponse { versions }))
    });
    table.serve_message(|call, Raw(request): Raw<AsOfRequest>| async move {
        let revision = call.files.as_of(at(&request.at)?).await?.revision().0;
        Ok(Raw(AsOfResponse { revision }))
    });
}

fn leases(table: &mut Table) {
    table.serve_message(
        |call, Raw(request): Raw<LeaseDirectoryRequest>| async move {
            let leased = call.files.lease_directory(Ino(request.ino)).await?;
            Ok(Raw(leased.map(messages::leased).unwrap_or_default()))
        },
    );
    table.serve_message(|call, Raw(request): Raw<AwaitRecallRequest>| async move {
        crate::audit::note_wait(true);
        if request.release {
            call.files.release_directory_leases();
            return Ok(Raw(Recall::default()));
        }
        let recall = call.files.await_recall(request.confirmed);
        let recall = call.zone()?.until_closing(recall).await?;
        Ok(Raw(Recall {
            sequence: recall.sequence,
            inos: recall.inos,
            everything: recall.everything,
        }))
    });
}

fn metadata(table: &mut Table) {
    table.serve_message(
        |call, Raw(request): Raw<GetMetadataValueRequest>| async move {
            let (files, ino, key) = (call.files, Ino(request.ino), request.key.as_str());
            let value = match past(&request.at)? {
                None => files.metadata_value(ino, key).await?,
                Some(at) => files.as_of(at).await?.metadata_value(ino, key).await?,
            };
            Ok(Raw(MetadataValue { value }))
        },
    );
    table.serve_message(
        |call, Raw(request): Raw<ListMetadataKeysRequest>| async move {
            let keys = match past(&request.at)? {
                None => call.files.metadata_keys(Ino(request.ino)).await?,
                Some(at) => {
                    call.files
                        .as_of(at)
                        .await?
                        .metadata_keys(Ino(request.ino))
                        .await?
                }
            };
            Ok(Raw(MetadataKeys { keys }))
        },
    );
    table.serve_message(
        |call, Raw(request): Raw<SetMetadataValueRequest>| async move {
            let (files, must) = (call.files, messages::presence(request.must)?);
            let (ino, durability) = (Ino(request.ino), value("durability", request.durability)?);
            let set = files.set_metadata_value(ino, &request.key, request.value, must, durability);
            set.await.map(Into::into)
        },
    );
}

fn changes(table: &mut Table) {
    table.serve_message(
        |call, Raw(request): Raw<SetInodeAttributesRequest>| async move {
            let (ino, durability) = (Ino(request.ino), value("durability", request.durability)?);
            let set = messages::attributes(&request);
            Ok(call.files.setattr(ino, set, durability).await?.into())
        },
    );
    table.serve_message(make);
    table.serve_message(|call, Raw(request): Raw<RemoveNameRequest>| async move {
        let (parent, durability) = (
            Ino(request.parent),
            value("durability", request.durability)?,
        );
        let mut removed = match request.directory {
            true => {
                call.files
                    .rmdir_at(parent, &request.name, durability)
                    .await?
            }
            false => {
                call.files
                    .unlink_at(parent, &request.name, durability)
                    .await?
            }
        };
        // The removal has succeeded, even if the directory cannot be read.
        removed.stat = call.files.getattr(parent).await.ok();
        Ok(removed.into())
    });
    table.serve_message(|call, Raw(request): Raw<RenameNameRequest>| async move {
        let from = (Ino(request.from_parent), request.from_name.as_str());
        let to = (Ino(request.to_parent), request.to_name.as_str());
        let replace = value("replace", request.replace)?;
        let durability = value("durability", request.durability)?;
        let renamed = call.files.rename_at(from, to, replace, durability);
        renamed.await.map(Into::into)
    });
    table.serve_message(|call, Raw(request): Raw<LinkNameRequest>| async move {
        let (ino, parent) = (Ino(request.ino), Ino(request.parent));
        let durability = value("durability", request.durability)?;
        let linked = call.files.link_at(ino, parent, &request.name, durability);
        linked.await.map(Into::into)
    });
}

async fn make(call: Call, Raw(request): Raw<MakeRequest>) -> Result<Raw<Opened>> {
    let (parent, open, lease) = (Ino(request.parent), request.open, request.lease);
    let durability = value("durability", request.durability)?;
    let (name, new) = messages::new_inode(request)?;
    if open && new.kind != NewKind::File {
        return Err(Error::invalid("only a file can be opened"));
    }
    if lease && new.kind != NewKind::Directory {
        return Err(Error::invalid("only a directory can be leased"));
    }
    let stat = call.files.make_at(parent, &name, new, durability).await?;
    if open {
        match open_files::open(&call, stat.ino, OpenMode::ReadWrite, 0).await {
            // The file was created regardless. The client gets the limit error when it opens the
            // file.
            Err(error) if error.kind() == Kind::LimitExceeded => {}
            opened => return opened.map(Raw),
        }
    }
    // The directory was created regardless of an error, which a later request for the lease finds.
    let leased = match lease {
        true => call.files.lease_directory(stat.ino).await.ok().flatten(),
        false => None,
    };
    Ok(Raw(Opened {
        stat: Some(messages::stat(stat)),
        leased: leased.map(messages::leased),
        ..Opened::default()
    }))
}
