//! MCP prompts that ask a model to summarise or review changes. Each prompt includes the relevant
//! part of the operation log.

use nexus_dispatch::ZoneClient;
use nexus_kernel::{Error, Result};
use rmcp::model::{GetPromptResult, JsonObject, Prompt, PromptArgument, PromptMessage, Role};
use serde::Deserialize;

use crate::paths::resolve;
use crate::tools::history::{OPERATIONS, newest, recorded};
use crate::tools::parse;

const CHANGED: &str = "what_changed_since";
const REVIEW: &str = "review_last_run";
/// The number of recent operations that are searched for the last session.
const LOOKED_AT: usize = 1_000;

pub(crate) fn described() -> Vec<Prompt> {
    let argument = |name: &str, help: &str| PromptArgument::new(name).with_description(help);
    let path = || argument("path", "Only changes at or below this path").with_required(false);
    let since =
        "A time (2026-01-31T12:00:00Z), how long ago (90m, 2h, 3d), a revision or a snapshot";
    vec![
        Prompt::new(
            CHANGED,
            Some("Summarise who changed which files since a given point, and why"),
            Some(vec![argument("since", since).with_required(true), path()]),
        )
        .with_title("What changed since"),
        Prompt::new(
            REVIEW,
            Some(
                "Review what an agent did in its last session, and whether any of it should \
                 be undone",
            ),
            Some(vec![
                argument(
                    "run",
                    "The name of the session to review, if not the last one",
                )
                .with_required(false),
                path(),
            ]),
        )
        .with_title("Review the last session"),
    ]
}

#[derive(Deserialize)]
struct Since {
    since: String,
    path: Option<String>,
}

#[derive(Deserialize)]
struct Review {
    run: Option<String>,
    path: Option<String>,
}

/// Builds the prompt called `name`, or returns `None` if there is no such prompt.
pub(crate) async fn get(
    files: &ZoneClient,
    name: &str,
    arguments: JsonObject,
) -> Option<Result<GetPromptResult>> {
    let question = match name {
        CHANGED => changed(files, arguments).await,
        REVIEW => review(files, arguments).await,
        _ => return None,
    };
    let message = |text| GetPromptResult::new(vec![PromptMessage::new_text(Role::User, text)]);
    Some(question.map(message))
}

async fn changed(files: &ZoneClient, arguments: JsonObject) -> Result<String> {
    let Since { since, path } = parse(arguments)?;
    let path = path.map(|path| resolve(files, &path));
    let place = below(path.as_deref());
    // Validate the value here, because the log would treat an empty string as the present.
    since.parse::<nexus_types::At>()?;
    let mut query = newest(path, OPERATIONS);
    query.since = Some(since.as_str().into());
    let operations = recorded(files, query).await?;
    Ok(format!(
        "Tell me what changed{place} since this point: {since}. Summarise by purpose, not \
         by file: who did what, and what I should look at. If the file names are not \
         enough, the tool `history` shows the diff of a version. These are the \
         operations, newest first:\n\n{operations}"
    ))
}

async fn review(files: &ZoneClient, arguments: JsonObject) -> Result<String> {
    let Review { run, path } = parse(arguments)?;
    let path = path.map(|path| resolve(files, &path));
    let run = match run {
        Some(run) => run,
        None => last_run(files, path.as_deref()).await?,
    };
    let place = below(path.as_deref());
    let mut query = newest(path, OPERATIONS);
    query.session = Some(run.clone());
    let operations = recorded(files, query).await?;
    Ok(format!(
        "Review what the session {run} did{place}. Look for files that it deleted, \
         emptied or truncated, for changes that its purpose does not explain, and for \
         other people's work that it replaced; the tool `history` shows the diff of a \
         version. Then say what to keep and what to undo. `undo` reverts one operation, \
         or the whole session with `run`, and needs `path` in a mounted zone; with `preview` it only reports what would \
         happen. Undo nothing before I agree. These are the session's operations, newest \
         first:\n\n{operations}"
    ))
}

fn below(path: Option<&str>) -> String {
    path.map(|path| format!(" at {path}")).unwrap_or_default()
}

/// Returns the name of the most recent session other than the caller's own.
async fn last_run(files: &ZoneClient, path: Option<&str>) -> Result<String> {
    let query = newest(path.map(str::to_owned), LOOKED_AT);
    let own = files.context().session.as_deref();
    let records = files.call(query).await?.records;
    let mut runs = records.into_iter().filter_map(|record| record.session);
    runs.find(|run| Some(run.as_str()) != own).ok_or_else(|| {
        Error::not_found(
            "no session has changed anything recently; give a session's name as `run`, or a \
             path that it changed",
        )
    })
}
