//! The wait for an approval, which is a timer that a decision ends early. The engine handles both,
//! so exactly one decision, or the timeout, takes effect.

use std::time::Duration;

use nexus_fs::Fingerprints;
use nexus_kernel::Result;

use super::Engine;
use crate::context::{encode, later};
use crate::workflows::run::{APPROVALS, ApprovalRequest, Decision, Question, entry};

impl Engine {
    pub(super) fn await_approval(
        &mut self,
        id: u64,
        question: Question,
        files: Fingerprints,
        timeout: Duration,
    ) {
        let run = self.open.get_mut(&id).expect("a running execution is open");
        let (random, requested) = (hex::encode(self.context.random::<4>()), self.context.now());
        let expires = later(requested, timeout);
        run.approval = Some(Box::new(ApprovalRequest {
            id: format!("{id}-{random}"),
            question,
            files,
            requested,
            expires,
            decision: None,
        }));
        self.queue.wait(id, run, expires);
        self.edits.put(&entry(APPROVALS, id), encode(&()));
        self.changed.insert(id);
    }

    pub(super) fn decide(&mut self, id: u64, approval: &str, decision: Decision) -> Result<u64> {
        let now = self.context.now();
        let is_meant = |request: &ApprovalRequest| request.id == approval && now < request.expires;
        let run = self
            .open
            .get_mut(&id)
            .filter(|run| run.pending_approval().is_some_and(is_meant));
        let run = run.ok_or_else(|| ApprovalRequest::missing(approval))?;
        run.approval.as_mut().expect("it is pending").decision = Some(decision);
        self.queue.wait(id, run, now);
        self.changed.insert(id);
        Ok(id)
    }

    pub(super) fn forget_approval(&mut self, id: u64) {
        if self
            .open
            .get_mut(&id)
            .and_then(|run| run.approval.take())
            .is_some()
        {
            self.edits.remove(&entry(APPROVALS, id));
        }
    }
}
