//! Measures keyword search as a zone grows tenfold, against a bare tantivy index and FTS5.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nexus_api::{SearchPassages, ask};
use nexus_knowledge::Knowledge;
use tantivy::collector::TopDocs;
use tantivy::query::QueryParser;
use tantivy::schema::{Schema, TEXT};
use tantivy::{Index, doc};

use super::{Prose, ask_fts5, fts5, indexed, service};
use crate::report::{Report, time};
use crate::zone::{TestZone, folder};

const FILE_BYTES: usize = 300;
const QUESTIONS: usize = 300;

pub(super) async fn run(report: &mut Report, prose: &Prose, files: usize) -> Result<()> {
    let (zone, folder, tenth) = (TestZone::new().await?, folder()?, files / 10);
    let text = |number| prose.words(number, FILE_BYTES);
    let questions = Vec::from_iter((files..files + QUESTIONS).map(|it| question(&text(it))));
    let (mut medians, mut unindexed) = (Vec::new(), 0);
    for (top, first, count) in [("/a", 0, tenth), ("/b", tenth, files - tenth)] {
        zone.fill(top, count, |number| text(first + number).into())
            .await?;
        unindexed = memory_mib("RssAnon:")?;
        let (service, mut times) = (service(&zone, &folder, None)?, Vec::new());
        indexed(&zone, &service).await?;
        for question in &questions {
            times.push(search(&zone, &service, question).await?);
        }
        medians.push((
            median(times),
            memory_mib("RssAnon:")?,
            memory_mib("RssFile:")?,
        ));
        service.close().await;
    }
    let ((small, ..), (large, heap, mapped)) = (medians[0], medians[1]);
    let service = service(&zone, &folder, None)?;
    let first = search(&zone, &service, &questions[0]).await?;
    service.close().await;

    let (figure, without) = (
        format!("{heap} MiB, and {mapped} MiB of mapped files"),
        format!("before indexing {unindexed} MiB"),
    );
    report.row(
        format!("memory of the process with {files} files"),
        figure,
        without,
        None,
        "<= 512 MiB",
        heap <= 512,
    );
    let (warm, ratio) = (
        format!("a warm query {}", time(large)),
        Some(first.div_duration_f64(large)),
    );
    report.row(
        "first complete answer after the index is reopened",
        time(first),
        warm,
        ratio,
        "<= 1 s",
        first.as_secs() < 1,
    );
    let (index, _) = fts5((0..tenth).map(text))?;
    let in_fts5 = timed(&questions, |question| {
        ask_fts5(&index, question, 10).map(drop)
    })?;
    for (count, ours, baseline, theirs) in [
        (tenth, small, "FTS5".to_owned(), in_fts5),
        (files, large, format!("{tenth} files"), small),
        (
            files,
            large,
            "bare tantivy".to_owned(),
            in_tantivy((0..files).map(text), &questions)?,
        ),
    ] {
        compare(report, count, ours, &baseline, theirs);
    }
    Ok(())
}

fn compare(report: &mut Report, count: usize, ours: Duration, baseline: &str, theirs: Duration) {
    let (ratio, baseline) = (
        ours.div_duration_f64(theirs),
        format!("{baseline} {}", time(theirs)),
    );
    report.row(
        format!("a query over {count} files, p50"),
        time(ours),
        baseline,
        Some(ratio),
        "<= 2",
        ratio <= 2.0,
    );
}

/// The baselines have no stop words, so a question has only longer words.
fn question(text: &str) -> String {
    let is_long = |it: &&str| it.len() > 4 && it.bytes().all(|it| it.is_ascii_lowercase());
    Vec::from_iter(text.split(' ').filter(is_long).take(4)).join(" ")
}

async fn search(zone: &TestZone, service: &Knowledge, question: &str) -> Result<Duration> {
    let start = Instant::now();
    let answer = service
        .search(
            &zone.files,
            ask!(SearchPassages {
                query: question.into()
            }),
        )
        .await?;
    ensure!(
        answer.hits.len() == 10 && answer.missing.is_empty(),
        "{answer:?}"
    );
    Ok(start.elapsed())
}

fn in_tantivy(texts: impl Iterator<Item = String>, questions: &[String]) -> Result<Duration> {
    let (mut schema, folder) = (Schema::builder(), folder()?);
    let field = schema.add_text_field("text", TEXT);
    let index = Index::create_in_dir(&folder, schema.build())?;
    let mut writer = index.writer(100 << 20)?;
    for text in texts {
        writer.add_document(doc!(field => text))?;
    }
    writer.commit()?;
    writer.wait_merging_threads()?;
    let (searcher, parser) = (
        index.reader()?.searcher(),
        QueryParser::for_index(&index, vec![field]),
    );
    timed(questions, |question| {
        Ok(searcher
            .search(
                &parser.parse_query(question)?,
                &TopDocs::with_limit(10).order_by_score(),
            )
            .map(drop)?)
    })
}

fn timed(questions: &[String], ask: impl Fn(&str) -> Result<()>) -> Result<Duration> {
    let times = questions.iter().map(|question| {
        let start = Instant::now();
        ask(question).map(|()| start.elapsed())
    });
    times.collect::<Result<_>>().map(median)
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

fn memory_mib(field: &str) -> Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let kib = status
        .lines()
        .find_map(|line| line.strip_prefix(field)?.split_whitespace().next());
    Ok(kib
        .context("the kernel does not report this kind of memory")?
        .parse::<u64>()?
        / 1024)
}
