//! Prints the changes of one session for `nexus diff --session`.

use nexus_api::path::{is_within, parent};
use nexus_api::{
    ChangedFile, ChangedFileKind, DiffSession, ReviewSession, SessionDiff, SessionReview, ask,
};
use nexus_client::{At, Client, DiffMode, Error, FileKind, Kind, Result, VersionAt};

use super::{Diff, Side, is_tree, stat_line};
use crate::app::App;
use crate::format::printable;
use crate::json;
use crate::report::note;

/// Prints what a session changed at or below the path, and returns whether there is anything.
pub(super) async fn show(ask: &Diff, app: &mut App, client: &Client, name: &str) -> Result<bool> {
    if ask.path.point.is_some() {
        return Err(Error::invalid(
            "--session selects the changes, so the path cannot name a point",
        ));
    }
    let path = ask.path.as_str();
    let now = Side {
        path: path.to_owned(),
        at: VersionAt::At(At::latest()),
    };
    // Editors save a file through others in its directory.
    let top = match is_tree(client, &now).await? {
        true => path,
        false => parent(path),
    };
    let review = review_below(client, name, path, top).await?;
    for file in &review.files {
        let own = match ask.name_status || file.file_kind != FileKind::File {
            true => SessionDiff::default(),
            false => own_diff(client, name, file, ask.mode()).await?,
        };
        show_file(ask, app, file, &own)?;
        if let Some(message) = &own.incomplete {
            app.out.flush()?;
            note(&format!("{}: {message}", file.path));
        }
    }
    if review.summary.truncated {
        app.out.flush()?;
        note("the session's earliest changes are left out, because of its size or of retention");
    }
    Ok(!review.files.is_empty())
}

/// Lists the session's files at or below `path`. They may have had any other path before, so the review
/// starts at the root. It narrows down towards `top` if that finds nothing, as in a mounted zone, or too much.
async fn review_below(client: &Client, name: &str, path: &str, top: &str) -> Result<SessionReview> {
    let review = |directory: &str| {
        let request = ask!(ReviewSession {
            session: Some(name.to_owned()),
            path_prefix: Some(directory.to_owned()),
        });
        async move {
            let mut review: SessionReview = client.call(request).await?;
            review.files.retain(|file| {
                let mut paths = file.old_path.iter().chain([&file.path]);
                paths.any(|it| is_within(it, path))
            });
            Ok::<_, Error>(review)
        }
    };
    let mut is_truncated = false;
    for (end, _) in top.trim_end_matches('/').match_indices('/') {
        match review(&top[..end.max(1)]).await {
            Ok(found) if found.summary.truncated => is_truncated = true,
            Ok(mut found) if !found.files.is_empty() => {
                found.summary.truncated = is_truncated;
                return Ok(found);
            }
            Err(error) if !matches!(error.kind(), Kind::NotFound | Kind::PermissionDenied) => {
                return Err(error);
            }
            _ => {}
        }
    }
    let mut found = review(top).await?;
    found.summary.truncated |= is_truncated;
    Ok(found)
}

async fn own_diff(
    client: &Client,
    name: &str,
    file: &ChangedFile,
    mode: DiffMode,
) -> Result<SessionDiff> {
    let mut request = ask!(DiffSession {
        session: Some(name.to_owned()),
        path: file.path.clone(),
        old_path: file.old_path.clone(),
        kind: Some(file.kind),
        before: file.before.0,
        after: file.after.0,
        mode,
    });
    match client.call(request.clone()).await {
        // The file is too large to compare line by line.
        Err(error) if error.kind() == Kind::LimitExceeded => {
            request.mode = DiffMode::Summary;
            client.call(request).await
        }
        diff => diff,
    }
}

fn show_file(ask: &Diff, app: &mut App, file: &ChangedFile, own: &SessionDiff) -> Result<()> {
    if app.out.is_json() {
        let mut value = json::of(file);
        value["diffs"] = json::of(&own.diffs);
        if let Some(message) = &own.incomplete {
            value["incomplete"] = message.as_str().into();
        }
        return app.out.show(|| value, |_| String::new());
    }
    let is_told = own.diffs.iter().any(|it| ask.stat || !it.text.is_empty());
    if !is_told || file.old_path.is_some() {
        app.out.line(&name_status(file))?;
    }
    for diff in &own.diffs {
        if ask.stat {
            let line = stat_line(&file.path, diff, app.out.style());
            app.out.line(&line)?;
        } else {
            ask.show_text(app, &file.path, diff)?;
        }
    }
    Ok(())
}

fn name_status(file: &ChangedFile) -> String {
    let letter = match file.kind {
        ChangedFileKind::Added => "A",
        ChangedFileKind::Modified => "M",
        ChangedFileKind::Removed => "D",
        ChangedFileKind::Renamed => "R",
    };
    let paths = file.old_path.iter().chain([&file.path]);
    paths.fold(letter.to_owned(), |line, path| {
        format!("{line}\t{}", printable(path))
    })
}
