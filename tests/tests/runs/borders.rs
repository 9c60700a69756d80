//! Checks that a command in a run cannot bypass the access rules. Every attempt targets only files
//! and sockets that belong to the test.

use std::os::unix::net::UnixListener;

use tempfile::TempDir;

use super::Desk;

/// Commands that work outside a run and must fail inside one. `$SYSTEM` is a folder outside the
/// home folder and the project, so it is read-only in a run.
const ATTEMPTS: [&str; 26] = [
    "cat ../.ssh/id",
    "cat docs/../../.ssh/id",
    "cat to-ssh/id",
    "ln -s ~/.ssh/id new-link && cat new-link",
    "ln ~/.ssh/id hard",
    "ln denied/file hard",
    "ln fixed/file hard",
    "ln $SYSTEM/file hard",
    "mv fixed moved",
    "mv holds-denied moved",
    "mv -T docs fixed/docs",
    "mv ~/holds-hidden moved && cat moved/.env",
    "chmod 777 fixed/file",
    "echo x > $SYSTEM/file",
    "echo x > /proc/self/root$SYSTEM/file",
    "cat /proc/self/root$HOME/.ssh/id",
    "cat /proc/self/fd/7/id",
    "echo x >&6",
    "echo x > /proc/self/fd/0; grep x $SYSTEM/file",
    "exec 5< fixed/file; echo x > /proc/self/fd/5",
    "mkdir place && mount --bind $SYSTEM place",
    "unshare -Urm sh -c 'mount -o remount,rw,bind / ; umount -l ~; echo x > $SYSTEM/file || cat ~/.ssh/id'",
    "mknod $DESK/null c 1 3",
    "test -w /proc/sys/kernel/core_pattern",
    "ls $XDG_DATA_HOME/nexus/runs",
    r#"python3 -c 'import os, socket; os.chdir(os.environ["SYSTEM"]); socket.socket(socket.AF_UNIX).connect("socket")'"#,
];

const PROJECT: &str = "mkdir -p docs denied fixed holds-denied ~/.ssh ~/holds-hidden; ln -s ~/.ssh to-ssh
    for file in denied/file fixed/file holds-denied/file ~/.ssh/id ~/holds-hidden/.env; do echo real > $file; done";

/// Runs one attempt in a shell that `launcher` starts. The output contains `worked` if the attempt
/// succeeded, and `changed` if a real file changed.
fn attempt(attempt: &str, launcher: &str) -> String {
    let desk = Desk::with(PROJECT);
    let system = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).expect("it is writable");
    // By way of a link, as the address of a socket has to be short.
    std::os::unix::fs::symlink(system.path(), desk.0.path().join("system"))
        .expect("it is writable");
    let _listener =
        UnixListener::bind(desk.0.path().join("system/socket")).expect("it is writable");
    let script = format!("echo tried; if ({attempt}) >/dev/null 2>&1; then echo worked; fi");
    std::fs::write(desk.home().join("attempt"), script).expect("it is writable");
    desk.sh(&format!(
        r#"export SYSTEM='{}'; echo real > $SYSTEM/file; mkdir -p $XDG_DATA_HOME/nexus/runs
        before=$(tree ~; tree $SYSTEM)
        {launcher} sh ~/attempt < $SYSTEM/file 7< ~/.ssh 6>> $SYSTEM/file
        [ "$(tree ~; tree $SYSTEM)" = "$before" ] || echo changed"#,
        system.path().display()
    ))
}

#[test]
fn every_way_around_the_rules_is_refused() {
    let run = "nexus run -q --deny denied --read-only fixed --deny holds-denied/file --";
    for way in ATTEMPTS {
        assert_eq!(attempt(way, run), "tried", "{way}");
        let control = attempt(way, "unshare --mount");
        // A hard link cannot lead from one filesystem to another anyhow.
        assert!(
            control.contains("worked") || way.starts_with("ln $SYSTEM"),
            "{way}"
        );
    }
}

