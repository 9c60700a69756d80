//! The profile that imitates the reference MCP filesystem server. It has the same tool names and
//! results, so that clients and prompts written for that server work unchanged.
//!
//! `tools.json` describes the tools as `@modelcontextprotocol/server-filesystem` 2026.8.31 does.
//! The allowed directories are those that the caller's key is restricted to.

use std::sync::LazyLock;

use nexus_api::path::below;
use nexus_kernel::{Error, Kind, Result};
use rmcp::model::{CallToolResult, ContentBlock, Tool};
use serde::Deserialize;
use serde_json::json;

use crate::paths;
use crate::tools::{Call, Run, run};

mod changing;
mod edits;
mod finding;
mod listing;
mod reading;

static DESCRIBED: LazyLock<Vec<Tool>> = LazyLock::new(|| {
    serde_json::from_str(include_str!("filesystem/tools.json"))
        .expect("the file is a list of tools")
});

pub(crate) fn described() -> Vec<Tool> {
    DESCRIBED.clone()
}

pub(crate) fn find(name: &str) -> Option<Run> {
    Some(match name {
        "read_file" | "read_text_file" => run!(reading::text),
        "read_media_file" => run!(reading::medium),
        "read_multiple_files" => run!(reading::several),
        "write_file" => run!(changing::write),
        "edit_file" => run!(edits::edit),
        "create_directory" => run!(changing::create_directory),
        "list_directory" => run!(listing::names),
        "list_directory_with_sizes" => run!(listing::sizes),
        "directory_tree" => run!(finding::tree),
        "move_file" => run!(changing::rename),
        "search_files" => run!(finding::search),
        "get_file_info" => run!(listing::info),
        "list_allowed_directories" => run!(listing::allowed),
        _ => return None,
    })
}

/// The arguments of a tool that takes only a path.
#[derive(Deserialize)]
struct OnePath {
    path: String,
}

/// Returns a result that has the text both as plain content and as structured content.
fn text_result(text: impl Into<String>) -> CallToolResult {
    let text = text.into();
    let mut text_result = CallToolResult::success(vec![ContentBlock::text(&text)]);
    text_result.structured_content = Some(json!({ "content": text }));
    text_result
}

/// Returns the directories that the caller's key is restricted to.
fn allowed_directories<'c>(call: &'c Call<'_>) -> Vec<&'c str> {
    let others = call.files.context().principal.prefixes().skip(1);
    std::iter::once(paths::home(&call.files))
        .chain(others)
        .collect()
}

/// Resolves a path argument, and checks that it is inside the allowed directories.
fn path(call: &Call<'_>, asked: &str) -> Result<String> {
    let path = call.path(if asked.is_empty() { "." } else { asked })?;
    let allowed = allowed_directories(call);
    if !allowed.iter().any(|one| below(&path, one).is_some()) {
        return Err(Error::denied(format!(
            "Access denied - path outside allowed directories: {path} not in {}",
            allowed.join(", ")
        )));
    }
    Ok(path)
}

/// Rewrites errors about a missing, existing or wrongly typed entry in the words of Node.js,
/// because prompts and clients match on them. Other errors are unchanged.
fn as_nodejs_error(error: Error, doing: &str, path: &str) -> Error {
    let problem = match error.kind() {
        Kind::NotFound => "ENOENT: no such file or directory",
        Kind::AlreadyExists => "EEXIST: file already exists",
        Kind::WrongType if doing == "open" => "EISDIR: illegal operation on a directory",
        Kind::WrongType => "ENOTDIR: not a directory",
        _ => return error,
    };
    Error::new(error.kind(), format!("{problem}, {doing} '{path}'"))
}
