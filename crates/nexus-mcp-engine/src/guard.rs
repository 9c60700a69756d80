//! Applies the file tools' safety rule to `call_operation`: a request never replaces content that
//! the model has not seen.
//!
//! The rule is added to the request as preconditions, so that the commit checks it atomically.

use nexus_api::path::below;
use nexus_kernel::{Error, Kind, Result};
use rmcp::model::JsonObject;
use serde_json::Value;

use crate::text_file::TextFile;
use crate::tools::Call;
use crate::tools::change::{base_of, unread};

/// The state that is needed to process the response to a guarded request.
#[derive(Default)]
pub(crate) struct Guard {
    /// Whether the guard forbade a replacement that the original request allowed.
    is_restricted: bool,
    /// The index and the path of each batch step that writes a file.
    writes: Vec<(usize, String)>,
}

impl Guard {
    /// Adds preconditions to a request. Malformed arguments are left for the operation to reject.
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
            "batch" | "complete_task" => {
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
            // serde would also accept an array of values, which has no field names to check.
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

    /// Forbids replacing the destination. An exchange is still allowed, because it loses nothing.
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

    /// Adds a hint to an error that was caused by a precondition that the guard added.
    pub(crate) fn explain(&self, error: Error) -> Error {
        if !self.is_restricted || error.kind() != Kind::AlreadyExists {
            return error;
        }
        error.with(
            "hint",
            "call_operation never replaces an existing destination, regardless of \
             `replace`; choose another path, delete the destination first, or read it and \
             use `write`",
        )
    }

    /// Records the files that a batch wrote as read, because the model knows content that it wrote
    /// itself.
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
