//! Three-way merging of text by lines, in the style of diff3.

use std::collections::{HashMap, HashSet};

use diffy::{ConflictStyle, IncompleteHunkStyle, MergeOptions};

use crate::{LineCodec, breaks_structure};

/// The length of git's conflict markers.
const MARKER_LENGTH: usize = 7;

/// The size of the largest text that is merged line by line. A larger text that both sides changed
/// is a conflict.
pub const TEXT_BYTES_MAX: u64 = 4 << 20;

/// The maximum cost of comparing one side of a merge with the base. The cost is the total number of
/// lines in both versions times the number of differing lines. A costlier merge is a conflict.
pub const LINE_STEPS_MAX: u64 = 200_000_000;

/// The result of merging a text that both sides changed.
#[derive(Debug, PartialEq, Eq)]
pub enum Merged<T = String> {
    /// The changes do not overlap.
    Clean(T),
    /// The changes conflict. The text shows all three versions of the conflicting lines between
    /// markers.
    Marked(T),
}

/// Merges the changes that both sides made to `base`, and marks conflicting lines. Returns `None`
/// if comparing either side would take more than `steps_max` steps.
#[must_use]
pub fn merge_lines(texts: [&str; 3], steps_max: u64) -> Option<Merged> {
    merge_with_markers(texts, steps_max, MARKER_LENGTH)
}

/// Works like [`merge_lines`] on the file at `path`. If a clean merge would
/// [break its structure](breaks_structure), all lines from the first change to the last are one conflict.
#[must_use]
pub fn merge_file(path: &str, texts: [&str; 3], steps_max: u64) -> Option<Merged> {
    Some(match merge_lines(texts, steps_max)? {
        Merged::Clean(text) if breaks_structure(path, [texts[1], texts[2]], &text) => {
            Merged::Marked(as_one_conflict(texts))
        }
        merged => merged,
    })
}

/// Works like [`merge_file`] on contents in any encoding, which the result keeps. Also returns `None`
/// if a content is binary, or if their encodings differ.
#[must_use]
pub fn merge_bytes(path: &str, contents: [&[u8]; 3], steps_max: u64) -> Option<Merged<Vec<u8>>> {
    let mut codec = LineCodec::default();
    let [base, ours, theirs] = contents.map(|bytes| codec.decode(bytes));
    let (base, ours, theirs) = (base?, ours?, theirs?);
    Some(
        match merge_file(path, [&base, &ours, &theirs], steps_max)? {
            Merged::Clean(text) => Merged::Clean(codec.encode(text)?),
            Merged::Marked(text) => Merged::Marked(codec.encode(text)?),
        },
    )
}

fn as_one_conflict(texts: [&str; 3]) -> String {
    let [base, ours, theirs] = texts.map(|text| Vec::from_iter(text.split_inclusive('\n')));
    let shortest = base.len().min(ours.len()).min(theirs.len());
    let start = (0..shortest)
        .take_while(|at| base[*at] == ours[*at] && base[*at] == theirs[*at])
        .count();
    let end = (1..=shortest - start)
        .map(|back| [&base, &ours, &theirs].map(|lines| lines[lines.len() - back]))
        .take_while(|[base, ours, theirs]| base == ours && base == theirs)
        .count();
    let mut text = base[..start].concat();
    for (marker, lines) in [
        ("<<<<<<< ours\n", &ours),
        ("||||||| original\n", &base),
        ("=======\n", &theirs),
    ] {
        text += marker;
        text.extend(lines[start..lines.len() - end].iter().copied());
        if !text.ends_with('\n') {
            text.push('\n');
        }
    }
    text + ">>>>>>> theirs\n" + &base[base.len() - end..].concat()
}

/// Returns a length of conflict markers that cannot be mistaken for a line of the texts, such as the
/// underline of a heading.
#[must_use]
pub fn unused_marker_length(texts: [&str; 3]) -> Option<usize> {
    let run = |line: &str| {
        let first = line.chars().next().filter(|it| "<|=>".contains(*it))?;
        Some(line.len() - line.trim_start_matches(first).len())
    };
    let used: HashSet<usize> = texts
        .into_iter()
        .flat_map(str::lines)
        .filter_map(run)
        .collect();
    (MARKER_LENGTH..200).find(|length| !used.contains(length))
}

/// Works like [`merge_lines`], with conflict markers of the given length.
#[must_use]
pub fn merge_with_markers(
    [base, ours, theirs]: [&str; 3],
    steps_max: u64,
    length: usize,
) -> Option<Merged> {
    let mut sides = [ours, theirs].into_iter();
    if !sides.all(|side| steps_to_compare(base, side, steps_max).is_some()) {
        return None;
    }
    let mut options = MergeOptions::new();
    options
        .set_conflict_style(ConflictStyle::Diff3)
        .set_conflict_marker_length(length)
        .set_incomplete_hunk_style(IncompleteHunkStyle::Git);
    Some(match options.merge(base, ours, theirs) {
        Ok(text) => Merged::Clean(text),
        Err(text) => Merged::Marked(text),
    })
}

/// Returns the number of steps needed to compare two texts, or `None` if it exceeds `steps_max`.
/// The number is the total number of lines times the number of differing lines (Myers, "An O(ND)
/// Difference Algorithm and Its Variations", 1986). The function counts the differing lines with
/// the same algorithm, without recording the edit path, and stops at the limit.
#[must_use]
pub fn steps_to_compare(old: &str, new: &str, steps_max: u64) -> Option<u64> {
    let mut numbers = HashMap::new();
    let [old, new] = [old, new].map(|text| numbered(text.split_inclusive('\n'), &mut numbers));
    let lines = old.len() + new.len();
    let steps_max = usize::try_from(steps_max).unwrap_or(usize::MAX);
    let differ_max = lines.min(steps_max / lines.max(1));
    // `reached` holds the furthest line of the old text reached on each diagonal. The middle
    // diagonal is the one on which both texts have advanced equally.
    let middle = differ_max + 1;
    let mut reached = vec![0; 2 * middle + 1];
    for differ in 0..=differ_max {
        for diagonal in (middle - differ..=middle + differ).step_by(2) {
            let (below, above) = (reached[diagonal - 1], reached[diagonal + 1]);
            let first = diagonal == middle - differ;
            let last = diagonal == middle + differ;
            let mut x = match first || !last && below < above {
                true => above,
                false => below + 1,
            };
            let mut y = x + middle - diagonal;
            while x < old.len() && y < new.len() && old[x] == new[y] {
                (x, y) = (x + 1, y + 1);
            }
            if x >= old.len() && y >= new.len() {
                return Some((lines * differ.max(1)) as u64);
            }
            reached[diagonal] = x;
        }
    }
    None
}

/// Maps each line to a number, so that equal lines have equal numbers.
pub(crate) fn numbered<'t>(
    lines: impl Iterator<Item = &'t str>,
    numbers: &mut HashMap<&'t str, usize>,
) -> Vec<usize> {
    lines
        .map(|line| {
            let next = numbers.len();
            *numbers.entry(line).or_insert(next)
        })
        .collect()
}

/// Returns the bytes as text if they are UTF-8 without NUL characters.
#[must_use]
pub fn as_text(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes).ok()?;
    (!text.contains('\0')).then(|| text.to_owned())
}

#[cfg(test)]
mod tests;
