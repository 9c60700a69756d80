//! What a node can do beyond the tools: found by words, and called by name.

use std::cmp::Reverse;

use bytes::Bytes;
use futures::future::BoxFuture;
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;
use rmcp::model::JsonObject;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use crate::answer::{Answer, Lines, TEXT_BYTES_MAX};
use crate::guard::Guard;
use crate::tools::Call;

/// Most operations that are told whole.
const TOLD_MAX: usize = 5;

/// The operations of a node, as its other doors offer them.
pub trait Operations: Send + Sync + 'static {
    /// All of them.
    fn all(&self) -> &[Offered];

    /// Does one, and answers its JSON.
    fn call(
        &self,
        context: &Context,
        name: &str,
        request: JsonObject,
    ) -> BoxFuture<'_, Result<Bytes>>;

    /// Hears of a tool that has failed, for the trail of refusals.
    fn failed(&self, context: &Context, what: &str, error: &nexus_kernel::Error) {
        let _ = (context, what, error);
    }

    /// The workflows that a caller is offered as tools; `run_workflow` starts them.
    fn workflows<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Vec<crate::WorkflowTool>> {
        let _ = context;
        Box::pin(async { Vec::new() })
    }
}

/// An operation that can be called.
#[derive(Clone, Debug)]
pub struct Offered {
    /// Its name.
    pub name: &'static str,
    /// What it does: a line, and more after an empty one.
    pub help: String,
    /// What it takes, as a schema of JSON.
    pub request: Value,
}

impl Offered {
    fn told(&self) -> String {
        let help = self.help.replace('\n', " ");
        let (takes, needs) = (&self.request["properties"], &self.request["required"]);
        format!("{}: {help}\n  takes {takes}\n  needs {needs}\n", self.name)
    }

    fn needs(&self, argument: &str) -> bool {
        each(&self.request, "required").any(|name| name == argument)
    }

    /// How many of these words it is about; its name counts twice.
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
    /// A few words on what you want to do, like `merge a fork`; without any, all are listed.
    #[serde(default)]
    about: String,
}

pub(crate) async fn find(call: &Call<'_>, ask: Find) -> Result<Answer> {
    let all = offered(call)?.all();
    let words = ask.about.to_lowercase();
    let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
    if words.is_empty() {
        let mut lines = Lines::default();
        for one in all {
            lines.add(&format!("{}: {}", one.name, first_line(&one.help)));
        }
        return Ok(lines.and("[ask about some of them to see what they take]"));
    }
    let mut found: Vec<_> = all.iter().map(|one| (one.fits(&words), one)).collect();
    found.retain(|(fits, _)| *fits > 0);
    found.sort_by_key(|(fits, one)| (Reverse(*fits), one.name));
    let told = found.iter().take(TOLD_MAX).map(|(_, one)| one.told());
    let told: String = told.collect();
    let note = match told.is_empty() {
        true => "[nothing is about that; try other words, or none to see all]",
        false => "[call them with call_operation]",
    };
    Ok(Answer::Text(told + note))
}

fn first_line(help: &str) -> &str {
    help.lines().next().unwrap_or_default()
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Named {
    /// The operation, as find_operation names it.
    name: String,
    /// What it takes.
    #[serde(default)]
    arguments: JsonObject,
}

pub(crate) async fn call(call: &Call<'_>, mut ask: Named) -> Result<Answer> {
    // Beside a `path`, or without a `to`, `from` is a version or a revision.
    let paths: &[&str] = match offered(call)?.all().iter().find(|one| one.name == ask.name) {
        Some(one) if one.request["properties"].get("path").is_some() => &["path"],
        Some(one) if one.needs("from") && one.needs("to") => &["from", "to"],
        _ => &["path_prefix"],
    };
    call.resolve_paths(&mut ask.arguments, paths)?;
    let guard = Guard::apply(call, &ask.name, &mut ask.arguments).await?;
    let answer = offered(call)?.call(call.files.context(), &ask.name, ask.arguments);
    let answer = answer.await.map_err(|error| guard.explain(error))?;
    let mut answer = String::from_utf8_lossy(&answer).into_owned();
    // Many operations answer with etags, and not with the contents.
    call.seen.distrust_etags();
    guard.record_writes(call, &answer);
    // `edit` reports its refusal as an answer, and no refusal may carry the current etag.
    if ask.name == "edit"
        && let Ok(mut edited) = answer.parse::<Value>()
        && edited["applied"] == false
    {
        edited["stat"]["etag"] = Value::Null;
        answer = edited.to_string();
    }
    if answer.len() <= TEXT_BYTES_MAX {
        return Ok(Answer::Text(answer));
    }
    let end = answer.floor_char_boundary(TEXT_BYTES_MAX);
    let note =
        "[cut here; ask for less with `limit`, and go on with `cursor` if the operation takes one]";
    Ok(Answer::Text(format!("{}\n{note}", &answer[..end])))
}

/// Does an operation for one of the tools.
pub(crate) async fn ask(call: &Call<'_>, name: &str, request: Value) -> Result<Value> {
    let Value::Object(mut request) = request else {
        unreachable!("a request is an object")
    };
    request.retain(|_, value| !value.is_null());
    let answer = offered(call)?
        .call(call.files.context(), name, request)
        .await?;
    serde_json::from_slice(&answer)
        .map_err(|why| Error::corrupt("an operation answered with no JSON").because(why))
}

/// Those in a field of an answer.
pub(crate) fn each<'v>(
    answer: &'v Value,
    field: &str,
) -> impl Iterator<Item = &'v Value> + use<'v> {
    answer[field].as_array().into_iter().flatten()
}

/// The text in a field of an answer.
pub(crate) fn text<'v>(answer: &'v Value, field: &str) -> &'v str {
    answer[field].as_str().unwrap_or_default()
}

fn offered<'c>(call: &Call<'c>) -> Result<&'c dyn Operations> {
    let none = || Error::unsupported("this server offers no operations besides its tools");
    call.operations.ok_or_else(none)
}
