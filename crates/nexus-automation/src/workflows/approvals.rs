//! The API operations that list and decide approvals, and the rules for who may do so.

use nexus_api::{Approval, ApprovalFile, ApprovalPage, DecideApproval, ListApprovals};
use nexus_fs::{Fingerprints, Session};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::PrincipalKind;

use super::engine::EngineCommand;
use super::fingerprints::fingerprint;
use super::run::{APPROVALS, ApprovalRequest, Decision, Run};
use super::{Workflows, names, sources};
use crate::context::{ListReader, administers, check_may_change, page_size};
use crate::tree::Question;

const COMMENT_BYTES_MAX: usize = 1_000;
/// A page ends early after this many executions have been examined.
const EXAMINED_MAX: usize = 5_000;

#[compile_once]
impl Workflows {
    /// Lists the approvals that wait for the caller, who is a member of `groups`.
    pub async fn approvals(
        &self,
        files: &Session,
        groups: &[String],
        ask: ListApprovals,
    ) -> Result<ApprovalPage> {
        let (journal, size) = (self.context.zone.journal(), page_size(ask.limit)?);
        let mut list = ListReader::new(&journal, APPROVALS, ask.cursor)?;
        let (mut approvals, mut examined) = (Vec::new(), 0);
        while let Some((id, ())) = list
            .next::<()>(approvals.len() == size || examined == EXAMINED_MAX)
            .await?
        {
            let found = self.approval_for(files, groups, id).await?;
            approvals.extend(found.map(|(approval, _)| approval));
            examined += 1;
        }
        Ok(ApprovalPage {
            approvals,
            next: list.cursor,
        })
    }

    /// Approves or rejects, and returns once the decision is durable. The caller, who is a member
    /// of `groups`, must be a person.
    pub async fn decide(
        &self,
        files: &Session,
        groups: &[String],
        ask: DecideApproval,
    ) -> Result<Approval> {
        check_may_change(files)?;
        self.check_is_person(files)?;
        let comment = ask.comment.unwrap_or_default();
        if comment.len() > COMMENT_BYTES_MAX {
            return Err(Error::limit("the comment exceeds 1000 bytes; shorten it"));
        }
        let run = ask.id.split_once('-').and_then(|(run, _)| run.parse().ok());
        let run: u64 = run.ok_or_else(|| {
            Error::invalid(
                "the id of an approval looks like 12-9f3a07c4; `nexus workflows approvals` lists them",
            )
        })?;
        let approval = self.approval_for(files, groups, run).await?;
        let (approval, contents) = approval
            .filter(|(it, _)| it.id == ask.id)
            .ok_or_else(|| ApprovalRequest::missing(&ask.id))?;
        // A halted workflow would fail at its next step.
        if let Some(enabled) = self.catalog.get(&approval.workflow).filter(|_| ask.approve) {
            let owner = enabled.files(&self.context).await?.distrusting_links();
            self.check_unchanged(&owner, &approval, &contents).await?;
        }
        let (approves, actor) = (ask.approve, files.context().principal.actor());
        let decision = Decision {
            approves,
            actor: actor.clone(),
            comment,
        };
        self.engine
            .execute(EngineCommand::Decide(run, ask.id, decision))
            .await?;
        tracing::info!(
            approval = approval.id,
            actor,
            approves,
            "an approval was decided"
        );
        Ok(approval)
    }

    /// Also refuses a change that was reverted, because the person may have read the file meanwhile.
    async fn check_unchanged(
        &self,
        owner: &Session,
        approval: &Approval,
        contents: &Fingerprints,
    ) -> Result<()> {
        for (path, asked) in contents {
            if fingerprint(&self.context, owner, path).await? != *asked {
                let error = Error::conflict(
                    "a file has changed since this approval was requested; reject it, and retry \
                     the execution to be asked about the new content",
                );
                return Err(match approval.files.iter().any(|it| it.path == *path) {
                    true => error.with("path", path),
                    false => error,
                });
            }
        }
        Ok(())
    }

    fn check_is_person(&self, files: &Session) -> Result<()> {
        let context = files.context();
        let who = &context.principal;
        // A user's key names the agent that is using it as the program.
        let agent = context
            .program
            .as_ref()
            .and_then(|name| self.context.people.agent(who, name));
        match who.kind == PrincipalKind::User
            && who.guest().is_none()
            && context.on_behalf_of.is_none()
            && agent.is_none()
        {
            true => Ok(()),
            false => Err(Error::denied(
                "only a person of this zone, acting in their own name, can approve or reject; ask \
                 one of the approvers",
            )),
        }
    }

    /// Returns the approval that an execution waits for, if it is addressed to the caller. Its
    /// message may quote whatever the execution has read, so the caller must be able to read that.
    async fn approval_for(
        &self,
        files: &Session,
        groups: &[String],
        id: u64,
    ) -> Result<Option<(Approval, Fingerprints)>> {
        let (journal, actor) = (
            self.context.zone.journal(),
            files.context().principal.actor(),
        );
        let Some(mut run) = Run::get(&journal, id).await? else {
            return Ok(None);
        };
        let Some(request) = run.pending_approval().cloned() else {
            return Ok(None);
        };
        let is_named =
            request
                .question
                .approvers
                .iter()
                .any(|name| match name.strip_prefix("group:") {
                    Some(group) => groups.iter().any(|own| own == group),
                    None => *name == actor,
                });
        // A file often comes for approval from its author's private directory.
        if let Some(old_path) = run.event["old_path"].as_str()
            && !request.question.message.contains(old_path)
            && self
                .catalog
                .get(&run.workflow)
                .is_some_and(|it| !names::steps_use(&it.definition, "old_path"))
        {
            run.event["old_path"].take();
        }
        let may = administers(files).await
            || is_named && sources::may_read_all(files, &self.context, id, &run).await?;
        if !may {
            return Ok(None);
        }
        let mut shown = Vec::new();
        for (path, content) in &request.files {
            if self
                .context
                .ask(files, path, Question::MayRead)
                .await
                .is_ok()
            {
                let (path, etag) = (path.clone(), content.etag().map(str::to_owned));
                shown.push(ApprovalFile { path, etag });
            }
        }
        let approval = Approval {
            files: shown,
            id: request.id,
            run: id,
            workflow: run.workflow,
            step: request.question.step,
            message: request.question.message,
            approvers: request.question.approvers,
            requested: Timestamp(request.requested),
            expires: Timestamp(request.expires),
        };
        Ok(Some((approval, request.files)))
    }
}
