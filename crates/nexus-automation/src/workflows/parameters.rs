//! Renders the parameters of a step without performing it.

use nexus_api::path::join;
use nexus_kernel::{Error, Result};
use serde_json::{Value, json};

use super::definition::Definition;
use super::step::Action;
use super::template::{Scope, Template, map_texts};

/// Renders the path of a step, which defaults to that of the event.
pub(super) fn path_in(
    given: Option<&Template>,
    workflow: &Definition,
    scope: &Scope,
) -> Result<String> {
    let Some(given) = given else {
        let path = scope.event()["path"].as_str().map(str::to_owned);
        return path.ok_or_else(|| {
            Error::invalid(
                "the step needs a path because this execution was not triggered by a file",
            )
        });
    };
    // The path may come from a command's output, which ends in a line break.
    Ok(match given.text(scope)?.trim_end_matches(['\r', '\n']) {
        path if path.starts_with('/') => path.to_owned(),
        path => join(&workflow.directory, path.trim_start_matches("./")),
    })
}

/// Renders the parameters of a step that is not performed. A template that cannot be rendered yet
/// is left unchanged.
pub(super) fn planned(action: &Action, scope: &Scope) -> Result<Value> {
    map_texts(&json!(action), &|text| {
        let filled = Template::try_from(text.to_owned())
            .ok()
            .and_then(|template| template.value(scope).ok());
        Ok(filled.unwrap_or_else(|| text.into()))
    })
}
