//! Passes the lines whose origin is not known yet from one version of a text to an earlier one.

use nexus_kernel::Result;
use nexus_text::{Replacement, diff_tokens, equal_pairs};

use crate::compute::compute;
use crate::history::line_tags::carry;
use crate::resources::SMALL_TEXT_BYTES;

/// Small texts are compared without a change of threads, unless they have more lines than this.
const SMALL_TEXT_LINES: usize = 2_000;

/// A line that is still open: its index in some version, and in the blamed text.
pub(super) type Open = (usize, usize);

/// A version of the text.
pub(super) struct Lines {
    text: String,
    /// The offset of the end of each line.
    ends: Vec<usize>,
    /// For each open line, its index in the blamed text.
    tags: Vec<Option<usize>>,
}

impl Lines {
    pub(super) fn new(text: String, open: &[Open]) -> Self {
        let mut ends = Vec::from_iter(memchr::memchr_iter(b'\n', text.as_bytes()).map(|at| at + 1));
        if !text.is_empty() && !text.ends_with('\n') {
            ends.push(text.len());
        }
        let mut tags = vec![None; ends.len()];
        for (line, blamed) in open {
            if let Some(tag) = tags.get_mut(*line) {
                *tag = Some(*blamed);
            }
        }
        Self { text, ends, tags }
    }

    pub(super) fn has_open(&self) -> bool {
        self.tags.iter().any(Option::is_some)
    }

    pub(super) fn open(&self) -> Vec<Open> {
        let tags = self.tags.iter().enumerate();
        tags.filter_map(|(line, tag)| Some((line, (*tag)?)))
            .collect()
    }

    /// Hands over the open lines that `earlier` has too. Returns this version with the other lines, and
    /// then the earlier one.
    pub(super) async fn pass(self, earlier: String) -> Result<[Self; 2]> {
        let in_place = is_small(&self.text) && is_small(&earlier);
        let work = move || self.pass_to(Self::new(earlier, &[]));
        match in_place {
            true => Ok(work()),
            false => compute(work).await,
        }
    }

    fn pass_to(mut self, mut earlier: Self) -> [Self; 2] {
        let changes = changed_lines(&self.lines(), &earlier.lines());
        earlier.tags = carry(&self.tags, &changes, None);
        for (line, _) in equal_pairs(&changes, self.tags.len()) {
            self.tags[line] = None;
        }
        [self, earlier]
    }

    fn lines(&self) -> Vec<&str> {
        let starts = std::iter::once(&0).chain(&self.ends);
        let bounds = starts.zip(&self.ends);
        bounds
            .map(|(start, end)| &self.text[*start..*end])
            .collect()
    }
}

fn is_small(text: &str) -> bool {
    text.len() <= SMALL_TEXT_BYTES
        && memchr::memchr_iter(b'\n', text.as_bytes()).count() <= SMALL_TEXT_LINES
}

/// Most saves change a small part of a text, so only that part is compared.
fn changed_lines(old: &[&str], new: &[&str]) -> Vec<Replacement> {
    let same = |(one, other): &(&&str, &&str)| one == other;
    let start = old.iter().zip(new).take_while(same).count();
    let (old, new) = (&old[start..], &new[start..]);
    let ends = old.iter().rev().zip(new.iter().rev());
    let end = ends.take_while(same).count();
    let mut changes = diff_tokens(&old[..old.len() - end], &new[..new.len() - end]);
    for Replacement { old, new } in &mut changes {
        for range in [old, new] {
            *range = range.start + start..range.end + start;
        }
    }
    changes
}
