use nexus_fs::time::parse_time_or_date;
use serde_json::json;

use super::model::{Extraction, FIELD};
use super::*;
use crate::note::Note;

/// A Thursday.
fn now() -> Timestamp {
    parse_time_or_date("2026-01-15T18:00:00Z").unwrap()
}

fn facts(text: &str) -> Facts {
    let note = Note::parse(text).unwrap();
    let facts = Facts::of(&note.front).unwrap().with_mentions(&note.body);
    // The index stores facts as JSON.
    serde_json::from_str(&json!(facts).to_string()).unwrap()
}

fn days(periods: &[Range<Timestamp>]) -> String {
    let one = |period: &Range<Timestamp>| {
        let ends = [period.start, period.end.plus_nanos(-1)];
        let mut days = ends
            .map(|it| times::date_of(it).unwrap().to_string())
            .to_vec();
        days.dedup();
        days.join("..")
    };
    periods.iter().map(one).collect::<Vec<_>>().join(" ")
}

fn labels(text: &str) -> String {
    let labels = facts(text).labels().clone();
    let relation = |it: &MemoryRelation| format!("{}/{}/{}", it.subject, it.relation, it.object);
    [
        labels.entities,
        labels.relations.iter().map(relation).collect(),
    ]
    .concat()
    .join(", ")
}

