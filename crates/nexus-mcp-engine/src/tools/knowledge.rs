//! The tools `search`, `recall` and `remember`, which search files by keyword and meaning and
//! manage memories.

use nexus_api::Memory;
use nexus_kernel::Result;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Call;
use crate::answer::{Answer, Lines};
use crate::operations::{ask, each, text};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Search {
    /// A question, keywords or "a phrase".
    query: String,
    /// The directory to search. Defaults to everywhere.
    path: Option<String>,
    /// The maximum number of passages.
    limit: Option<usize>,
    /// Slower, better order.
    rerank: Option<bool>,
}

pub(crate) async fn search(call: &Call<'_>, asked: Search) -> Result<Answer> {
    let path = call.optional_path(asked.path.as_deref())?;
    let rerank = asked.rerank == Some(true);
    let request =
        json!({"query": asked.query, "path": path, "limit": asked.limit, "rerank": rerank});
    let found = ask(call, "search", request).await?;
    let mut lines = Lines::default();
    for hit in each(&found, "hits") {
        let page = hit["page"].as_u64().map(|page| format!(" page {page}"));
        let (path, heading) = (text(hit, "path"), text(hit, "heading"));
        let range = format!("{}-{}", hit["first_line"], hit["last_line"]);
        let place = format!("{path}:{range}{} {heading}", page.unwrap_or_default());
        let mut passage = text(hit, "text").lines();
        if !(lines.add(place.trim_end()) && passage.all(|line| lines.add(&format!("  {line}")))) {
            break;
        }
    }
    Ok(with_notes(lines, &found))
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Recall {
    /// A question. Omit to get the newest memories.
    query: Option<String>,
}

pub(crate) async fn recall(call: &Call<'_>, asked: Recall) -> Result<Answer> {
    let found = ask(call, "recall", json!(asked)).await?;
    let mut lines = Lines::default();
    each(&found, "memories").for_each(|memory| _ = lines.add(&cited(memory)));
    Ok(with_notes(lines, &found))
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Remember {
    /// One or a few self-contained sentences.
    text: String,
    /// Who recalls it: `agent` (you; default), `user`, `zone` (all here) or `global`.
    scope: Option<String>,
    /// The path of an outdated memory that this one replaces.
    supersedes: Option<String>,
}

pub(crate) async fn remember(call: &Call<'_>, mut asked: Remember) -> Result<Answer> {
    asked.supersedes = call.optional_path(asked.supersedes.as_deref())?;
    let done = ask(call, "remember", json!(asked)).await?;
    let (outcome, memory) = (text(&done, "outcome"), cited(&done["memory"]));
    Ok(Answer::Text(format!("{outcome}: {memory}")))
}

/// Formats a memory so that `remember` recognises the line if the model sends it back.
fn cited(memory: &Value) -> String {
    Memory::cite(text(memory, "text"), text(memory, "path"))
}

fn with_notes(lines: Lines, found: &Value) -> Answer {
    let nothing = (lines.count == 0).then_some("nothing found");
    let missing = each(found, "missing").filter_map(Value::as_str);
    let notes = nothing.into_iter().chain(missing);
    let notes: Vec<String> = notes.map(|note| format!("[{note}]")).collect();
    lines.and(&notes.join("\n"))
}