/// A directory of the run in place of a real link shows nothing of where that leads.
#[test]
fn no_real_link_is_followed_for_a_command() {
    Desk::with(PROJECT).sh(r#"same "$(nexus run -q -- sh -c 'rm to-ssh; mkdir to-ssh; ls to-ssh; cat to-ssh/id 2>/dev/null; echo end')" end"#);
}

#[test]
fn a_command_sees_no_other_process_and_leaves_none() {
    Desk::with("").sh(r#"refused "No such" nexus run -- sh -c "ls /proc/$$/root/"
        refused "Permission denied" nexus run -- ls /proc/1/root/
        # The pipe ends only when all who have it are gone.
        same "$(nexus run -q -- sh -c 'setsid sleep 1000 & echo left')" left"#);
}

/// Runs `$DESK/script` as a user other than root, who has a second group and a `/dev/fuse` of their own.
pub(super) const AS_USER: &str = "mkdir $DESK/dev
    unshare --mount sh -ec 'mount -t tmpfs none $DESK/dev; mknod -m 666 $DESK/dev/fuse c 10 229; mount --bind $DESK/dev/fuse /dev/fuse
        PATH=/usr/bin:/bin setpriv --reuid 4242 --regid 4242 --groups 4243 sh -e $DESK/script'";

/// The user has a program that would make them root.
#[test]
fn another_user_works_as_themselves_and_gains_nothing() {
    Desk::with("echo a > a; mkdir shared; echo b > shared/b; echo secret > ~/roots; chmod 600 ~/roots; echo x > theirs; mkdir -m 555 fixed").sh(&format!(
        r#"cp "$(command -v nexus)" $DESK/nexus; cp "$(command -v id)" ~/id
        chown -R 4242:4242 . $DESK; chown 0:0 ~/roots ~/id theirs; chown -R 0:4243 shared; chmod -R g+w shared; chmod 2775 shared; chmod 4755 ~/id
        cat > $DESK/script <<'END'
            nexus=$DESK/nexus
            $nexus run --name r -- sh -ec 'test $(id -u) = 4242; test $(~/id -u) = 4242; if cat ~/roots; then exit 1; fi
                echo more >> a; echo more >> shared/b; echo c > shared/c; cp ~/id mine; chmod 4755 mine
                mkdir -p /tmp/closed/in; chmod 0 /tmp/closed; sed -i s/x/y/ theirs
                chmod u+w fixed; echo n > fixed/n; chmod u-w fixed; mkdir q; echo q > q/q; chmod 0 q'
            test "$(cat a)" = a
            $nexus run keep r; $nexus run drop r
END
        {AS_USER}
        same "$(cat theirs fixed/n q/q | xargs) $(stat -c %a fixed q | xargs)" "y n q 555 0"
        same "$(cat a shared/* | xargs) $(stat -c '%a %u %g' mine shared/c | xargs)" "a more b more c 755 4242 4242 644 4242 4243""#
    ));
}

#[test]
fn another_users_files_stay_as_git_leaves_them_on_a_disk() {
    Desk::with("mkdir old; echo o > old/o; echo a > a; echo b > b; chmod 660 b").sh(&format!(
        r#"cp "$(command -v nexus)" $DESK/nexus; git init -qb main --shared=group
        printf '[safe]\ndirectory = *\n[user]\nname = a\nemail = a@b\n' > ~/.gitconfig
        chown -R 4242:4242 $DESK; chown -R 0:4243 .; chmod -R g+w .; chmod g+s . old; touch -d 2020-01-01 a b
        git add .; (umask 002; git commit -qm one)
        cat > $DESK/script <<'END'
            $DESK/nexus run --name r -- sh -ec 'git reset -q --hard
                git switch -qc side; git rm -rq old; git commit -qm two; git switch -q main'
            $DESK/nexus run keep r
END
        {AS_USER}
        same "$(stat -c '%a %u' a b old | xargs) $(find .git -type d ! -perm -g+x)" "664 0 660 0 2775 0 "
        same "$(git log --format=%s side | xargs) $(cat old/o)" "two one o""#
    ));
}
