//! The filesystem profile's recursive tools, `directory_tree` and `search_files`.

use futures::future::BoxFuture;
use nexus_api::FileKind;
use nexus_fs::PathPattern;
use nexus_kernel::Result;
use rmcp::model::CallToolResult;
use serde::{Deserialize, Serialize};

use super::listing::{ENTRIES_MAX, entries};
use super::{path, text_result};
use crate::paths::names_git;
use crate::tools::Call;

#[derive(Serialize)]
struct Node {
    name: String,
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    children: Option<Vec<Node>>,
    #[serde(skip)]
    path: String,
}

/// The state of a recursive directory walk, including the patterns to exclude.
struct Walk<'a> {
    call: &'a Call<'a>,
    root: &'a str,
    excluded: Vec<PathPattern>,
    skips_git: bool,
    left: usize,
}

impl Walk<'_> {
    /// Returns the tree below a directory, sorted by name.
    fn below<'a>(&'a mut self, directory: &'a str) -> BoxFuture<'a, Result<Vec<Node>>> {
        Box::pin(async move {
            let mut nodes = Vec::new();
            for entry in entries(self.call, directory, &mut self.left).await? {
                let place = relative(&entry.path, self.root);
                let is_skipped = self.skips_git && names_git(entry.name());
                if is_skipped || self.excluded.iter().any(|glob| glob.matches(place)) {
                    continue;
                }
                let is_directory = entry.kind == FileKind::Directory;
                let children = match is_directory {
                    true => Some(self.below(&entry.path).await?),
                    false => None,
                };
                nodes.push(Node {
                    name: entry.name().to_owned(),
                    kind: if is_directory { "directory" } else { "file" },
                    children,
                    path: entry.path,
                });
            }
            Ok(nodes)
        })
    }
}

/// Returns `path` relative to `root`, with a leading slash, for matching against globs.
fn relative<'p>(path: &'p str, root: &str) -> &'p str {
    path.strip_prefix(root.trim_end_matches('/'))
        .unwrap_or(path)
}

fn pattern(glob: &str) -> Result<PathPattern> {
    PathPattern::new(glob, "/")
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Tree {
    path: String,
    #[serde(default)]
    exclude_patterns: Vec<String>,
}

pub(super) async fn tree(call: &Call<'_>, ask: Tree) -> Result<CallToolResult> {
    let root = path(call, &ask.path)?;
    let mut excluded = Vec::new();
    for glob in &ask.exclude_patterns {
        excluded.push(pattern(glob)?);
        // A pattern without `*` is excluded at any depth.
        if !glob.contains('*') {
            excluded.push(pattern(&format!("**/{glob}"))?);
        }
    }
    let mut walk = Walk {
        call,
        root: &root,
        excluded,
        skips_git: true,
        left: ENTRIES_MAX,
    };
    let nodes = walk.below(&root).await?;
    let json = serde_json::to_string_pretty(&nodes);
    Ok(text_result(
        json.expect("a tree of names is always serialisable"),
    ))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Search {
    path: String,
    pattern: String,
    #[serde(default)]
    exclude_patterns: Vec<String>,
}

pub(super) async fn search(call: &Call<'_>, ask: Search) -> Result<CallToolResult> {
    let root = path(call, &ask.path)?;
    let excluded = ask.exclude_patterns.iter().map(|glob| pattern(glob));
    let excluded = excluded.collect::<Result<_>>()?;
    let wanted = pattern(&ask.pattern)?;
    let mut walk = Walk {
        call,
        root: &root,
        excluded,
        skips_git: !names_git(&ask.pattern),
        left: ENTRIES_MAX,
    };
    let nodes = walk.below(&root).await?;
    let mut found = Vec::new();
    let is_wanted = |path: &str| wanted.matches(relative(path, &root));
    gather(&nodes, &is_wanted, &mut found);
    Ok(text_result(match found.is_empty() {
        true => "No matches found".to_owned(),
        false => found.join("\n"),
    }))
}

fn gather<'n>(nodes: &'n [Node], is_wanted: &impl Fn(&str) -> bool, found: &mut Vec<&'n str>) {
    for node in nodes {
        if is_wanted(&node.path) {
            found.push(&node.path);
        }
        let children = node.children.as_deref().unwrap_or_default();
        gather(children, is_wanted, found);
    }
}
