//! Checks that `nexus run keep` never loses changes that were made outside the run in the meantime.

use super::Desk;

const PROJECT: &str = "seq 20 > text; mkdir dir; echo a > dir/a; printf 'x\\0' > binary";

#[test]
fn two_runs_that_change_one_file_are_merged_or_told() {
    Desk::with(PROJECT).sh(
        r#"nexus run exec first -- sed -i s/^2$/two/ text
        nexus run exec second -- sh -c 'sed s/^18$/eighteen/ text > /tmp/new; rm text; cp /tmp/new text'
        nexus run exec third -- sh -c 'sed -i s/^2$/zwei/ text; echo new > new'
        nexus run keep first
        has "$(nexus run keep second)" "merged    text"
        same "$(grep '[a-z]' text | xargs)" "two eighteen"
        before=$(tree .)
        refused "text: the same or neighbouring lines" nexus run keep third
        same "$(tree .)" "$before"
        nexus run keep third --skip-conflicts
        same "$(cat new) $(sed -n 2p text)" "new two"
        nexus run keep third --force
        same "$(grep '[a-z]' text | xargs)" zwei
        nexus run undo third
        nexus run undo first
        same "$(grep '[a-z]' text | xargs)" eighteen"#,
    );
}

#[test]
fn what_cannot_be_merged_is_left_and_named() {
    Desk::with(PROJECT).sh(
        r#"nexus run exec r -- sh -c 'echo run >> binary; rm text; echo run > new; echo run >> dir/a'
        echo mine >> binary; echo mine >> text; echo mine > new; rm dir/a
        before=$(tree .)
        status=0; said=$(nexus run keep r) || status=$?
        same $status 4
        has "$said" "binary: it was also changed outside the run"; has "$said" "text: it was changed outside the run, and would be removed"
        has "$said" "new: something else"; has "$said" "dir/a: it was removed outside the run"
        same "$(tree .)" "$before"
        nexus run keep r --force; same "$(cat new dir/a | xargs)" "run a run"
        nexus run undo r; same "$(tree .)" "$before""#,
    );
}

