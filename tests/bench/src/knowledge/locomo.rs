//! Measures retrieval quality on the LoCoMo data set (Maharana and others, ACL 2024): how much of
//! the evidence for each question a search finds.
//!
//! Each conversation is stored as a directory. Each of its chat sessions is a file that starts with
//! the session's date, and each turn is a paragraph.

use std::collections::HashMap;
use std::path::Path;

use anyhow::{Context, Result};
use nexus_api::{SearchPassages, ask};
use serde_json::Value;

use super::{STATIC, ask_fts5, fts5, indexed, options, service};
use crate::report::Report;
use crate::zone::{TestZone, folder};

const TOP: usize = 10;

/// The number of a chat session, and a line number in its file.
type Turn = (u32, u32);

struct Question {
    directory: String,
    text: String,
    evidence: Vec<Turn>,
}

/// The mean share of the evidence that is found in the top ten chat sessions, and in the top ten
/// turns.
#[derive(Default)]
struct Found([f64; 2]);

impl Found {
    fn add(&mut self, question: &Question, sessions: &[u32], turns: &[Turn]) {
        let mut needed: Vec<u32> = question
            .evidence
            .iter()
            .map(|(session, _)| *session)
            .collect();
        needed.dedup();
        let share = |found: usize, all: usize| 100.0 * found as f64 / all as f64;
        self.0[0] += share(
            sessions
                .iter()
                .take(TOP)
                .filter(|session| needed.contains(session))
                .count(),
            needed.len(),
        );
        self.0[1] += share(
            turns
                .iter()
                .take(TOP)
                .filter(|turn| question.evidence.contains(turn))
                .count(),
            question.evidence.len(),
        );
    }
}

pub(super) async fn run(report: &mut Report, file: &Path) -> Result<()> {
    let conversations: Vec<Value> = serde_json::from_slice(&std::fs::read(file)?)?;
    let (zone, mut questions, mut baseline) =
        (TestZone::new().await?, Vec::new(), Found::default());
    for (number, conversation) in conversations.iter().enumerate() {
        let directory = format!("/c{number}");
        let turns = write(&zone, &directory, &conversation["conversation"]).await?;
        let (index, _) = fts5(turns.iter().map(|(_, _, text)| text.clone()))?;
        let by_id: HashMap<&str, Turn> = turns
            .iter()
            .map(|(id, turn, _)| (id.as_str(), *turn))
            .collect();
        for asked in conversation["qa"].as_array().context("no questions")? {
            let ids = asked["evidence"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
                .flat_map(|ids| ids.split([' ', ';', ',']));
            let mut evidence: Vec<Turn> = ids.filter_map(|id| by_id.get(id).copied()).collect();
            evidence.sort_unstable();
            evidence.dedup();
            let question = Question {
                directory: directory.clone(),
                text: asked["question"].as_str().unwrap_or_default().to_owned(),
                evidence,
            };
            if !question.evidence.is_empty() {
                let found: Vec<Turn> = ask_fts5(&index, &question.text, 1_000)?
                    .iter()
                    .map(|row| turns[*row as usize].1)
                    .collect();
                let mut sessions = Vec::new();
                found.iter().for_each(|(session, _)| {
                    sessions.extend((!sessions.contains(session)).then_some(*session));
                });
                baseline.add(&question, &sessions, &found);
                questions.push(question);
            }
        }
    }
    let mean = |found: &Found| found.0.map(|sum| sum / questions.len() as f64);
    for (model, least) in [
        (None, [92.0, 59.0]),
        (STATIC, [93.6, 74.2]),
        (Some("minilm"), [93.6, 74.2]),
    ] {
        let ([sessions, turns], theirs) = (
            mean(&search(&zone, model, &questions).await?),
            mean(&baseline),
        );
        report.row(
            format!(
                "LoCoMo, {} questions, {}: sessions / turns in 10",
                questions.len(),
                model.unwrap_or("words")
            ),
            format!("{sessions:.1} % / {turns:.1} %"),
            format!("FTS5 {:.1} % / {:.1} %", theirs[0], theirs[1]),
            Some(turns / theirs[1]),
            &format!("> {} / {}", least[0], least[1]),
            sessions > least[0] && turns > least[1],
        );
    }
    Ok(())
}

/// Answers each turn with its id, its place and its text.
async fn write(
    zone: &TestZone,
    directory: &str,
    conversation: &Value,
) -> Result<Vec<(String, Turn, String)>> {
    let text = |value: &Value| {
        value
            .as_str()
            .unwrap_or_default()
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut all = Vec::new();
    for (session, turns) in (1..).map_while(|session| {
        Some((
            session,
            conversation[format!("session_{session}")].as_array()?,
        ))
    }) {
        let mut file = format!(
            "# {}\n\n",
            text(&conversation[format!("session_{session}_date_time")])
        );
        for (line, turn) in (3..).step_by(2).zip(turns) {
            let said = format!(
                "{}: {} {}",
                text(&turn["speaker"]),
                text(&turn["text"]),
                text(&turn["blip_caption"])
            );
            file += &format!("{said}\n\n");
            all.push((text(&turn["dia_id"]), (session, line), said));
        }
        zone.files
            .write(
                &format!("{directory}/s{session}.md"),
                file.into(),
                options(),
            )
            .await?;
    }
    Ok(all)
}

async fn search(zone: &TestZone, model: Option<&str>, questions: &[Question]) -> Result<Found> {
    let folder = folder()?;
    let (service, mut found) = (service(zone, &folder, model)?, Found::default());
    indexed(zone, &service).await?;
    let session = |path: &str| {
        path.trim_end_matches(".md")
            .rsplit_once("/s")
            .and_then(|(_, number)| number.parse().ok())
            .unwrap_or_default()
    };
    for question in questions {
        let asked = |one_per_file| {
            ask!(SearchPassages {
                query: question.text.clone(),
                path: Some(question.directory.clone()),
                one_per_file
            })
        };
        let sessions: Vec<u32> = service
            .search(&zone.files, asked(true))
            .await?
            .hits
            .iter()
            .map(|hit| session(&hit.path))
            .collect();
        let hits = service.search(&zone.files, asked(false)).await?.hits;
        // Every turn that a hit shows counts against the ten.
        let turns = hits.iter().flat_map(|hit| {
            (hit.first_line.max(3)..=hit.last_line)
                .step_by(2)
                .map(|line| (session(&hit.path), line))
        });
        found.add(question, &sessions, &turns.collect::<Vec<_>>());
    }
    service.close().await;
    Ok(found)
}
