//! Pairs the removed names of a tree comparison with the added names, to detect moves (the same
//! inode in another place) and replacements (another inode at the same path).

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use nexus_kernel::Result;
use nexus_service_api::Target;

use super::gather::Found;
use super::side::{Located, NEW, Name, OLD, Side};
use crate::records::DentryRecord;
use crate::session::Session;

/// An entry in one of the trees, with its path.
#[derive(Clone)]
pub(super) struct Leaf {
    pub path: String,
    pub dentry: DentryRecord,
    /// The parent directory, or `None` for the root.
    pub directory: Option<Arc<Located>>,
}

impl Leaf {
    fn parent(&self) -> Option<u64> {
        self.directory.as_ref()?.chain.last().copied()
    }
}

/// What it takes for an entry to count as unmoved, or as replaced by another.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InPlace {
    /// The path is the same, which is what a reader of the comparison expects.
    SamePath,
    /// The parent must also be the same directory, or one that replaced it when it was removed.
    /// After `mv d old; mkdir d; mv old/x d`, the file `d/x` has moved, because replaying only the
    /// first two steps would leave it in `old`.
    SameParent,
}

/// An entry of the old tree and the corresponding entry of the new tree. Either may be missing.
pub(super) struct Pair {
    pub sides: [Option<Leaf>; 2],
    /// Whether both entries are the same inode in different places.
    pub moved: bool,
}

impl Pair {
    fn of(old: Leaf, new: Leaf, moved: bool) -> Self {
        Self {
            sides: [Some(old), Some(new)],
            moved,
        }
    }
}

/// Pairs the collected names.
pub(super) async fn pairs(
    sides: &mut [Side<'_>; 2],
    found: Found,
    in_place: InPlace,
) -> Result<Vec<Pair>> {
    let [old, new] = found.differ;
    let mut pairing = Pairing {
        tops: [OLD, NEW].map(|side| sides[side].place().path.clone()),
        pairs: Vec::with_capacity(found.kept.len()),
    };
    for (new_name, (old_name, dentries)) in found.kept {
        let old = leaf(&mut sides[OLD], &old_name, dentries[OLD]).await?;
        let new = leaf(&mut sides[NEW], &new_name, dentries[NEW]).await?;
        pairing.pairs.push(Pair::of(old, new, false));
    }
    let old = leaves(&mut sides[OLD], old).await?;
    let new = leaves(&mut sides[NEW], new).await?;
    let rest = pairing.by_inode([old, new]);
    let mut rest = pairing.by_path(rest);
    if in_place == InPlace::SameParent {
        pairing.check_parents(&mut rest);
    }
    for (side, leaves) in rest.into_iter().enumerate() {
        let alone = leaves.into_iter().map(|leaf| {
            let mut sides = [None, None];
            sides[side] = Some(leaf);
            Pair {
                sides,
                moved: false,
            }
        });
        pairing.pairs.extend(alone);
    }
    Ok(pairing.pairs)
}

async fn leaves(side: &mut Side<'_>, names: HashMap<Name, DentryRecord>) -> Result<Vec<Leaf>> {
    let mut leaves = Vec::with_capacity(names.len());
    for (name, dentry) in names {
        leaves.push(leaf(side, &name, dentry).await?);
    }
    leaves.sort_unstable_by(|a, b| a.path.cmp(&b.path));
    Ok(leaves)
}

async fn leaf(side: &mut Side<'_>, name: &Name, dentry: DentryRecord) -> Result<Leaf> {
    let (path, directory) = side.locate(name).await?;
    Ok(Leaf {
        path,
        dentry,
        directory,
    })
}

struct Pairing {
    /// The paths of the two roots. Entries are compared by their paths relative to these.
    tops: [String; 2],
    pairs: Vec<Pair>,
}

impl Pairing {
    /// Pairs names of the same inode, first those with the same relative path and then the rest in
    /// order. Returns the unpaired names.
    fn by_inode(&mut self, [old, new]: [Vec<Leaf>; 2]) -> [Vec<Leaf>; 2] {
        let mut came: HashMap<u64, Vec<Leaf>> = HashMap::new();
        for leaf in new {
            came.entry(leaf.dentry.ino).or_default().push(leaf);
        }
        let mut moved = Vec::new();
        for leaf in old {
            let there = came.get(&leaf.dentry.ino).into_iter().flatten();
            let same = { there }.position(|other| self.same_place(&leaf, other));
            match same {
                Some(at) => {
                    let other = came
                        .get_mut(&leaf.dentry.ino)
                        .expect("just found")
                        .remove(at);
                    self.pairs.push(Pair::of(leaf, other, false));
                }
                None => moved.push(leaf),
            }
        }
        let mut gone = Vec::new();
        for leaf in moved {
            match came
                .get_mut(&leaf.dentry.ino)
                .filter(|there| !there.is_empty())
            {
                Some(there) => {
                    let other = there.remove(0);
                    self.pairs.push(Pair::of(leaf, other, true));
                }
                None => gone.push(leaf),
            }
        }
        [gone, came.into_values().flatten().collect()]
    }

    /// Pairs the remaining names that have the same relative path and the same file type.
    fn by_path(&mut self, [old, new]: [Vec<Leaf>; 2]) -> [Vec<Leaf>; 2] {
        let mut came: HashMap<String, Leaf> = HashMap::with_capacity(new.len());
        for leaf in new {
            came.insert(self.below(NEW, &leaf).to_owned(), leaf);
        }
        let mut gone = Vec::new();
        for leaf in old {
            let below = self.below(OLD, &leaf);
            let there = came.get(below);
            if there.is_some_and(|other| other.dentry.kind == leaf.dentry.kind) {
                let other = came.remove(below).expect("just found");
                self.pairs.push(Pair::of(leaf, other, false));
            } else {
                gone.push(leaf);
            }
        }
        [gone, came.into_values().collect()]
    }

    /// Finds the pairs that share a path but do not meet [`InPlace::SameParent`]. A pair with the
    /// same inode becomes a move, and any other returns to `unpaired`.
    fn check_parents(&mut self, unpaired: &mut [Vec<Leaf>; 2]) {
        let mut pairs = std::mem::take(&mut self.pairs);
        // A parent's path is shorter, so it is decided before its entries.
        pairs.sort_by_key(|pair| pair.sides[NEW].as_ref().map(|leaf| leaf.path.len()));
        let mut replaced = HashSet::new();
        for pair in pairs {
            let Pair {
                sides: [Some(old), Some(new)],
                moved: false,
            } = pair
            else {
                self.pairs.push(pair);
                continue;
            };
            let parents = [old.parent(), new.parent()];
            let stays = parents[OLD] == parents[NEW] || replaced.contains(&parents);
            if old.dentry.ino == new.dentry.ino {
                self.pairs.push(Pair::of(old, new, !stays));
            } else if stays {
                replaced.insert([Some(old.dentry.ino), Some(new.dentry.ino)]);
                self.pairs.push(Pair::of(old, new, false));
            } else {
                unpaired[OLD].push(old);
                unpaired[NEW].push(new);
            }
        }
    }

    fn same_place(&self, old: &Leaf, new: &Leaf) -> bool {
        self.below(OLD, old) == self.below(NEW, new)
    }

    /// Returns the path relative to the root. When the whole zone is compared, this is the full
    /// path.
    fn below<'l>(&self, side: usize, leaf: &'l Leaf) -> &'l str {
        let top = self.tops[side].trim_end_matches('/');
        leaf.path.strip_prefix(top).unwrap_or(&leaf.path)
    }
}

