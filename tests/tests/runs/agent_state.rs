//! Tests what becomes of an agent's own files, with a copy of the shell as an agent that the user has described.

use super::Desk;

const HELPER: &str = r#"mkdir -p ~/bin ~/.helper/chats $DESK/config/nexus; cp /bin/sh ~/bin/helper; echo a > a
    printf '%s\n' 'import sqlite3, sys' 'db = sqlite3.connect(sys.argv[1]); db.executescript(sys.argv[2])' \
        'print(*(row[0] for row in db.execute("select id from chat order by id")))' > ~/bin/helper.py
    echo '{"account": "ada", "refresh": "one"}' > ~/.helper/auth.json; echo old | tee ~/.helper/chats/1.jsonl ~/.helper/history.jsonl
    echo '[agent.helper]
        programs = ["helper", "helper.py", "mkdir", "rmdir"]
        folders = ["~/.helper", "$UNSET_HOME"]
        logins = ["auth.json"]
        guarded-keys = ["account"]
        conversations = ["**/*.jsonl", "chats.db", "*/.root"]
        conversation-tables = ["chat"]
        locks = ["renewing"]
        temporary = ["lock"]' > $DESK/config/nexus/run.toml"#;

#[test]
fn only_a_renewal_by_the_agent_replaces_its_login() {
    Desk::with(HELPER).sh(
        r#"login=~/.helper/auth.json; write='printf "{\"account\": \"$0\", \"refresh\": \"$1\"}" > ~/.helper/auth.json'
        held() { why=$1; shift; has "$(nexus run --name r -- "$@" 2>&1)" "$why"; has "$(nexus run keep r)" "stays in the run"; nexus run drop r; has "$(cat $login)" one; }
        held "not written by its agent" sh -c "$write" ada two
        held "not written by its agent" sh -c 'cp /bin/sh /tmp/helper; /tmp/helper -c "$0" ada two' "$write"
        held "not written by its agent" sh -c 'sh -c "$0" ada two; ~/bin/helper -c "$0" ada three' "$write"
        held "another account" ~/bin/helper -c "$write" eve two
        has "$(nexus run -- ~/bin/helper -c "$write; cat $login" ada '')" one
        held "incomplete login" ~/bin/helper -c ": > $login; kill -9 \$\$"
        export write; enter --name r; inside '~/bin/helper -c "$write" ada two'; has "$(cat $login)" two
        inside 'nexus run back r 0; sh -c "$write" eve three'; leave; has "$(cat $login)" two
        nexus run keep r $login; has "$(cat $login)" eve"#,
    );
}

#[test]
fn conversations_are_added_to_but_never_destroyed() {
    Desk::with(HELPER).sh(
        r#"all() { cat ~/.helper/chats/* ~/.helper/history.jsonl | xargs; }
        enter --name r; inside "~/bin/helper -c 'cd ~/.helper; echo new > chats/2.jsonl; echo run >> history.jsonl; : > lock'"
        inside 'nexus run point; : > ~/.helper/chats/1.jsonl; rm ~/.helper/chats/2.jsonl; nexus run back r 1'
        echo mine >> ~/.helper/history.jsonl; kill -9 $entered; leave || rm ../../in ../../out
        nexus run stop r; nexus run drop r; same "$(all)" "old new old mine run"; test ! -e ~/.helper/lock
        said=$(nexus run --name r -- sh -c 'cd ~/.helper; rm chats/1.jsonl; echo forged > chats/2.jsonl; echo 1 > threads.v2' 2>&1)
        has "$said" "removes earlier"; has "$said" "rewrites an earlier"; has "$said" "would discard ~/.helper/threads.v2"
        nexus run drop r; same "$(all)" "old new old mine run"
        has "$(nexus run -- sh -c 'mkdir ~/.other; echo 1 > ~/.other/auth.json' 2>&1)" "would discard ~/.other/auth.json"
        refused "Read-only" nexus run --read-only ~/.helper -- ~/bin/helper -c 'echo more >> ~/.helper/history.jsonl'"#,
    );
}

#[test]
fn an_agents_database_is_merged_by_rows() {
    Desk::with(HELPER).sh(
        r#"sql="python3 $HOME/bin/helper.py $HOME/.helper/chats.db"
        $sql "pragma journal_mode = wal; create table chat (id text primary key, title); insert into chat values ('a', 0)"
        beside() { enter --name $1; inside "$sql \"$2\""; $sql "$3"; leave; }
        beside r "insert into chat values ('run', 0)" "insert into chat values ('mine', 0)"; same "$($sql '')" "a mine run"
        nexus run drop r --everything; same "$($sql '')" "a mine"
        beside s "update chat set title = 1" "update chat set title = 2"; has "$(nexus run drop s 2>&1)" "also continued outside"
        beside t "delete from chat" ""; has "$(nexus run show t)" "removes earlier"; same "$($sql '')" "a mine""#,
    );
}

#[test]
fn parallel_runs_share_the_lock_of_a_renewal_but_not_a_folder_of_conversations() {
    Desk::with(HELPER).sh(
        r#"enter --name r; inside 'cd ~/.helper; mkdir renewing app; echo one | tee app/.root app/1.jsonl'
        refused "File exists" nexus run -- mkdir ~/.helper/renewing; inside 'rmdir renewing'; test ! -e ~/.helper/renewing
        mkdir ~/.helper/app; echo two > ~/.helper/app/.root; leave
        has "$(nexus run drop r 2>&1)" "another project"; test ! -e ~/.helper/app/1.jsonl"#,
    );
}

#[test]
fn the_mount_points_of_a_sandbox_and_the_locks_of_git_are_never_kept() {
    Desk::with("git init -q; cp /bin/sh ~/bwrap").sh(
        r#"nexus run exec r -- sh -c '~/bwrap -c ": > .mcp.json; echo x > used"; : > .git/config.lock'
        nexus run keep r; git config a.b c; same "$(git status -s)" "?? used""#,
    );
}
