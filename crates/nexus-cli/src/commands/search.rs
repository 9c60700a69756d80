//! The commands that find paths: `glob`, `find` and `find-duplicates`.

use std::future::ready;

use clap::Args;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use nexus_client::{At, DirEntry, FileKind, GlobQuery, Result};

use crate::app::App;
use crate::commands::metadata::key_and_value;
use crate::format;
use crate::location::{PastPath, RemotePath, below};
use crate::patterns::{cannot_match, pattern};
use crate::report::note;
use crate::shared_args::AtArgument;
use crate::style::Paint;

#[derive(Args, Debug)]
#[command(after_help = "\
* matches within one name, and ** matches across directories. Quote the pattern, so that the shell
does not expand it. A pattern that is the exact path of an existing file finds that file, even if it
contains special characters, as in 'app/[id]/page.tsx'.

Examples:
  nexus glob '**/*.rs'                Find all Rust files
  nexus glob '*.md' /docs             Find the Markdown files directly in /docs
  nexus glob '/logs/2026-*/**' --at 42")]
pub struct Glob {
    /// A glob pattern, either absolute or relative to PATH
    pattern: String,
    /// The directory to search
    #[arg(default_value = "/")]
    path: PastPath,
    /// Skip hidden files and files that .gitignore excludes
    #[arg(long)]
    ignore: bool,
    #[command(flatten)]
    at: AtArgument,
}

impl Glob {
    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let query = GlobQuery {
            at: self.at.of(&mut self.path, app).await?,
            pattern: pattern(&self.pattern),
            path: self.path.to_string(),
            ignore: self.ignore,
        };
        let found = client.glob(query.clone()).await?;
        if show_paths(found, app).await? == 0 {
            let why = cannot_match(&client, &query.path, &query.pattern).await;
            let why = why.map(|why| format!(": {why}")).unwrap_or_default();
            note(&format!("nothing matches {}{why}", self.pattern));
        }
        Ok(())
    }
}

/// Prints the paths that were found, and returns their number.
async fn show_paths(mut found: BoxStream<'static, Result<DirEntry>>, app: &mut App) -> Result<u64> {
    let mut count = 0;
    while let Some(entry) = found.try_next().await? {
        app.out
            .show_value(&entry, |_| format::printable(&entry.path))?;
        count += 1;
    }
    Ok(count)
}

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
#[command(after_help = "\
Examples:
  nexus find /project -name '*.rs'
  nexus find /project -type d
  nexus find --tag draft
  nexus find --meta project=apollo
  nexus find --meta project           Match any value of the key")]
pub struct Find {
    /// The directory to search
    path: Option<RemotePath>,
    /// Match names against this glob; also written -name
    #[arg(long, value_name = "GLOB", conflicts_with_all = ["tag", "meta"])]
    name: Option<String>,
    /// Match only files (f), directories (d) or symbolic links (l); also written -type
    #[arg(long = "type", value_name = "TYPE", value_parser = ["f", "d", "l"])]
    kind: Option<String>,
    /// Match paths that have this tag
    #[arg(long, conflicts_with = "meta")]
    tag: Option<String>,
    /// Match paths that have this metadata key, and this value if one is given
    #[arg(long, value_name = "KEY[=VALUE]")]
    meta: Option<String>,
}

impl Find {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let top = self.path.map(|path| path.to_string());
        // `.` means the root, because the node has no working directory.
        let top = top.filter(|top| top != "/.").unwrap_or_else(|| "/".into());
        let found = match (&self.tag, &self.meta) {
            (Some(tag), _) => client.find_by_tag_below(&top, tag),
            (_, Some(meta)) => {
                let (key, value) = key_and_value(meta);
                client.find_by_metadata_below(&top, key, value.map(|value| value.to_owned().into()))
            }
            _ => {
                let query = GlobQuery {
                    at: At::latest(),
                    pattern: format!("**/{}", self.name.as_deref().unwrap_or("*")),
                    path: top.clone(),
                    ignore: false,
                };
                client.glob(query).await?
            }
        };
        let found = found.try_filter(move |entry| {
            let letter = match entry.kind {
                FileKind::File => "f",
                FileKind::Directory => "d",
                FileKind::Symlink => "l",
            };
            let is_of_kind = self.kind.as_ref().is_none_or(|kind| kind == letter);
            ready(is_of_kind && below(&entry.path, &top).is_ok())
        });
        if show_paths(Box::pin(found), app).await? == 0 {
            note("nothing matches");
        }
        Ok(())
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Identical content is stored only once, so duplicates use no extra space for their content.

Example:
  nexus find-duplicates / --min-bytes 1000000")]
pub struct FindDuplicates {
    /// The directory to search
    #[arg(default_value = "/")]
    path: RemotePath,
    /// Ignore files that are smaller than this
    #[arg(long, default_value_t = 1, value_name = "BYTES")]
    min_bytes: u64,
    /// Show at most this many sets of duplicates
    #[arg(long, default_value_t = 1000)]
    limit: u32,
}

impl FindDuplicates {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        for set in client
            .duplicates(self.path.as_str(), self.min_bytes, self.limit)
            .await?
        {
            app.out.show_value(&set, |style| {
                let head = format!("{} in {} files", format::size(set.size), set.paths.len());
                let paths = set
                    .paths
                    .iter()
                    .map(|path| format!("\n  {}", format::printable(path)));
                style.paint(Paint::Strong, &head) + &paths.collect::<String>()
            })?;
        }
        Ok(())
    }
}
