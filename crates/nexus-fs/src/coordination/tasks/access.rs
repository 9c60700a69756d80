//! Decides who may use a work queue.
//!
//! A caller needs access to the directory, and also a role in its queue. The directory's roles are
//! not enough: everybody is an editor by default, and an editor can become an owner by moving it.

use std::sync::Arc;

use bytes::Bytes;
use nexus_api::{ShareQueue, TaskQueue, TaskState};
use nexus_kernel::{Durability, Error, Op, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Expect, Rights, RowChange, Service, ServiceRows};

use super::limits::within;
use super::memory::Queue;
use super::rows::{self, Stored};
use crate::forks::is_forked;
use crate::records;
use crate::services::service_rows::ZoneRows;
use crate::session::Session;
use crate::steps::not_a_directory;
use crate::types::At;

const SERVICE: Service = Service {
    name: "queues",
    secret: false,
};
const EVERYONE: &str = "everyone";
const MEMBERS_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 400;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Members {
    #[prost(string, repeated, tag = "1")]
    submitters: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    workers: Vec<String>,
}

/// The role that a request needs.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Role {
    /// Any role, for a request that only reads.
    Reader,
    Submitter,
    Worker,
    Manager,
}

/// A queue that the caller may use.
pub(super) struct Access {
    pub queue: Arc<Queue>,
    pub path: String,
    creator: String,
    /// If set, the request reaches only the tasks of this submitter.
    pub only_of: Option<String>,
}

#[compile_once]
impl Session {
    /// Sets who may use a directory's work queue, besides its creator and administrators.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` for any other caller, and `InvalidArgument` for a malformed name.
    pub async fn share_queue(&self, request: ShareQueue) -> Result<TaskQueue> {
        let access = self.open_queue(&request.queue, Role::Manager).await?;
        let members = Members {
            submitters: names(request.submitters)?,
            workers: names(request.workers)?,
        };
        let directory = access.queue.directory;
        self.store_members(directory, &members).await?;
        let listed = vec![
            Op::Put(rows::queue_key(directory), Bytes::new()),
            Op::Delete(crate::keys::ROOM.into()),
        ];
        self.zone
            .commit_rows(vec![], listed, Durability::Sync)
            .await?;
        self.describe_queue(&access).await
    }

    #[compile_once]
    pub(super) async fn open_queue(&self, path: &str, role: Role) -> Result<Access> {
        let action = if role == Role::Reader {
            Action::Read
        } else {
            Action::Write
        };
        let view = self.view(At::Latest).await?;
        let found = self.resolve_permitted(&view, action, path, true).await?;
        if !found.inode.record.is_dir() {
            return Err(not_a_directory(path));
        }
        if is_forked(found.ino) || self.leads_into_store(&found.place.chain) {
            return Err(Error::unsupported(
                "a directory in a fork or an attached store cannot have a work queue; use another directory",
            )
            .with("path", path));
        }
        let (actor, creator) = (self.caller.actor(), found.inode.record.owner.clone());
        let mut only_of = None;
        let who = self.context();
        // A delegated key could otherwise give access that outlasts it, and that its delegator cannot end.
        let is_creator = actor == creator
            && self.zone.authorizer.delegator(who).is_none()
            && who
                .principal
                .guest()
                .is_none_or(|it| it.delegation.is_none());
        if who.principal.rights != Rights::Admin && !is_creator {
            let Members {
                submitters,
                workers,
            } = self.queue_members(found.ino).await?;
            let has = |names: &[String]| names.iter().any(|it| *it == actor || it == EVERYONE);
            match role {
                Role::Reader | Role::Worker if has(&workers) => {}
                Role::Reader | Role::Submitter if has(&submitters) => only_of = Some(actor),
                _ if actor == creator => {
                    let message = "a delegated key cannot start a queue; ask its delegator to \
                        create the directory and run `nexus tasks share`";
                    return Err(Error::denied(message).with("path", path));
                }
                _ => {
                    let refusal = refusal(role, who.principal.guest().is_some());
                    return Err(refusal.with("path", path).with("caller", actor));
                }
            }
        }
        Ok(Access {
            queue: self.zone.queues.get(found.ino),
            path: found.place.path.into_owned(),
            creator,
            only_of,
        })
    }

    pub(super) async fn visible_task(&self, access: &Access, id: &str) -> Result<Stored> {
        let task = rows::read(&self.zone, access.queue.directory, id).await?;
        let only_of = access.only_of.as_ref();
        task.filter(|task| only_of.is_none_or(|it| *it == task.record.submitter))
            .ok_or_else(|| rows::no_such_task(id))
    }

    pub(super) async fn describe_queue(&self, access: &Access) -> Result<TaskQueue> {
        let directory = access.queue.directory;
        let counts = rows::counts(&self.zone, directory).await?;
        let [waiting, running, done, failed, cancelled] =
            TaskState::ALL.map(|it| counts[it as usize]);
        let Members {
            submitters,
            workers,
        } = self.queue_members(directory).await?;
        let (path, creator) = (access.path.clone(), access.creator.clone());
        Ok(TaskQueue {
            path,
            creator,
            submitters,
            workers,
            waiting,
            running,
            done,
            failed,
            cancelled,
        })
    }

    pub(super) async fn queue_members(&self, directory: u64) -> Result<Members> {
        let row = self.member_rows().get(&directory.to_string()).await?;
        records::decode(row.map(|row| row.value).unwrap_or_default())
    }

    #[compile_once]
    pub(super) async fn store_members(&self, directory: u64, members: &Members) -> Result<()> {
        let change = RowChange {
            name: directory.to_string(),
            value: Some(records::encode(members)).filter(|it| !it.is_empty()),
            expect: Expect::Any,
        };
        self.member_rows()
            .commit(self.context(), &[change])
            .await
            .map(drop)
    }

    pub(super) fn leads_into_store(&self, chain: &[u64]) -> bool {
        let stores = self.zone.external();
        stores.is_some_and(|stores| chain.iter().any(|ino| stores.holds(*ino)))
    }

    fn member_rows(&self) -> ZoneRows {
        ZoneRows {
            tree: Arc::clone(&self.zone.tree),
            service: SERVICE,
        }
    }
}

fn names(mut names: Vec<String>) -> Result<Vec<String>> {
    within(
        "the number of names in a list",
        names.len(),
        0..=MEMBERS_MAX,
    )?;
    for name in names.iter().filter(|name| *name != EVERYONE) {
        let id = name.strip_prefix("user:").or(name.strip_prefix("agent:"));
        if id.is_none_or(str::is_empty)
            || name.len() > NAME_BYTES_MAX
            || name.contains(char::is_control)
        {
            return Err(Error::invalid(
                "expected `user:NAME`, `agent:NAME` or `everyone`; for a group, name `everyone` and \
                 restrict the directory to that group",
            )
            .with("name", crate::path::shown(name)));
        }
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

fn refusal(role: Role, is_guest: bool) -> Error {
    let note = match is_guest {
        true => "; an administrator must use `--zone` instead of the mount",
        false => "",
    };
    let role = match role {
        Role::Reader => "submitter or worker",
        Role::Submitter => "submitter",
        Role::Worker => "worker",
        Role::Manager => {
            return Error::denied(format!(
                "only the directory's creator or an administrator can share or clear its queue; ask one of them{note}"
            ));
        }
    };
    Error::denied(format!(
        "you are not a {role} of this queue; ask the directory's creator or an administrator to name \
         you in `nexus tasks share`{note}"
    ))
}
