//! Checks that git repositories and SQLite databases remain consistent after a run is kept or
//! undone.

use super::Desk;

const REPOSITORY: &str = "git init -qb main; git config user.name a; git config user.email a@b
    mkdir web; echo a > web/a; echo b > b; echo KEY= > .env.example; git add .; git commit -qm one";

#[test]
fn a_look_by_git_changes_nothing_and_conflicts_with_nothing() {
    Desk::with(REPOSITORY).sh(
        r#"nexus run exec looks -- sh -c 'sed -i s/none/x/ web/a; echo more >> b; git status -s'
        echo mine > mine; git add mine
        nexus run keep looks; same "$(git status -s | xargs)" "M b A mine"
        nexus run exec commits -- git commit -qam agent
        touch web/a; git status -s
        nexus run keep commits; touch b; same "$(git status -s)" ""
        nexus run undo commits; same "$(git log --format=%s)" one; git fsck --strict"#,
    );
}

#[test]
fn a_repository_is_left_whole_where_part_of_it_conflicts() {
    Desk::with(REPOSITORY).sh(
        r#"nexus run exec r -- sh -c 'echo more >> b; git commit -qam agent; git tag agent'; nexus run keep r
        echo mine > mine; git add mine; git commit -qm mine
        refused refs/heads/main nexus run undo r
        nexus run undo r --skip-conflicts
        git fsck --strict; same "$(git log --format=%s | xargs) $(git tag) $(cat b)" "mine agent one agent b""#,
    );
}

#[test]
fn a_path_inside_a_repository_keeps_all_of_it() {
    Desk::with(REPOSITORY).sh(
        r#"nexus run exec r -- sh -c 'echo more >> b; git commit -qam agent'; nexus run keep r .git/refs
        git fsck --strict; same "$(git log --format=%s | xargs) $(cat b)" "agent one b""#,
    );
}

#[test]
fn the_project_is_the_repository_that_the_folder_is_in() {
    Desk::with(REPOSITORY).sh(
        r#"echo KEY=1 > .env; git add .env; git commit -qm two; cd web
        has "$(nexus run --name r -- sh -c 'echo more >> a; git commit -qam agent' 2>&1)" "M web/a"
        has "$(nexus run diff)" +more
        nexus run keep r .; same "$(git show --format=%s --name-status | xargs)" "agent M web/a""#,
    );
}

#[test]
fn no_log_is_put_beside_a_database_that_has_gone_on() {
    let sql = r#"cat > ~/sql <<'END'
import os, sqlite3, sys
db = sqlite3.connect("db"); db.executescript(sys.argv[1])
print(*(row[0] for row in db.execute("select * from t")), flush=True)
os._exit(0) if sys.argv[2:] else db.close()
END
    python3 ~/sql "pragma journal_mode = wal; create table t (x); insert into t values (1)""#;
    Desk::with(sql).sh(
        r#"nexus run exec r -- python3 ~/sql "insert into t values (2)" killed
        python3 ~/sql "insert into t values ('mine')"
        refused "db: it belongs to a database" nexus run keep r
        nexus run keep r --skip-conflicts; same "$(ls) $(python3 ~/sql '')" "db 1 mine"
        nexus run exec s -- python3 ~/sql "insert into t values (3)"
        python3 ~/sql "insert into t values ('open')" killed
        refused "db: it belongs to a database" nexus run keep s"#,
    );
}
