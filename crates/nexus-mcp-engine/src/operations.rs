//! The tools `find_operation` and `call_operation`, which let a model search for and call the API
//! operations that have no tool of their own.

use std::cmp::Reverse;

use bytes::Bytes;
use futures::future::BoxFuture;
use nexus_dispatch::ZoneClient;
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;
use rmcp::model::JsonObject;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use crate::answer::{Answer, Lines, TEXT_BYTES_MAX};
use crate::guard::Guard;
use crate::tools::Call;

/// The maximum number of operations that one result describes in full.
const DESCRIBED_MAX: usize = 5;

/// Access to a node's API operations, which are the same that its other protocols offer.
pub trait Operations: Send + Sync + 'static {
    /// Returns all operations that can be called.
    fn all(&self) -> &[Offered];

    /// Returns whether an operation is listed for a caller.
    fn is_offered(&self, context: &Context, name: &str) -> bool {
        let _ = (context, name);
        true
    }

    /// Calls an operation as `context`, and returns its response as JSON.
    fn call(
        &self,
        context: &Context,
        name: &str,
        request: JsonObject,
    ) -> BoxFuture<'_, Result<Bytes>>;

    /// Like [`call`](Self::call), through the tool's own client, which notes how far changes are replicated.
    #[doc(hidden)]
    fn call_through(
        &self,
        zone: ZoneClient,
        name: &str,
        request: JsonObject,
    ) -> BoxFuture<'_, Result<Bytes>> {
        self.call(zone.context(), name, request)
    }

    /// Reports that the tool `what` failed, so that refusals can be recorded in the audit trail.
    fn failed(&self, context: &Context, what: &str, error: &nexus_kernel::Error) {
        let _ = (context, what, error);
    }

    /// Returns the workflows that are offered to a caller as tools. The operation `run_workflow`
    /// starts them.
    fn workflows<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Vec<crate::WorkflowTool>> {
        let _ = context;
        Box::pin(async { Vec::new() })
    }
}

/// The description of an API operation that can be called.
#[derive(Clone, Debug)]
pub struct Offered {
    /// The operation's name.
    pub name: &'static str,
    /// The operation's description: a summary line, optionally followed by a blank line and
    /// details.
    pub help: String,
    /// The JSON Schema of the operation's request.
    pub request: Value,
}

impl Offered {
    fn describe(&self) -> String {
        let help = self.help.replace('\n', " ");
        let (takes, needs) = (&self.request["properties"], &self.request["required"]);
        format!("{}: {help}\n  takes {takes}\n  needs {needs}\n", self.name)
    }

    fn needs(&self, argument: &str) -> bool {
        each(&self.request, "required").any(|name| name == argument)
    }

    /// Scores how well the operation matches `words`. A match in its name counts double.
    fn fits(&self, words: &[String]) -> usize {
        let help = self.help.to_lowercase();
        let fits = |word: &&String| help.contains(word.as_str());
        let named = |word: &&String| self.name.contains(word.as_str());
        words.iter().filter(fits).count() + 2 * words.iter().filter(named).count()
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Find {
    /// A few words about your goal, such as `merge a fork`. Omit to list all operations.
    #[serde(default)]
    about: String,
}

pub(crate) async fn find(call: &Call<'_>, ask: Find) -> Result<Answer> {
    let (operations, context) = (offered(call)?, call.files.context());
    let all = operations.all().iter();
    let all = all.filter(|one| operations.is_offered(context, one.name));
    let words = ask.about.to_lowercase();
    let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
    if words.is_empty() {
        let mut lines = Lines::default();
        for one in all {
            lines.add(&format!("{}: {}", one.name, first_line(&one.help)));
        }
        return Ok(lines.and("[search for an operation by name to see its arguments]"));
    }
    let mut found: Vec<_> = all.map(|one| (one.fits(&words), one)).collect();
    found.retain(|(fits, _)| *fits > 0);
    found.sort_by_key(|(fits, one)| (Reverse(*fits), one.name));
    let described = found
        .iter()
        .take(DESCRIBED_MAX)
        .map(|(_, one)| one.describe());
    let described: String = described.collect();
    let note = match described.is_empty() {
        true => "[no operation matches; try other words, or omit `about` to list all]",
        false => "[call them with call_operation]",
    };
    Ok(Answer::Text(described + note))
}

fn first_line(help: &str) -> &str {
    help.lines().next().unwrap_or_default()
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Named {
    /// The operation's name, from find_operation.
    name: String,
    /// The operation's arguments.
    #[serde(default)]
    arguments: JsonObject,
}

pub(crate) async fn call(call: &Call<'_>, mut ask: Named) -> Result<Answer> {
    // Decide which arguments are paths. If an operation has a `path` or lacks a `to`, its `from` is
    // a version or a revision.
    let paths: &[&str] = match offered(call)?.all().iter().find(|one| one.name == ask.name) {
        Some(one) if one.request["properties"].get("path").is_some() => &["path"],
        Some(one) if one.needs("from") && one.needs("to") => &["from", "to"],
        _ => &["path_prefix", "queue"],
    };
    call.resolve_paths(&mut ask.arguments, paths)?;
    let guard = Guard::apply(call, &ask.name, &mut ask.arguments).await?;
    let answer = offered(call)?.call_through(call.files.0.clone(), &ask.name, ask.arguments);
    let answer = answer.await.map_err(|error| guard.explain(error))?;
    let mut answer = String::from_utf8_lossy(&answer).into_owned();
    // Many operations return etags without the matching content.
    call.seen.distrust_etags();
    guard.record_writes(call, &answer);
    // `edit` reports a failure in a normal response, and a failure must never reveal the current
    // etag.
    if ask.name == "edit"
        && let Ok(mut edited) = answer.parse::<Value>()
        && edited["applied"] == false
    {
        edited["stat"]["etag"] = Value::Null;
        answer = edited.to_string();
    }
    // A task has its own size limit, and cannot be requested in parts.
    if answer.len() <= TEXT_BYTES_MAX || ask.name.ends_with("_task") {
        return Ok(Answer::Text(answer));
    }
    let end = answer.floor_char_boundary(TEXT_BYTES_MAX);
    let note = "[truncated; request less with `limit`, and continue with `cursor` if the \
         operation has one]";
    Ok(Answer::Text(format!("{}\n{note}", &answer[..end])))
}

/// Calls an API operation on behalf of a tool.
pub(crate) async fn ask(call: &Call<'_>, name: &str, request: Value) -> Result<Value> {
    let Value::Object(mut request) = request else {
        unreachable!("a request is an object")
    };
    request.retain(|_, value| !value.is_null());
    let answer = offered(call)?
        .call_through(call.files.0.clone(), name, request)
        .await?;
    serde_json::from_slice(&answer)
        .map_err(|why| Error::corrupt("an operation returned invalid JSON").because(why))
}

/// Iterates over an array field of a response.
pub(crate) fn each<'v>(
    answer: &'v Value,
    field: &str,
) -> impl Iterator<Item = &'v Value> + use<'v> {
    answer[field].as_array().into_iter().flatten()
}

/// Returns a string field of a response, or an empty string.
pub(crate) fn text<'v>(answer: &'v Value, field: &str) -> &'v str {
    answer[field].as_str().unwrap_or_default()
}

fn offered<'c>(call: &Call<'c>) -> Result<&'c dyn Operations> {
    let none = || Error::unsupported("this server offers no operations besides its tools");
    call.operations.ok_or_else(none)
}
