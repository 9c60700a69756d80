use super::*;
use crate::text::edit::work::WORK_MAX;
use proptest::prelude::*;

fn nearest_to(text: &str, quote: &str) -> Option<Window> {
    nearest(text, quote, &mut Work::up_to(WORK_MAX)).unwrap()
}

/// Returns the passage of `text` that is most similar to `quote`.
fn found<'a>(text: &'a str, quote: &str) -> &'a str {
    &text[nearest_to(text, quote).expect("something is similar").range]
}

fn levenshtein(a: &[u8], b: &[u8]) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.iter().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let next = (diagonal + usize::from(x != y))
                .min(row[j] + 1)
                .min(row[j + 1] + 1);
            diagonal = std::mem::replace(&mut row[j + 1], next);
        }
    }
    row[b.len()]
}

proptest! {
    #[test]
    fn distances_are_levenshtein_distances(quote in "[ab]{1,150}", text in "[ab]{1,150}") {
        let mut work = Work::up_to(WORK_MAX);
        let mut search = Search::new(&text, &quote, &mut work);
        let distance = search.distance(0..text.len()).unwrap();
        prop_assert_eq!(distance, levenshtein(quote.as_bytes(), text.as_bytes()));
    }

    #[test]
    fn the_best_end_of_a_line_is_where_the_best_part_ends(quote in "[ab]{1,70}", line in "[ab]{1,20}") {
        let text = format!("{line}\n");
        let mut work = Work::up_to(WORK_MAX);
        let mut search = Search::new(&text, &quote, &mut work);
        let end = search.ends().unwrap()[0];
        let line = line.as_bytes();
        let best = (0..line.len())
            .flat_map(|a| (a + 1..=line.len()).map(move |b| &line[a..b]))
            .map(|part| levenshtein(quote.as_bytes(), part))
            .min();
        prop_assert_eq!(Some(end.distance.min(quote.len())), best.map(|best| best.min(quote.len())));
    }

    #[test]
    fn windows_lie_on_characters(quote in "[a-cé日 \n]{1,12}", text in "[a-cé日 \n]{1,40}") {
        let text = format!("{text}\n");
        if let Some(window) = nearest_to(&text, &quote) {
            prop_assert!(text.get(window.range).is_some());
        }
    }
}

#[test]
fn of_several_parts_the_most_similar_is_found() {
    let text = "alpha beta gamme\nalpha beta gamma\n";
    let window = nearest_to(text, "alpha beta gamma").unwrap();
    assert_eq!((window.range, window.similarity), (17..33, 1.0));
    assert_eq!(nearest_to(text, "something else"), None);
    assert_eq!(nearest_to("", "something else"), None);
}

#[test]
fn what_follows_the_quote_on_its_line_is_left_alone() {
    assert_eq!(
        found("let x = fooo(bar);\n", "let x = foo(bar)"),
        "let x = fooo(bar)"
    );
}

#[test]
fn an_edge_that_differs_takes_the_whole_line() {
    let text = "one\ntwo three four five\nlast line here, XYZW\nend\n";
    let expected = "two three four five\nlast line here, XYZW";
    assert_eq!(
        found(text, "two three four five\nlast line here, X1"),
        expected
    );
}

#[test]
fn lines_around_are_not_drawn_in() {
    let text = "end\nXX\nlet value = 1\nlet other = 2\nfin\n";
    let expected = "XX\nlet value = 1\nlet other = 2";
    assert_eq!(found(text, "AAAA\nlet value = 1\nlet other = 2"), expected);
}

#[test]
fn too_much_work_is_refused() {
    let text = "some line of text\n".repeat(200_000);
    let quote = "another line of words\n".repeat(2_000);
    let refused = nearest(&text, &quote, &mut Work::up_to(WORK_MAX)).unwrap_err();
    assert_eq!(refused.kind(), nexus_kernel::Kind::LimitExceeded);
}
