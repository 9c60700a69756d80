//! Search and replace in a text, as people and language models quote it: exactly, or in another
//! form that says the same. What says anything else is never taken for the passage: another agent
//! may have just written it.
//!
//! Nothing here does I/O. Each edit applies to the result of the one before; all apply or none.

mod diff;
mod explain;
mod fit;
mod likeness;
mod literals;
mod nearest;
mod normal;
mod numbering;
mod occurrences;
mod pieces;
mod place;
mod typing;
mod work;

use nexus_kernel::{Error, Result};

use fit::{Fit, LineEnds, Passage};
use likeness::begins_a_line;
use place::{Candidates, Place};
use work::{WORK_MAX, Work, cost};

pub use nexus_api::{Edit, EditDifference as Difference};

pub(crate) use diff::LineDiff;
pub use diff::{unified_diff, unified_diff_around};

/// Most edits in one call.
pub const EDITS_MAX: usize = 1_000;
/// Largest text, before, between and after edits.
pub const TEXT_BYTES_MAX: usize = 64 << 20;
/// Largest text in which anything but an exact match is looked for.
pub const TOLERANT_TEXT_BYTES_MAX: usize = 4 << 20;
/// Most matches of one edit.
pub const MATCHES_MAX: usize = 1_000_000;

/// How a match was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Strategy {
    /// Byte for byte.
    Exact,
    /// Equal once indentation, trailing blanks, inner runs of blanks and line ends are.
    Whitespace,
    /// Equal but for white space, the forms that typesetting has for quotes, dashes and ellipses,
    /// typing errors in running text, and line numbers copied along; and at least as similar as
    /// the threshold.
    Fuzzy,
    /// Not found.
    None,
}

impl Strategy {
    /// The name as doors print it.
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

/// What one edit matched.
#[derive(Clone, Debug, PartialEq)]
pub struct EditMatch {
    /// Which edit, from 0.
    pub edit_index: usize,
    /// How it was found; [`Strategy::None`] if it was not.
    pub strategy: Strategy,
    /// Of the old text and the text found, 0 to 1, white space and the forms of signs aside. If
    /// nothing was found, of the most similar place, if there is one worth naming.
    pub similarity: f64,
    /// First line of the (first) place, from 1, in the text as the edits before left it; 0 if
    /// there is none.
    pub line_start: u64,
    /// Last line of it.
    pub line_end: u64,
    /// What stands there.
    pub original_text: String,
    /// How many places match.
    pub match_count: usize,
    /// The first lines of the first 20 of them.
    pub lines: Vec<u64>,
    /// Whether the edit took effect on the text.
    pub applied: bool,
    /// What the text found has where the old text has something else: forgiven if the edit was
    /// applied, else in its way. The first 20; of white space each kind once.
    pub differences: Vec<Difference>,
    /// If nothing was found, the line where the new text stands already, if it does: the edit
    /// seems to have been applied before.
    pub already_at: Option<u64>,
    problem: Option<String>,
}

impl EditMatch {
    /// Why the edit was not applied and what to do about it; none if it was.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.problem.clone()
    }
}

/// How a list of edits went.
#[derive(Clone, Debug, PartialEq)]
pub struct Attempt {
    /// The text with every edit applied; none if one of them had no place, or no single one.
    pub text: Option<String>,
    /// One for each edit, up to the first that failed.
    pub matches: Vec<EditMatch>,
}

impl Attempt {
    /// Why there is no text, and what to do about it.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.matches.last().and_then(EditMatch::problem)
    }
}

/// Applies `edits` in order to `text`. For each, the first strategy that finds a place counts:
/// exact, whitespace, and if `fuzzy_threshold` is below 1, fuzzy.
///
/// Works for up to a few seconds: call it where computing for long does no harm.
///
/// # Errors
///
/// `InvalidArgument` for an empty `old` or a threshold outside of 0 to 1; `LimitExceeded` for
/// too many edits or matches, too large a text, or too much work. An edit that matches nothing
/// is no error but an [`Attempt`] without a text.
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
            Error::invalid("the fuzzy threshold is between 0 and 1; 0.85 is usual")
                .with("fuzzy_threshold", fuzzy_threshold),
        );
    }
    check_size(text.len())
}

fn check_size(bytes: usize) -> Result<()> {
    if bytes <= TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(
        Error::limit("the text is too large to edit in place; write the file instead")
            .with("bytes", bytes)
            .with("bytes_max", TEXT_BYTES_MAX),
    )
}

/// The places to replace: none if there are none, or several and no way to choose.
fn choose<'a>(candidates: &'a Candidates<'_>, edit: &Edit) -> &'a [Place] {
    let places = candidates.places.as_slice();
    if places.len() < 2 || edit.all {
        return places;
    }
    let nearest = |hint: u64| (0..places.len()).min_by_key(|&i| places[i].line.abs_diff(hint));
    let index = edit.hint_line.and_then(nearest);
    index.map_or(&[], |index| &places[index..=index])
}

/// `text` with each place (in order, apart) replaced by the edit's new text.
fn replace(text: &str, candidates: &Candidates<'_>, places: &[Place]) -> Result<String> {
    let edit = candidates.edit.as_ref();
    let is_exact = candidates.strategy == Strategy::Exact;
    let fit = (!is_exact || has_other_line_ends(text, edit)).then(|| Fit::new(edit));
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

/// Whether the new text may end its lines in another way than the text does. An edit that changes
/// nothing but line ends means what it says.
fn has_other_line_ends(text: &str, edit: &Edit) -> bool {
    let unified = |text: &str| text.replace("\r\n", "\n");
    edit.new.contains('\n')
        && (text.contains('\r') || edit.new.contains('\r'))
        && unified(&edit.old) != unified(&edit.new)
}

#[cfg(test)]
mod tests;
