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

/// `acl PATH` lets one other user write to a private file, and `listed PATH` prints its list and its mode.
const ACL: &str = r#"
acl() { python3 -c 'import os, struct, sys
entries = [(1, 6, -1), (2, 6, 1234), (4, 0, -1), (16, 6, -1), (32, 0, -1)]
if os.path.isdir(sys.argv[1]): entries = [(tag, bits and 7, id) for tag, bits, id in entries]
os.setxattr(sys.argv[1], "system.posix_acl_access", b"\2\0\0\0" + b"".join(struct.pack("<HHi", *it) for it in entries))' "$1"; }
listed() { python3 -c 'import os, sys; print(os.getxattr(sys.argv[1], "system.posix_acl_access"), os.stat(sys.argv[1]).st_mode)' "$1"; }
"#;

#[test]
fn a_file_keeps_its_access_control_list() {
    Desk::with(PROJECT).sh(&format!(
        r#"{ACL} nexus run --in-place -- true; acl src/notes; before=$(listed src/notes)
        nexus run --name removed -- rm src/notes; nexus run keep removed; nexus run undo removed
        same "$(listed src/notes)" "$before"
        nexus run --in-place --name placed -- rm src/notes; nexus run drop placed
        same "$(listed src/notes)" "$before"
        nexus run --name moved -- mv src lib; nexus run keep moved
        same "$(listed lib/notes)" "$before"
        nexus run --name edited -- sh -c 'echo more >> lib/notes'
        python3 -c 'import os; os.removexattr("lib/notes", "system.posix_acl_access")'
        nexus run keep edited; refused "No data available" listed lib/notes"#
    ));
}

#[test]
fn a_directory_keeps_its_access_control_lists() {
    Desk::with(PROJECT).sh(&format!(
        r#"{ACL} both() {{ listed "$1"; python3 -c 'import os, sys; print(os.getxattr(sys.argv[1], "system.posix_acl_default"))' "$1"; }}
        chmod 770 src; sleep 0.1; nexus run --in-place -- true; acl src
        python3 -c 'import os; os.setxattr("src", "system.posix_acl_default", os.getxattr("src", "system.posix_acl_access"))'
        before=$(both src)
        nexus run --in-place --name gone -- rm -r src; nexus run drop gone; same "$(both src)" "$before"
        nexus run --in-place --name anew -- sh -c 'rm -r src; mkdir -m 770 src'; nexus run drop anew; same "$(both src)" "$before"
        mkdir src/plain; python3 -c 'import os; [os.removexattr("src/plain", it) for it in os.listxattr("src/plain")]'
        nexus run --in-place --name plain -- rmdir src/plain; nexus run drop plain; refused "No data available" listed src/plain
        nexus run --in-place --name placed -- mv src lib; nexus run drop placed; same "$(both src)" "$before"
        nexus run undo placed; same "$(both lib)" "$before"
        nexus run --name moved -- sh -c 'mv lib tmp; touch tmp; mv tmp src'; nexus run keep moved; same "$(both src)" "$before"
        nexus run undo moved; same "$(both lib)" "$before"
        nexus run --name removed -- rm -r lib; nexus run keep removed; nexus run undo removed; same "$(both lib)" "$before""#
    ));
}

#[test]
fn only_new_files_inherit_a_default_access_control_list() {
    Desk::with(PROJECT).sh(&format!(
        r#"{ACL} acl .; python3 -c 'import os; os.setxattr(".", "system.posix_acl_default", os.getxattr(".", "system.posix_acl_access"))'
        plain() {{ for path; do refused "No data available" listed $path; done; }}
        nexus run --in-place --name placed -- rm -r src; nexus run drop placed; plain src src/notes
        nexus run --name moved -- sh -c 'mv src lib; touch new'; nexus run exec moved -- sh -c 'echo more >> lib/code'
        nexus run keep moved; plain lib lib/notes lib/code; listed new
        nexus run undo moved; plain src src/notes
        nexus run --in-place --name added -- sh -c 'echo theirs > mine'; echo more >> mine
        python3 -c 'import os; os.removexattr("mine", "system.posix_acl_access")'
        nexus run drop added --force; nexus run undo added; plain mine"#
    ));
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
