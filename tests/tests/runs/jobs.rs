//! Tests a run as a job of an interactive shell, and the processes that it leaves behind.

use super::Desk;

/// Types into an interactive bash. The arguments are keys and the output to wait for, in turns.
const TYPIST: &str = r#"cat > ~/type <<'END'
import os, pty, select, sys
pid, terminal = pty.fork()
if pid == 0:
    os.execvp("bash", ["bash", "--norc", "-i"])
shown = ""
for keys, expected in zip(sys.argv[1::2], sys.argv[2::2]):
    os.write(terminal, b"\x1a" if keys == "^Z" else keys.encode() + b"\n")
    start = len(shown)
    while expected not in shown[start:]:
        assert select.select([terminal], [], [], 60)[0], f"no {expected} in {shown}"
        shown += os.read(terminal, 4096).decode()
END
    # Python would not run a handler for a signal that arrives just before a read blocks.
    echo 'import signal; signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCONT])
open("a", "w").close(); print("ready", flush=True)
for _ in range(2): signal.sigwait([signal.SIGCONT]); print("continued", flush=True)
exit(int(input()))' > ~/job"#;

#[test]
fn a_suspended_run_can_be_reviewed_and_continued() {
    for before in ["", "enter --name r; trap leave EXIT"] {
        Desk::with(TYPIST).sh(&format!(
            r#"{before}
            python3 ~/type 'nexus run exec r -- python3 ~/job' ready ^Z Stopped 'nexus run keep r a' 'kept 1 file' \
                fg continued ^Z Stopped 'fg; echo status $?' continued 7 'status 7'"#
        ));
    }
}

#[test]
fn background_processes_are_named_when_they_are_ended() {
    Desk::with("").sh(
        r#"has "$(nexus run -q -- sh -c 'sleep 100 & until grep -q sleep /proc/$!/comm; do :; done' 2>&1)" "ended with the run: sleep"
        same "$(nexus run -q -- true 2>&1)" """#,
    );
}
