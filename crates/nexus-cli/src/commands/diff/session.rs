//! Prints the changes of one session for `nexus diff --session`.

use nexus_api::{
    ChangedFile, ChangedFileKind, DiffSession, ReviewSession, SessionDiff, SessionReview, ask,
};
use nexus_client::{Client, DiffMode, Error, FileKind, Kind, Result};

use super::{Diff, stat_line};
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
    let request = ask!(ReviewSession {
        session: Some(name.to_owned()),
        path_prefix: Some(ask.path.as_str().to_owned()),
    });
    let review: SessionReview = client.call(request).await?;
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
