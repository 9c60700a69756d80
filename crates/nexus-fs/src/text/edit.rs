//! Search and replace in text, tolerant of the ways in which people and language models quote a
//! passage. A quote matches exactly, or in another form with the same meaning. A passage with a
//! different meaning never matches, because another agent may have just written it.
//!
//! This module does no I/O. Each edit applies to the result of the previous one, and either all
//! edits apply or none does.

mod diff;
mod explain;
mod fit;
mod fuzzy;
mod literals;
mod nearest;
mod normal;
mod numbering;
mod occurrences;
mod place;
mod tokens;
mod typing;
mod work;

use nexus_kernel::{Error, Result};

use fit::{EditAlignment, LineEnds, Passage};
use fuzzy::begins_a_line;
use place::{Candidates, Place};
use work::{WORK_MAX, Work, cost};

pub use nexus_api::{Edit, EditDifference as Difference};

pub(crate) use diff::LineDiff;
pub use diff::{unified_diff, unified_diff_around};

/// The maximum number of edits in one call.
pub const EDITS_MAX: usize = 1_000;
/// The maximum size of the text before, between and after the edits.
pub const TEXT_BYTES_MAX: usize = 64 << 20;
/// The maximum size of a text that is searched for inexact matches.
pub const TOLERANT_TEXT_BYTES_MAX: usize = 4 << 20;
/// The maximum number of matches of one edit.
pub const MATCHES_MAX: usize = 1_000_000;

/// How a match was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Strategy {
    /// The texts are equal byte for byte.
    Exact,
    /// The texts are equal after normalising indentation, trailing white space, repeated spaces and
    /// line endings.
    Whitespace,
    /// The texts differ only in white space, typographic quotes, dashes and ellipses, typing errors
    /// in prose, and line numbers copied with the quote. Their similarity is at least the
    /// threshold.
    Fuzzy,
    /// No match was found.
    None,
}

impl Strategy {
    /// Returns the name that the front ends print.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Exact => "exact",
            Self::Whitespace => "whitespace",
            Self::Fuzzy => "fuzzy",
            Self::None => "none",
        }
    }
}

/// The result of matching one edit.
#[derive(Clone, Debug, PartialEq)]
pub struct EditMatch {
    /// The index of the edit, counted from 0.
    pub edit_index: usize,
    /// How the match was found, or [`Strategy::None`] if there is no match.
    pub strategy: Strategy,
    /// The similarity of the old text and the matched text, from 0 to 1, ignoring white space and
    /// typographic forms. If nothing matched, this is the similarity of the closest passage, if any
    /// is close enough to report.
    pub similarity: f64,
    /// The first line of the (first) match, counted from 1, in the text as the preceding edits left
    /// it. It is 0 if there is no match and no close passage.
    pub line_start: u64,
    /// The last line of the match.
    pub line_end: u64,
    /// The text at that position.
    pub original_text: String,
    /// The number of matches.
    pub match_count: usize,
    /// The starting lines of the first 20 matches.
    pub lines: Vec<u64>,
    /// Whether the edit was applied to the text.
    pub applied: bool,
    /// The differences between the text that was found and the edit's old text. They were tolerated
    /// if the edit was applied, and prevented the match otherwise. At most 20 are listed, and each
    /// kind of white space difference appears once.
    pub differences: Vec<Difference>,
    /// If nothing matched but the new text is already present, the line where it starts. This
    /// suggests that the edit was applied before.
    pub already_at: Option<u64>,
    problem: Option<String>,
    /// In the last match, a warning about the result of all edits.
    pub(crate) warning: Option<String>,
}

impl EditMatch {
    /// Returns why the edit was not applied and what to do about it, or `None` if it was applied.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.problem.clone()
    }
}

/// The result of applying a list of edits.
#[derive(Clone, Debug, PartialEq)]
pub struct Attempt {
    /// The text with every edit applied, or `None` if an edit had no match or was ambiguous.
    pub text: Option<String>,
    /// One entry for each edit, up to and including the first that failed.
    pub matches: Vec<EditMatch>,
}

impl Attempt {
    /// Returns why the edits failed and what to do about it, or `None` if they succeeded.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.matches.last().and_then(EditMatch::problem)
    }
}

