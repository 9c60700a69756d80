//! `nexus lineage`: shows the sources of a file and the files that were derived from it.

use clap::Args;
use nexus_client::{
    LineageDirection, LineageEntry, LineageFile, LineagePage, LineageQuery, LineageSource, Result,
};

use crate::app::App;
use crate::format::{self, printable};
use crate::location::PastPath;
use crate::shared_args::AtArgument;
use crate::style::{Paint, Style};

#[derive(Args, Debug)]
#[command(after_help = "\
Lineage follows copies, edits, rollbacks, restores, merges and imports, even if the files were
renamed.

Examples:
  nexus lineage /report.md                  Show sources and derived files
  nexus lineage /report.md --ancestors      Show only the sources
  nexus lineage /template.md --descendants  Show only the derived files
  nexus lineage '/report.md@{2h}' --depth 1")]
pub struct Lineage {
    /// The file; write PATH@{POINT} for its state at an earlier point
    path: PastPath,
    /// Show only the sources of the file
    #[arg(long, conflicts_with = "descendants")]
    ancestors: bool,
    /// Show only the files that were derived from the file
    #[arg(long)]
    descendants: bool,
    /// Follow at most this many steps from the file
    #[arg(long, value_name = "STEPS")]
    depth: Option<u32>,
    /// Show at most this many entries
    #[arg(short = 'n', long, value_name = "COUNT")]
    limit: Option<u32>,
    #[command(flatten)]
    at: AtArgument,
}

impl Lineage {
    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let query = LineageQuery {
            at: self.at.of(&mut self.path, app).await?,
            direction: match (self.ancestors, self.descendants) {
                (true, _) => Some(LineageDirection::Ancestors),
                (_, true) => Some(LineageDirection::Descendants),
                _ => None,
            },
            depth: self.depth.unwrap_or(0),
            limit: self.limit.unwrap_or(0),
            cursor: None,
        };
        let page = client.lineage(self.path.as_str(), query).await?;
        app.out.show_value(&page, |style| drawing(&page, style))
    }
}

/// Draws a lineage as two trees: the ancestors and the descendants.
fn drawing(page: &LineagePage, style: Style) -> String {
    let mut lines = vec![style.paint(Paint::Strong, &file(&page.file))];
    let both = [
        (LineageDirection::Ancestors, "comes from"),
        (LineageDirection::Descendants, "became"),
    ];
    for (direction, title) in both {
        let entries = page
            .entries
            .iter()
            .filter(|entry| entry.direction == direction);
        let entries: Vec<&LineageEntry> = entries.collect();
        if entries.is_empty() {
            continue;
        }
        lines.push(title.to_owned());
        let depths: Vec<u32> = entries.iter().map(|entry| entry.depth).collect();
        let branches = branches(&depths);
        let drawn = branches.into_iter().zip(&entries);
        lines.extend(drawn.map(|(branch, entry)| branch + &line(entry, style)));
    }
    if page.entries.is_empty() && page.hidden == 0 {
        lines.push("no sources or derived files are recorded".to_owned());
    }
    if page.hidden > 0 {
        let more = format!(
            "and {} that you may not see",
            format::count(page.hidden, "step")
        );
        lines.push(style.paint(Paint::Faint, &more));
    }
    if page.next.is_some() {
        lines.push(style.paint(
            Paint::Faint,
            "there are more entries; raise --limit to see them",
        ));
    }
    lines.join("\n")
}

/// Returns the tree-drawing prefix of each entry, given the depths of the entries in display order.
fn branches(depths: &[u32]) -> Vec<String> {
    let mut drawn = Vec::with_capacity(depths.len());
    // For each depth, whether a later entry at that depth has the same parent.
    let mut follows: Vec<bool> = Vec::new();
    for depth in depths.iter().rev() {
        let depth = *depth as usize;
        follows.resize(depth, false);
        let (own, above) = follows.split_last_mut().expect("a depth is at least 1");
        let above = above
            .iter()
            .map(|follows| if *follows { "│   " } else { "    " });
        let branch = if *own { "├── " } else { "└── " };
        drawn.push(above.chain([branch]).collect());
        *own = true;
    }
    drawn.reverse();
    drawn
}

fn line(entry: &LineageEntry, style: Style) -> String {
    let there = match (entry.direction, &entry.source) {
        (LineageDirection::Descendants, _) => file(&entry.file),
        (_, LineageSource::File(source)) => file(source),
        (_, LineageSource::External(name)) => printable(name),
    };
    let made = format!(
        "{}  r{}  {}",
        style.time(entry.time),
        entry.revision.0,
        printable(&entry.actor),
    );
    let kind = style.paint(Paint::Strong, &printable(&entry.kind));
    format!("{kind}  {there}  {}", style.paint(Paint::Faint, &made))
}

/// Formats a version with the path that it had, and with the file's current path if that differs.
fn file(file: &LineageFile) -> String {
    let version = match file.version {
        0 => String::new(),
        version => format!(" v{version}"),
    };
    match (&file.path, &file.path_now) {
        (Some(then), Some(now)) if then == now => format!("{}{version}", printable(now)),
        (Some(then), Some(now)) => {
            format!("{}{version} (now {})", printable(then), printable(now))
        }
        (Some(then), None) => format!("{}{version} (gone)", printable(then)),
        (None, Some(now)) => format!("{}{version}", printable(now)),
        (None, None) => format!("inode {}{version}", file.ino),
    }
}

#[cfg(test)]
mod tests;
