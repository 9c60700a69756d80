use proptest::prelude::{prop_assert_eq, proptest};

use super::*;
use crate::text::search::{GrepMatch, GrepQuery};

fn plan(before: usize, after: usize) -> Plan {
    let query = GrepQuery {
        pattern: "x".into(),
        before,
        after,
        ..GrepQuery::default()
    };
    Plan::new(&query, false).unwrap()
}

fn search(plan: &Plan, pieces: impl IntoIterator<Item = Piece>) -> Vec<GrepMatch> {
    plan.search(pieces.into_iter().collect()).unwrap().matches
}

/// Drops the matches after the first binary match. Each piece reports its own binary match, and a
/// search uses only the first.
fn until_binary(mut found: Vec<GrepMatch>) -> Vec<GrepMatch> {
    if let Some(at) = found.iter().position(|found| found.binary) {
        found.truncate(at + 1);
    }
    found
}

fn cut(plan: &Plan, text: &[u8], enough: usize, step: usize) -> Vec<Piece> {
    let mut window = Window::new("/f".into(), plan, enough);
    let mut pieces = Vec::new();
    for bytes in text.chunks(step) {
        pieces.extend(window.push(bytes).unwrap());
    }
    pieces.push(window.last());
    pieces
}

proptest! {
    #[test]
    fn a_file_in_pieces_has_the_matches_and_context_of_the_whole(
        text in "[ax\n\r\0]{0,80}", before in 0_usize..4, after in 0_usize..4,
        enough in 1_usize..30, step in 1_usize..20,
    ) {
        let plan = plan(before, after);
        let whole = Piece::whole("/f".into(), text.clone().into(), &plan);
        let pieces = cut(&plan, text.as_bytes(), enough, step);
        let found = until_binary(search(&plan, pieces));
        prop_assert_eq!(found, search(&plan, [whole]));
    }
}

#[test]
fn a_byte_order_mark_is_left_out_at_the_start_alone() {
    let query = GrepQuery {
        pattern: "^x".into(),
        ..GrepQuery::default()
    };
    let plan = Plan::new(&query, false).unwrap();
    let pieces = cut(&plan, "\u{feff}x\n\u{feff}x\nx\n".as_bytes(), 1, 5);
    let lines: Vec<u64> = search(&plan, pieces)
        .iter()
        .map(|found| found.line)
        .collect();
    assert_eq!(lines, [1, 3]);
}

#[test]
fn pieces_hold_little_more_than_what_they_search() {
    let text = "a line of text\n".repeat(1_000);
    let pieces = cut(&plan(2, 2), text.as_bytes(), 300, 100);
    assert!(pieces.len() > 30);
    assert!(pieces.iter().all(|piece| piece.bytes.len() < 600));
}

#[test]
fn a_line_without_end_is_refused() {
    let plan = plan(0, 0);
    let mut window = Window::new("/f".into(), &plan, 4 << 20);
    let bytes = vec![b'a'; 16 << 20];
    let error = (0..5)
        .find_map(|_| window.push(&bytes).err())
        .expect("it is too long");
    assert_eq!(error.kind(), nexus_kernel::Kind::LimitExceeded);
}
