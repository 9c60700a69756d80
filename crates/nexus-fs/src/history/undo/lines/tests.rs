use super::{Ages, RevertedText, UndoLines};

/// Reverts `changes` in the text `now`, and returns the result and the conflicting lines. Each
/// change is a pair of the text before and after it.
fn without(changes: &[[&str; 2]], now: &str) -> (String, Vec<(u64, u64)>) {
    let mut remains = RevertedText::of(now, Vec::new());
    for [before, after] in changes.iter().rev() {
        remains.take_away(before, after, 0);
    }
    let odds = remains.odds();
    let odds = odds.iter().map(|lines| (lines.first, lines.count));
    (remains.clone().into_text(), odds.collect())
}

fn assert_rest(change: [&str; 2], now: &str, rest: &str) {
    assert_eq!(
        without(&[change], now),
        (rest.to_owned(), vec![]),
        "{change:?} {now:?}"
    );
}

fn assert_odds(change: [&str; 2], now: &str, rest: &str, odds: &[(u64, u64)]) {
    assert_eq!(
        without(&[change], now),
        (rest.to_owned(), odds.to_vec()),
        "{change:?} {now:?}"
    );
}

#[test]
fn our_lines_go_and_those_of_others_stay() {
    assert_rest(["a\nb\nc\n", "A\nb\nc\n"], "A\nb\nC\n", "a\nb\nC\n");
    assert_rest(["a\nb\n", "a\nx\nb\n"], "a\nx\nb\nc\n", "a\nb\nc\n");
    assert_rest(["a\nb\nc\n", "a\nc\n"], "a\nc\nd\n", "a\nb\nc\nd\n");
    assert_rest(["a\n", "b\n"], "b\n", "a\n");
    assert_rest(["a\n", "b\n"], "a\n", "a\n");
}

/// Changes to adjacent lines do not conflict, because neither side changed a line of the other.
#[test]
fn neighbouring_lines_are_not_at_odds() {
    assert_rest(["", "a\nb\n"], "a\nb\nc\n", "c\n");
    assert_rest(["", "a\nb\n"], "a\nx\nb\n", "x\n");
    assert_rest(["a\nb\n", "A\nb\n"], "A\nB\n", "a\nB\n");
    assert_rest(["a\nb\nc\n", "A\nB\nc\n"], "A\nx\nB\nc\n", "a\nx\nb\nc\n");
    assert_rest(["a\nb\nc\n", "a\nc\n"], "A\nC\n", "A\nb\nC\n");
    assert_rest(["a\n", "a\nb\n"], "a\nb\nc\n", "a\nc\n");
}

/// The lines around it are undone.
#[test]
fn a_line_that_both_changed_stays_as_others_have_it() {
    assert_odds(["a\n", "b\n"], "c\n", "c\n", &[(1, 1)]);
    let change = ["a\nb\nc\nd\n", "a\nB\nC\nD\n"];
    assert_odds(change, "a\nB\nx\nD\n", "a\nb\nx\nd\n", &[(3, 1)]);
    assert_odds(change, "a\nB\nD\n", "a\nb\nd\n", &[(3, 0)]);
    assert_odds(["", "a\nb\nc\n"], "a\nx\nc\n", "x\n", &[(2, 1)]);
    assert_odds(["a\n", "b\nc\n"], "x\nc\n", "x\n", &[(1, 1)]);
    assert_odds(["a\n", "b\nc\n"], "b\nx\n", "a\nx\n", &[(2, 1)]);
    // Both have put something where a line was.
    assert_odds(["a\nb\nc\n", "a\nc\n"], "a\nx\nc\n", "a\nx\nc\n", &[(2, 1)]);
}

#[test]
fn a_line_does_not_come_back_where_others_have_deleted_all_around_it() {
    let change = ["a\nb\nc\nd\ne\n", "a\nb\nd\ne\n"];
    assert_odds(change, "a\ne\n", "a\ne\n", &[(2, 0)]);
    assert_odds(change, "", "", &[(1, 0)]);
    assert_rest(change, "a\nd\ne\n", "a\nc\nd\ne\n");
}

#[test]
fn of_several_changes_each_is_taken_out() {
    let texts = ["", "a\n", "a\nx\n", "a\nx\nb\n", "a\nx\nb\ny\n"];
    let changes = [[texts[0], texts[1]], [texts[2], texts[3]]];
    assert_eq!(without(&changes, texts[4]), ("x\ny\n".to_owned(), vec![]));
    let texts = ["1\n2\n", "1\n3\n", "1\n3\n4\n", "5\n3\n4\n", "5\n3\n6\n"];
    let changes = [[texts[0], texts[1]], [texts[2], texts[3]]];
    assert_eq!(
        without(&changes, texts[4]),
        ("1\n2\n6\n".to_owned(), vec![])
    );
}

/// Whether the last line is ended says nothing of it.
#[test]
fn a_last_line_without_its_end_is_the_same_line() {
    assert_rest(["", "a"], "a\nb", "b");
    assert_rest(["a", "a\nb"], "a\nb\nc", "a\nc");
    assert_rest(["a", "b"], "b\nc\n", "a\nc\n");
    assert_rest(["a\nb", "A\nb\n"], "A\nb\nc\n", "a\nb\nc\n");
    assert_rest(["a\r\nb", "A\r\nb"], "A\r\nb\r\nc", "a\r\nb\r\nc");
}

/// What nobody else has changed becomes exactly what it was, whatever it was.
#[test]
fn a_change_alone_is_taken_back_exactly() {
    let texts = [
        "",
        "\n",
        "a",
        "a\n",
        "\n\n",
        "a\n\n",
        "\na",
        "a\nb",
        "b\na\n",
        "a\na\na",
        "a\nb\na\nb\n",
    ];
    for before in texts {
        for after in texts {
            assert_rest([before, after], after, before);
        }
    }
}

#[test]
fn a_line_that_others_put_there_again_is_theirs() {
    let mut ages = Ages::of("a\nours\n");
    for (text, changes) in [("a\n", 1), ("b\na\nours\n", 1), ("b\na\nours\nc\n", 2)] {
        ages.follow(text, changes);
    }
    let now = ages.text().to_owned();
    let since = ages.into_lines();
    assert_eq!(since, [1, 0, 1, 2]);
    let mut remains = RevertedText::of(&now, since);
    remains.take_away("a\n", "a\nours\n", 0);
    assert_eq!(remains.odds(), [UndoLines { first: 3, count: 1 }]);
    assert_eq!(remains.into_text(), now);
}
