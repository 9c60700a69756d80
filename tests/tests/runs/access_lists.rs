//! Checks that a keep, a drop and an undo leave POSIX access control lists as the same steps on a disk do.

use super::Desk;

const PROJECT: &str = "mkdir src; seq 9 > src/code; echo mine > src/notes";

/// `acl PATH` lets one other user write to a private file, and `listed PATH` prints its list and its mode.
/// `inherit PATH` makes that a directory's default list too, `unlist PATH` removes a list, and `lists` prints all.
const ACL: &str = r#"
acl() { python3 -c 'import os, struct, sys
entries = [(1, 6, -1), (2, 6, 1234), (4, 0, -1), (16, 6, -1), (32, 0, -1)]
if os.path.isdir(sys.argv[1]): entries = [(tag, bits and 7, id) for tag, bits, id in entries]
os.setxattr(sys.argv[1], "system.posix_acl_access", b"\2\0\0\0" + b"".join(struct.pack("<HHi", *it) for it in entries))' "$1"; }
listed() { python3 -c 'import os, sys; print(os.getxattr(sys.argv[1], "system.posix_acl_access"), os.stat(sys.argv[1]).st_mode)' "$1"; }
inherit() { acl "$1"; python3 -c 'import os, sys; os.setxattr(sys.argv[1], "system.posix_acl_default", os.getxattr(sys.argv[1], "system.posix_acl_access"))' "$1"; }
unlist() { python3 -c 'import os, sys; os.removexattr(sys.argv[1], "system.posix_acl_access")' "$1"; }
lists() { tree .; find . ! -type l | LC_ALL=C sort | xargs python3 -c 'import os, sys
for path in sys.argv[1:]: print(path, sorted((it, os.getxattr(path, it).hex()) for it in os.listxattr(path)))'; }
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
        nexus run --name edited -- sh -c 'echo more >> lib/notes'; unlist lib/notes
        nexus run keep edited; refused "No data available" listed lib/notes"#
    ));
}

#[test]
fn a_directory_keeps_its_access_control_lists() {
    Desk::with(PROJECT).sh(&format!(
        r#"{ACL} both() {{ listed "$1"; python3 -c 'import os, sys; print(os.getxattr(sys.argv[1], "system.posix_acl_default"))' "$1"; }}
        chmod 770 src; sleep 0.1; nexus run --in-place -- true; inherit src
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
        r#"{ACL} inherit .
        plain() {{ for path; do refused "No data available" listed $path; done; }}
        nexus run --in-place --name placed -- rm -r src; nexus run drop placed; plain src src/notes
        nexus run --name moved -- sh -c 'mv src lib; touch new'; nexus run exec moved -- sh -c 'echo more >> lib/code'
        nexus run keep moved; plain lib lib/notes lib/code; listed new
        nexus run undo moved; plain src src/notes
        nexus run --in-place --name added -- sh -c 'echo theirs > mine'; echo more >> mine; unlist mine
        nexus run drop added --force; nexus run undo added; plain mine"#
    ));
}

/// `team` has a default list, `shared` and `other` have lists, and `plain` has their mode without one.
const MIXED: &str = "mkdir team; for file in shared other plain team/old; do seq 9 > $file; done
    inherit team; acl shared; acl other; chmod 660 plain; chmod 640 team/old; seq 9 > team/listed";

#[test]
fn the_lists_are_those_of_the_same_steps_on_a_disk() {
    let steps = [
        "umask 077; mkdir -p team/a/b own; touch team/a/b/new own/new; mv team/a/b/new out; touch in; mv in team",
        "mv team group; touch group/new; mkdir team; touch team/new",
        "sed -i s/1/one/ shared plain team/old team/listed; chmod +x shared",
        "chown 4242 shared; sed -i s/1/one/ shared; chown 0 shared",
        "mv shared renamed; sed -i s/1/one/ renamed; mv other plain",
        "mv plain shared; mv other tmp; mv team/old other; mv tmp team/old",
        "rm shared team/old; echo new > shared; echo new > team/old; rm -r team; mkdir team",
    ];
    for steps in steps {
        Desk::with("").sh(&format!(
            r#"{ACL} {MIXED}; before=$(lists); steps='{steps}'
            nexus run --in-place --name placed -- sh -ec "$steps"; after=$(lists)
            nexus run drop placed; same "$(lists)" "$before"
            nexus run undo placed; same "$(lists)" "$after"; nexus run drop placed
            nexus run --name staged -- sh -ec "$steps"; nexus run keep staged; same "$(lists)" "$after"
            nexus run undo staged; same "$(lists)" "$before""#
        ));
    }
}

/// This is how vim saves a file.
#[test]
fn a_new_file_with_the_path_and_mode_of_another_gets_its_list() {
    Desk::with(PROJECT).sh(&format!(
        r#"{ACL} acl src/notes; before=$(listed src/notes)
        nexus run --name r -- sh -ec 'mv src/notes new; mv new new~; echo saved > new; chmod 660 new; rm new~'
        nexus run keep r; same "$(listed new)" "$before""#
    ));
}

