//! The tools of the profile `files`: one table lists them and runs them.

use std::sync::Arc;

use futures::future::BoxFuture;
use nexus_kernel::{Error, Result};
use nexus_service_api::wrong_json::in_words;
use parking_lot::Mutex;
use rmcp::model::{CallToolResult, JsonObject, Tool, ToolAnnotations};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::files::Files;
use crate::operations::{self, Operations};
use crate::place;
use crate::seen::Seen;

pub(crate) mod change;
mod find;
pub(crate) mod history;
mod knowledge;
pub(crate) mod read;
mod undo;

/// Who calls, and what the session knows.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Call<'c> {
    pub(crate) files: Files,
    pub(crate) seen: Arc<Seen>,
    /// Whether later calls share `seen`. If not, a write has to name its etag.
    pub(crate) has_session: bool,
    /// The paths that this call has named, for a hint if one is not found.
    pub(crate) paths: Mutex<Vec<String>>,
    pub(crate) operations: Option<&'c dyn Operations>,
}

impl Call<'_> {
    /// The absolute path that an argument means.
    pub(crate) fn path(&self, asked: &str) -> Result<String> {
        if asked.is_empty() {
            return Err(Error::invalid(
                "the path is empty; name a file or directory, or `.` for the key's directory",
            ));
        }
        let path = place::resolve(&self.files, asked);
        nexus_fs::normalize(&path)?;
        self.paths.lock().push(path.clone());
        Ok(path)
    }

    /// Makes these arguments of an operation absolute, where they are relative paths.
    pub(crate) fn resolve_paths(&self, request: &mut JsonObject, names: &[&str]) -> Result<()> {
        for name in names {
            if let Some(Value::String(path)) = request.get_mut(*name)
                && !path.is_empty()
                && !path.starts_with('/')
            {
                *path = self.path(path)?;
            }
        }
        Ok(())
    }

    pub(crate) fn optional_path(&self, asked: Option<&str>) -> Result<Option<String>> {
        asked.map(|asked| self.path(asked)).transpose()
    }
}

/// What a tool does to the files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Adds,
    Replaces,
}

/// What a tool does with its arguments.
pub(crate) type Run = for<'a> fn(&'a Call<'a>, JsonObject) -> BoxFuture<'a, Result<CallToolResult>>;

/// The [`Run`] of a function of a call and what it asks for.
macro_rules! run {
    ($run:path) => {{
        let run: $crate::tools::Run = |call, arguments| {
            Box::pin(async move { Ok($run(call, $crate::tools::parse(arguments)?).await?.into()) })
        };
        run
    }};
}
pub(crate) use run;

/// A row of the table.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) help: &'static str,
    pub(crate) effect: Effect,
    pub(crate) arguments: fn() -> Arc<JsonObject>,
    pub(crate) run: Run,
}

macro_rules! tools {
    ($table:ident: $($name:ident, $effect:ident, $run:path, $arguments:ty: $help:literal;)*) => {
        pub(crate) const $table: &[$crate::tools::Row] = &[$(
            $crate::tools::Row {
                name: stringify!($name),
                help: $help,
                effect: $crate::tools::Effect::$effect,
                arguments: rmcp::handler::server::common::schema_for_type::<$arguments>,
                run: $crate::tools::run!($run),
            },
        )*];
    };
}
pub(crate) use tools;

tools! { FILES:
    read, Reads, read::read, read::Read:
        "Read a file: text with line numbers, a document converted to text, or an image. Long files come in parts; \
         the last line says how to go on.";
    write, Replaces, change::write, change::Write:
        "Write a whole text file. To replace one, read all of it first and pass the etag that `read` showed as \
         `based_on`. What others have changed since is merged by lines, or the write is refused.";
    edit, Replaces, change::edit, change::Edit:
        "Replace a passage of a text file. It must be there once, unless `replace_all` is set.";
    list, Reads, find::list, find::List: "List a directory; directories end with /. A recursive listing skips .git.";
    glob, Reads, find::glob, find::Glob: "Find files by name, the newest first. Skips .git unless it is named.";
    grep, Reads, find::grep, find::Grep: "Find lines by a regular expression, as path:line: text.";
    search, Reads, knowledge::search, knowledge::Search:
        "Find the passages that answer a question, in texts, code, PDFs and documents of Office.";
    recall, Reads, knowledge::recall, knowledge::Recall:
        "Recall what you and others have learned that bears on a question. Do so before a task.";
    remember, Adds, knowledge::remember, knowledge::Remember:
        "Remember one thing that will be of use in later tasks. What is known is not stored twice.";
    r#move, Adds, change::rename, change::Move:
        "Move or rename a file or directory. What is at the new path is never replaced.";
    delete, Replaces, change::delete, change::Delete:
        "Delete a file, or a directory with all that it holds. `undo` brings it back.";
    history, Reads, history::history, history::History:
        "Show who changed what and when: the versions of a file, or the operations below a directory. With \
         `version` the difference that version made.";
    undo, Replaces, undo::undo, undo::Undo:
        "Take back an operation, or all of one run of an agent. What others have made since stays.";
    find_operation, Reads, operations::find, operations::Find:
        "Find what else can be done here: locks, snapshots, forks and merges, tags, lineage, keys and more. \
         Tells what each takes.";
    call_operation, Replaces, operations::call, operations::Named:
        "Call an operation that find_operation told. `copy` and `rename` never replace their destination.";
}

pub(crate) fn find(table: &[Row], name: &str) -> Option<Run> {
    Some(table.iter().find(|row| row.name() == name)?.run)
}

impl Row {
    /// Some names are keywords of the language.
    fn name(&self) -> &'static str {
        self.name.trim_start_matches("r#")
    }

    pub(crate) fn described(&self) -> Tool {
        let hints = ToolAnnotations::new()
            .read_only(self.effect == Effect::Reads)
            .destructive(self.effect == Effect::Replaces)
            .open_world(false);
        Tool::new(self.name(), self.help, (self.arguments)()).with_annotations(hints)
    }
}

pub(crate) fn parse<T: DeserializeOwned>(arguments: JsonObject) -> Result<T> {
    serde_path_to_error::deserialize(Value::from(arguments)).map_err(|error| {
        let mut refused = Error::invalid("the arguments do not fit; see the tool's schema");
        // A dot stands for all of them: the problem names the one that is missing or unknown.
        if error.path().to_string() != "." {
            refused = refused.with("argument", error.path());
        }
        refused.with("problem", in_words(error.inner()))
    })
}
