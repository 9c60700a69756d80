//! Benchmarks the SQL tables of a zone: how fast they catch up with changes, how much they slow
//! writers down, and how fast queries run.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nexus_api::{AskSql, WaitForRecords, ask};
use nexus_driver_sql::{PostgresConfig, SqlRecordStore, SqliteConfig};
use nexus_fs::{Session, WriteOptions};
use nexus_kernel::{Durability, Revision};
use nexus_service_api::Context;
use nexus_services::authorizer::KeyAuthorizer;
use nexus_services::records::Records;
use nexus_testkit::postgres_server::PostgresServer;

use crate::report::{Report, rate, time};
use crate::sample::{concurrent, each};
use crate::zone::{TestZone, folder, noise, path};

const CHANGES: usize = 100_000;
const ROUNDS: usize = 9;
const WRITERS: usize = 64;
const PACED_WRITES: usize = 5_000;

pub(crate) async fn run(report: &mut Report, files: usize) -> Result<()> {
    let (folder, server) = (folder()?, PostgresServer::start());
    let sqlite = || {
        Ok(SqlRecordStore::sqlite(SqliteConfig::new(
            folder.path().join("records"),
        )))
    };
    let postgres = || {
        SqlRecordStore::postgres(&PostgresConfig::new(
            server.uri("nexus"),
            Some(server.uri("reader")),
        ))
    };
    for (name, open, target) in [
        ("SQLite", &sqlite as Open<'_>, 20_000.0),
        ("PostgreSQL", &postgres, 10_000.0),
    ] {
        let bench = Bench {
            name,
            open,
            zone: TestZone::new().await?,
        };
        bench.catching_up(report, target).await?;
        bench.writers(report).await?;
        bench.lag(report).await?;
        bench.questions(report, files).await?;
    }
    Ok(())
}

type Open<'a> = &'a dyn Fn() -> nexus_kernel::Result<SqlRecordStore>;

struct Bench<'a> {
    name: &'static str,
    open: Open<'a>,
    zone: TestZone,
}

impl Bench<'_> {
    async fn caught_up(&self) -> Result<Records> {
        let (source, store) = (self.zone.zone.record_source(&[]), Arc::new((self.open)()?));
        let records = Records::start(source, store, Arc::new(KeyAuthorizer::new("root")));
        let patiently = ask!(WaitForRecords {
            timeout_ms: Some(3_600_000)
        });
        records.wait(&Context::system(), patiently).await?;
        Ok(records)
    }

    async fn catching_up(&self, report: &mut Report, target: f64) -> Result<()> {
        self.caught_up().await?.close().await;
        let began = Instant::now();
        for i in 0..CHANGES {
            create(&self.zone.files, "/behind", i, Durability::Relaxed).await;
        }
        self.zone.files.sync().await?;
        let made = CHANGES as f64 / began.elapsed().as_secs_f64();
        let began = Instant::now();
        let records = self.caught_up().await?;
        let taken = CHANGES as f64 / began.elapsed().as_secs_f64();
        records.close().await;
        report.row(
            format!("{}: catching up with {CHANGES} creates", self.name),
            rate(taken),
            format!("making them, relaxed, {}", rate(made)),
            Some(taken / made),
            &format!(">= {}", rate(target)),
            taken >= target,
        );
        Ok(())
    }

    /// In turns with and without the projector; the round with the median ratio counts.
    async fn writers(&self, report: &mut Report) -> Result<()> {
        let write = |top: String| {
            let files = self.zone.files.clone();
            concurrent(1, WRITERS, 200, move |i| {
                let (files, top) = (files.clone(), top.clone());
                async move { _ = create(&files, &top, i, Durability::Sync).await }
            })
        };
        let mut rounds = Vec::new();
        for round in 0..ROUNDS {
            let records = self.caught_up().await?;
            rustix::fs::sync();
            let beside = write(format!("/beside-{round}")).await;
            records.close().await;
            rustix::fs::sync();
            rounds.push((beside, write(format!("/alone-{round}")).await));
        }
        rounds.sort_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)));
        let (beside, alone) = rounds[ROUNDS / 2];
        let [least, most] = [0, ROUNDS - 1].map(|round| rounds[round].0 / rounds[round].1);
        report.row(
            format!(
                "{}: durable creates beside the projector, {WRITERS} writers",
                self.name
            ),
            rate(beside),
            format!("without it {}; rounds {least:.2} to {most:.2}", rate(alone)),
            Some(beside / alone),
            ">= 0.95",
            beside / alone >= 0.95,
        );
        Ok(())
    }

    /// Looked at from outside: whoever waits for the tables hurries them.
    async fn lag(&self, report: &mut Report) -> Result<()> {
        let records = self.caught_up().await?;
        let (mut written, mut lags) = (Vec::new(), Vec::new());
        let mut ticks = tokio::time::interval(Duration::from_millis(1));
        while lags.len() < PACED_WRITES {
            ticks.tick().await;
            let revision = create(
                &self.zone.files,
                "/paced",
                written.len(),
                Durability::Relaxed,
            )
            .await;
            written.push((revision, Instant::now()));
            let reached = records.figures().revision;
            let known = written[lags.len()..]
                .iter()
                .take_while(|(revision, _)| *revision <= reached);
            lags.extend(known.map(|(_, when)| when.elapsed()));
        }
        records.close().await;
        lags.sort();
        let p99 = lags[lags.len() * 99 / 100];
        let what = format!("{}: lag at 1,000 writes/s, p99", self.name);
        report.row(
            what,
            time(p99),
            String::new(),
            None,
            "<= 100 ms",
            p99 <= Duration::from_millis(100),
        );
        Ok(())
    }

    async fn questions(&self, report: &mut Report, files: usize) -> Result<()> {
        self.zone.fill("/many", files, |i| noise(i, 16)).await?;
        let records = self.caught_up().await?;
        let answer =
            async |sql: String| records.ask(&Context::system(), ask!(AskSql { sql })).await;
        let began = Instant::now();
        ensure!(
            answer("select path from files where etag = ''".into())
                .await?
                .rows
                .is_empty()
        );
        let scan = began.elapsed();
        let found = each(500, |i| {
            let asked = answer(format!(
                "select * from files where path = '{}'",
                path("/many", i * 7_919 % files)
            ));
            async { assert_eq!(asked.await.expect("an answer").rows.len(), 1) }
        });
        let found = found.await.p50();
        records.close().await;
        report.row(
            format!("{}: a question by path over {files} files, p50", self.name),
            time(found),
            format!("by a column without an index {}", time(scan)),
            None,
            "<= 5 ms",
            found <= Duration::from_millis(5),
        );
        Ok(())
    }
}

async fn create(files: &Session, top: &str, i: usize, durability: Durability) -> Revision {
    let options = WriteOptions {
        parents: true,
        durability,
        ..WriteOptions::default()
    };
    files
        .write(&path(top, i), noise(i, 100 + i % 900), options)
        .await
        .expect("a write")
        .revision
}
