//! Benchmarks search and memories, with SQLite's FTS5 as the baseline.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nexus_api::{GetSearchStatus, Recall, SearchPassages, SearchStatus, ask};
use nexus_driver_sql::{SqliteConfig, SqliteDerivedStore};
use nexus_fs::{BatchStep, WriteOptions};
use nexus_kernel::Durability;
use nexus_knowledge::{Asker, Knowledge, Meanings, Means};
use nexus_service_api::SystemEntropy;
use rustix::time::{ClockId, clock_gettime};
use tempfile::TempDir;

use crate::report::{Report, rate, time};
use crate::sample::concurrent;
use crate::zone::{TestZone, folder, noise};

mod growth;
mod locomo;

const STATIC: Option<&str> = Some("wordllama");
/// The number of files to index. Each has 10 KiB and 20 passages.
const FILES: usize = 10_240;
const MEMORIES: usize = 100_000;

pub(crate) async fn run(
    report: &mut Report,
    files: usize,
    locomo: Option<&Path>,
    rows: &[String],
) -> Result<()> {
    let wanted = |row: &str| rows.is_empty() || rows.iter().any(|wanted| wanted == row);
    let prose = Arc::new(Prose::read()?);
    // This runs first, before other benchmarks increase the process's memory use.
    if wanted("growth") {
        growth::run(report, &prose, files).await?;
    }
    if wanted("index") {
        indexing(report, &prose).await?;
    }
    if wanted("recall") {
        recalling(report, &prose).await?;
    }
    if wanted("writers") {
        writers(report, &prose).await?;
    }
    match locomo.filter(|_| wanted("locomo")) {
        Some(file) => locomo::run(report, file).await,
        None => Ok(()),
    }
}

/// The words of five pages of the manual, with repetitions, so that generated text has realistic
/// word frequencies.
struct Prose(Vec<String>);

impl Prose {
    fn read() -> Result<Self> {
        let mut words = Vec::new();
        for page in [
            "ARCHITECTURE",
            "concepts/semantics",
            "guides/mount",
            "guides/programs",
            "operations/cluster",
        ] {
            let text = std::fs::read_to_string(format!("docs/{page}.md"))?;
            words.extend(
                text.split_whitespace()
                    .filter(|word| !word.contains(['#', '`', '|', '/']))
                    .map(str::to_owned),
            );
        }
        Ok(Self(words))
    }

    /// One word in fifty is rare, like a name or a number.
    fn words(&self, seed: usize, bytes: usize) -> String {
        let mut text = String::new();
        for random in noise(seed, 4 * bytes).as_chunks().0 {
            let random = u32::from_le_bytes(*random) as usize;
            match random % 50 {
                _ if text.len() >= bytes => break,
                0 => text += &format!("x{:x}", random >> 14),
                _ => text += &self.0[(random >> 6) % self.0.len()],
            }
            text.push(' ');
        }
        text
    }

    fn file(&self, number: usize) -> String {
        (0..20)
            .map(|passage| self.words(number * 20 + passage, 508) + "\n\n")
            .collect()
    }
}

/// Opens the search service as a node does, with its index and store in `folder`.
fn service(zone: &TestZone, folder: &TempDir, model: Option<&str>) -> Result<Arc<Knowledge>> {
    let mut means = Means::new("nexus-node".into(), 1 << 30, Arc::new(SystemEntropy));
    if let Some(model) = model {
        let embedder = nexus_driver_models::in_folder(&Path::new(".tools/models").join(model))?;
        means.meanings = Some(Arc::new(Meanings::new(move || {
            Box::pin(std::future::ready(Ok(Arc::clone(&embedder))))
        })));
    }
    let store = Arc::new(SqliteDerivedStore::new(SqliteConfig::new(
        folder.path().join("search.sqlite"),
    )));
    Ok(Arc::new(Knowledge::on_disk(
        &zone.zone,
        means,
        Some(store),
        folder.path().join("search"),
        0,
    )))
}

async fn indexed(zone: &TestZone, service: &Knowledge) -> Result<SearchStatus> {
    let status = service
        .status(
            &zone.files,
            ask!(GetSearchStatus {
                wait_ms: Some(u64::MAX)
            }),
        )
        .await?;
    ensure!(
        status.waiting + status.without_vectors == 0 && status.unreadable.is_empty(),
        "{status:?}"
    );
    Ok(status)
}

