//! The rows of a record of reads as zone format 14 stores them. Never change these bytes.

use super::*;

const BATCH: &[u8] = b"\x0a\x2f\x08\x01\x12\x04read\x1a\x02/a\x22\x02\x01\x02\x2a\x02/b\x30\x03\
    \x3a\x06user:a\x42\x06user:b\x4a\x01k\x52\x01s\x5a\x01p";
const HEAD_ROW: &[u8] = b"\x08\x01\x10\x01\x1a\x04\x08\x02\x10\x31\x20\x05";

#[test]
fn a_batch_of_reads_keeps_its_stored_form() {
    let read = ReadRecord {
        time: 1,
        action: "read".into(),
        path: "/a".into(),
        chain: vec![1, 2],
        other_path: Some("/b".into()),
        version: Some(3),
        actor: "user:a".into(),
        on_behalf_of: Some("user:b".into()),
        key_id: Some("k".into()),
        session: Some("s".into()),
        program: Some("p".into()),
    };
    let stored: ReadBatch = records::decode(Bytes::from_static(BATCH)).unwrap();
    assert_eq!(stored.reads, std::slice::from_ref(&read));
    let key = keys::setting("reads/2/0000000000000001");
    let row = Op::Put(key, Bytes::from_static(BATCH));
    assert_eq!(rows_of(vec![(2, read)]), [row]);
}

#[test]
fn the_head_keeps_its_stored_form() {
    let head = Head {
        newest: 1,
        is_batching: true,
        bytes: BTreeMap::from([(2, 49)]),
        gap_found: Some(5),
    };
    let stored: Head = records::decode(Bytes::from_static(HEAD_ROW)).unwrap();
    assert_eq!((HEAD, stored), ("reads/head", head));
}
