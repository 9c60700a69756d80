//! The ways in which the folder of a zone is damaged.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use nexus_tests::Random;

const PAGE: usize = 4096;
const METASTORE: &str = "metastore.redb";
/// The first byte of a page.
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Damage {
    Nothing,
    Folder,
    Leaf,
    Leaves,
    Branches,
    Header,
    Truncated,
    Metastore,
    Wal,
    Journal,
    Blobs,
    LeavesAndBlobs,
}

impl Damage {
    pub(super) const ALL: [Self; 12] = {
        use Damage::*;
        [
            Nothing,
            Folder,
            Leaf,
            Leaves,
            Branches,
            Header,
            Metastore,
            Truncated,
            Wal,
            Journal,
            Blobs,
            LeavesAndBlobs,
        ]
    };

    pub(super) fn apply(self, folder: &Path, random: &mut Random) {
        let metastore = &folder.join(METASTORE);
        let pages = |kind| pages_where(metastore, |page| page[0] == kind);
        match self {
            Self::Nothing => {}
            Self::Folder if folder.join("FORMAT").exists() => {
                fs::remove_file(folder.join("FORMAT")).unwrap();
                fs::remove_dir_all(folder.join("objects")).unwrap();
            }
            Self::Folder => fs::remove_dir_all(folder).unwrap(),
            Self::Leaf | Self::Leaves => {
                let leaves = pages_where(metastore, |page| {
                    page[0] == LEAF && (self != Self::Leaf || has(page, b"nnnn"))
                });
                for _ in 0..if self == Self::Leaf {
                    1
                } else {
                    2 + random.below(leaves.len() / 2)
                } {
                    let page = leaves[random.below(leaves.len())];
                    overwrite(metastore, page, &random.content(PAGE));
                }
            }
            Self::Branches => pages(BRANCH)
                .into_iter()
                .for_each(|page| overwrite(metastore, page + 20, b"damage")),
            Self::Header => overwrite(metastore, 0, &[0; PAGE]),
            Self::Truncated => truncate(metastore, random.below(*pages(LEAF).last().unwrap())),
            Self::Metastore => fs::remove_file(metastore).unwrap(),
            Self::Wal => damage_file(&folder.join("metastore.redb.wal"), random),
            Self::Journal => files_in(&folder.join("objects/journal"))
                .iter()
                .for_each(|file| damage_file(file, random)),
            Self::Blobs => {
                for file in files_in(&folder.join("objects")) {
                    if random.below(2) == 0 {
                        damage_file(&file, random);
                    }
                }
            }
            Self::LeavesAndBlobs => {
                Self::Leaves.apply(folder, random);
                Self::Blobs.apply(folder, random);
            }
        }
    }
}

/// Damages every leaf of the metastore that contains these bytes.
pub(super) fn damage_pages_with(folder: &Path, bytes: &[u8]) {
    let metastore = &folder.join(METASTORE);
    for page in pages_where(metastore, |page| page[0] == LEAF && has(page, bytes)) {
        overwrite(metastore, page, &[0; PAGE]);
    }
}

fn has(page: &[u8], bytes: &[u8]) -> bool {
    page.windows(bytes.len()).any(|window| window == bytes)
}

/// Removes, truncates or overwrites a file, in a part that is in use.
fn damage_file(file: &Path, random: &mut Random) {
    let used = pages_where(file, |page| page != [0; PAGE]);
    let at = used.get(random.below(used.len().max(1))).copied();
    match (at, random.below(4)) {
        (None, _) | (_, 0) => fs::remove_file(file).unwrap(),
        (Some(at), 1) => truncate(file, at),
        (Some(at), _) => overwrite(file, at, &random.content(64)),
    }
}

fn pages_where(file: &Path, is_wanted: impl Fn(&[u8]) -> bool) -> Vec<usize> {
    let bytes = fs::read(file).unwrap();
    let pages = bytes.chunks(PAGE).enumerate();
    pages
        .filter_map(|(nth, page)| is_wanted(page).then_some(nth * PAGE))
        .collect()
}

fn overwrite(file: &Path, at: usize, bytes: &[u8]) {
    let file = File::options().write(true).open(file).unwrap();
    file.write_all_at(bytes, at as u64).unwrap();
}

fn truncate(file: &Path, length: usize) {
    let file = File::options().write(true).open(file).unwrap();
    file.set_len(length as u64).unwrap();
}

pub(super) fn files_in(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut files = Vec::from_iter(paths.flat_map(|path| {
        if path.is_dir() {
            files_in(&path)
        } else {
            vec![path]
        }
    }));
    files.sort();
    files
}
