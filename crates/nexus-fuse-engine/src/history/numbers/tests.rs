//! Tests the encoding of past states and virtual directories in inode numbers.

use nexus_types::Ino;

use super::{INO_MAX, Node, STATE_MAX, VirtualDir, in_part, ino_of, part_of, system_ino};

#[test]
fn a_number_says_what_it_stands_for() {
    for ino in [1, 2, 1 << 40, (1 << 63) - 1] {
        assert_eq!(Node::of(Ino(ino)), Node::Present);
    }
    for virtual_dir in [VirtualDir::Top, VirtualDir::Points] {
        assert_eq!(Node::of(virtual_dir.ino()), Node::VirtualDir(virtual_dir));
    }
    for index in [0, 1, 4095] {
        assert_eq!(Node::of(system_ino(index)), Node::System(index));
    }
    for state in [1, 2, STATE_MAX] {
        for ino in [Ino::ROOT, Ino(INO_MAX)] {
            assert_eq!(Node::of(ino_of(state, ino)), Node::Past(state, ino));
            for part in [0, 1, STATE_MAX] {
                let whole = in_part(part, ino);
                assert_eq!(part_of(whole), part);
                assert_eq!(Node::of(ino_of(state, whole)), Node::Past(state, ino));
            }
        }
    }
}
