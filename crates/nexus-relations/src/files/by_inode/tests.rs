//! Tests `ByInode` against a `HashMap`.

use super::*;
use crate::reference::random::Random;

/// No file's tuples are lost as inodes are inserted and removed, even if inodes share a bit.
#[test]
fn it_is_a_map_while_it_grows_and_shrinks() {
    let (mut map, mut model, mut random) = (ByInode::for_about(0), HashMap::new(), Random(0));
    let inodes = Vec::from_iter((0..50).flat_map(|at| [at, at << 40, at * 977, u64::MAX - at]));
    for step in 0..3_000 {
        let inode = *random.one_of(&inodes);
        if random.below(3_000) < step {
            map.remove(inode);
            model.remove(&inode);
        } else {
            map.insert(inode, step);
            model.insert(inode, step);
        }
        for inode in &inodes {
            assert_eq!(map.get(*inode), model.get(inode), "step {step}");
        }
    }
}
