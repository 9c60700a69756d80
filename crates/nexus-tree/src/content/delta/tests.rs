use proptest::prelude::*;

use super::*;
use crate::etag::HashAlgorithm;
use crate::records;

fn hash(bytes: &[u8]) -> Etag {
    Etag::of(HashAlgorithm::Blake3, bytes)
}

/// Overwrites 2 bytes of 100, and appends 3.
fn valid() -> DeltaRecord {
    DeltaRecord {
        parent: hash(b"parent").to_bytes().to_vec().into(),
        parent_place: place::BLOB,
        parent_size: 100,
        size: 103,
        extents: vec![10, 2, 88, 3],
        inline: Bytes::from_static(b"abcde"),
        ..DeltaRecord::default()
    }
}

fn decode(record: &DeltaRecord) -> Result<Delta, Reason> {
    let row = records::encode(record);
    Delta::decode(hash(&row), row)
}

#[test]
fn a_row_that_no_zone_could_have_written_is_refused() {
    assert_eq!(decode(&valid()).unwrap().bytes, 5);
    assert!(Delta::decode(hash(b"other"), records::encode(&valid())).is_err());
    let forgeries: [fn(&mut DeltaRecord); 11] = [
        |record| record.parent = Bytes::new(),
        |record| record.parent_place = place::EXTERNAL,
        |record| record.parent_size = 99,
        |record| record.parent_size = u64::MAX,
        |record| record.size = 102,
        |record| record.size = 104,
        |record| record.extents.push(1),
        |record| record.extents[0] = u64::MAX,
        |record| record.inline.truncate(4),
        |record| record.inline = Bytes::from_static(b"abcdef"),
        |record| record.groups.push(0),
    ];
    for (number, forge) in forgeries.iter().enumerate() {
        let mut record = valid();
        forge(&mut record);
        assert!(decode(&record).is_err(), "forgery {number}");
    }
}

proptest! {
    #[test]
    fn any_accepted_row_has_ordered_extents_within_its_size(
        extents in prop::collection::vec(prop_oneof![9 => 0..4_u64, 1 => any::<u64>()], 0..7),
        blobs in prop::collection::vec(0..4_u32, 0..3),
        inline in 0..4_usize,
    ) {
        let blob = |size| ChunkRecord { etag: valid().parent, size };
        let record = DeltaRecord {
            size: 12,
            extents,
            inline: vec![0; inline].into(),
            blobs: blobs.into_iter().map(blob).collect(),
            ..valid()
        };
        let mut end = 0;
        for extent in decode(&record).map(|delta| delta.extents).unwrap_or_default() {
            prop_assert!(end <= extent.range.start && !extent.range.is_empty());
            end = extent.range.end;
        }
        prop_assert!(end <= record.size);
    }
}
