//! What has to be known of git, whose files every project has and every command touches.

use std::path::Path;

/// The directory of the repository that a path is of.
pub(crate) fn directory_of(path: &Path) -> Option<&Path> {
    path.ancestors().find(|above| above.ends_with(".git"))
}

/// An object is named by what it holds, and does no harm by being there.
pub(crate) fn is_object(path: &Path) -> bool {
    path.ancestors()
        .skip(1)
        .any(|above| above.ends_with(".git/objects"))
        && !path.iter().any(|name| name == "info")
}

pub(crate) fn is_index(path: &Path) -> bool {
    path.ends_with("index") && directory_of(path).is_some()
}

/// What an index stages, without the times and inode numbers that even `git status` writes anew.
/// None for one that is split, of version 4, or of a repository with SHA-256 (gitformat-index(5)).
pub(crate) fn staged(index: &[u8]) -> Option<Vec<u8>> {
    const MODE: std::ops::Range<usize> = 24..28;
    const HASH_AT: usize = 40;
    const HASH_BYTES: usize = 20;
    const NAME_AT: usize = HASH_AT + HASH_BYTES + 2;

    let (head, mut rest) = index.split_first_chunk::<12>()?;
    let [b'D', b'I', b'R', b'C', 0, 0, 0, 2 | 3, count @ ..] = *head else {
        return None;
    };
    let mut staged = Vec::new();
    for _ in 0..u32::from_be_bytes(count) {
        let has_more_flags = rest.get(NAME_AT - 2)? & 0x40 != 0;
        let name = NAME_AT + if has_more_flags { 2 } else { 0 };
        let end = name + rest.get(name..)?.iter().position(|byte| *byte == 0)?;
        staged.extend([&rest[MODE], &rest[HASH_AT..=end]].concat());
        rest = rest.get((end + 1).next_multiple_of(8)..)?;
    }
    // Extensions whose names begin with a capital can be done without.
    while rest.len() > HASH_BYTES {
        let (&[name, _, _, _, length @ ..], after) = rest.split_first_chunk::<8>()?;
        rest = after
            .get(u32::from_be_bytes(length) as usize..)
            .filter(|_| name.is_ascii_uppercase())?;
    }
    (rest.len() == HASH_BYTES).then_some(staged)
}
