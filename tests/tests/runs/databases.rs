//! Checks, with SQLite as the judge, that a database and its logs are one unit.

use super::Desk;

/// `sql WHO [END]` adds 50 rows, and prints the result of the integrity check and the authors of all rows.
const SQL: &str = r#"cat > ~/sql <<'END'
#!/usr/bin/env python3
import os, sqlite3, sys
db, who = sqlite3.connect("db", isolation_level=None, timeout=60), sys.argv[1]
db.executescript(f"pragma journal_mode = {os.environ['MODE']}; pragma synchronous = off; create table if not exists t (who, x)")
add = lambda: db.executemany("insert into t values (?, randomblob(500))", [(who,)] * 50 * bool(who))
add()
print(*(row[0] for query in ["pragma integrity_check", "select distinct who from t"] for row in db.execute(query)), flush=True)
exec("".join(sys.argv[2:]))
db.close()
END
    chmod +x ~/sql"#;

#[test]
fn a_database_is_kept_and_undone_whole() {
    for mode in ["wal", "delete"] {
        Desk::with(SQL).sh(&format!(
            r#"export MODE={mode}; killed='db.executescript("pragma cache_size = 1; begin"); who = "torn"; add(); os._exit(0)'
            ~/sql first "$killed"; nexus run exec r -- ~/sql run "$killed"; same "$(~/sql '')" "ok first"
            ~/sql '' 'os.system("nexus run keep r --force > ../said")'; has "$(cat ../said)" "is open outside the run"
            nexus run keep r db; same "$(ls) $(~/sql '')" "db ok first run"
            nexus run undo r; same "$(~/sql mine)" "ok first mine"
            same "$(nexus run exec r -- ~/sql '')" "ok first run"
            refused conflict nexus run keep r; same "$(~/sql '')" "ok first mine"
            nexus run drop r --path db; same "$(nexus run exec r -- ~/sql '')" "ok first mine"
            ~/sql later; same "$(nexus run exec r -- ~/sql '')" "ok first mine later""#
        ));
    }
}

#[test]
fn a_database_that_is_written_outside_is_copied_in_a_sound_state() {
    Desk::with(SQL).sh(
        r#"export MODE=wal; ~/sql mine; touch ../busy; trap 'rm ../busy; wait' EXIT
        ~/sql mine 'while os.path.exists("../busy"): add(); db.execute("delete from t where rowid <= (select max(rowid) - 500 from t)")' &
        for n in 1 2 3 4 5; do same "$(nexus run -- ~/sql run)" "ok mine run"; done"#,
    );
}

#[test]
fn a_database_that_is_open_in_the_run_can_be_kept_again_and_again() {
    Desk::with(SQL).sh(
        r#"export MODE=wal; ~/sql first; mkfifo ../../in ../../out
        nexus run --name r -- ~/sql one 'who = input(); add()' <../../in >../../out & exec 8>../../in 9<../../out; read -r _ <&9
        nexus run keep r; same "$(~/sql '')" "ok first one"
        echo two >&8; wait $!; nexus run keep r; same "$(~/sql '')" "ok first one two"
        nexus run undo r; nexus run undo r; same "$(~/sql '') $(nexus run exec r -- ~/sql '')" "ok first ok first one two""#,
    );
}

#[test]
fn a_branch_gets_a_database_with_its_log_applied() {
    Desk::with(SQL).sh(
        r#"export MODE=wal; ~/sql first; git init -q; git config user.name a; git config user.email a@b
        echo 'db-*' > .gitignore; git add .; git commit -qm one
        enter --name r; inside "~/sql run 'os._exit(0)'"; nexus run keep r --branch; leave
        has "$(nexus run diff r --stat)" "db | binary"; git merge -q nexus/r; same "$(~/sql '')" "ok first run""#,
    );
}

#[test]
fn a_database_that_is_reverted_while_it_is_open_refuses_writes() {
    Desk::with(SQL).sh(
        r#"export MODE=wal; ~/sql first
        refused "had db open when it was reverted" nexus run --name r -- ~/sql run 'os.system("nexus run back r 0"); add()'
        same "$(nexus run exec r -- ~/sql '')" "ok first""#,
    );
}
