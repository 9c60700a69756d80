//! Tests entering a run while a command is running in it.

use super::Desk;
use super::rules::AT_A_TERMINAL;

#[test]
fn further_commands_share_the_files_processes_and_rules_of_a_live_run() {
    Desk::with("mkdir d; echo secret > denied").sh(&format!(
        r#"{AT_A_TERMINAL}
        enter --name r --deny denied; inside 'echo one > a; sleep 1000 & echo $! > /tmp/pid'
        said=$(cd d; OWN=mine NEXUS_API_KEY=sk-1 nexus run exec r -- sh -c 'kill $(cat /tmp/pid) && echo $OWN${{NEXUS_API_KEY:-}} $(cat ../a) > b' 2>&1)
        has "$said" "A d/b"; same "$(inside 'cat d/b')" "mine one"
        has "$(nexus run list)" "(sh changed d/b "; has "$(nexus run log r)" "join     sh -c kill"
        status=0; echo 42 | nexus run exec r -- sh -c 'exit $(cat)' || status=$?; same $status 42
        refused "Permission denied" nexus run exec r --deny denied -- cat denied
        refused "no such program" nexus run exec r -- no-such-program
        refused "cannot change" nexus run exec r --allow denied -- true
        has "$(person '' nexus run exec r -- sh -c 'test -t 0 && echo seen > /dev/tty')" "seen"
        status=0; timeout 0.5 nexus run exec r -- sh -c 'trap "echo term > t; exit" TERM; while :; do sleep 0.1; done' || status=$?
        same "$(inside 'cat t')" term
        leave; test ! -e a"#
    ));
}

#[test]
fn commands_that_start_together_all_finish() {
    Desk::with("").sh(
        r#"for n in 1 2 3 4 5 6; do nexus run exec -q r -- sh -c "sleep 0.$n; touch $n" & pids="${pids:-} $!"; done
        for pid in $pids; do wait $pid; done
        nexus run keep r; same "$(ls | xargs)" "1 2 3 4 5 6""#,
    );
}