/// The run reads a file, the user changes the real file, and the run then overwrites it with
/// content based on the stale read.
#[test]
fn a_write_from_a_stale_read_is_a_conflict() {
    Desk::with(PROJECT).sh(r#"enter --name r
        inside 'cp text /tmp/read; cat dir/a' >/dev/null
        echo mine >> text; echo mine >> dir/a
        inside 'cp /tmp/read text; echo run >> text'
        inside 'until grep -q mine dir/a; do :; done; echo run >> dir/a'
        leave
        refused "text: it was changed outside the run, and the run replaced it" nexus run keep r
        lacks "$said" --markers; nexus run keep r dir
        same "$(xargs < dir/a) $(tail -1 text)" "a mine run mine""#);
}

#[test]
fn a_command_sees_what_others_do_to_the_real_files() {
    Desk::with(PROJECT).sh(r#"enter
        same "$(inside 'ls dir; cat dir/a; ls later 2>/dev/null; cat text >/dev/null' | xargs)" "a a"
        echo later > later; mv dir gone; mkdir dir; echo b > dir/b; echo other > swap; mv swap text
        inside 'until grep -q other text; do :; done'
        same "$(inside 'ls dir; cat later gone/a' | xargs)" "b later a"
        leave"#);
}

#[test]
fn some_of_a_run_is_kept_and_the_rest_stays_in_it() {
    Desk::with(PROJECT).sh(
        r#"nexus run exec r -- sh -c 'mkdir -p new/deep; echo 1 > new/deep/one; echo 2 > new/two; rm -r dir; echo x > ~/.profile'
        refused "no changes at this path" nexus run keep r text
        nexus run keep r new/deep/one
        same "$(find new dir -type f | sort | xargs)" "dir/a new/deep/one"
        echo mine > dir/mine
        has "$(nexus run keep r .)" "stays     dir/"
        same "$(find new dir -type f | sort | xargs)" "dir/mine new/deep/one new/two"
        test ! -e ~/.profile
        nexus run keep r '~/.profile'
        same "$(cat ~/.profile)" x
        has "$(nexus run list)" kept"#,
    );
}

#[test]
fn a_diff_is_a_patch() {
    Desk::with(PROJECT).sh(
        r#"nexus run exec r -- sh -c 'sed -i s/^7$/seven/ text; rm dir/a; printf "no end" > "a space"; chmod +x text; : > empty; ln -s text link'
        cp -r . ../copy; nexus run diff r | (cd ../copy; git apply -)
        nexus run keep r; rmdir dir; same "$(tree ../copy)" "$(tree .)""#,
    );
}

#[test]
fn names_and_kinds_of_every_sort_are_kept_as_they_are() {
    let work = r#"echo a > "$(printf 'caf\351')"; echo b >> "$(printf 'old\377%%')"; echo c > "$(printf 'two\nlines\033[2J')"
        echo long > "$(printf %0255d 0)"; mkfifo pipe; ln -s "$(printf '\376')" link; ln text again; mkdir closed; echo d > closed/file; chmod 555 closed
        touch -d 2001-02-03 text; rm binary; mkdir binary; rm -r dir; echo file > dir"#;
    let project = format!(r#"{PROJECT}; echo old > "$(printf 'old\377%%')""#);
    let (desk, twin) = (Desk::with(&project), Desk::with(&project));
    let told = desk.exec("r", work);
    assert!(
        told.contains(&r"A caf\xe9".to_owned())
            && told.contains(&r"A two\nlines\u{1b}[2J".to_owned()),
        "{told:?}"
    );
    twin.sh(work);
    desk.sh("nexus run keep r");
    assert_eq!(desk.sh("tree ."), twin.sh("tree ."));
    desk.sh(r#"same "$(date -r again +%F)" 2001-02-03; chmod 755 closed"#);
}

#[test]
fn a_run_of_format_1_is_kept_and_undone() {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/samples/run-format-1");
    Desk::with("seq 21 > README.md; echo later > later").sh(&format!(
        r#"run=$DESK/data/nexus/runs/sample; mkdir -p $run; cp -r '{sample}/contents' $run
        sed "s|/DESK|$DESK|g" '{sample}/journal' > $run/journal
        same "$(nexus run points sample | wc -l)" 4
        has "$(nexus run keep sample)" "merged    README.md"
        same "$(sed -n '2p;21p' README.md | xargs) $(cat new/* later | xargs)" "two 21 a a a later"
        nexus run undo sample; nexus run undo sample
        same "$(ls) $(cat README.md)" "README.md $(seq 21)""#
    ));
}

#[test]
fn holes_and_extended_attributes_outlast_a_move_and_its_undo() {
    Desk::with(r#"truncate -s 300M sparse; python3 -c 'import os; os.setxattr("sparse", "user.a", b"1")'"#).sh(
        r#"nexus run exec r -- sh -c 'echo end >> sparse; mv sparse moved; mkdir d'
        nexus run keep r; same "$(tail -c 4 moved)" end; test "$(du -sm . $DESK/data | cut -f1 | sort -n | tail -1)" -lt 5
        python3 -c 'import os; os.getxattr("moved", "user.a")'
        nexus run undo r; python3 -c 'import os; os.getxattr("sparse", "user.a")'"#,
    );
}

#[test]
fn a_run_of_format_2_keeps_its_commit_and_its_rules() {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/samples/run-format-2");
    Desk::with("").sh(&format!(
        r#"export GIT_AUTHOR_DATE='1700000000 +0000' GIT_COMMITTER_DATE='1700000000 +0000'
        git init -qb main --template=; seq 9 > a; git add a; git -c user.name=a -c user.email=a@b commit -qm one
        run=$DESK/data/nexus/runs/sample; mkdir -p $run; cp -r '{sample}/contents' $run
        sed "s|/DESK|$DESK|g" '{sample}/journal' > $run/journal
        has "$(nexus run show sample)" "refused b.test"; has "$(nexus run log sample)" "allow host a.test:443"
        nexus run keep sample; git fsck --strict
        same "$(git log --format=%s | xargs) $(tail -n1 a) $(git status -s)" "two one ten ?? b""#
    ));
}

#[test]
fn a_run_of_format_3_can_be_kept() {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/samples/run-format-3");
    Desk::with("").sh(&format!(
        r#"run=$DESK/data/nexus/runs/sample; mkdir -p $run; cp -r '{sample}/contents' $run
        sed "s|/DESK|$DESK|g" '{sample}/journal' > $run/journal
        said=$(nexus run show sample); has "$said" "were read by cat"; has "$said" "of codex are saved"
        has "$(nexus run keep sample)" "not written by its agent"
        same "$(python3 -c 'import sqlite3; print(*sqlite3.connect("db").execute("select x from t"))')" "(42,)""#
    ));
}

#[test]
fn a_run_of_format_4_can_be_undone_and_dropped() {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/samples/run-format-4");
    Desk::with("echo new > a").sh(&format!(
        r#"run=$DESK/data/nexus/runs/sample; mkdir -p $run; cp -r '{sample}/contents' $run
        sed "s|/DESK|$DESK|g" '{sample}/journal' > $run/journal
        nexus run undo sample; same "$(cat a b | xargs)" "new made"
        nexus run drop sample; same "$(ls) $(cat a)" "a old""#
    ));
}

#[test]
fn a_key_that_the_run_and_the_user_both_add_is_a_conflict() {
    Desk::with(PROJECT).sh(r#"printf 'a: 1\nb: 2\n' > c.yaml
        nexus run exec r -- sed -i '1i limit: 5' c.yaml
        echo 'limit: 60' >> c.yaml
        refused "c.yaml: the same or neighbouring lines, or related keys" nexus run keep r
        same "$(grep limit c.yaml)" "limit: 60""#);
}

#[test]
fn a_build_made_meanwhile_is_older_than_a_kept_source_and_than_its_undo() {
    // The clock of files lags, so `built` is dated by the system's.
    Desk::with(&format!("{PROJECT}; echo /binary > .gitignore")).sh(
        r#"build() { touch -d "$(date +@%s.%N)" built; }
        nexus run exec r -- sh -c 'echo b >> dir/a; touch -d yesterday dir/a; echo 21 >> text; echo y >> binary'
        build; nexus run keep r; same "$(find . -type f -newer built)" ./text
        build; nexus run undo r; same "$(find . -type f -newer built | sort | xargs)" "./dir/a ./text""#,
    );
}

#[test]
fn a_keep_of_only_directories_says_so() {
    for flag in ["", "--in-place"] {
        Desk::with("").sh(&format!(
            r#"nexus run {flag} --name r -- mkdir -p new/empty; has "$(nexus run keep r)" "kept 1 file""#
        ));
    }
}
