//! Kills the processes of a run at various moments. The real files must stay intact, and it must
//! remain possible to keep or drop the run.

use super::Desk;

#[test]
fn a_run_outlives_its_command_and_its_server() {
    Desk::with("echo a > a").sh(
        r#"status=0; nexus run --name r -- sh -c 'echo one >> a; kill -9 $$' || status=$?; same $status 137
        enter --name s; inside 'echo two > b'
        echo 'sleep 1000' >&8; kill -TERM $entered; leave || same $? 143
        rm -f ../../in ../../out
        enter --name t; inside 'echo three > c; sleep 1000 & true'
        kill -9 $entered
        # The pipe ends when nothing of the run is left.
        cat <&9; wait $entered || true
        has "$(nexus run list | grep '^t ')" interrupted
        if grep nexus-run /proc/self/mounts; then exit 1; fi
        same "$(ls) $(cat a)" "a a"
        for run in r s t; do nexus run keep $run; done
        same "$(cat a b c | xargs)" "a one two three""#,
    );
}

/// Simulates a power failure: the journal is truncated at any position, possibly followed by zeros,
/// and the machine has rebooted.
#[test]
fn a_journal_that_was_cut_anywhere_is_a_run() {
    Desk::with("echo a > a").sh(
        r#"nexus run exec r -- sh -c 'echo one >> a; mkdir d; echo b > d/b; mv d e'
        journal=$DESK/data/nexus/runs/r/journal
        sed 's/"boot":"[^"]*"/"boot":"earlier"/' $journal > $DESK/whole
        for length in $(seq $(head -2 $DESK/whole | wc -c) 131 $(head -n -1 $DESK/whole | wc -c)); do
            { head -c $length $DESK/whole; head -c 100 /dev/zero; } > $journal
            has "$(nexus run show r 2>&1)" "the machine went down"
            nexus run exec -q r -- sh -ec 'echo new > new; grep -q a a' 2>/dev/null
            nexus run keep r 2>&1; same "$(cat new)" new
            nexus run undo r; same "$(ls) $(cat a)" "a a"
        done
        sed -i '2s/{/?/' $journal
        has "$(nexus run list)" unreadable; refused "line: 2" nexus run keep r; nexus run drop r"#,
    );
}

/// `strace` kills `nexus run keep` at the n-th use of each system call that changes the real files.
#[test]
fn a_keep_that_is_killed_leaves_old_or_new_and_goes_on() {
    let project =
        "mkdir gone swap; for file in one two gone/a gone/b swap/a; do echo old > $file; done";
    let work = "echo new > one; echo new > two; rm -r gone swap; echo new > swap; mkdir -p made/deep; echo new > made/deep/a";
    let twin = Desk::with(project);
    let (old, new) = (twin.sh("tree ."), twin.sh(&format!("{work}; tree .")));
    let calls = [
        ("fchmod", 2),
        ("renameat", 1),
        ("renameat", 3),
        ("mkdirat", 2),
        ("unlinkat", 2),
        ("unlinkat", 4),
    ];
    for ((call, nth), way_on) in calls
        .into_iter()
        .flat_map(|call| [(call, "keep"), (call, "undo")])
    {
        let desk = Desk::with(project);
        desk.exec("r", work);
        let tree = desk.sh(&format!(
            r#"if strace -o /dev/null -e inject=/^{call}2?$:signal=KILL:when={nth} nexus run keep r; then exit 1; fi 2>/dev/null
            test -f one -a -f two
            same "$(find . -type f ! -name '.nexus-keep-*' -exec cat {{}} + | grep -vxe old -e new)" ""
            has "$(nexus run list)" "half kept"; refused "half kept" nexus run drop r
            nexus run {way_on} r >/dev/null; tree ."#
        ));
        assert_eq!(
            &tree,
            if way_on == "keep" { &new } else { &old },
            "{call} {nth} {way_on}"
        );
        if way_on == "keep" {
            assert_eq!(
                desk.sh("nexus run undo r >/dev/null; tree ."),
                old,
                "{call} {nth}"
            );
        }
    }
}

#[test]
fn a_drop_in_place_that_is_killed_goes_on() {
    super::in_place::as_user(
        r#"mkdir gone swap; for file in one two gone/a swap/a; do echo old > $file; done; save
        place r 'echo new > one; echo new > two; rm -r gone swap; echo new > swap; mkdir made; echo new > made/a'
        new=$(tree .)
        for moment in fchmod:2 renameat:2 mkdirat:2 unlinkat:2; do
            if strace -o /dev/null -e "inject=/^${moment%:*}2?\$:signal=KILL:when=${moment#*:}" nexus run drop r; then exit 1; fi
            has "$(nexus run list)" interrupted; nexus run drop r; restored
            nexus run undo r; same "$(tree .)" "$new"
        done"#,
    );
}
