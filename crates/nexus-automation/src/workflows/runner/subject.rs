//! Finds the paths that an approval is about. A workflow does not declare them, so they are taken
//! from its message and from the steps that follow.

use std::collections::BTreeSet;

use nexus_fs::{Fingerprints, Session};
use nexus_kernel::{Error, Result};
use serde_json::Value;

use super::Mask;
use crate::context::{ZoneContext, encode};
use crate::workflows::definition::Definition;
use crate::workflows::fingerprints::{fingerprint, normal};
use crate::workflows::parameters::{path_in, planned};
use crate::workflows::run::Question;
use crate::workflows::step::{Action, Step, with_inner};
use crate::workflows::template::Scope;

const PATHS_MAX: usize = 1_000;
const STORED_BYTES_MAX: usize = 256 << 10;

fn too_many() -> Error {
    Error::limit(
        "an approval can cover at most 1,000 paths and 256 KiB of their names; ask about fewer files",
    )
}

/// Returns the path that a step parses, if the next approval is about it.
pub(super) fn parsed_for_approval<'v>(
    step: &Step,
    workflow: &Definition,
    scope: &'v Scope,
    outputs: impl Iterator<Item = &'v Value>,
) -> Option<String> {
    let Action::Parse(parse) = &step.action else {
        return None;
    };
    let approval = with_inner(&workflow.source.steps)
        .skip_while(|it| !std::ptr::eq(*it, step))
        .find(|it| matches!(it.action, Action::Approval(_)))?;
    // The two steps report these errors themselves.
    let path = path_in(parse.path.as_ref(), workflow, &scope.copy()).ok()?;
    let mut subject = Subject::of(approval, workflow, scope, outputs).ok()?;
    subject.used.take(normal(&path))
}

/// What the steps after an approval use.
pub(super) struct Subject<'a> {
    workflow: &'a Definition,
    /// The paths in the event, and in the outputs of finished steps.
    known: BTreeSet<String>,
    /// The paths that later steps move, copy, read, tag or delete.
    pub used: BTreeSet<String>,
    /// Whether the walk has passed a further approval, which is about whatever is made until then.
    is_past_next: bool,
}

impl<'a> Subject<'a> {
    pub(super) fn of<'v>(
        approval: &Step,
        workflow: &'a Definition,
        scope: &'v Scope,
        outputs: impl Iterator<Item = &'v Value>,
    ) -> Result<Self> {
        let gathered = scope.event()["paths"].as_array().into_iter().flatten();
        let known = (outputs.chain([scope.event()]).map(|it| &it["path"]))
            .chain(gathered)
            .filter_map(|path| Some(normal(path.as_str()?).to_owned()));
        let mut subject = Self {
            workflow,
            known: known.collect(),
            used: BTreeSet::new(),
            is_past_next: false,
        };
        let is_approval = |step: &Step| std::ptr::eq(step, approval);
        let mut steps = workflow.source.steps.iter();
        let outer = steps.find(|step| with_inner(std::slice::from_ref(*step)).any(is_approval));
        let inner = outer.into_iter().flat_map(Step::inner);
        let inner = inner.skip_while(|step| !is_approval(step)).skip(1);
        for step in inner.chain(steps) {
            subject.add(step, &scope.copy())?;
        }
        Ok(subject)
    }

    /// A path that cannot be rendered yet depends on a later step, whose own source is covered.
    fn add(&mut self, step: &Step, scope: &Scope) -> Result<()> {
        let source = match &step.action {
            Action::Move(it) | Action::CopyTo(it) => it.from.as_ref(),
            Action::Delete(it) => it.path.as_ref(),
            Action::Tag(it) => it.path.as_ref(),
            Action::Parse(it) => it.path.as_ref(),
            Action::Run(_)
            | Action::Plugin(_)
            | Action::Http(_)
            | Action::Mcp(_)
            | Action::Task(_) => {
                let text = planned(&step.action, scope).unwrap_or_default().to_string();
                let passed = self.known.iter().filter(|path| text.contains(&**path));
                self.used.extend(passed.cloned());
                return Ok(());
            }
            Action::ForEach(each) => {
                let (items, mut scope) = (each.items(scope).unwrap_or_default(), scope.copy());
                for (index, item) in items.into_iter().enumerate() {
                    scope.begin_item(index, item);
                    for inner in &each.steps {
                        self.add(inner, &scope)?;
                    }
                }
                return Ok(());
            }
            Action::Approval(_) => {
                self.is_past_next = true;
                return Ok(());
            }
            Action::Write(_) | Action::Search(_) | Action::Remember(_) | Action::Model(_) => {
                return Ok(());
            }
        };
        if let Ok(path) = path_in(source, self.workflow, scope)
            && (!self.is_past_next || self.known.contains(normal(&path)))
        {
            self.used.insert(normal(&path).to_owned());
        }
        match self.used.len() > PATHS_MAX {
            true => Err(too_many()),
            false => Ok(()),
        }
    }

    /// Returns the fingerprints of the paths that later steps use, and of the known files that the
    /// message names. Fails if an earlier approval or `parse` step was about other content.
    pub(super) async fn fingerprints(
        &self,
        (context, files): (&ZoneContext, &Session),
        question: &Question,
        earlier: &Fingerprints,
        mask: &Mask,
    ) -> Result<Fingerprints> {
        let mut paths = question.paths.clone();
        let message = question.message.as_str();
        paths.extend(
            self.known
                .iter()
                .filter(|it| message.contains(*it))
                .cloned(),
        );
        if paths.is_empty() {
            let is_named =
                |path: &&String| message.contains(path.rsplit('/').next().unwrap_or(path));
            paths.extend(self.known.iter().filter(is_named).cloned());
        }
        if paths.len() > PATHS_MAX {
            return Err(too_many());
        }
        let mut all = Fingerprints::new();
        for path in paths {
            if mask.text(&path) != path {
                return Err(Error::invalid(
                    "a step after the approval has a secret in its path, which the approvers would \
                     see; use another path",
                ));
            }
            let present = fingerprint(context, files, &path).await?;
            if let Some(approved) = earlier.get(&path) {
                present.check_is(approved.digest(), &path)?;
            }
            if present.exists() || question.paths.contains(&path) {
                all.insert(path, present);
            }
        }
        match encode(&all).len() > STORED_BYTES_MAX {
            true => Err(too_many()),
            false => Ok(all),
        }
    }
}