#[test]
fn a_copy_gets_the_lists_that_it_gets_on_a_disk() {
    Desk::with(PROJECT).sh(&format!(
        r#"{ACL} acl src; acl src/notes; chmod 660 src/code; echo old > over; chmod 660 over
        mkdir team; inherit team; echo open > team/over; echo secret > team/denied
        python3 -c 'import os, struct
entries = [(1, 6, -1), (2, 0, 1234), (4, 4, -1), (16, 4, -1), (32, 4, -1)]
os.setxattr("team/denied", "system.posix_acl_access", b"\2\0\0\0" + b"".join(struct.pack("<HHi", *it) for it in entries))'
        work='cp -a src copy; cp -a src/notes over; cp -p src/code plain; touch own; chmod 640 own
            cp -a team/denied team/copy; cp -p team/denied team/over
            away=$(mktemp -d); cp -a src/notes $away; chmod o+r $away/notes; mv $away/notes back; rmdir $away
            echo chosen > chosen; chmod 660 chosen; echo mine > touched; chmod 660 touched; touch -r src/notes touched
            sed -i s/mine/edited/ src/notes; cp -p src/notes new; mv new src/code'
        cp -a . $DESK/disk; (cd $DESK/disk; sh -ec "$work")
        nexus run --name r -- sh -ec "$work"; nexus run keep r
        same "$(lists)" "$(cd $DESK/disk; lists)""#
    ));
}

/// The entry with the tag 4 has the permission bits of the owning group, and that with the tag 16 is the mask.
#[test]
fn a_copy_whose_source_is_uncertain_does_not_give_its_group_the_access_of_a_mask() {
    Desk::with("echo a > a; echo b > b; touch -r a b; chmod 660 b; echo c > c; mkdir team").sh(&format!(
        r#"{ACL} acl a; inherit team; echo old > over; mkdir own; echo older > unread
        entries() {{ python3 -c 'import os, struct, sys
print(*[it[:2] for it in struct.iter_unpack("<HHi", os.getxattr(sys.argv[1], "system.posix_acl_access")[4:])])' "$1"; }}
        nexus run --name r -- sh -ec 'ls -l a b; cp -p b alike; cp --preserve=mode a over; cp -p c team; cp -p c plain
            umask 002; cp --preserve=mode a fresh; cp -a team/. own; python3 -c "import shutil; shutil.copymode(\"a\", \"unread\")"
            cp -a a /tmp; echo edited >> /tmp/a; chmod u+x /tmp/a; mv /tmp/a back'
        nexus run keep r; refused "No data available" listed plain
        for path in alike over fresh unread; do same "$(entries $path)" "(1, 6) (4, 0) (16, 6) (32, 0)"; done
        same "$(entries back), $(entries own)" "(1, 7) (4, 0) (16, 6) (32, 0), (1, 7) (4, 0) (16, 7) (32, 0)""#
    ));
}

/// tar gives both files the same time, in whole seconds.
#[test]
fn a_file_from_an_archive_does_not_get_the_list_of_its_neighbour() {
    Desk::with("echo a > a; echo b > b; touch -r a b; chmod 660 b").sh(&format!(
        r#"{ACL} acl a; tar cf old.tar a b; echo more | tee -a a b; before=$(listed a)
        nexus run --name r -- tar xf old.tar; nexus run keep r
        same "$(listed a)" "$before"; refused "No data available" listed b
        chmod 640 b; nexus run --name restored -- sh -ec 'for file in a b; do
            tar cf /tmp/$$.tar $file; echo more >> $file; tar xf /tmp/$$.tar; done'
        nexus run keep restored; same "$(listed a)" "$before"; refused "No data available" listed b"#
    ));
}

#[test]
fn a_run_in_place_reports_a_new_list_of_the_project_folder() {
    Desk::with(PROJECT).sh(&format!(
        r#"cat > $DESK/script <<'END'
{ACL} acl .
END
        nexus run --in-place -- sh $DESK/script 2>&1 | grep 'has other permissions or owners now'"#
    ));
}

#[test]
fn a_drop_in_place_reverts_a_change_of_a_list_alone() {
    Desk::with("").sh(&format!(
        r#"{ACL} {MIXED}; before=$(lists)
        said=$(nexus run --in-place --name r -- python3 -c 'import os
name = "system.posix_acl_access"; os.setxattr("plain", name, os.getxattr("shared", name)); os.removexattr("shared", name)' 2>&1)
        has "$said" "access control list changed"; nexus run drop r; same "$(lists)" "$before""#
    ));
}

#[test]
fn a_list_that_was_changed_meanwhile_is_not_reverted() {
    for (flag, verb, moved) in [("", "keep", "shared"), ("--in-place", "drop", "new")] {
        Desk::with("").sh(&format!(
            r#"{ACL} {MIXED}
            nexus run {flag} --name moved -- mv shared new; unlist {moved}
            refused "{moved}: it was changed outside" nexus run {verb} moved
            nexus run {flag} --name opened -- chmod 750 team; unlist team
            refused "team: its access control list or its mode" nexus run {verb} opened
            nexus run {flag} --name edited -- sed -i s/1/one/ other; unlist other
            nexus run {verb} edited; refused "No data available" listed other"#
        ));
    }
}
