//! Sends the locks, tasks and fences of an eventual zone to its home site.

use std::time::Duration;

use bytes::Bytes;
use nexus_api::{
    AcquireLock, BatchStep, CancelTask, ClearQueue, CompleteTask, CompletedTask, CurrentRevision,
    Forced, Lease, LockPage, LockState, Operation, ROOT_ZONE, Right, Stat, StatPath, SubmitTask,
    SubmitTasks, SubmittedTasks, Task, ask,
};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller, Dispatcher};
use nexus_fs::Session;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::operations::{Awaits, Codec, Message, Reply, Sender, ToHome, is_lock_or_task};
use super::{Home, HomeCall};
use crate::site::Site;
use crate::sites::mechanisms::{SITE_MESSAGE_BYTES_MAX, SiteId};
use crate::sites::messages::{Payload, from_json, to_json, unreadable};
use crate::transport::calls::{Call, not_applied};
use crate::transport::member::key_watch::KeyWatch;
use crate::transport::sent::{SentContext, SentPrincipal};

/// How long an operation waits for the files of another site. It then continues with a warning.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(10);

#[compile_once]
impl Site {
    /// Serves a request of an eventual zone that [is for its home](is_lock_or_task), or has fences.
    /// `here` serves it in this site's copy.
    ///
    /// # Errors
    ///
    /// `Unavailable` while the home is unreachable, and the errors of the request.
    pub async fn serve_through_home(
        &self,
        caller: &Caller,
        request: AnyRequest,
        here: &dyn Dispatcher,
    ) -> Result<AnyAnswer> {
        let find = Call::Home(HomeCall::Find(self.state.name.clone()));
        match self.call::<Home>(ROOT_ZONE, find).await? {
            Home::Here { term } => {
                if request.get::<AcquireLock>().is_some() {
                    let files = self.state.files(&Context::system());
                    files.raise_lock_term(term).await?;
                }
                here.dispatch(caller, request).await
            }
            Home::At { id, name } if is_lock_or_task(&request) => {
                self.forward_to_home(id, &name, caller.clone(), request)
                    .await
            }
            Home::At { id, .. } => {
                let fenced = self.confirm_fences(id, caller).await;
                here.dispatch(&fenced.map_err(not_applied)?, request).await
            }
        }
    }
}

#[nexus_macros::declare_send]
impl Site {
    /// Replaces the caller's fences with one that ends before the first of their leases does.
    async fn confirm_fences(&self, home: SiteId, caller: &Caller) -> Result<Caller> {
        let (mut fenced, asked) = (caller.clone(), self.state.clock.now());
        let message = Message {
            sender: self.describe_sender(caller).await?,
            after: None,
            request: None,
        };
        let message = ToHome::Caller(Box::new(message));
        let until = asked.plus_nanos(self.ask_home(home, message).await?);
        let fences = &mut fenced.context.fences;
        fences.truncate(1);
        for fence in fences {
            *fence = Session::expiring_fence(fence.token, until);
        }
        Ok(fenced)
    }

