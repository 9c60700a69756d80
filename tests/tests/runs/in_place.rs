//! Tests `nexus run --in-place` as an ordinary user who has no FUSE. The judges are `diff`, git and SQLite.

use super::Desk;

/// `save` copies the project, and `restored` asserts that the project equals that copy.
const FUNCTIONS: &str = r#"
export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@b GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@b
save() { rm -rf ~/copy; cp -a . ~/copy; }
modes() { (cd "$1" && find . -name .git -prune -o -printf '%p %y %m\n' | LC_ALL=C sort); }
restored() { diff -r --no-dereference -x .git ~/copy .; same "$(modes .)" "$(modes ~/copy)"; }
place() { name=$1; shift; nexus run --in-place --name $name -- sh -euc "$*" 2>&1; }
"#;

#[track_caller]
pub(super) fn as_user(script: &str) {
    let desk = Desk::with("");
    let script = [super::FUNCTIONS, FUNCTIONS, script].concat();
    std::fs::write(desk.0.path().join("script"), script).expect("it is writable");
    desk.sh(
        r#"mkdir $DESK/bin; touch $DESK/bin/nexus; chown -R 4242:4242 $DESK
        unshare --mount sh -ec 'mount --bind "$(command -v nexus)" $DESK/bin/nexus
            test ! -e /dev/fuse || mount --bind /dev/null /dev/fuse
            PATH=$DESK/bin:/usr/bin:/bin setpriv --reuid 4242 --regid 4242 --clear-groups sh -eu $DESK/script'"#,
    );
}

