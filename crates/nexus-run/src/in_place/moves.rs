//! Finds the git references that a command has moved. The changed files alone do not tell: a new loose file may be a
//! new branch or the move of a packed one, and `git gc` rewrites all these files but moves nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::baseline::{Baseline, Update};
use super::manifest::Item;
use crate::files::READ_BYTES_MAX;
use crate::git::references::{PACKED, Packed, name_in};
use crate::git::repository_by;
use crate::stage::{Move, Moves};

/// Returns the references that some updates move, by repository. The baseline must not have the updates yet.
pub(super) fn moves(baseline: &Baseline, updates: &[&Update]) -> io::Result<Vec<(PathBuf, Moves)>> {
    let mut repositories = BTreeMap::<&Path, BTreeMap<&str, Option<&Item>>>::new();
    // The command may have added or removed a submodule.
    let exists = |path: &Path| baseline.manifest.get(path).is_some() || path.exists();
    for update in updates {
        if let Some(top) = repository_by(&update.path, exists)
            && let Some(name) = name_in(top, &update.path)
        {
            let files = repositories.entry(top).or_default();
            files.insert(name, update.new.as_ref());
        }
    }
    let mut all = Vec::new();
    for (top, files) in repositories {
        let sides = |name: &str| -> io::Result<[Option<Vec<u8>>; 2]> {
            let path = top.join(name);
            let old = baseline.manifest.get(&path);
            let new = files.get(name).copied().unwrap_or(old);
            Ok([read(baseline, &path, old)?, read(baseline, &path, new)?])
        };
        let [old, new] = sides(PACKED)?.map(|file| Packed::parse(file.as_deref()));
        let (mut names, mut moves) = (old.differences(&new), Moves::new());
        names.extend(files.keys().copied().map(str::to_owned));
        names.remove(PACKED);
        for name in names {
            let [before, now] = sides(&name)?;
            let before = old.value(&name, before.as_deref());
            let now = new.value(&name, now.as_deref());
            if before != now {
                moves.insert(name, Move { before, now });
            }
        }
        if !moves.is_empty() {
            all.push((top.to_owned(), moves));
        }
    }
    Ok(all)
}

/// Reads the copy of a file. If there is none, the real file stands in, unless the command has made that unreadable.
fn read(baseline: &Baseline, path: &Path, item: Option<&Item>) -> io::Result<Option<Vec<u8>>> {
    let item = item.filter(|it| it.stat.is_file() && it.stat.size <= READ_BYTES_MAX);
    match item.map(Item::content) {
        None => Ok(None),
        Some(None) => Ok(fs::read(path).ok()),
        Some(Some(copy)) => fs::read(baseline.copies.path(copy)).map(Some),
    }
}
