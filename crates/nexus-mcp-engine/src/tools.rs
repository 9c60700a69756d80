//! The tools of the `files` profile, and the table that both describes and dispatches them.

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
use crate::paths;
use crate::read_history::ReadHistory;

pub(crate) mod change;
mod find;
pub(crate) mod history;
mod knowledge;
pub(crate) mod read;
mod undo;

/// The context of one tool call: the caller's access to the zone, and its read history.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Call<'c> {
    pub(crate) files: Files,
    pub(crate) seen: Arc<ReadHistory>,
    /// Whether later calls share `seen`. If they do not, a write must supply an etag.
    pub(crate) has_session: bool,
    /// The paths that this call has used, kept for a hint if one is not found.
    pub(crate) paths: Mutex<Vec<String>>,
    pub(crate) operations: Option<&'c dyn Operations>,
}

impl Call<'_> {
    /// Resolves a path argument to an absolute path.
    pub(crate) fn path(&self, asked: &str) -> Result<String> {
        if asked.is_empty() {
            return Err(Error::invalid(
                "the path is empty; give a file or directory, or `.` for the key's \
                 directory",
            ));
        }
        let path = paths::resolve(&self.files, asked);
        nexus_fs::normalize(&path)?;
        self.paths.lock().push(path.clone());
        Ok(path)
    }

    /// Makes the named arguments of a request absolute if they are relative paths.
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

/// A tool's effect on files, from which its MCP annotations are derived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Adds,
    Replaces,
}

/// The function that runs a tool with JSON arguments.
pub(crate) type Run = for<'a> fn(&'a Call<'a>, JsonObject) -> BoxFuture<'a, Result<CallToolResult>>;

/// Wraps a function that takes a call and typed arguments as a [`Run`].
macro_rules! run {
    ($run:path) => {{
        let run: $crate::tools::Run = |call, arguments| {
            Box::pin(async move { Ok($run(call, $crate::tools::parse(arguments)?).await?.into()) })
        };
        run
    }};
}
pub(crate) use run;

/// The descriptor of one tool.
pub(crate) struct ToolDescriptor {
    pub(crate) name: &'static str,
    pub(crate) help: &'static str,
    pub(crate) effect: Effect,
    pub(crate) arguments: fn() -> Arc<JsonObject>,
    pub(crate) run: Run,
}

macro_rules! tools {
    ($table:ident: $($name:ident, $effect:ident, $run:path, $arguments:ty: $help:literal;)*) => {
        pub(crate) const $table: &[$crate::tools::ToolDescriptor] = &[$(
            $crate::tools::ToolDescriptor {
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
        "Read a file as text with line numbers, a document converted to text, or an \
         image. Long files are paged; the last line says how to continue.";
    write, Replaces, change::write, change::Write:
        "Write a whole text file. To replace a file, first read all of it and pass the \
         etag from `read` as `based_on`. Changes by others since then are merged by line, \
         or the write is refused.";
    edit, Replaces, change::edit, change::Edit:
        "Replace a string in a text file. The string must occur exactly once, unless \
         `replace_all` is set.";
    list, Reads, find::list, find::List: "List a directory; directories end with /. A recursive listing skips .git.";
    glob, Reads, find::glob, find::Glob: "Find files by name, newest first. Skips .git unless the pattern or path includes it.";
    grep, Reads, find::grep, find::Grep: "Find lines that match a regular expression, shown as path:line: text.";
    search, Reads, knowledge::search, knowledge::Search:
        "Find passages that answer a question in text, code, PDFs and Office documents.";
    recall, Reads, knowledge::recall, knowledge::Recall:
        "Recall memories, yours and shared ones, that are relevant to a question. Use \
         this before a task.";
    remember, Adds, knowledge::remember, knowledge::Remember:
        "Store one fact that will be useful in later tasks. Duplicates are not stored \
         twice.";
    r#move, Adds, change::rename, change::Move:
        "Move or rename a file or directory. Fails if the destination exists.";
    delete, Replaces, change::delete, change::Delete:
        "Delete a file, or a directory and its contents. `undo` restores it.";
    history, Reads, history::history, history::History:
        "Show who changed what and when: the saves of a file, or the operations below \
         a directory. With `version`, show that version's diff.";
    undo, Replaces, undo::undo, undo::Undo:
        "Revert one operation, or everything in one agent session. Later changes by \
         others are kept.";
    find_operation, Reads, operations::find, operations::Find:
        "Find other operations and their arguments: locks, snapshots, forks and merges, \
         task queues, tags, keys and more.";
    call_operation, Replaces, operations::call, operations::Named:
        "Call an operation found with find_operation. `copy` and `rename` never replace \
         their destination.";
}

pub(crate) fn find(table: &[ToolDescriptor], name: &str) -> Option<Run> {
    Some(table.iter().find(|row| row.name() == name)?.run)
}

impl ToolDescriptor {
    /// Returns the tool's name without the `r#` prefix that a Rust keyword such as `move` needs.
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
        let mut refused = Error::invalid("invalid arguments; see the tool's schema");
        // A path of `.` means the whole object. The problem then names the missing or unknown
        // argument.
        if error.path().to_string() != "." {
            refused = refused.with("argument", error.path());
        }
        refused.with("problem", in_words(error.inner()))
    })
}
