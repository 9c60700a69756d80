//! Prints the review of a merge as a diff.

use nexus_api::{EntryState, MergeEntry, MergeReview, ReviewMerge};
use nexus_client::Result;

use super::{explanation, side_effects};
use crate::app::App;
use crate::exit::Exit;
use crate::format::{self, printable};
use crate::style::{Paint, Style};

/// Prints every page. The node fails a later page if the result has changed meanwhile.
pub(super) async fn show(app: &mut App, mut request: ReviewMerge) -> Result<()> {
    let client = app.client().await?;
    loop {
        let page = client.call(request.clone()).await?;
        if page.unresolved > 0 {
            app.exit = Exit::Conflict;
        }
        app.out.show_value(&page, |style| text(&page, style))?;
        request.cursor = page.next;
        if request.cursor.is_none() {
            return Ok(());
        }
    }
}

fn text(page: &MergeReview, style: Style) -> String {
    let mut lines = Vec::from_iter(page.entries.iter().flat_map(|it| entry(it, style)));
    if page.next.is_some() {
        return lines.join("\n");
    }
    for backup in &page.backups {
        let path = printable(backup);
        lines.push(format!(
            "backup      {path}: left unchanged; the newly saved file has the change"
        ));
    }
    lines.extend(side_effects(&page.copied_links, &page.new_readers));
    if page.hidden > 0 {
        let hidden = format::count(page.hidden, "change");
        lines.push(format!(
            "not shown: {hidden} that you may not read, and cannot merge"
        ));
    }
    let (changes, token) = (format::count(page.total, "change"), printable(&page.token));
    lines.push(match page.unresolved {
        0 => format!(
            "{changes}; to merge exactly this, replace --dry-run --diff with --reviewed {token}"
        ),
        _ => format!(
            "{changes}; the target's side of each conflict is kept until --strategy resolves it"
        ),
    });
    lines.join("\n")
}

pub(in crate::commands) fn entry(entry: &MergeEntry, style: Style) -> Vec<String> {
    let from = entry.old_path.as_deref().map(printable);
    let from = from.map_or_else(String::new, |from| format!(" from {from}"));
    let head = format!("{:10}  {}{from}", entry.kind, printable(&entry.path));
    let mut lines = vec![style.paint(Paint::Strong, &head)];
    lines.extend(
        remarks(entry)
            .iter()
            .map(|it| format!("  {}", printable(it))),
    );
    if let Some(diff) = entry.diff.as_ref().filter(|it| !it.is_empty()) {
        let old = entry.old_path.as_ref().unwrap_or(&entry.path);
        let label = |state: &Option<EntryState>, path: &str| match state {
            Some(_) => printable(path),
            None => "/dev/null".to_owned(),
        };
        let (old, new) = (label(&entry.before, old), label(&entry.after, &entry.path));
        lines.push(style.diff(&format!("--- {old}\n+++ {new}\n{diff}")));
    }
    lines
}

/// Returns what the diff does not say about an entry.
fn remarks(entry: &MergeEntry) -> Vec<String> {
    let mut remarks = Vec::from_iter(entry.author.iter().map(|it| format!("written by {it}")));
    let [before, after] = [&entry.before, &entry.after].map(|it| it.as_ref().map(attributes));
    match (before, after) {
        (None, Some(after)) => remarks.push(after),
        (Some(before), Some(after)) if before != after => {
            remarks.push(format!("{before} -> {after}"));
        }
        _ => {}
    }
    for value in &entry.metadata {
        let [before, after] = [&value.before, &value.after].map(|it| match it {
            Some(text) => format!("{text:?}"),
            None => "none".to_owned(),
        });
        remarks.push(format!("metadata {}: {before} -> {after}", value.key));
    }
    for conflict in &entry.conflicts {
        let remark = if conflict.resolved {
            "decided"
        } else {
            explanation(&conflict.kind)
        };
        remarks.push(format!(
            "conflict at {}: {} ({remark})",
            conflict.path, conflict.kind
        ));
    }
    remarks.extend(entry.carries.iter().map(|it| format!("with {it}")));
    remarks.extend(
        entry
            .carries_more
            .then(|| "and with the rest of its contents".to_owned()),
    );
    remarks.extend(entry.notes.iter().cloned());
    remarks.extend(entry.not_shown.iter().map(|it| format!("not shown: {it}")));
    remarks
}

fn attributes(state: &EntryState) -> String {
    let mut text = format!("mode {:o}, owner {}:{}", state.mode, state.uid, state.gid);
    if let Some(link) = &state.link {
        text += &format!(", link to {link}");
    }
    if state.links > 1 {
        text += &format!(", {} hard links", state.links);
    }
    text
}
