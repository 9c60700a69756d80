use bytes::Bytes;
use nexus_kernel::Kind;
use redb::Database;
use tempfile::TempDir;

use super::*;
use crate::layout::ROWS;

const MIB: u64 = 1 << 20;
const RESERVE: u64 = 64 * MIB;

/// Returns a database in which `rows` rows of 1 KiB were written and then deleted.
fn emptied(rows: u32) -> (Database, RedbConfig, TempDir) {
    let folder = TempDir::new().unwrap();
    let config = RedbConfig {
        free_bytes_min: RESERVE,
        ..RedbConfig::new(folder.path().join("db"))
    };
    let db = Database::create(&config.path).unwrap();
    for value in [Some([7; 1024]), None] {
        let txn = db.begin_write().unwrap();
        let mut table = txn.open_table(ROWS).unwrap();
        for row in 0..rows {
            let key = &row.to_be_bytes()[..];
            match &value {
                Some(value) => drop(table.insert(key, &value[..]).unwrap()),
                None => drop(table.remove(key).unwrap()),
            }
        }
        drop(table);
        txn.commit().unwrap();
    }
    (db, config, folder)
}

fn put(bytes: usize) -> Op {
    Op::Put("key".into(), Bytes::from(vec![7; bytes]))
}

fn txn(ops: impl Into<Vec<Op>>) -> Txn {
    Txn {
        ops: ops.into(),
        ..Txn::default()
    }
}

#[test]
fn of_the_last_room_deletions_leave_some_to_collection() {
    let (db, config, _folder) = emptied(0);
    let base = FileRows::newest(&db, std::sync::Arc::default()).unwrap();
    let writes = txn([put(10)]);
    let removes = txn([Op::Delete("key".into()), put(10), put(10)]);
    let collects = txn([Op::Delete("a".into()), Op::Delete("b".into()), put(10)]);
    for (free, admitted) in [
        (65 * MIB, [true, true, true]),
        (63 * MIB, [false, true, true]),
        (15 * MIB, [false, false, true]),
        (3 * MIB, [false, false, false]),
    ] {
        for (txn, admitted) in [&writes, &removes, &collects].into_iter().zip(admitted) {
            let mut space = DiskSpace::new(&config);
            space.free = free;
            assert_eq!(space.exhausted().is_none(), free > 3 * MIB);
            let answer = space.admit(txn, &base);
            assert_eq!(answer.is_ok(), admitted, "{free}: {answer:?}");
            if let Err(refused) = answer {
                assert_eq!(refused.kind(), Kind::LimitExceeded);
                assert!(refused.message().contains("free some space"), "{refused}");
            }
        }
    }
}

#[test]
fn a_transaction_larger_than_the_last_room_is_refused() {
    let (db, config, _folder) = emptied(0);
    let base = FileRows::newest(&db, std::sync::Arc::default()).unwrap();
    let mut space = DiskSpace::new(&config);
    space.free = 40 * MIB;
    let large = txn([Op::Delete("a".into()), put(30 * MIB as usize)]);
    assert!(space.admit(&large, &base).is_err());
}

#[test]
fn what_was_deleted_in_the_file_counts_as_room() {
    let (db, config, _folder) = emptied(8192);
    let base = FileRows::newest(&db, std::sync::Arc::default()).unwrap();
    let mut space = DiskSpace::new(&config);
    space.free = RESERVE - 2 * MIB;
    let (small, large) = (txn([put(10)]), txn([put(MIB as usize)]));
    space.admit(&small, &base).unwrap();
    let admitted = (0..100).take_while(|_| space.admit(&large, &base).is_ok());
    let admitted = admitted.count() as u64;
    let file = fs::metadata(&config.path).unwrap().len();
    assert!(
        (1..=file / MIB).contains(&admitted),
        "{admitted} MiB fit into {file} bytes"
    );
}

#[test]
fn a_small_reserve_admits_deletions_and_no_write_reaches_into_it() {
    let (db, mut config, _folder) = emptied(0);
    config.free_bytes_min = 8 * MIB;
    let base = FileRows::newest(&db, std::sync::Arc::default()).unwrap();
    let mut space = DiskSpace::new(&config);
    space.ledger = Ledger::default();
    space.free = 7 * MIB;
    space
        .admit(&txn([Op::Delete("a".into()), put(10)]), &base)
        .unwrap();

    let large = txn([put(3 * MIB as usize)]);
    space.free = 12 * MIB;
    let of_another_store = space.ledger.claim(3 * MIB);
    space.admit(&large, &base).unwrap_err();
    drop(of_another_store);
    space.admit(&large, &base).unwrap();
    space.admit(&large, &base).unwrap_err();
}
