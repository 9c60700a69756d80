//! Since when the lines of a text are there. One that others have deleted and put there again is
//! theirs, though it says the same as ours did.

use nexus_text::diff_lines;

use super::ended;

/// A text that changes, and after how many of our changes each of its lines came.
pub(in super::super) struct Ages {
    text: String,
    since: Vec<usize>,
}

impl Ages {
    /// What our first change left.
    pub(in super::super) fn of(text: &str) -> Self {
        let text = ended(text).into_owned();
        let since = vec![0; text.split_inclusive('\n').count()];
        Self { text, since }
    }

    pub(in super::super) fn text(&self) -> &str {
        &self.text
    }

    /// The text becomes another one, after so many of our changes.
    pub(in super::super) fn follow(&mut self, new: &str, changes: usize) {
        let new = ended(new).into_owned();
        let (mut since, mut at) = (Vec::new(), 0);
        for change in diff_lines(&self.text, &new) {
            since.extend_from_slice(&self.since[at..change.old.start]);
            since.extend(change.new.map(|_| changes));
            at = change.old.end;
        }
        since.extend_from_slice(&self.since[at..]);
        *self = Self { text: new, since };
    }

    pub(in super::super) fn into_lines(self) -> Vec<usize> {
        self.since
    }
}
