//! Keeps a value with each line of a text while the text changes. Undo follows lines forwards with
//! it, and blame follows them backwards.

use nexus_text::Replacement;

/// Returns the tags of the lines after `changes`. A line that they add gets the tag `added`.
pub(crate) fn carry<T: Copy>(tags: &[T], changes: &[Replacement], added: T) -> Vec<T> {
    let (mut carried, mut at) = (Vec::with_capacity(tags.len()), 0);
    for change in changes {
        carried.extend_from_slice(&tags[at..change.old.start]);
        carried.extend(change.new.clone().map(|_| added));
        at = change.old.end;
    }
    carried.extend_from_slice(&tags[at..]);
    carried
}
