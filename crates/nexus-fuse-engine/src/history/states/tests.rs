//! Tests the table of past states that a mount has looked up.

use nexus_kernel::{Kind, Revision, Timestamp};
use nexus_types::Ino;

use super::super::numbers::{Node, StateNumber, in_part, ino_of};
use super::{STATES_MAX, States};

fn number(ino: Ino) -> StateNumber {
    match Node::of(ino) {
        Node::Past(number, _) => number,
        other => panic!("{other:?} is of no past state"),
    }
}

/// An inode in a fork has a number too large to be combined with a state number. It must still be
/// distinguished from other inodes that have the same low bits.
#[test]
fn each_part_of_a_state_has_a_number_of_its_own() {
    let states = States::new(Timestamp(0));
    let root = states.insert("r1", Revision(1), ()).unwrap();
    let found = [
        Ino(7),
        in_part(1, Ino(7)),
        in_part(2, Ino(7)),
        in_part((1 << 23) - 1, Ino(7)),
    ];
    let shown = found.map(|ino| states.shown(number(root), ino).unwrap());
    for (ino, shown) in found.into_iter().zip(shown) {
        let Node::Past(state, low) = Node::of(shown) else {
            panic!("{shown} is of no past state");
        };
        assert_eq!(states.get(state, low).unwrap().1, ino);
        // The kernel gets the same inode number whichever part the lookup starts from.
        assert_eq!(states.shown(state, ino).unwrap(), shown);
        assert_eq!(states.shown(number(root), ino).unwrap(), shown);
    }
}

/// States that the kernel still references are kept, however many others are looked up. The number
/// of other states is limited.
#[test]
fn states_are_held_while_the_kernel_knows_them() {
    let states = States::new(Timestamp(0));
    let insert = |point: usize| {
        let revision = Revision(point as u64);
        states.insert(&point.to_string(), revision, ())
    };
    let known = insert(0).unwrap();
    let ino = ino_of(number(known), Ino(7));
    states.told(ino);
    states.told(ino);
    let unknown = insert(1).unwrap();
    for point in 2..STATES_MAX + 2 {
        insert(point).unwrap();
    }
    assert!(states.get(number(known), Ino(7)).is_ok());
    assert_eq!(insert(0).unwrap(), known);
    let gone = states.get(number(unknown), Ino(7)).err().unwrap();
    assert_eq!(gone.kind(), Kind::Conflict);
    states.forgotten(ino, 1);
    for point in STATES_MAX + 2..2 * STATES_MAX + 2 {
        insert(point).unwrap();
    }
    assert!(states.get(number(known), Ino(7)).is_ok());
    states.forgotten(ino, 1);
    // It is now the oldest state, so it is the next to go.
    insert(2 * STATES_MAX + 2).unwrap();
    assert!(states.get(number(known), Ino(7)).is_err());
}

#[test]
fn more_states_than_are_held_are_refused() {
    let states = States::new(Timestamp(0));
    let insert = |point: usize| states.insert(&point.to_string(), Revision(1), ());
    for point in 0..STATES_MAX {
        let root = insert(point).unwrap();
        states.told(root);
    }
    let error = insert(STATES_MAX).unwrap_err();
    assert_eq!(error.kind(), Kind::LimitExceeded);
}
