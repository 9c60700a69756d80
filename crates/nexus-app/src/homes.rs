//! Routes the locks, tasks and fences of an eventual zone through its home site.

use nexus_api::{AcquireLock, Consistency, GetTask, NextTask, Right};
use nexus_dispatch::{Answering, AnyRequest, Caller, Dispatcher};
use nexus_federation::{is_lock_or_task, session};

use crate::ServedZone;
use crate::audit::note_wait;
use crate::local::Local;
use crate::reach::reach_of;

/// Serves a request in this site's copy.
struct Here(Local);

impl Dispatcher for Here {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        self.0.run(caller, request)
    }
}

fn waits(request: &AnyRequest) -> bool {
    request.get().is_some_and(|it: &AcquireLock| it.wait_ms > 0)
        || request.get().is_some_and(|it: &NextTask| it.wait_ms > 0)
        || request.get().is_some_and(|it: &GetTask| it.wait_ms > 0)
}

impl ServedZone {
    pub(crate) fn needs_home(&self, caller: &Caller, request: &AnyRequest) -> bool {
        let is_fenced = !caller.context.fences.is_empty() && request.row.right != Right::Read;
        (is_fenced || is_lock_or_task(request)) && self.mode() == Consistency::Eventual
    }

    pub(crate) fn through_home<'a>(
        &'a self,
        caller: &'a Caller,
        request: AnyRequest,
    ) -> Answering<'a> {
        Box::pin(async move {
            // The home must also get the changes that this site's mounts have deferred.
            let files = session(&self.app.zone, caller.context.clone());
            if files.may_miss_deferred_changes() {
                let reach = reach_of(&request);
                files.recall_subtrees(reach.as_deref()).await;
            }
            let (site, here) = (self.site()?, Here(Local::of_served(self.clone())));
            let is_waiting = waits(&request);
            note_wait(is_waiting);
            let served = site.serve_through_home(caller, request, &here);
            match is_waiting {
                true => self.until_closing(served).await,
                false => served.await,
            }
        })
    }
}