/// Of all threads.
fn processor_time() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// The baseline, with the time that filling it took.
fn fts5(texts: impl Iterator<Item = String>) -> Result<(rusqlite::Connection, Duration)> {
    let (index, mut took) = (rusqlite::Connection::open_in_memory()?, Duration::ZERO);
    index.execute_batch(
        "CREATE VIRTUAL TABLE t USING fts5(text, content='', tokenize='porter unicode61'); BEGIN",
    )?;
    for (number, text) in (0_i64..).zip(texts) {
        let start = Instant::now();
        index.execute("INSERT INTO t (rowid, text) VALUES (?, ?)", (number, text))?;
        took += start.elapsed();
    }
    index.execute_batch("COMMIT")?;
    Ok((index, took))
}

/// The numbers of the best texts with any of the words.
fn ask_fts5(index: &rusqlite::Connection, question: &str, limit: u32) -> Result<Vec<u32>> {
    let words = question
        .split(|it: char| !it.is_alphanumeric())
        .filter(|word| !word.is_empty());
    let any = words
        .map(|word| format!("\"{word}\""))
        .collect::<Vec<_>>()
        .join(" OR ");
    let mut best = index.prepare("SELECT rowid FROM t WHERE t MATCH ? ORDER BY rank LIMIT ?")?;
    Ok(best
        .query_map((any, limit), |row| row.get(0))?
        .collect::<Result<_, _>>()?)
}

fn p99(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() * 99 / 100]
}

async fn indexing(report: &mut Report, prose: &Prose) -> Result<()> {
    let zone = TestZone::new().await?;
    zone.fill("/text", FILES, |number| prose.file(number).into())
        .await?;
    let (megabytes, mut rates) = (
        zone.files.usage("/", nexus_fs::At::Latest).await?.bytes as f64 / 1e6,
        Vec::new(),
    );
    for model in [STATIC, None] {
        let folder = folder()?;
        let (service, start) = (service(&zone, &folder, model)?, processor_time());
        indexed(&zone, &service).await?;
        rates.push(megabytes / (processor_time() - start));
        service.close().await;
    }
    let passages = (0..FILES * 20).map(|number| prose.words(number, 508));
    let baseline = megabytes / fts5(passages)?.1.as_secs_f64();
    for ((tier, least), ours) in [("static", 10.0), ("words", 20.0)].into_iter().zip(rates) {
        let (what, target) = (
            format!("indexing 100 MiB, {tier}, by processor time"),
            format!(">= {least} MB/s"),
        );
        report.row(
            what,
            format!("{ours:.0} MB/s"),
            format!("FTS5 in memory {baseline:.0} MB/s"),
            Some(ours / baseline),
            &target,
            ours >= least,
        );
    }
    Ok(())
}

fn options() -> WriteOptions {
    WriteOptions {
        parents: true,
        ..WriteOptions::default()
    }
}

async fn recalling(report: &mut Report, prose: &Arc<Prose>) -> Result<()> {
    let (zone, folder) = (Arc::new(TestZone::new().await?), folder()?);
    for first in (0..MEMORIES).step_by(1_000) {
        let memory = |number| BatchStep::Write {
            path: format!(
                "/memories/zone/{}.md",
                &blake3::hash(&noise(number, 8)).to_hex()[..12]
            ),
            content: format!(
                "---\nsources:\n- by: agent:coder\n  time: \"2026-01-31T12:00:00Z\"\n---\n{}\n",
                prose.words(number, 120)
            )
            .into(),
            options: options(),
        };
        zone.files
            .batch(
                (first..first + 1_000).map(memory).collect(),
                Durability::Relaxed,
            )
            .await?;
    }
    let (service, asker) = (
        service(&zone, &folder, STATIC)?,
        Asker {
            files: zone.files.clone(),
            user: None,
        },
    );
    indexed(&zone, &service).await?;
    let (baseline, _) = fts5((0..MEMORIES).map(|number| prose.words(number, 120)))?;
    let questions: Vec<_> = (0..500)
        .map(|number| prose.words(MEMORIES + number, 45))
        .collect();
    let (mut ours, mut theirs, mut tokens) = (Vec::new(), Vec::new(), 0);
    for question in &questions {
        let start = Instant::now();
        let found = service
            .recall(
                &asker,
                ask!(Recall {
                    query: Some(question.clone())
                }),
            )
            .await?;
        ours.push(start.elapsed());
        tokens = tokens.max(found.tokens);
    }
    for question in &questions[..200] {
        let start = Instant::now();
        ask_fts5(&baseline, question, 10)?;
        theirs.push(start.elapsed());
    }
    let (ours, theirs) = (p99(ours), p99(theirs));
    let (figure, met) = (
        format!("{}, up to {tokens} tokens", time(ours)),
        ours * 10 <= theirs && tokens <= 2_000,
    );
    report.row(
        "recall among 100,000 memories, static, p99",
        figure,
        format!("FTS5, words only {}", time(theirs)),
        Some(ours.div_duration_f64(theirs)),
        "<= 0.1",
        met,
    );
    freshness(report, prose, &zone, &service).await
}