    async fn forward_to_home(
        &self,
        home: SiteId,
        name: &str,
        mut caller: Caller,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let codec = Codec::named(request.row.name).ok_or_else(unreadable)?;
        let is_change = request.row.right != Right::Read;
        // A caller that has lost one lease must still be able to release another.
        if !is_change || request.row.group == AcquireLock::ROW.group {
            caller.context.fences.clear();
        }
        let resource = request.parts().resource;
        if let Some(resource) = resource {
            let files = self.state.files(&caller.context);
            *resource = files.resource_for_home(resource).await?;
        }
        let (written, effect) = (written_paths(&request), effect_on_copies(&request));
        let message = Message {
            sender: self.describe_sender(&caller).await?,
            after: self.version_vector(codec.awaits != Awaits::Nothing).await,
            request: Some((
                codec.name.to_owned(),
                Payload((codec.encode_request)(request)),
            )),
        };
        let has_named_changes = message.after.is_some() || codec.awaits == Awaits::Nothing;
        let message = ToHome::Caller(Box::new(message));
        let key = KeyWatch::new(&caller.context, &self.state.clock);
        let reply: Reply = key.during(is_change, self.ask_home(home, message)).await?;
        let mut answer = (codec.decode_answer)(reply.answer.0).map_err(Error::outcome_unknown)?;
        (answer.replication, answer.warnings) = (reply.replication, reply.warnings);
        if !(has_named_changes && reply.was_current) {
            answer.warnings.push(format!(
                "the home site {name} does not have this site's latest files yet, so the next \
                 holder or worker may not see them; see 'nexus zones status'"
            ));
        }
        if codec.awaits == Awaits::Both && !self.catch_up(reply.after).await {
            answer.warnings.push(format!(
                "this site does not have the latest files of the home site {name} yet; see \
                 'nexus zones status'"
            ));
        }
        if let Some(effect) = effect
            && let Err(error) = self.update_copies(home, &caller, effect, &mut answer).await
        {
            answer.warnings.push(format!(
                "only the home site {name} has this change of the tasks so far: {error}"
            ));
        }
        mark_inodes(&mut answer);
        let renumbered = self.use_own_revisions(&caller, &mut answer, written).await;
        renumbered.map_err(Error::outcome_unknown)?;
        Ok(answer)
    }

    /// If the home is lost, a task that this site has submitted must not vanish, and one that it has
    /// ended must not return.
    async fn update_copies(
        &self,
        home: SiteId,
        caller: &Caller,
        effect: Effect,
        answer: &mut AnyAnswer,
    ) -> Result<()> {
        let files = self.state.files(&caller.context);
        match effect {
            Effect::Adds(queue) => {
                let mut ids = Vec::new();
                if let Some(task) = answer.get_mut::<Task>() {
                    ids.push(task.id.clone());
                } else if let Some(tasks) = answer.get_mut::<SubmittedTasks>() {
                    ids.clone_from(&tasks.ids);
                }
                let queue = files.queue_in_zone(&queue).await?;
                self.fetch_copies(home, &queue, &ids).await
            }
            Effect::Ends(queue, id) => {
                let (queue, ids) = (files.queue_in_zone(&queue).await?, vec![id]);
                let system = self.state.files(&Context::system());
                system.drop_task_copies(&queue, &ids).await
            }
            Effect::Clears => self.copy_tasks_of(home).await,
        }
    }

    async fn describe_sender(&self, caller: &Caller) -> Result<Sender> {
        let (mut context, who) = (caller.context.clone(), &*caller.context.principal);
        let files = self.state.files(&caller.context);
        for fence in &mut context.fences {
            fence.resource = files.resource_for_home(&fence.resource).await?.into();
        }
        let (mounted, delegation) = match who.guest() {
            Some(guest) => {
                let path = self.state.mounted_directory(guest.directory).await?;
                (Some(path), None)
            }
            None => (None, self.state.keys.delegation(who)),
        };
        let idempotency = caller.idempotency.clone();
        Ok(Sender {
            context: SentContext(context),
            now: self.state.clock.now().0,
            mounted,
            delegation: delegation.map(|it| (SentPrincipal::from(&it.from), it.agents)),
            idempotency: idempotency.map(|it| (it.key, Payload(Bytes::from(it.request)))),
        })
    }

    /// Returns the changes that this site has, if they are wanted and can be read in time.
    pub(super) async fn version_vector(&self, is_wanted: bool) -> Option<Payload> {
        let synchroniser = self.synchroniser().ok().filter(|_| is_wanted)?;
        let vector = timeout(CATCH_UP_WITHIN, synchroniser.version_vector()).await;
        vector.ok()?.ok().map(Payload)
    }

    /// Waits for the changes of another site. Returns whether they have arrived.
    pub(super) async fn catch_up(&self, vector: Option<Payload>) -> bool {
        let (Some(vector), Ok(synchroniser)) = (vector, self.synchroniser()) else {
            return false;
        };
        let reached = timeout(CATCH_UP_WITHIN, synchroniser.await_vector(vector.0)).await;
        matches!(reached, Ok(Ok(())))
    }

