//! Tests the limits of a run's resources, as root with cgroups and as another user without them.

use super::Desk;
use super::network::AS_ANOTHER_USER;

#[test]
fn time_and_staged_bytes_are_limited() {
    Desk::with("head -c 3M /dev/zero > large").sh(
        r#"status=0; said=$(nexus run --name t --max-time 300ms -- sh -c 'echo x > a; trap "" TERM; sleep 1000' 2>&1) || status=$?
        same $status 124; has "$said" "limit of time"; has "$said" "A a"
        refused "limit of staged bytes" nexus run --name r --max-staged 2MiB -- sh -c 'head -c 3M /dev/zero > new'
        refused "quota exceeded" nexus run exec r -- sh -c 'head -c 100K /dev/zero > more'
        refused "quota exceeded" nexus run --max-staged 2MiB -- mv large moved
        nexus run --max-staged 2MiB -- sh -ec 'for n in 1 2 3 4; do head -c 1M /dev/zero > file; done'"#,
    );
}

#[test]
#[expect(clippy::print_stdout, reason = "xtask reports the skip")]
fn memory_and_processes_are_limited() {
    let script = r#"grow='import sys; b = b"x" * (int(sys.argv[1]) << 20); print("grown")'
        has "$(nexus run --max-memory 200MiB -- python3 -c "$grow" 20)" grown
        refused "limit of memory" nexus run --max-memory 200MiB -- python3 -c "$grow" 400
        many='for n in $(seq $0); do sleep 1000 & done'
        nexus run --max-processes 20 -- sh -ec "$many" 15
        refused "fork" nexus run --max-processes 20 -- sh -ec "$many" 30"#;
    let desk = Desk::with("");
    // Root cannot be held to a number of processes without a cgroup, and the run then does not start.
    let refusal = desk.sh("nexus run -q --max-processes 20 -- true 2>&1 || true");
    if refusal.is_empty() {
        desk.sh(script);
    } else {
        assert!(refusal.contains("cgroup"), "{refusal}");
        println!("skipped: the limits of root need a cgroup that it can write");
    }
    desk.sh(&format!(
        "{AS_ANOTHER_USER}\ncat > $DESK/script <<'END'\n{script}\nEND\nas_another_user $DESK/script"
    ));
}