/// From sending a write until a search has found it, in the zone of those memories.
async fn freshness(
    report: &mut Report,
    prose: &Arc<Prose>,
    zone: &Arc<TestZone>,
    service: &Arc<Knowledge>,
) -> Result<()> {
    let (mut tick, mut tasks) = (tokio::time::interval(Duration::from_millis(10)), Vec::new());
    for number in 0..1_000 {
        tick.tick().await;
        let (zone, service, text) = (
            Arc::clone(zone),
            Arc::clone(service),
            prose.words(number, 1_000),
        );
        tasks.push(tokio::spawn(async move {
            let (start, path, query) = (
                Instant::now(),
                format!("/fresh/{number}.md"),
                format!("fresh{number}"),
            );
            zone.files
                .write(&path, format!("{query} {text}").into(), options())
                .await?;
            let (written, search) = (
                start.elapsed(),
                ask!(SearchPassages {
                    query,
                    path: Some("/fresh".into())
                }),
            );
            while !service
                .search(&zone.files, search.clone())
                .await?
                .hits
                .iter()
                .any(|hit| hit.path == path)
            {}
            anyhow::Ok((written, start.elapsed()))
        }));
    }
    let times = futures::future::try_join_all(tasks).await?.into_iter();
    let (written, found) = times.collect::<Result<(Vec<_>, Vec<_>)>>()?;
    let (written, found) = (p99(written), p99(found));
    report.row(
        "a write is found, at 100 writes/s, p99",
        time(found),
        format!("the write alone {}", time(written)),
        Some(found.div_duration_f64(written)),
        "<= 1 s",
        found.as_secs() < 1,
    );
    Ok(())
}

/// In turns in new zones, with the index and without; the median of the ratios.
async fn writers(report: &mut Report, prose: &Prose) -> Result<()> {
    let texts: Arc<Vec<String>> = Arc::new(
        (0..20_000)
            .map(|number| prose.words(number, 1_000))
            .collect(),
    );
    for (writers, each) in [(1, 2_000), (100, 200)] {
        let mut pairs = Vec::new();
        for turn in 0..9 {
            let mut rates = [0.0; 2];
            for is_indexed in [turn % 2, 1 - turn % 2] {
                let (zone, folder) = (TestZone::new().await?, folder()?);
                let service = service(&zone, &folder, STATIC)?;
                if is_indexed == 1 {
                    indexed(&zone, &service).await?;
                }
                let (files, texts) = (zone.files.clone(), Arc::clone(&texts));
                let write = move |number: usize| {
                    let (files, text) = (files.clone(), texts[number].clone());
                    async move {
                        drop(
                            files
                                .write(&format!("/{number}.md"), text.into(), options())
                                .await
                                .expect("it is written"),
                        );
                    }
                };
                rates[is_indexed] = concurrent(1, writers, each, write).await;
                service.close().await;
            }
            pairs.push(rates);
        }
        pairs.sort_by(|a, b| (a[1] / a[0]).total_cmp(&(b[1] / b[0])));
        let [without, with] = pairs[pairs.len() / 2];
        report.row(
            format!("durable writes of 1 KiB by {writers} while they are indexed"),
            rate(with),
            format!("no index {}", rate(without)),
            Some(with / without),
            ">= 0.95",
            with / without >= 0.95,
        );
    }
    Ok(())
}
