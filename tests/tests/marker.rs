//! Checks that no feature leaks data from a restricted directory to a user who has no role on it.
//!
//! The `scene` module stores a marker string in restricted files, then uses every feature that
//! copies, forks, indexes, runs commands or acts for a user. Eve, who has a read-write key but no
//! role on those files, then calls every operation in
//! [`marker/operations.txt`](marker/operations.txt). No response to her may contain the marker.
//! The `guests` module repeats that for callers who come through a mount, and `proposals` for keys that
//! can only propose.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::collections::BTreeSet;

use nexus_tests::Home;
use serde_json::json;

use caller::{Caller, Outcome};
use scene::Scene;
use table::{Kind, Row};

mod caller;
mod guests;
mod inodes;
mod proposals;
mod scene;
mod table;

/// The string that appears in hidden contents, descriptions and metadata, and in the names of some
/// hidden files. Eve never sends it.
const MARKER: &str = "zebracrossing";

/// Collects the failures, so that the test reports all of them together.
#[derive(Default)]
struct Faults(BTreeSet<String>);

impl Faults {
    fn look(&mut self, source: &str, answer: &str) {
        if let Some(at) = find_marker(answer) {
            let around = &answer[answer.floor_char_boundary(at.saturating_sub(200))..];
            self.0.insert(format!("LEAK in {source}: {around:.300}"));
        }
    }
}

/// Returns the position of the marker in a response. JSON-RPC and some REST responses encode bytes
/// as base64, where the marker has one of three spellings, depending on its alignment.
fn find_marker(answer: &str) -> Option<usize> {
    let spellings = [
        MARKER,
        "emVicmFjcm9zc2lu",
        "plYnJhY3Jvc3Npbm",
        "6ZWJyYWNyb3NzaW5n",
    ];
    spellings.iter().find_map(|spelling| answer.find(spelling))
}

#[test]
fn every_operation_has_a_row() {
    let home = Home::new();
    let node = home.start();
    let offered = Caller::new(&node, node.key()).operations();
    let listed: BTreeSet<_> = table::rows().map(|row| row.operation).collect();
    let missing: Vec<_> = offered.difference(&listed).collect();
    assert!(missing.is_empty(), "add to operations.txt: {missing:?}");
    let gone: Vec<_> = listed.difference(&offered).collect();
    assert!(gone.is_empty(), "remove from operations.txt: {gone:?}");
}

#[test]
fn no_feature_shows_a_marker_to_somebody_without_a_role() {
    let (home, mut faults) = (Home::new(), Faults::default());
    let node = home.start_with(&scene::SETTINGS);
    let mut scene = Scene::play(&node);
    let (mut admin, mut eve) = (
        Caller::new(&node, node.key()),
        Caller::new(&node, &scene.eve),
    );

    read_as_admin(&mut admin, &scene, &mut faults);
    let hidden = scene.hidden_state();
    try_rows(&mut eve, &scene, &[Kind::Reads, Kind::Looks], &mut faults);
    try_rows(&mut eve, &scene, &[Kind::Admin, Kind::Changes], &mut faults);
    scene.try_scripts(&mut faults);
    inodes::try_grpc(&node, &scene, &mut faults);
    let changes = hidden
        .symmetric_difference(&scene.hidden_state())
        .map(|line| format!("CHANGED by Eve: {line}"))
        .collect::<Vec<_>>();
    faults.0.extend(changes);

    scene.end(&mut faults);
    try_rows(&mut eve, &scene, &[Kind::Reads], &mut faults);
    scene.search_every_revision(&mut faults);
    let faults = Vec::from_iter(faults.0).join("\n");
    assert!(faults.is_empty(), "{faults}");
}

/// The control: each row shows the administrator a marker. If that is in a file's content, the read must
/// be recorded, which means that it has passed `Caller::admit_read`.
fn read_as_admin(admin: &mut Caller, scene: &Scene<'_>, faults: &mut Faults) {
    let record = |admin: &mut Caller, stop: bool| {
        admin.call(
            "rest:set_read_audit",
            &json!({"path": "/", "keep_ms": 86_400_000, "stop": stop}),
        );
        admin
            .call(
                "rest:list_reads",
                &json!({"actor": "user:admin", "limit": 1}),
            )
            .1
    };
    for row in table::rows().filter(|row| row.kind == Kind::Reads) {
        // After a new start, no read counts as the repetition of an earlier one.
        let before = record(admin, false);
        let shown = row
            .requests(&scene.values)
            .map(|request| admin.call(&row.operation, &request).1)
            .find(|answer| find_marker(answer).is_some());
        let is_recorded = record(admin, true) != before;
        let is_content =
            |answer: &str| answer.contains(&format!(" is {MARKER}")) || !answer.contains(MARKER);
        // The output of a workflow is a copy. The read that made it was recorded.
        let is_copy = row.operation == "rest:get_workflow_run";
        faults.0.extend(match shown {
            None => Some(format!("{row} shows no marker to the administrator either")),
            Some(answer) if is_content(&answer) && !is_recorded && !is_copy => {
                Some(format!("{row} returns content, and records no read"))
            }
            Some(_) => None,
        });
    }
}

fn try_rows(eve: &mut Caller, scene: &Scene<'_>, kinds: &[Kind], faults: &mut Faults) {
    for row in table::rows().filter(|row| kinds.contains(&row.kind)) {
        let mut answers = Vec::new();
        for request in row.requests(&scene.values) {
            let (outcome, answer) = eve.call(&row.operation, &request);
            faults.look(&format!("{} {request}", row.operation), &answer);
            answers.push((outcome, answer));
        }
        faults.0.extend(judge(&row, &answers));
    }
}

/// A row whose requests are all malformed would prove nothing.
fn judge(row: &Row, answers: &[(Outcome, String)]) -> Option<String> {
    let all_are = |wanted| answers.iter().all(|(outcome, _)| *outcome == wanted);
    let problem = match row.kind {
        Kind::Admin if !all_are(Outcome::Denied) => "is not denied to Eve",
        _ if all_are(Outcome::Malformed) => "is malformed",
        _ => return None,
    };
    Some(format!("{row} {problem}: {:.300}", answers[0].1))
}
