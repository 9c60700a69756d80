//! Reads and merges git's index, in versions 2 and 3 with SHA-1, as gitformat-index(5) describes them.

use std::collections::{BTreeMap, BTreeSet};

use sha1::{Digest, Sha1};

const SIGNATURE: &[u8] = b"DIRC\0\0\0";
const CHECKSUM_BYTES: usize = 20;
/// The parts of an entry's flags.
const EXTENDED: u16 = 0x4000;
const STAGE: u16 = 0x3000;
const LENGTH: u16 = 0x0fff;

#[derive(Clone, Copy)]
struct Entry<'a> {
    /// The whole entry, with its padding.
    bytes: &'a [u8],
    /// Its mode, and its hash, flags and path. The rest is a cache of the working file's attributes.
    staged: [&'a [u8]; 2],
    flags: u16,
    path: &'a [u8],
}

/// Returns the mode of each entry of an index, and its hash, flags and path.
#[must_use]
pub fn staged(index: &[u8]) -> Option<Vec<[&[u8]; 2]>> {
    Some(parse(index)?.0.iter().map(|it| it.staged).collect())
}

/// Merges our and their changes to a base index, path by path. Also returns whether both changed a path, each in
/// their own way. Returns `None` if one of the indexes cannot be read, or the result would be invalid.
pub(crate) fn merge_indexes(
    [base, ours, theirs]: [&[u8]; 3],
    theirs_win: bool,
) -> Option<(Vec<u8>, bool)> {
    let sides = [by_path(base)?, by_path(ours)?, by_path(theirs)?];
    let (mut merged, mut has_conflict) = (BTreeMap::new(), false);
    for path in BTreeSet::from_iter(sides.iter().flat_map(BTreeMap::keys)) {
        let entries = sides.each_ref().map(|side| side.get(path));
        let [base, ours, theirs] = entries.map(|entry| entry.map(|it| it.staged));
        let is_contested = ours != base && theirs != base && ours != theirs;
        has_conflict |= is_contested;
        let takes_theirs = if is_contested {
            theirs_win
        } else {
            theirs != base && theirs != ours
        };
        let [_, ours, theirs] = entries;
        merged.extend(if takes_theirs { theirs } else { ours }.map(|it| (it.path, it)));
    }
    let is_below_file =
        |path: &&[u8]| memchr::memchr_iter(b'/', path).any(|at| merged.contains_key(&path[..at]));
    if merged.keys().any(is_below_file) {
        return None;
    }
    let is_extended = merged.values().any(|it| it.flags & EXTENDED != 0);
    let count = u32::try_from(merged.len()).ok()?.to_be_bytes();
    let mut index = [SIGNATURE, &[2 + u8::from(is_extended)], &count].concat();
    index.extend(merged.values().flat_map(|it| it.bytes));
    index.extend(Sha1::digest(&index));
    Some((index, has_conflict))
}

/// Returns the entries of an index that has no unfinished merge, and only extensions that may be left out.
fn by_path(index: &[u8]) -> Option<BTreeMap<&[u8], Entry<'_>>> {
    let (entries, mut rest) = parse(index)?;
    while rest.len() != CHECKSUM_BYTES {
        let ([b'A'..=b'Z', _, _, _, size @ ..], after) = rest.split_first_chunk::<8>()? else {
            return None;
        };
        rest = after.get(u32::from_be_bytes(*size) as usize..)?;
    }
    let entries = entries.into_iter();
    entries
        .map(|it| (it.flags & STAGE == 0).then_some((it.path, it)))
        .collect()
}

/// Returns the entries of an index, and the bytes that follow them.
fn parse(index: &[u8]) -> Option<(Vec<Entry<'_>>, &[u8])> {
    let [2 | 3, rest @ ..] = index.strip_prefix(SIGNATURE)? else {
        return None;
    };
    let (count, mut rest) = rest.split_first_chunk()?;
    let mut entries = Vec::new();
    for _ in 0..u32::from_be_bytes(*count) {
        let flags = u16::from_be_bytes(*rest.get(60..)?.first_chunk()?);
        let start = if flags & EXTENDED == 0 { 62 } else { 64 };
        let end = start + memchr::memchr(0, rest.get(start..)?)?;
        if end - start != usize::from(flags & LENGTH) {
            return None;
        }
        let (bytes, after) = rest.split_at_checked((end + 1).next_multiple_of(8))?;
        entries.push(Entry {
            bytes,
            staged: [&bytes[24..28], &bytes[40..end]],
            flags,
            path: &bytes[start..end],
        });
        rest = after;
    }
    Some((entries, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cached_attributes_of_an_index_entry_are_ignored() {
        let index = [b"DIRC\0\0\0\x02\0\0\0\x01", &[7; 60][..], b"\0\x01a\0"].concat();
        for at in 0..index.len() {
            assert_eq!(staged(&index[..at]), None);
            for byte in (0..=u8::MAX).filter(|byte| *byte != index[at] && (at, *byte) != (7, 3)) {
                let mut changed = index.clone();
                changed[at] = byte;
                let is_cached = (12..36).contains(&at) || (40..52).contains(&at);
                assert_eq!(staged(&changed) == staged(&index), is_cached, "{at}");
            }
        }
    }

    /// Builds an index of files with short names, each with one byte for its hash.
    fn index(files: &[(&str, u8)]) -> Vec<u8> {
        let entry = |(path, hash): &(&str, u8)| {
            let mut bytes = [
                &[0; 40][..],
                &[*hash; 20],
                &[0, path.len() as u8],
                path.as_bytes(),
            ]
            .concat();
            bytes.resize((bytes.len() + 1).next_multiple_of(8), 0);
            bytes
        };
        let header = [b"DIRC\0\0\0\x02\0\0\0".to_vec(), vec![files.len() as u8]];
        let body = [header.concat(), files.iter().flat_map(entry).collect()].concat();
        [&body, &Sha1::digest(&body)[..]].concat()
    }

    #[test]
    fn indexes_are_merged_path_by_path() {
        let base = index(&[("a", 1), ("b", 1), ("c", 1), ("d", 1)]);
        let ours = index(&[("a", 2), ("b", 1), ("c", 2), ("d", 1), ("e", 2)]);
        let theirs = index(&[("a", 1), ("b", 3), ("c", 3)]);
        for (theirs_win, c) in [(false, 2), (true, 3)] {
            let merged = merge_indexes([&base, &ours, &theirs], theirs_win);
            assert_eq!(
                merged,
                Some((index(&[("a", 2), ("b", 3), ("c", c), ("e", 2)]), true))
            );
        }
        assert_eq!(
            merge_indexes([&base, &base, &theirs], false),
            Some((theirs, false))
        );
    }

    #[test]
    fn no_merge_makes_an_index_that_git_would_misread() {
        let (none, file) = (index(&[]), index(&[("a", 1)]));
        let directory = index(&[("a.c", 1), ("a/b", 1)]);
        let split = [&none[..12], b"link\0\0\0\0", &[0; 20]].concat();
        let mut unmerged = index(&[("b", 1)]);
        unmerged[72] = 0x20;
        for other in [directory, split, unmerged] {
            assert_eq!(merge_indexes([&none, &file, &other], true), None);
        }
    }
}
