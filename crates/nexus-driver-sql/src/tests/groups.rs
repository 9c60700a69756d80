//! Compares commits that are applied in groups with the same commits applied one at a time.

use bytes::Bytes;
use futures::future::join_all;
use nexus_kernel::{Commit, Guard, Op, Revision, Txn, TxnId};
use nexus_testkit::metastore::support::{everything, get, range, rows};
use nexus_testkit::postgres_server::PostgresServer;

use crate::ZoneDatabase;

/// Generates transactions on so few keys that they depend on each other.
struct Generator(u64);

impl Generator {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) % end
    }

    fn key(&mut self) -> Bytes {
        self.below(6).to_string().into()
    }

    fn value(&mut self) -> Bytes {
        let length = [0, 1, 8, 8, 9, 60_000][self.below(6) as usize];
        vec![self.below(3) as u8; length].into()
    }

    fn guard(&mut self, newest: u64) -> Guard {
        match self.below(30) {
            0 => Guard::RangeEmpty(range("1", "2")),
            1..10 => Guard::Absent(self.key()),
            10..20 => Guard::Present(self.key()),
            _ => Guard::RevisionIs(self.key(), Revision(newest)),
        }
    }

    fn op(&mut self) -> Op {
        match self.below(60) {
            0 => Op::DeleteRange(range("1", "3")),
            1..12 => Op::Put(self.key(), self.value()),
            12..24 => Op::Delete(self.key()),
            24..36 => Op::Max(self.key(), self.value()),
            36..42 => Op::PutStamped(self.key(), self.key()),
            42..48 => Op::Add(self.key(), i64::MAX),
            _ => Op::Add(self.key(), -3),
        }
    }

    fn txn(&mut self, newest: u64) -> Txn {
        Txn {
            id: (self.below(3) == 0).then(|| TxnId(self.below(60).into())),
            guards: (0..self.below(3)).map(|_| self.guard(newest)).collect(),
            ops: (0..=self.below(3)).map(|_| self.op()).collect(),
            ..Txn::default()
        }
    }
}

#[tokio::test]
async fn commits_in_a_group_have_the_outcomes_that_they_have_alone() {
    let server = PostgresServer::start();
    server.psql("boss", "ALTER SYSTEM SET fsync = off");
    server.psql("boss", "SELECT pg_reload_conf()");
    let database = ZoneDatabase::take(&server.uri("nexus")).await;
    let database = database.unwrap().unwrap();
    let zone = async |name| database.zone(name).await.unwrap().0;
    let alone = [zone("a").await, zone("b").await];
    let grouped = [zone("c").await, zone("d").await];
    let mut generator = Generator(1);
    for _ in 0..30 {
        let (mut expected, mut commits) = (Vec::new(), Vec::new());
        for zone in [0, 1].repeat(12) {
            let txn = generator.txn(alone[zone].sync().await.unwrap().0);
            expected.push(alone[zone].commit(txn.clone()).await);
            commits.push(grouped[zone].commit(txn));
        }
        // On one thread, all commits are queued in order before the writer runs.
        let outcomes = tokio::task::unconstrained(join_all(commits)).await;
        assert_eq!(format!("{outcomes:?}"), format!("{expected:?}"));
        let (mut values, mut reads) = (Vec::new(), Vec::new());
        for (alone, grouped) in alone.iter().zip(&grouped) {
            let all = rows(alone, everything()).await;
            assert!(rows(grouped, everything()).await == all);
            for key in ["0", "1", "2"] {
                let row = all.iter().find(|row| row.key == key);
                values.push(row.map(|row| row.value.clone()));
                reads.push(get(grouped, key));
            }
        }
        assert!(join_all(reads).await == values);
    }
    let ids = |zone| {
        let sql = format!(
            "SELECT slot, id, revision FROM nexus_store_ids WHERE zone = {zone} ORDER BY 1"
        );
        server.psql("boss", &sql)
    };
    assert_eq!(ids(1), ids(3));
    let shared = "SELECT count(DISTINCT xmin::text) < count(*) FROM nexus_store_ids WHERE zone = 3";
    assert_eq!(server.psql("boss", shared), "t");
}

#[tokio::test]
async fn a_group_that_is_read_ahead_sees_the_groups_before_it() {
    let server = PostgresServer::start();
    let database = ZoneDatabase::take(&server.uri("nexus"))
        .await
        .unwrap()
        .unwrap();
    let zone = database.zone("a").await.unwrap().0;
    // Slow writes give the reads of the later groups time to finish.
    let slow = "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.2); RETURN NULL; END'; \
        CREATE TRIGGER slow AFTER UPDATE ON nexus_store_zones EXECUTE FUNCTION slow()";
    server.psql("nexus", slow);
    let key = |number: u64| Bytes::from(number.to_string());
    let link = |number: u64| Txn {
        id: Some(TxnId(number.into())),
        guards: match number {
            1 | 2 => Vec::new(),
            _ => vec![
                Guard::RevisionIs(key(number - 1), Revision(number - 1)),
                Guard::Absent(key(1)),
            ],
        },
        ops: vec![
            Op::Delete(key(number - 1)),
            Op::Put(key(number), vec![0; 100_000].into()),
            Op::Add("count".into(), 1),
        ],
        ..Txn::default()
    };
    _ = zone.commit(link(1)).await.unwrap();
    let numbers = [2, 3, 4, 5, 2, 6];
    let outcomes =
        tokio::task::unconstrained(join_all(numbers.map(|it| zone.commit(link(it))))).await;
    let outcomes: Vec<_> = outcomes.into_iter().map(Result::unwrap).collect();
    assert_eq!(outcomes, numbers.map(|it| Commit::Applied(Revision(it))));
    assert_eq!(
        get(&zone, "count").await.unwrap().bytes,
        6_i64.to_be_bytes()[..]
    );
}
