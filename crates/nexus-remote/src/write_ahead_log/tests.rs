//! Tests that the write-ahead log resends the unflushed writes that a node has lost.

use super::*;

/// A model of a file on a node. Writes that were not flushed are lost if the node fails.
#[derive(Default)]
struct Node {
    stored: Vec<u8>,
    draft: Vec<u8>,
}

impl Node {
    fn holding(stored: &[u8]) -> Self {
        Self {
            stored: stored.to_vec(),
            draft: stored.to_vec(),
        }
    }

    fn write(&mut self, piece: &Piece) -> u64 {
        match piece {
            Piece::Put(offset, bytes) => {
                let end = *offset as usize + bytes.len();
                self.draft.resize(self.draft.len().max(end), 0);
                self.draft[*offset as usize..end].copy_from_slice(bytes);
                end as u64
            }
            Piece::Append(bytes) => {
                self.draft.extend_from_slice(bytes);
                self.draft.len() as u64
            }
            Piece::Truncate(size) => {
                self.draft.resize(*size as usize, 0);
                *size
            }
        }
    }

    fn flush(&mut self) {
        self.stored = self.draft.clone();
    }

    fn lose(&mut self) {
        self.draft = self.stored.clone();
    }

    /// Performs every call and check that the write-ahead log requests, until none is left.
    fn take(&mut self, wal: &mut WriteAheadLog) {
        while self.step(wal) {}
    }

    fn step(&mut self, wal: &mut WriteAheadLog) -> bool {
        match wal.next() {
            Next::Done => return false,
            Next::Call(_, pieces) => {
                let ends: Vec<u64> = pieces.iter().map(|piece| self.write(piece)).collect();
                wal.answered(&written(&ends));
            }
            Next::Check(offset, bytes) => {
                let there = self.draft.get(offset as usize..).unwrap_or_default();
                wal.checked(there.starts_with(&bytes));
            }
        }
        true
    }
}

/// The answer of a node that has not changed the file.
fn written(ends: &[u64]) -> Written {
    Written {
        ends: ends.to_vec(),
        version: 1,
    }
}

