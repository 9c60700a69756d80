//! Tests `nexus run` under adverse conditions, such as invalid arguments, missing kernel features,
//! a deleted project folder and a full disk.

use super::Desk;

#[test]
fn what_keeps_a_run_from_starting_is_named() {
    Desk::with("touch plain").sh(
        r#"refused "no such program" nexus run -- no-such-program
        refused "Permission denied" nexus run -- ./plain
        refused "no command was given" nexus run
        refused "at most 64 letters" nexus run --name ../up -- true
        refused "no such run" nexus run keep nobody
        refused "change to the project" sh -c 'cd / && nexus run -- true'
        refused "modprobe fuse" unshare --mount sh -c 'mount -t tmpfs none /dev && exec nexus run -- true'
        has "$said" "nexus run --in-place"
        refused "max_user_namespaces" unshare -Ur sh -c 'echo 0 > /proc/sys/user/max_user_namespaces && exec nexus run -- true'
        has "$said" "nexus run --in-place"
        has "$(nexus run -- true 2>&1)" "changed nothing"
        same "$(nexus run list)" """#,
    );
}

#[test]
fn pipes_and_interrupts_are_as_without_a_run() {
    Desk::with("mkdir d").sh(
        r#"same "$(bash -c 'nexus run -q -- cat <(echo piped)')" piped
        python3 -c 'import subprocess; assert subprocess.run(["nexus", "run", "--", "sh", "-c", "exit 130"]).returncode == -2'
        has "$(nexus run -- sh -c 'rmdir d; ln -s elsewhere d' 2>&1)" "was a directory, is a link""#,
    );
}

#[test]
fn a_folder_that_vanishes_loses_nothing_of_the_run() {
    Desk::with("mkdir dir").sh(r#"nexus run exec r -- sh -c 'echo new > dir/new'
        cd ~; rm -r project
        refused "folder no longer exists" nexus run exec r -- true
        refused "folder no longer exists" nexus run keep r
        mkdir project; nexus run keep r; same "$(cat project/dir/new)" new"#);
}

/// The project and the stored runs are on two separate small filesystems.
#[test]
fn a_full_disk_fails_the_write_or_the_keep_and_nothing_else() {
    let desk = Desk::with("mkdir $DESK/data");
    let script = r#"mount -t tmpfs -o size=1m none $PWD; mount -t tmpfs -o size=4m none $DESK/data; cd $PWD; echo old > a
        nexus run exec r -- sh -c 'echo new > a; head -c 8M /dev/zero > big; truncate -s 2M big' 2>&1 | grep "No space left"
        if nexus run keep r 2> $DESK/said; then exit 1; fi; grep "disk is full" $DESK/said
        test "$(ls -A) $(cat a)" = "a old"
        mount -o remount,size=4m $PWD; nexus run keep r; test "$(cat a) $(wc -c < big)" = "new 2097152""#;
    std::fs::write(desk.home().join("script"), script).unwrap();
    desk.sh("unshare --mount sh -eu ~/script");
}