    /// Replaces the home's revisions and attributes, which mean nothing at this site.
    async fn use_own_revisions(
        &self,
        caller: &Caller,
        answer: &mut AnyAnswer,
        written: Vec<Option<String>>,
    ) -> Result<()> {
        let files = self.state.files(&Context::system());
        if let Some(released) = answer.get_mut::<CurrentRevision>() {
            released.revision = files.sync().await?;
        } else if let Some(forced) = answer.get_mut::<Forced>() {
            forced.revision = files.sync().await?;
        } else if let Some(completed) = answer.get_mut::<CompletedTask>() {
            completed.revision = files.sync().await?;
            for (changed, path) in completed.changes.iter_mut().zip(written) {
                (changed.revision, changed.stat) = (completed.revision, None);
                if let Some(path) = path {
                    let stat = AnyRequest::new(ask!(StatPath { path }));
                    let found = self.own.dispatch(caller, stat).await;
                    changed.stat = found.ok().map(AnyAnswer::into_inner::<Stat>);
                }
            }
        }
        Ok(())
    }
}

impl Site {
    pub(super) async fn ask_home<T: DeserializeOwned>(
        &self,
        to: SiteId,
        message: ToHome,
    ) -> Result<T> {
        let (zone, body) = (self.state.name.clone(), Payload(to_json(&message)));
        if body.0.len() > SITE_MESSAGE_BYTES_MAX {
            return Err(Error::limit(
                "a request to the home site of an eventual zone has at most 12 MiB; submit fewer \
                 tasks at once, or write large files before you complete the task",
            ));
        }
        let send = Call::Home(HomeCall::Send { zone, to, body });
        let reply: Payload = self.call(ROOT_ZONE, send).await?;
        from_json(&reply.0).map_err(Error::outcome_unknown)
    }
}

/// What a request does to the open tasks of a queue.
enum Effect {
    Adds(String),
    /// The queue, and the id of the task.
    Ends(String, String),
    Clears,
}

fn effect_on_copies(request: &AnyRequest) -> Option<Effect> {
    let first = || request.get::<SubmitTasks>()?.tasks.first();
    if let Some(task) = request.get::<SubmitTask>().or_else(first) {
        Some(Effect::Adds(task.queue.clone()))
    } else if let Some(it) = request.get::<CompleteTask>() {
        Some(Effect::Ends(it.queue.clone(), it.id.clone()))
    } else if let Some(it) = request.get::<CancelTask>() {
        Some(Effect::Ends(it.queue.clone(), it.id.clone()))
    } else {
        request.get::<ClearQueue>().map(|_| Effect::Clears)
    }
}

/// Returns the path that each step of a completion leaves behind.
fn written_paths(request: &AnyRequest) -> Vec<Option<String>> {
    let steps = request.get::<CompleteTask>().into_iter();
    let paths = steps.flat_map(|it| &it.steps).map(|step| match step {
        BatchStep::Write { path, .. }
        | BatchStep::Mkdir { path, .. }
        | BatchStep::Rename { to: path, .. }
        | BatchStep::Copy { to: path, .. } => Some(path.clone()),
        BatchStep::Remove { .. } => None,
    });
    paths.collect()
}

/// Marks the inode numbers in a response as those of the home.
fn mark_inodes(answer: &mut AnyAnswer) {
    fn mark_lease(lease: &mut Lease) {
        Session::mark_resource_of_home(&mut lease.resource);
    }
    fn mark_lock(lock: &mut LockState) {
        Session::mark_resource_of_home(&mut lock.resource);
        lock.leases.iter_mut().for_each(mark_lease);
    }
    if let Some(lease) = answer.get_mut::<Lease>() {
        mark_lease(lease);
    } else if let Some(lock) = answer.get_mut::<LockState>() {
        mark_lock(lock);
    } else if let Some(page) = answer.get_mut::<LockPage>() {
        page.locks.iter_mut().for_each(mark_lock);
    } else if let Some(forced) = answer.get_mut::<Forced>() {
        forced.leases.iter_mut().for_each(mark_lease);
    }
}