/// Checks each line of the form `text => expected`.
fn check(cases: &str, read: impl Fn(&str) -> String) {
    let cases = cases.lines().map(|line| line.split_once("=>").unwrap());
    let wrong: Vec<_> = cases
        .filter(|(text, expected)| read(text) != expected.trim())
        .map(|(text, _)| (text.trim(), read(text)))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn references_to_time_become_periods() {
    let cases = "It broke last Tuesday. => 2026-01-13
        last Thursday, or next Thursday => 2026-01-08 2026-01-22
        We met on Friday => 2026-01-09
        The office is closed on Friday => 2026-01-16
        We agreed that we'll meet on Friday => 2026-01-16
        yesterday's outage, and the day before yesterday => 2026-01-14 2026-01-13
        two weeks ago => 2025-12-29..2026-01-04
        a few days ago => 2026-01-10..2026-01-13
        It expires in 3 days => 2026-01-18
        in the past two weeks => 2026-01-01..2026-01-15
        last quarter => 2025-10-01..2025-12-31
        last weekend => 2026-01-10..2026-01-11
        last winter => 2024-12-01..2025-02-28
        in March 2025 => 2025-03-01..2025-03-31
        in March last year => 2025-03-01..2025-03-31
        The permit ends in May. => 2026-05-01..2026-05-31
        She moved on the 3rd of May => 2025-05-03
        on Tuesday, Mar. 4, 2025 => 2025-03-04
        (2024-02-29T10:00:00Z) and 8 May, 2023 => 2024-02-29 2023-05-08
        from 2025-03-04 to 2025-03-09 => 2025-03-04..2025-03-09
        In 2019 we began; Q2 2020 => 2019-01-01..2019-12-31 2020-04-01..2020-06-30
        Acme was founded in 1999 => 1999-01-01..1999-12-31
        Incident on December 21: disk filled up => 2025-12-21
        Deadline moved to February 15 => 2026-02-15
        since February 15, until next December 21 => 2025-02-15 2026-12-21
        Lunch with Fred on Friday => 2026-01-16
        Ahmed is away on Friday => 2026-01-16
        Majed is with Hamed on Friday => 2026-01-16
        Deployed on Friday => 2026-01-09
        on\u{a0}4\u{202f}March\u{a0}2025 => 2025-03-04
        Step 5 may fail, and this may take two weeks =>
        Port 2024 answers in 2000 ms, in 2048 bytes =>
        We built it in three days =>
        every Tuesday, on Mondays, the last Friday of the month, the next day =>
        April said 2025-02-30, 03/04/2025, 65535 years ago =>";
    check(cases, |text| days(&facts(text).periods(Some(now()))));
}

#[test]
fn the_ends_of_a_range_become_one_period() {
    let cases = "from January 4 to January 15, and tomorrow => 2026-01-04..2026-01-15 2026-01-16
        March 3-7, 2027 => 2027-03-03..2027-03-07
        3–7 March 2027 => 2027-03-03..2027-03-07
        the March 3-7 trip => 2026-03-03..2026-03-07
        Dec 28 - Jan 3, 2028 => 2027-12-28..2028-01-03
        between 3 and 7 May next year => 2027-05-03..2027-05-07
        Monday, March 2 until Friday, April 3 => 2026-03-02..2026-04-03
        from September 1 to June 30 => 2025-09-01..2026-06-30
        from May to July => 2026-05-01..2026-07-31
        It moved from January 4 to January 20 => 2026-01-04 2026-01-20
        Send it on March 3 to 7 people => 2026-03-03
        Steps 3-5 may fail, from 3 to 7 =>";
    check(cases, |text| days(&facts(text).periods(Some(now()))));
}

#[test]
fn relative_times_count_from_the_first_statement() {
    let text = "It broke yesterday, as on 2020-05-05";
    assert_eq!(days(&facts(text).periods(None)), "2020-05-05");
    let told = format!("---\nsources: [{{time: 2024-03-01}}, {{time: 2025-01-01}}]\n---\n{text}");
    assert_eq!(
        days(&facts(&told).periods(Some(now()))),
        "2024-02-29 2020-05-05"
    );
    assert_eq!(json!(facts("nothing of note")), json!({}));
}

#[test]
fn names_and_asserted_relations_are_found() {
    let cases = "Ada Lovelace works at Acme Corp. => Ada Lovelace, Acme Corp, Ada Lovelace/works at/Acme Corp
        Ada leads the billing team since March => Ada, Ada/leads/billing team
        Yesterday Dr. Özil moved to New York => Özil, New York, Özil/moved to/New York
        Ada is Bob’s manager => Ada, Bob, Ada/manager of/Bob
        - **Eve** is the CTO of Acme => Eve, CTO, Acme, Eve/cto of/Acme
        Use PostgreSQL, C++ and Node.js => PostgreSQL, C++, Node.js
        Ahmed Khan works at Acme => Ahmed Khan, Acme, Ahmed Khan/works at/Acme
        Ming\u{a0}Li joined Acme => Ming Li, Acme, Ming Li/joined/Acme
        Xiaoming Li said so => Xiaoming Li
        Visited Acme. Using Docker is slow => Acme, Docker
        Ada manages Bob's team => Ada, Bob
        The sister of Ada lives in Paris => Ada, Paris
        I don't think Ada works at Acme => Ada, Acme
        So Ada works at Acme? => Ada, Acme
        Lunch is at noon. Tests failed. Note: Always run them. It's Monday, I'm told =>
        ## Getting Started With Builds =>";
    check(cases, labels);
    assert_eq!(labels("```\nlet a = Some Thing\n```"), "");
    assert_eq!(labels(&format!("a{} with Ada", "é".repeat(1_000))), "");
    let given = "---\nentities: ada\nrelations: [[ada, leads, Billing]]\n---\nAda leads billing";
    assert_eq!(labels(given), "ada, ada/leads/Billing");
}

#[test]
fn any_sequence_of_words_can_be_read() {
    let words = "Ada İ's is the of last 5 May 2025 202é to Friday couple days leads + ’s – 3-7";
    let words = || words.split(' ');
    for (first, second) in words().flat_map(|first| words().map(move |second| (first, second))) {
        for third in words() {
            Cues::of_query(&format!("{first} {second} {third}"), Timestamp(i64::MAX));
        }
    }
}

#[test]
fn a_closer_match_earns_a_larger_bonus() {
    let cues = Cues::of_query("where did ada work last tuesday?", now());
    let bonuses = [
        "It rained two days ago",
        "It rained this week",
        "---\nvalid_from: 2026-01-13\n---\nIt rains",
        "Ada works at Acme",
        "We thanked Ada",
        "Bob works at Acme this year",
    ]
    .map(|text| cues.bonus(&facts(text), now()));
    assert!(bonuses.is_sorted_by(|one, next| one > next), "{bonuses:?}");
    assert_eq!((bonuses[0], bonuses[5]), (1.5, 0.0));
    let today = Cues::of_query("lunch today", now());
    assert!(today.is_mentioned_in(&facts("It rains this week"), now()));
    assert!(!today.is_mentioned_in(&facts("It rains"), now()));
    let either = Cues::of_query("meeting on Friday", now());
    assert_eq!(days(&either.periods), "2026-01-09 2026-01-16");
}

#[test]
fn a_model_is_believed_only_about_words_in_the_unchanged_text() {
    let text = "ada dirige la caisse depuis hier";
    let said = json!({
        "entities": ["ada", "Bob", "", 7],
        "relations": [["ada", "dirige", "caisse"], ["ada", "aime", "Bob"], ["ada"]],
        "times": [
            ["hier", "2026-01-14", "2026-01-14"],
            ["hier", "2026-01-14", "2026-01-01"],
            ["demain", "2026-01-16", "2026-01-16"],
        ],
    });
    let mut note = Note::parse(text).unwrap();
    note.set(
        FIELD,
        json!(Extraction::parse(&format!("```json\n{said}\n```"), text)),
    );
    assert_eq!(labels(&note.written()), "ada, ada/dirige/caisse");
    assert_eq!(days(&facts(&note.written()).periods(None)), "2026-01-14");
    note.body = "ada ne dirige plus la caisse".into();
    assert_eq!(labels(&note.written()), "");
    for wrong in ["", "} {", "{}"] {
        assert!(Extraction::parse(wrong, text).is_none());
    }
    assert_eq!(
        labels("---\nmentions: 3\nstated: often\n---\nwith Ada"),
        "Ada"
    );
}
