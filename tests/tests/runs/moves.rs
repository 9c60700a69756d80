//! Checks that a file which a run has moved or removed is neither lost nor opened to more users.

use super::Desk;

const PROJECT: &str = "mkdir src; seq 9 > src/code; echo mine > src/notes";
const MOVE: &str =
    "sh -c 'mkdir docs; mv src/notes docs/n; mv docs/n docs/notes; echo 10 >> src/code'";

#[test]
fn the_removal_of_a_moved_file_is_kept_only_with_its_new_path_or_by_name() {
    for flag in ["", "--in-place"] {
        Desk::with(PROJECT).sh(&format!(
            r#"nexus run {flag} --name r -- {MOVE}
            refused "moved src/notes to docs/notes" nexus run keep r src
            nexus run keep r src docs/notes; nexus run drop r; same "$(ls src) $(cat docs/notes)" "code mine"
            nexus run {flag} --name s -- mv docs/notes .; nexus run keep s docs/notes; nexus run drop s
            same "$(find . -name notes)" """#
        ));
    }
}

#[test]
fn dropping_the_new_path_of_a_moved_file_drops_the_move() {
    for flag in ["", "--in-place"] {
        Desk::with(PROJECT).sh(&format!(
            r#"nexus run {flag} --name r -- {MOVE}
            nexus run drop r --path docs; nexus run keep r
            same "$(ls) $(cat src/notes) $(tail -n1 src/code)" "src mine 10""#
        ));
    }
}

#[test]
fn a_move_does_not_revert_a_mode_that_was_changed_meanwhile() {
    Desk::with(PROJECT).sh(r#"nexus run --name r -- mv src lib
        chmod 600 src/notes; refused "src/notes: it was changed outside" nexus run keep r
        chmod 755 src/notes; refused "src/notes: it was changed outside" nexus run keep r
        chmod 664 src/notes; nexus run keep r
        chmod 700 lib; refused "lib: it was changed outside" nexus run undo r"#);
}

#[test]
fn dropping_a_moved_directory_brings_all_of_it_back() {
    for flag in ["", "--in-place"] {
        Desk::with(PROJECT).sh(&format!(
            r#"mkdir src/a src/b src/empty; touch -d 2020-01-01 src/a/init src/b/init; ln -s code src/link; before=$(tree src)
            nexus run {flag} --name r -- sh -c 'mv src lib; touch new'
            nexus run drop r --path lib; nexus run keep r; same "$(ls | xargs) $(tree src)" "new src $before""#
        ));
    }
}
