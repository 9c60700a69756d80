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

#[test]
fn files_are_kept_and_dropped_while_they_are_open() {
    Desk::with("seq 9 > a; echo b > b").sh(
        r#"enter --name r; inside 'sed -i s/9/run/ a; rm b; mkdir d; cd d; exec 3>> log; echo one >&3'
        sed -i s/1/mine/ a; nexus run drop r --path b; echo y | nexus run keep r -p a; nexus run keep r
        same "$(inside 'echo two >&3; /bin/pwd; cat log ../b; grep [a-z] ../a' | xargs)" "$PWD/d one two b mine run"
        same "$(cat d/log)" one; nexus run undo r; test ! -e d
        inside 'echo three >&3'; leave; nexus run keep r; same "$(xargs < d/log)" "one two three""#,
    );
}

#[test]
fn a_command_cannot_ask_for_a_keep() {
    Desk::with("").sh(r#"has "$(nexus run -- python3 -c 'import fcntl, os
root = os.open("/", os.O_RDONLY)
for step, data in enumerate([b"", b"""{"Undo": {"skip_conflicts": true}}\n""", b""]):
    packet = bytearray(data.ljust(8000, b"\0"))
    length = fcntl.ioctl(root, 0xdf406ee0 + step, packet)
print(packet[:length])')" "cannot keep or drop its own changes""#);
}

#[test]
fn access_times_can_be_set() {
    Desk::with("mkdir d; echo old > old").sh(
        r#"nexus run exec r -- sh -c 'echo new > new; touch -a -d @1000000000 old new d'
        same "$(nexus run exec r -- stat -c %X old new d | uniq)" 1000000000"#,
    );
}

#[test]
fn a_command_does_not_overwrite_what_a_keep_merged_without_reading_it() {
    Desk::with("seq 9 | tee a > b").sh(
        r#"enter --name r; inside 'sed -i s/9/run/ a b'; sed -i s/1/mine/ a; nexus run keep r
        inside 'echo blind | tee a b'; leave; nexus run keep r b; refused "without reading" nexus run keep r a"#,
    );
}

#[test]
fn a_step_can_be_reverted_after_another_file_was_kept() {
    Desk::with("touch b").sh(
        r#"enter --name r; inside 'touch a; rm b'; nexus run keep r a
        has "$(inside 'nexus run back r 0')" "were kept: a"; same "$(inside 'echo *')" "a b"; leave"#,
    );
}