/// Removes the entries that are not visible to the caller from `pairs`.
pub(super) async fn hide(
    session: &Session,
    sides: &[Side<'_>; 2],
    pairs: &mut Vec<Pair>,
) -> Result<()> {
    for side in [OLD, NEW] {
        let top = Target {
            path: &sides[side].place().path,
            inodes: &sides[side].place().chain,
        };
        let authorizer = &session.zone.authorizer;
        if authorizer
            .sees_all_below(&session.caller.context, top)
            .await
        {
            continue;
        }
        let seen = seen(
            session,
            &sides[side],
            pairs.iter().map(|pair| &pair.sides[side]),
        )
        .await?;
        for (pair, seen) in pairs.iter_mut().zip(seen) {
            if !seen {
                pair.sides[side] = None;
                pair.moved = false;
            }
        }
    }
    pairs.retain(|pair| pair.sides.iter().any(Option::is_some));
    Ok(())
}

async fn seen<'l>(
    session: &Session,
    side: &Side<'_>,
    leaves: impl Iterator<Item = &'l Option<Leaf>>,
) -> Result<Vec<bool>> {
    let leaves: Vec<Option<&Leaf>> = leaves.map(Option::as_ref).collect();
    let there: Vec<&Leaf> = leaves.iter().copied().flatten().collect();
    let chains: Vec<Vec<u64>> = there.iter().map(|leaf| chain(side, leaf)).collect();
    let targets: Vec<Target<'_>> = there
        .iter()
        .zip(&chains)
        .map(|(leaf, inodes)| Target {
            path: &leaf.path,
            inodes,
        })
        .collect();
    let authorizer = &session.zone.authorizer;
    let seen = authorizer
        .visible(&session.caller.context, &targets)
        .await?;
    let mut seen = seen.into_iter();
    let all = leaves
        .iter()
        .map(|leaf| leaf.is_none() || seen.next().unwrap_or(false));
    Ok(all.collect())
}

fn chain(side: &Side<'_>, leaf: &Leaf) -> Vec<u64> {
    match &leaf.directory {
        Some(directory) => [&directory.chain[..], &[leaf.dentry.ino]].concat(),
        None => side.place().chain.clone(),
    }
}