/// Applies `edits` to `text` in order. Each edit uses the first strategy that finds a match: exact,
/// then whitespace, then fuzzy if `fuzzy_threshold` is below 1.
///
/// This can compute for a few seconds, so call it on a thread that may block.
///
/// # Errors
///
/// Returns `InvalidArgument` if an edit's `old` is empty or the threshold is not between 0 and 1.
/// Returns `LimitExceeded` if there are too many edits or matches, the text is too large, or the
/// search needs too much computation. An edit that matches nothing is not an error: the result is
/// an [`Attempt`] without a text.
pub fn apply(text: &str, edits: &[Edit], fuzzy_threshold: f64) -> Result<Attempt> {
    check(text, edits, fuzzy_threshold)?;
    apply_within(Work::up_to(WORK_MAX), text, edits, fuzzy_threshold)
}

fn apply_within(mut work: Work, text: &str, edits: &[Edit], threshold: f64) -> Result<Attempt> {
    let mut text = text.to_owned();
    let mut matches = Vec::with_capacity(edits.len());
    for (index, edit) in edits.iter().enumerate() {
        let named = |error: Error| error.with("edit_index", index);
        work.spend(text.len(), cost::EXACT).map_err(named)?;
        let candidates = place::find(&text, edit, threshold, &mut work).map_err(named)?;
        let chosen = choose(&candidates, edit);
        matches.push(explain::describe(
            &text,
            (index, edit),
            &candidates,
            chosen,
            &mut work,
        ));
        if chosen.is_empty() {
            return Ok(Attempt {
                text: None,
                matches,
            });
        }
        text = replace(&text, &candidates, chosen).map_err(named)?;
    }
    Ok(Attempt {
        text: Some(text),
        matches,
    })
}

fn check(text: &str, edits: &[Edit], fuzzy_threshold: f64) -> Result<()> {
    if edits.len() > EDITS_MAX {
        return Err(Error::limit("too many edits; send them in several calls")
            .with("edits", edits.len())
            .with("edits_max", EDITS_MAX));
    }
    if let Some(index) = edits.iter().position(|edit| edit.old.is_empty()) {
        return Err(
            Error::invalid("the old text of an edit is empty; quote what to replace")
                .with("edit_index", index),
        );
    }
    if !(0.0..=1.0).contains(&fuzzy_threshold) {
        return Err(
            Error::invalid("the fuzzy threshold must be between 0 and 1; 0.85 is typical")
                .with("fuzzy_threshold", fuzzy_threshold),
        );
    }
    check_size(text.len())
}

pub(crate) fn check_size(bytes: usize) -> Result<()> {
    if bytes <= TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(
        Error::limit("the text is too large to edit in place; write the file instead")
            .with("bytes", bytes)
            .with("bytes_max", TEXT_BYTES_MAX),
    )
}

/// Returns the matches to replace. The result is empty if there are no matches, or several with no
/// way to choose.
fn choose<'a>(candidates: &'a Candidates<'_>, edit: &Edit) -> &'a [Place] {
    let places = candidates.places.as_slice();
    if places.len() < 2 || edit.all {
        return places;
    }
    let nearest = |hint: u64| (0..places.len()).min_by_key(|&i| places[i].line.abs_diff(hint));
    let index = edit.hint_line.and_then(nearest);
    index.map_or(&[], |index| &places[index..=index])
}

/// Returns `text` with each match replaced by the edit's new text. The matches must be in order and
/// must not overlap.
fn replace(text: &str, candidates: &Candidates<'_>, places: &[Place]) -> Result<String> {
    let edit = candidates.edit.as_ref();
    let is_exact = candidates.strategy == Strategy::Exact;
    let fit = (!is_exact || has_other_line_ends(text, edit)).then(|| EditAlignment::new(edit));
    let mut result = String::with_capacity(text.len());
    let mut line_ends = LineEnds::of(text);
    let mut end = 0;
    for place in places {
        result.push_str(&text[end..place.range.start]);
        match &fit {
            None => result.push_str(&edit.new),
            Some(fit) => result.push_str(&fit.replace(&Passage {
                text: &text[place.range.clone()],
                begins_a_line: begins_a_line(&text[..place.range.start]),
                line_end: line_ends.near(place.range.start),
                is_exact,
            })),
        }
        check_size(result.len())?;
        end = place.range.end;
    }
    result.push_str(&text[end..]);
    check_size(result.len())?;
    Ok(result)
}

/// Returns whether the new text may use different line endings from the text. An edit that changes
/// only line endings is applied literally.
fn has_other_line_ends(text: &str, edit: &Edit) -> bool {
    let unified = |text: &str| text.replace("\r\n", "\n");
    edit.new.contains('\n')
        && (text.contains('\r') || edit.new.contains('\r'))
        && unified(&edit.old) != unified(&edit.new)
}

#[cfg(test)]
mod tests;
