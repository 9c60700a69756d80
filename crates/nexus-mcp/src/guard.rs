//! Holds `call_operation` to the rule of the tools: it replaces nothing that the model has not seen.
//!
//! The rule goes into the request as a precondition, so that it is the commit that checks it.

use nexus_api::path::below;
use nexus_kernel::{Error, Kind, Result};
use rmcp::model::JsonObject;
use serde_json::Value;

use crate::text_file::TextFile;
use crate::tools::Call;
use crate::tools::change::{base_of, unread};

/// What has to be done with the answer of a guarded request.
#[derive(Default)]
pub(crate) struct Guard {
    /// The request was told not to replace something that it would have replaced.
    is_restricted: bool,
    /// The steps of a batch that write a file: their index and path.
    writes: Vec<(usize, String)>,
}

impl Guard {
    /// Adds preconditions to a request. What is malformed is left for the operation to refuse.
    pub(crate) async fn apply(
        call: &Call<'_>,
        name: &str,
        request: &mut JsonObject,
    ) -> Result<Self> {
        let mut guard = Self::default();
        match name {
            "copy" | "rename" => guard.keep_destination(request),
            "edit" => {
                if let Some(path) = text(request, "path") {
                    TextFile::read(&call.files, &path).await?;
                }
            }
            "batch" => {
                if let Some(Value::Array(steps)) = request.get_mut("steps") {
                    guard.batch(call, steps).await?;
                }
            }
            _ => {}
        }
        Ok(guard)
    }

    async fn batch(&mut self, call: &Call<'_>, steps: &mut [Value]) -> Result<()> {
        let mut vacated: Vec<String> = Vec::new();
        for (index, step) in steps.iter_mut().enumerate() {
            // serde would also take a list of the values, which has no names to check.
            let step = step.as_object_mut().ok_or_else(|| {
                Error::invalid("each step of a batch must be an object").with("step", index)
            })?;
            call.resolve_paths(step, &["path", "from", "to"])?;
            match (text(step, "op").as_deref(), text(step, "path")) {
                (Some("copy"), _) => self.keep_destination(step),
                (Some("rename"), _) => {
                    self.keep_destination(step);
                    vacated.extend(text(step, "from"));
                }
                (Some("remove"), path) => vacated.extend(path),
                (Some("write"), Some(path)) => {
                    let is_vacated = vacated.iter().any(|gone| below(&path, gone).is_some());
                    self.write(call, step, &path, is_vacated).await?;
                    self.writes.push((index, path));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// An exchange stays possible, as it loses nothing.
    fn keep_destination(&mut self, request: &mut JsonObject) {
        let replace = request.entry("replace").or_insert_with(|| "allow".into());
        if *replace == "allow" || replace.get("allow").is_some() {
            *replace = "refuse".into();
            self.is_restricted = true;
        }
    }

    async fn write(
        &mut self,
        call: &Call<'_>,
        step: &mut JsonObject,
        path: &str,
        is_vacated: bool,
    ) -> Result<()> {
        let is_given = |name: &str| step.get(name).is_some_and(|value| !value.is_null());
        if is_given("if_none_match") {
            return Ok(());
        }
        let is_new = !is_given("if_match")
            && (is_vacated || TextFile::read_if_exists(&call.files, path).await?.is_none());
        if is_new {
            step.insert("if_none_match".to_owned(), "*".into());
            self.is_restricted = true;
            return Ok(());
        }
        if is_given("if_match") {
            TextFile::read(&call.files, path).await?;
        }
        let named = text(step, "if_match").filter(|etag| etag != "*");
        let base = base_of(call, path, named.as_deref())?.ok_or_else(|| unread(call, path))?;
        step.insert("if_match".to_owned(), base.to_string().into());
        Ok(())
    }

    /// Says why a request failed, if the reason is a precondition that the model did not ask for.
    pub(crate) fn explain(&self, error: Error) -> Error {
        if !self.is_restricted || error.kind() != Kind::AlreadyExists {
            return error;
        }
        error.with(
            "hint",
            "call_operation never replaces what is at a destination, whatever `replace` says; choose another \
             path, delete what is there first, or read it and use `write`",
        )
    }

    /// The model knows the contents that it wrote itself.
    pub(crate) fn record_writes(&self, call: &Call<'_>, answer: &str) {
        if self.writes.is_empty() {
            return;
        }
        let answer: Value = answer.parse().unwrap_or_default();
        for (index, path) in &self.writes {
            let etag = answer["changes"][*index]["stat"]["etag"].as_str();
            call.seen.is(path, etag.and_then(|etag| etag.parse().ok()));
        }
    }
}

fn text(request: &JsonObject, name: &str) -> Option<String> {
    request.get(name)?.as_str().map(str::to_owned)
}