#[test]
fn changes_are_reviewed_dropped_brought_back_and_kept() {
    as_user(
        r#"mkdir -p d/e swap; for file in a b c d/e/f swap/g .env; do seq 9 > $file; done; ln -s a link; echo .env > .gitignore; save
        said=$(place r 'echo ten >> a; rm b; chmod 700 c; mv d moved; rm -r swap; echo file > swap; ln -sf c link
            mkdir -p new/empty; echo 0 > .env')
        has "$said" "what you change in this folder"
        has "$said" "hides no secrets"; has "$said" "M a"; has "$said" "D b"; has "$said" "M .env"; test ! -e b
        has "$(nexus run diff r)" +ten; has "$(nexus run list)" "(in place)"
        nexus run drop r; restored; has "$(nexus run list)" dropped
        nexus run undo r; same "$(tail -n1 a) $(cat swap .env | xargs) $(readlink link)" "ten file 0 c"; test -d new/empty -a ! -e b
        nexus run drop r --path b --path c; cmp b ~/copy/b; same "$(stat -c %a c) $(tail -n1 a)" "644 ten"
        nexus run keep r a; nexus run drop r; echo ten >> ~/copy/a; restored
        nexus run drop r; same "$(nexus run list)" ""; restored
        place t 'echo new > closed; chmod 0 closed a'; nexus run drop t; nexus run drop t; restored
        place s 'rm a'; nexus run keep s; nexus run drop s; test ! -e a; same "$(nexus run list)" """#,
    );
}

#[test]
fn a_drop_never_overwrites_later_work_silently() {
    as_user(
        r#"seq 9 > a; echo old > b; place r 'sed -i s/1/one/ a; echo run > b; mkdir d; echo run > d/run'
        sed -i s/9/nine/ a; echo mine > b; echo mine > d/mine
        refused "conflict  b" nexus run drop r; same "$(head -n1 a) $(cat b)" "one mine"
        nexus run drop r --force; same "$(sed -n '1p;$p' a | xargs) $(cat b) $(ls d)" "1 nine old mine"
        nexus run undo r; same "$(sed -n '1p;$p' a | xargs) $(cat b d/run | xargs)" "one nine mine run"
        place s 'echo first >> a'; echo between >> a; nexus run exec s -- sh -c 'echo second >> a'
        refused "between the run's commands" nexus run drop s; grep between a"#,
    );
}

#[test]
fn a_repository_is_as_before_after_a_drop() {
    as_user(
        r#"git init -qb main; echo a > a; echo b > b; git add .; git commit -qm one; git branch side; echo more >> a; git add a; echo c > c
        state() { git fsck --strict --no-dangling; git status -sb; git for-each-ref; git reflog; git stash list; git diff --cached; }
        before=$(state); save
        place r 'git add .; git commit -qm two; git branch -qD side; git switch -qc work; echo x > b; git stash -q; git gc -q --prune=now'
        has "$(nexus run diff r)" " two"; git status; nexus run drop r; same "$(state 2>&1)" "$before"; restored
        nexus run undo r; git fsck --strict; same "$(git log -1 --format=%s) $(git branch --show-current)" "two work"
        nexus run drop r; place s 'rm -rf .git'; nexus run drop s; same "$(state 2>&1)" "$before"
        place t 'for object in .git/objects/??/*; do chmod u+w $object; echo damaged > $object; done'
        nexus run drop t; same "$(state 2>&1)" "$before"
        place u 'git commit -qm agent'; git commit -qm mine --allow-empty
        refused "conflict  .git/" nexus run drop u; git fsck --strict; same "$(git log -1 --format=%s)" mine"#,
    );
}

/// Each writer exits without closing the database, so its rows are only in the log.
#[test]
fn a_database_is_as_before_after_a_drop() {
    as_user(
        r#"cat > ~/sql <<'END'
import os, sqlite3, sys
db = sqlite3.connect("db", isolation_level=None)
db.executescript("pragma journal_mode = wal; pragma synchronous = off; create table if not exists t (who)")
db.executemany("insert into t values (?)", [sys.argv[1:]] if sys.argv[1:] else [])
print(*(row[0] for query in ["pragma integrity_check", "select who from t"] for row in db.execute(query)), flush=True)
os._exit(0)
END
        python3 ~/sql before; test -s db-wal
        said=$(place r 'python3 ~/sql run'); has "$said" "M db"; lacks "$said" db-wal
        nexus run drop r; same "$(python3 ~/sql)" "ok before"
        nexus run undo r; same "$(python3 ~/sql later)" "ok before run later"
        refused "belongs to a database" nexus run drop r; same "$(python3 ~/sql)" "ok before run later""#,
    );
}

#[test]
fn a_command_makes_points_and_goes_back_but_keeps_nothing() {
    as_user(
        r#"echo a > a; mkdir inner; enter --in-place --name r
        inside 'echo one > b; nexus run point'
        has "$(inside 'rm a; echo {} | nexus run point --hook')" "run back r 1"
        inside 'nexus run back r 1; echo two > c'; same "$(cat a b | xargs)" "a one"; has "$(nexus run diff r)" +two
        has "$(inside 'env -u NEXUS_RUN nexus run keep r')" "Permission denied"; refused "while its command is running" nexus run keep r
        refused "another run in place" nexus run --in-place -- true
        (cd inner; refused "another run in place" nexus run --in-place -- true)
        refused "one command at a time" nexus run exec r -- true
        inside 'setsid sleep 1000 & true'; nexus run stop r; cat <&9; leave || true
        nexus run back r 0; same "$(ls | xargs)" "a inner"; nexus run back r 1; same "$(ls | xargs)" "a b inner"
        has "$(place s 'mkfifo $TMPDIR/up; sh -c "echo > $TMPDIR/up; exec sleep 1000" & cat $TMPDIR/up')" "ended with the run"
        status=0; nexus run --in-place --max-time 100ms -- sleep 1000 || status=$?; same $status 124"#,
    );
}

#[test]
fn a_killed_run_is_reviewed_and_dropped() {
    as_user(
        r#"echo a > a; echo b > b; save; enter --in-place --name r
        inside 'echo run >> a; rm b; setsid sleep 1000 & true'; kill -9 $entered
        # The pipe ends when nothing of the run is left.
        cat <&9; leave || true
        place later 'echo later > later'; has "$(nexus run diff r)" +run; lacks "$(nexus run diff r)" later
        nexus run drop --all; restored
        enter --in-place --name s; inside 'echo run >> a'; kill -9 $entered; cat <&9; leave || true
        sed -i 's/"boot":"[^"]*"/"boot":"earlier"/' $DESK/data/nexus/runs/s/journal
        until [ -n "$(find b -cnewer $DESK/data/nexus/runs/.baselines/*/lock)" ]; do echo mine > b; done
        has "$(nexus run show s)" "the machine went down"; refused "conflict  b" nexus run drop s
        nexus run keep s b; nexus run drop s; same "$(cat a b | xargs)" "a mine""#,
    );
}

#[test]
fn what_is_not_protected_is_named_and_never_removed() {
    as_user(
        r#"printf 'large\nsmall\nbuilt\n' > .gitignore; mkdir large small; echo s > small/s; head -c 20K /dev/zero > large/data
        head -c 40K /dev/zero > big; cp big other
        until [ -n "$(find .gitignore -cnewer other)" ]; do touch .gitignore; done
        said=$(nexus run --in-place --max-baseline 1M --name r -- sh -ec 'echo more >> big; mv other moved; echo new > large/new
            rm small/s; mkdir built; head -c 20K /dev/zero > built/output; echo built > .gitignore' 2>&1)
        has "$said" "not protected: big, large/, other"; has "$said" "big changed"; has "$said" "large changed"; has "$said" "other was removed"
        has "$(nexus run drop r)" "big changed"; same "$(ls | xargs) $(cat small/s)" "big large moved small s"; test -s large/data
        nexus run undo r; same "$(wc -c < built/output)" 20480
        for number in $(seq 40); do head -c 30K /dev/zero > $number; done
        refused "too large" nexus run --in-place --max-baseline 1M -- touch ran; test ! -e ran"#,
    );
}

#[test]
fn a_repeated_run_copies_only_what_changed_and_old_baselines_go() {
    as_user(
        r#"echo one > a; echo one > b; baselines=$DESK/data/nexus/runs/.baselines
        copies() { stat -c '%n %i %y' $baselines/*/copies/*; }
        nexus run --in-place -- true; first=$(copies); nexus run --in-place -- true; same "$(copies)" "$first"
        written=$(stat -c %y $baselines/*/manifest); touch c; rm c
        nexus run --in-place -- true; same "$(stat -c %y $baselines/*/manifest)" "$written"
        # Only the ctime shows these changes.
        cp -p a ~/time; echo two > a; touch -r ~/time a
        has "$(place r 'echo six > a; touch -r ~/time a')" "M a"; nexus run drop r; same "$(cat a) $(copies | wc -l)" "two 2"
        touch -d '8 days ago' $baselines/*/lock $DESK/data/nexus/runs/r/journal; mkdir ~/other; cd ~/other
        nexus run --in-place -- true; same "$(readlink $baselines/*/project) $(nexus run list)" "$(pwd -P) ""#,
    );
}

#[test]
fn writes_are_confined_and_other_rules_are_refused() {
    as_user(
        r#"echo mine > ~/outside; mkdir ~/open docs; run='nexus run --in-place'
        for path in ~/outside ~/new $DESK/data/nexus/runs/.baselines/new; do refused "Permission denied" $run -- sh -c "echo x > $path"; done
        $run --read-only ~/outside -- sh -ec 'echo x > ~/.cache/x; echo x > "$(mktemp)"; echo x > /dev/null'
        has "$($run --allow ~/open -- touch ~/open/x 2>&1)" "not protected: ~/open"; same "$(cat ~/outside) $(ls ~/open)" "mine x"
        for flag in --hidden=docs --ask=docs --deny=docs --read-only=docs --net=none --allow-host=a.test --secret=HOME@a.test --max-memory=1G; do
            refused "cannot enforce" $run $flag -- touch ran
        done
        for flag in --on=nx:/a --in-folder; do refused "cannot be used with" $run $flag -- touch ran; done
        mkdir .nexus; echo 'hidden = ["docs"]' > .nexus/run.toml; refused ".nexus/run.toml" $run -- touch ran
        echo 'allow = ["~/open"]' > .nexus/run.toml; refused "can only restrict" $run -- touch ran; rm -r .nexus
        mkdir -p $DESK/config/nexus; printf '[network]\nmode = "none"\n' > $DESK/config/nexus/run.toml
        refused "a rule for hosts" $run -- touch ran; rm $DESK/config/nexus/run.toml
        (cd ~; refused "home folder" $run -- true); (cd /; refused "change to the project" $run -- true)
        refused "no such program" $run -- no-such-program; test ! -e ran; same "$(nexus run list)" """#,
    );
}

/// A seccomp filter makes `openat2` (437) and `landlock_create_ruleset` (444) fail with `ENOSYS`, as under gVisor.
#[test]
fn a_kernel_without_landlock_is_named() {
    as_user(
        r#"cat > ~/old <<'END'
import ctypes, os, struct, sys
steps = [(0x20, 0, 0, 0), (0x15, 2, 0, 437), (0x15, 1, 0, 444), (6, 0, 0, 0x7FFF0000), (6, 0, 0, 0x50026)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
prctl, number = ctypes.CDLL(None).prctl, ctypes.c_ulong
assert prctl(38, number(1), number(0), number(0), number(0)) == 0
assert prctl(22, number(2), struct.pack("HP", len(steps), ctypes.addressof(code))) == 0
os.execvp("nexus", ["nexus", "run", *sys.argv[1:]])
END
        mkdir d; echo a > d/a; save
        has "$(python3 ~/old --in-place --name r -- rm -r d 2>&1)" "Landlock (Linux 5.19) is missing"; python3 ~/old drop r; restored
        refused "cannot enforce" python3 ~/old --in-place --read-only ~/copy -- true; refused "--in-place" python3 ~/old -- true"#,
    );
}
