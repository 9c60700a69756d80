//! Checks the resolutions that a caller gives for individual conflicts, and merges the texts from
//! which the caller makes them.

use std::collections::{BTreeMap, HashMap};

use nexus_api::{MergeChoice, MergeResolution, MergeTexts, MergedText};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_text::{merge_with_markers, unused_marker_length};

use super::text::{MERGE_LINE_STEPS_MAX, MERGE_TEXT_BYTES_MAX, Merged};
use super::{MERGE_CHANGES_MAX, MergeConflict, MergeConflictKind};
use crate::compute::compute;
use crate::etag::Etag;
use crate::path;
use crate::session::Session;
use crate::tx::Tx;
use crate::types::FileKind;

/// The resolutions of a merge, by their paths in the target.
pub(super) type Resolutions<'r> = BTreeMap<String, &'r MergeResolution>;

pub(super) fn by_path(resolutions: &[MergeResolution]) -> Result<Resolutions<'_>> {
    if resolutions.len() > MERGE_CHANGES_MAX {
        return Err(Error::limit(
            "a merge takes at most 10000 resolutions; use a strategy for the rest",
        )
        .with("resolutions", resolutions.len()));
    }
    let mut all = Resolutions::new();
    for one in resolutions {
        let path = path::normalize(&one.path)?;
        if one.content.is_some() != (one.take == MergeChoice::Content) {
            return Err(Error::invalid(
                "give `content` with `take: content`, and omit it otherwise",
            )
            .with("path", path));
        }
        check_size(one.content.as_deref().unwrap_or_default())
            .map_err(|error| error.with("path", path))?;
        if all.insert(path.to_owned(), one).is_some() {
            return Err(
                Error::invalid("this path has two resolutions; give only one").with("path", path),
            );
        }
    }
    Ok(all)
}

/// Checks that each resolution fits a conflict of the plan, and the file that its author saw.
pub(super) async fn check_current(
    tx: &mut Tx<'_>,
    resolutions: &Resolutions<'_>,
    conflicts: &[MergeConflict],
) -> Result<()> {
    let mut of_content: HashMap<&str, bool> = HashMap::new();
    for conflict in conflicts {
        *of_content.entry(conflict.path.as_str()).or_default() |=
            conflict.kind == MergeConflictKind::Content;
    }
    for (path, resolution) in resolutions {
        let Some(is_of_content) = of_content.get(path.as_str()).copied() else {
            return Err(Error::conflict(
                "there is no conflict to resolve at this path; list the conflicts with a dry run",
            )
            .with("path", path));
        };
        let place = tx.resolve(path, false).await?;
        let takes_text = is_of_content && place.kind() == Some(FileKind::File);
        if resolution.content.is_some() && !takes_text {
            return Err(Error::conflict(
                "a text resolves only a conflict between two contents; take `into` or `fork`",
            )
            .with("path", path));
        }
        let Some(expected) = &resolution.if_match else {
            continue;
        };
        let expected = expected.parse::<Etag>()?.to_bytes();
        let record = match place.found() {
            Ok(found) => tx.inode(found.ino).await?,
            Err(_) => None,
        };
        if record.is_none_or(|record| record.etag[..] != expected[..]) {
            return Err(Error::conflict(
                "the file has changed since you read it; read it and resolve the conflict again",
            )
            .with("path", path));
        }
    }
    Ok(())
}

fn check_size(text: &str) -> Result<()> {
    if text.len() as u64 <= MERGE_TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(
        Error::limit("a text of more than 4 MiB cannot be merged; choose one version")
            .with("size", text.len()),
    )
}

fn merge_unambiguously(
    MergeTexts {
        base, ours, theirs, ..
    }: &MergeTexts,
) -> Option<MergedText> {
    let texts = [base, ours, theirs].map(String::as_str);
    let length = unused_marker_length(texts)?;
    let (Merged::Clean(text) | Merged::Marked(text)) =
        merge_with_markers(texts, MERGE_LINE_STEPS_MAX, length)?;
    let separator = "=".repeat(length);
    Some(MergedText {
        conflicts: text.lines().filter(|line| *line == separator).count() as u64,
        marker_length: length as u64,
        text,
    })
}

#[compile_once]
impl Session {
    /// Merges two versions of a text line by line, without reading or changing any file.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if a text is too long, or if the texts differ too much.
    pub async fn merge_given_texts(&self, texts: MergeTexts) -> Result<MergedText> {
        self.caller.check_may_continue()?;
        for text in [&texts.base, &texts.ours, &texts.theirs] {
            check_size(text)?;
        }
        let merged = compute(move || merge_unambiguously(&texts)).await?;
        merged.ok_or_else(|| {
            Error::limit("the texts differ too much to be merged; choose one version")
        })
    }
}
