//! Passes the lines whose origin is not known yet from one version of a text to an earlier one.

use nexus_text::{Replacement, diff_tokens, equal_pairs};

use crate::history::line_tags::carry;

/// A line that is still open: its index in some version, and in the blamed text.
pub(super) type Open = (usize, usize);

/// A version of the text.
pub(super) struct Lines {
    text: String,
    /// For each open line, its index in the blamed text.
    tags: Vec<Option<usize>>,
}

impl Lines {
    pub(super) fn new(text: String, open: &[Open]) -> Self {
        let mut tags = vec![None; text.split_inclusive('\n').count()];
        for (line, blamed) in open {
            if let Some(tag) = tags.get_mut(*line) {
                *tag = Some(*blamed);
            }
        }
        Self { text, tags }
    }

    pub(super) fn has_open(&self) -> bool {
        self.tags.iter().any(Option::is_some)
    }

    pub(super) fn open(&self) -> Vec<Open> {
        let tags = self.tags.iter().enumerate();
        tags.filter_map(|(line, tag)| Some((line, (*tag)?)))
            .collect()
    }

    /// Hands over the open lines that `earlier` has too. The others stay here.
    pub(super) fn pass_to(&mut self, earlier: String) -> Self {
        let changes = changed_lines(&self.text, &earlier);
        let tags = carry(&self.tags, &changes, None);
        for (line, _) in equal_pairs(&changes, self.tags.len()) {
            self.tags[line] = None;
        }
        Self {
            text: earlier,
            tags,
        }
    }
}

/// Most saves change a small part of a text, so only that part is compared.
fn changed_lines(old: &str, new: &str) -> Vec<Replacement> {
    let [old, new] = [old, new].map(|text| Vec::from_iter(text.split_inclusive('\n')));
    let same = |(one, other): &(&&str, &&str)| one == other;
    let start = old.iter().zip(&new).take_while(same).count();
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
