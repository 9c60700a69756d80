//! The steps of a shared workflow that act outside the zone. The leader sends only the step's number and
//! the execution's variables. A site that approved the workflow fills in its own copy of the step.

use std::sync::Arc;

use nexus_kernel::{Error, Result};
use nexus_service_api::{Context, Principal, PrincipalKind, Rights};
use serde_json::Value;

use super::{Entry, Mask, RUN_BYTES_MAX, Runner};
use crate::relay::SentStep;
use crate::sites::{Job, Performed, unapproved_workflow};
use crate::workflows::Workflows;
use crate::workflows::actions::{Attempt, model};
use crate::workflows::catalog::{Enabled, EnabledRecord};
use crate::workflows::definition::Definition;
use crate::workflows::fingerprints::Approved;
use crate::workflows::step::{Action, Step, with_inner};
use crate::workflows::template::{Event, Scope};

impl Step {
    pub(super) fn is_outward(&self) -> bool {
        matches!(
            self.action,
            Action::Http(_) | Action::Mcp(_) | Action::Model(_)
        )
    }
}

impl Runner {
    pub(super) async fn delegate(
        &self,
        enabled: &Enabled,
        step: &Step,
        scope: &Scope,
        entry: &Entry<'_>,
    ) -> Result<Value> {
        let steps = &enabled.definition.source.steps;
        let number = with_inner(steps).position(|it| std::ptr::eq(it, step));
        let job = Job::Step(SentStep {
            number: number.expect("the step belongs to the workflow"),
            key: entry.key.clone(),
            event: scope.event().clone(),
            values: scope.values().as_object().cloned().unwrap_or_default(),
        });
        match self.context.sites().perform(enabled.digest(), job).await? {
            Performed::Done(output) => entry.mask.stored(output),
            Performed::Failed(why) => Err(Error::unavailable(why)),
            Performed::Unapproved => {
                Err(unapproved_workflow(&self.context, &enabled.definition.path))
            }
        }
    }
}

/// Performs the outward steps of other zones' workflows in the root zone.
pub(crate) struct OutwardSteps(Runner);

impl OutwardSteps {
    pub(crate) fn of(root: &Workflows) -> Self {
        Self(Runner {
            context: Arc::clone(&root.context),
            catalog: Arc::clone(&root.catalog),
            sandbox: None,
            plugins: root.plugins.clone(),
            large_bodies: parking_lot::Mutex::default(),
        })
    }

    fn secrets(&self, workflow: &Definition, uses_credentials: bool) -> Result<Value> {
        let (names, vault) = (&workflow.source.secrets, &self.0.context.vault);
        if !names.is_empty() && !uses_credentials {
            return Err(Error::denied(
                "in a zone with several sites, `secrets` are the credentials of the approving \
                 site's root zone; approve the workflow with an admin key of the root zone",
            ));
        }
        let reveal = |name: &String| Ok((name.clone(), Value::from(vault.reveal(name)?)));
        names.iter().map(reveal).collect()
    }

    /// Rejects a workflow whose steps would always fail at this site.
    pub(crate) fn check(
        &self,
        path: &str,
        how: &EnabledRecord,
        uses_credentials: bool,
    ) -> Result<()> {
        let workflow = Definition::read(path, &how.text)?;
        self.secrets(&workflow, uses_credentials)?;
        if with_inner(&workflow.source.steps).any(|it| matches!(it.action, Action::Model(_))) {
            model(&self.0.context)?;
        }
        Ok(())
    }

    /// Returns the step's output or error, with this site's secrets masked.
    pub(crate) async fn perform(
        &self,
        path: &str,
        how: &EnabledRecord,
        uses_credentials: bool,
        sent: SentStep,
    ) -> Result<Value> {
        let (context, workflow) = (&*self.0.context, Definition::read(path, &how.text)?);
        let step = with_inner(&workflow.source.steps).nth(sent.number);
        let step = step.filter(|it| it.is_outward());
        let step = step.ok_or_else(|| Error::denied("the approved workflow has no such step"))?;
        let secrets = self.secrets(&workflow, uses_credentials)?;
        let mask = Mask::of(&secrets);
        let mut scope = Scope::new(Arc::new(Event::new(sent.event)), sent.values.into());
        scope.set_secrets(secrets);
        let entry = Entry {
            name: String::new(),
            key: sent.key,
            mask: &mask,
            place: 0,
            item: None,
            approved: Approved::default(),
            room: RUN_BYTES_MAX,
        };
        // These steps use no files, and must not get those of the root zone.
        let nobody = Principal {
            kind: PrincipalKind::Agent,
            zone: String::new(),
            rights: Rights::ReadOnly,
            ..Principal::system()
        };
        let files = context.zone.session(Context::new(Arc::new(nobody)));
        let attempt = Attempt {
            recorded: Some((&self.0, &entry)),
            ..Attempt::unrecorded(context, &workflow, &files, &scope)
        };
        match attempt.perform(step).await {
            Ok(output) => mask.stored(output),
            Err(why) => Err(Error::new(why.kind(), mask.error(&why))),
        }
    }
}