fn bytes(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

#[test]
fn writes_that_touch_go_as_one() {
    let mut wal = WriteAheadLog::new(0);
    wal.put(0, bytes("one "));
    wal.put(4, bytes("two"));
    wal.append(bytes(" three"));
    wal.append(bytes(" four"));
    let call = vec![
        Piece::Put(0, bytes("one two")),
        Piece::Append(bytes(" three four")),
    ];
    assert_eq!(wal.next(), Next::Call(1, call));
}

#[test]
fn a_call_is_the_same_until_it_is_answered() {
    let mut wal = WriteAheadLog::new(0);
    wal.put(0, bytes("one"));
    let call = wal.next();
    wal.put(3, bytes("two"));
    assert_eq!(wal.next(), call);
    wal.answered(&written(&[3]));
    let next = vec![Piece::Put(3, bytes("two"))];
    assert_eq!(wal.next(), Next::Call(2, next));
}

#[test]
fn a_large_write_is_not_copied_to_merge_a_small_one() {
    let mut wal = WriteAheadLog::new(0);
    let large = Bytes::from(vec![7; JOINED_BYTES_MAX]);
    let end = large.len() as u64;
    wal.put(0, large.clone());
    wal.put(end, bytes("one"));
    wal.put(end + 3, bytes("two"));
    let pieces = vec![Piece::Put(0, large), Piece::Put(end, bytes("onetwo"))];
    assert_eq!(wal.next(), Next::Call(1, pieces));
}

#[test]
fn a_call_has_so_many_bytes_and_no_more() {
    let mut wal = WriteAheadLog::new(0);
    let piece = Bytes::from(vec![7; 1800 << 10]);
    for i in 0..3 {
        assert_eq!(wal.is_full(), i >= 2);
        wal.put(i * (2 << 20), piece.clone());
    }
    for sequence in 1..=3 {
        let Next::Call(number, pieces) = wal.next() else {
            panic!("there is more");
        };
        assert_eq!((number, pieces.len()), (sequence, 1));
        wal.answered(&written(&[0]));
    }
    assert_eq!(wal.next(), Next::Done);
    assert_eq!(wal.bytes(), 3 * (1800 << 10));
    wal.flushed();
    assert!(wal.is_empty());
    assert_eq!(wal.bytes(), 0);
}

#[test]
fn what_a_node_lost_is_sent_again_once() {
    let mut node = Node::holding(b"start");
    let mut wal = WriteAheadLog::new(5);
    wal.append(bytes(" a"));
    wal.put(0, bytes("S"));
    node.take(&mut wal);
    wal.append(bytes(" b"));
    // The call arrives, and its answer does not.
    let Next::Call(_, pieces) = wal.next() else {
        panic!("there is more");
    };
    node.write(&pieces[0]);
    node.lose();
    wal.lost();
    wal.append(bytes(" c"));
    node.take(&mut wal);
    assert_eq!(node.draft, b"Start a b c");
}

#[test]
fn what_a_node_kept_is_not_appended_again() {
    for answered in [false, true] {
        let mut node = Node::holding(b"start");
        let mut wal = WriteAheadLog::new(5);
        wal.append(bytes(" a"));
        let Next::Call(_, pieces) = wal.next() else {
            panic!("there is more");
        };
        let end = node.write(&pieces[0]);
        if answered {
            wal.answered(&written(&[end]));
        }
        // As a node does that is stopped, and not killed.
        node.flush();
        node.lose();
        wal.lost();
        node.take(&mut wal);
        assert_eq!(node.draft, b"start a");
    }
}

#[test]
fn cuts_keep_their_place_among_writes() {
    let mut node = Node::holding(b"something long");
    let mut wal = WriteAheadLog::new(14);
    wal.truncate(0);
    wal.append(bytes("abc"));
    node.take(&mut wal);
    wal.truncate(2);
    wal.append(bytes("d"));
    node.take(&mut wal);
    for flushed in [false, true] {
        if flushed {
            node.flush();
        }
        node.lose();
        wal.lost();
        node.take(&mut wal);
        assert_eq!(node.draft, b"abd");
    }
}

/// A journal whose entries the node had all, of a file that held ten bytes.
fn lost_after(write: impl Fn(&mut WriteAheadLog)) -> WriteAheadLog {
    let mut node = Node::holding(b"..........");
    let mut wal = WriteAheadLog::new(10);
    write(&mut wal);
    node.take(&mut wal);
    wal.lost();
    wal
}

#[test]
fn a_file_of_the_same_version_is_sent_all_again() {
    let wal = lost_after(|wal| wal.put(0, bytes("one")));
    assert_eq!(wal.reopened(1, 10), Reopened::AsBefore);
}

#[test]
fn a_file_of_another_version_must_have_what_was_written_last_everywhere() {
    let wal = lost_after(|wal| {
        wal.put(0, bytes("AAAAAAAA"));
        wal.put(2, bytes("BB"));
        wal.truncate(6);
        wal.append(bytes("CC"));
    });
    let mut image = vec![
        (6, bytes("CC")),
        (2, bytes("BB")),
        (0, bytes("AA")),
        (4, bytes("AA")),
    ];
    let Reopened::Compare(mut found) = wal.reopened(2, 8) else {
        panic!("it may be as it was left");
    };
    image.sort();
    found.sort();
    assert_eq!(found, image);
    assert_eq!(wal.reopened(2, 9), Reopened::Changed);
}

#[test]
fn what_the_node_kept_is_not_sent_again_and_still_to_be_flushed() {
    let mut wal = lost_after(|wal| wal.append(bytes("one")));
    wal.kept();
    assert_eq!(wal.next(), Next::Done);
    assert!(!wal.is_empty());
    assert_eq!(wal.next_sequence(), 1);
    wal.flushed();
    assert!(wal.is_empty());
}

#[test]
fn what_was_on_its_way_may_be_there_or_not() {
    let mut node = Node::holding(b"..........");
    let mut wal = WriteAheadLog::new(10);
    wal.put(0, bytes("AAAA"));
    node.take(&mut wal);
    wal.put(2, bytes("BB"));
    wal.append(bytes("CC"));
    wal.next();
    wal.lost();
    let image = vec![(0, bytes("AA"))];
    assert_eq!(wal.reopened(2, 10), Reopened::Compare(image.clone()));
    assert_eq!(wal.reopened(2, 12), Reopened::Compare(image));
    wal.kept();
    let again = vec![Piece::Put(2, bytes("BB"))];
    assert_eq!(wal.next(), Next::Call(1, again));
}

#[test]
fn an_append_that_grows_after_a_loss_ends_elsewhere() {
    let mut node = Node::holding(b"start");
    let mut wal = WriteAheadLog::new(5);
    wal.append(bytes(" a"));
    wal.lost();
    wal.append(bytes(" b"));
    // Its answer is lost once more, together with the file.
    wal.next();
    node.draft.extend_from_slice(b" a b");
    node.flush();
    wal.lost();
    node.take(&mut wal);
    assert_eq!(node.draft, b"start a b");
}

#[test]
fn every_range_of_a_new_file_is_read_from_its_unsent_writes() {
    let (mut node, mut wal) = (Node::default(), WriteAheadLog::new(0));
    for piece in [
        Piece::Put(3, bytes("abcd")),
        Piece::Append(bytes("ef")),
        Piece::Append(bytes("g")),
        Piece::Put(1, bytes("HIJ")),
        Piece::Truncate(5),
        Piece::Truncate(7),
        Piece::Append(bytes("k")),
        Piece::Put(10, bytes("l")),
    ] {
        node.write(&piece);
        match piece {
            Piece::Put(offset, data) => wal.put(offset, data),
            Piece::Append(data) => wal.append(data),
            Piece::Truncate(size) => wal.truncate(size),
        }
        let size = node.draft.len();
        for offset in 0..13_usize {
            for length in 0..13_usize {
                let read = wal.read_if_all_unsent(offset as u64, length);
                let expected = &node.draft[offset.min(size)..(offset + length).min(size)];
                assert_eq!(read.as_deref(), Some(expected), "{offset} {length}");
            }
        }
    }
    wal.next();
    assert_eq!(wal.read_if_all_unsent(0, 1), None);
}
