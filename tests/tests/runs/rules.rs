//! Tests the access rules of a run. Rules apply to paths, and the most specific rule wins.

use nexus_tests::Home;

use super::Desk;

const HOME: &str = "mkdir -p ~/.ssh ~/other ~/notes/deep docs/made; echo key > ~/.ssh/id; echo hosts > ~/.ssh/known_hosts
    echo theirs > ~/other/.env; echo ours > .env; echo doc > docs/a; echo pem > docs/made/k.pem
    for n in $(seq 100); do echo note > ~/notes/deep/$n; done; echo top > ~/notes/top";

#[test]
fn secrets_are_not_there_unless_the_user_says_so() {
    Desk::with(HOME).sh(
        r#"same "$(nexus run -q -- sh -c 'ls -A ~ ~/other | grep "^\."; cat .env')" ours
        refused "No such file" nexus run -- cat ~/.ssh/id
        refused "Permission denied" nexus run -- mkdir ~/.ssh
        nexus run -- sh -ec 'mkdir ~/package; echo example > ~/package/.env; mv ~/package ~/unpacked; cat ~/unpacked/.env'
        same "$(nexus run -q --read-only ~/.ssh/known_hosts -- sh -c 'ls ~/.ssh; cat ~/.ssh/*' | xargs)" "known_hosts hosts"
        same "$(NEXUS_API_KEY=sk-1 nexus run -q -- sh -c 'echo "${NEXUS_API_KEY:-none}"')" none
        sed -i 's|"~/.ssh", ||' $DESK/config/nexus/run-defaults.toml
        same "$(nexus run -q -- cat ~/.ssh/id)" key"#,
    );
}

#[test]
fn a_nodes_data_folder_is_hidden() {
    let home = Home::new();
    assert!(home.start().stop().success());
    Desk::with(&format!("cp -r '{}' nexus-data", home.data().display())).sh(
        r#"mkdir ~/nexus-data; nexus run -- ls ~/nexus-data; same "$(nexus run -q -- ls)" ""
        git init -q; touch junk; nexus run --name r -- git clean -fdx; nexus run keep r; same "$(ls)" nexus-data
        nexus run --read-only nexus-data -- cat nexus-data/FORMAT"#,
    );
}

#[test]
fn each_kind_of_rule_holds_from_files_and_flags() {
    Desk::with(HOME).sh(
        r#"mkdir .nexus; printf 'read-only = ["docs"]\r\nallow = ["docs/made"]\r\nhidden = ["**/*.pem"]\r\n' | iconv -t UTF-16 > .nexus/run.toml
        refused "Read-only" nexus run -- sh -c ': >> docs/a'
        refused "refused by rules: docs/a" nexus run -- rm docs/a
        nexus run -- sh -ec 'echo x > docs/made/x; test ! -e docs/made/k.pem'
        nexus run --allow docs -- rm docs/a
        nexus run --deny .env -- stat .env
        refused "Permission denied" nexus run --name r --deny .env -- sh -c ': < .env'
        refused "Permission denied" nexus run exec r -- cat .env
        refused "Permission denied" nexus run --deny ~/notes -- ls ~/notes
        refused "Permission denied" nexus run --ask ~/notes -- cat ~/notes/top
        has "$(nexus run rules)" "hidden     **/*.pem""#,
    );
}

#[test]
fn rules_that_cannot_hold_are_named() {
    Desk::with(HOME).sh(r#"mkdir .nexus; ln -s ~/.ssh innocent
        for path in '~/.ssh' '~/.ssh/id' innocent /etc ../other/.env; do
            echo "allow = ['$path']" > .nexus/run.toml
            refused "can only restrict access" nexus run -- true
        done
        printf '\nhiden = ["a"]' > .nexus/run.toml; refused "line: 2" nexus run -- true
        printf '# caf\351' > .nexus/run.toml; refused "unsupported encoding" nexus run -- true
        rm .nexus/run.toml
        refused "DIRECTORY/**/" nexus run --hidden '*.pem' -- true
        refused "a rule hides this folder" nexus run --hidden . -- true
        same "$(nexus run list)" """#);
}

#[test]
fn the_home_folder_and_variables_are_expanded_in_rules() {
    Desk::with(HOME).sh(r#"mkdir -p .nexus $DESK/config/nexus 'routes/$id'; export OTHER=~/other; unset MISSING
        printf '%s\n' 'hidden = ["$HOME/notes"]' '[[project]]' 'path = "${HOME}/project"' 'deny = ["$OTHER"]' > $DESK/config/nexus/run.toml
        echo 'hidden = ["routes/$$id"]' > .nexus/run.toml
        refused "No such file" nexus run -- cat ~/notes/top
        refused "Permission denied" nexus run -- ls ~/other
        same "$(nexus run -q -- ls routes)" ""
        refused "No such file" nexus run --hidden '$HOME/project/docs' -- cat docs/a
        echo 'hidden = ["$MISSING/x"]' > .nexus/run.toml
        refused "variable MISSING" nexus run -- true; refused .nexus/run.toml nexus run -- true
        echo 'hidden = ["**/[$NEXUS_API_KEY]"]' > .nexus/run.toml
        refused "variable NEXUS_API_KEY" env NEXUS_API_KEY=sk-1 nexus run -- true
        printf '[[project]]\nhidden = ["docs"]' > .nexus/run.toml
        refused 'has no `path`' nexus run -- true"#);
}

/// Starts its arguments on a terminal; gives each question the next of the answers in `$ANSWERS`.
pub(super) const AT_A_TERMINAL: &str = r#"cat > $DESK/person.py <<'END'
import os, pty, sys
answers, said, asked = os.environ["ANSWERS"].split(), b"", 0
pid, terminal = pty.fork()
if pid == 0:
    os.execvp(sys.argv[1], sys.argv[1:])
try:
    while piece := os.read(terminal, 4096):
        said += piece
        if said.count(b"then Enter") > asked:
            os.write(terminal, b"".join(a.encode() + b"\r" for a in answers[asked:asked + 1]))
            asked += 1
except OSError:
    pass
print(said.decode(), f"questions: {asked}, status: {os.waitstatus_to_exitcode(os.wait()[1])}")
END
person() { answers=$1; shift; ANSWERS=$answers python3 $DESK/person.py "$@"; }
"#;

#[test]
fn an_answer_becomes_a_rule_for_its_subtree() {
    Desk::with(HOME).sh(&format!(
        r#"{AT_A_TERMINAL}
        echo 'ask = ["~/notes", "~/other"]' > $DESK/config.toml; mkdir -p $DESK/config/nexus; mv $DESK/config.toml $DESK/config/nexus/run.toml
        all='cat $(seq -f ~/notes/deep/%g 100)'
        said=$(person y nexus run --name r -- sh -c "test -t 0 && $all")
        has "$said" "cat wants to read ~/notes/deep/1. Allow reading and changing ~/notes/deep?"; has "$said" "questions: 1, status: 0"
        has "$(person '' nexus run exec r -- sh -c "$all")" "questions: 0, status: 0"
        has "$(person 'what n' nexus run -- sh -c "$all")" "questions: 2, status: 1"
        said=$(person '' nexus run --ask-timeout 1s -- sh -c "$all")
        has "$said" "no answer; access is denied"; has "$said" "questions: 1, status: 1"
        has "$(person 'a v' nexus run -- sh -c 'cat ~/notes/top; echo > ~/other/new')" "questions: 2"
        has "$(person '' nexus run -- sh -c "$all")" "questions: 0, status: 0"
        refused "Permission denied" nexus run -- ls ~/other
        mkdir ~/elsewhere; cd ~/elsewhere
        has "$(person n nexus run -- cat ~/notes/top)" "questions: 1"
        mkdir ~/'$odd'; cd ~/'$odd'
        has "$(person a nexus run -- cat ~/notes/top)" "questions: 1"
        has "$(person '' nexus run -- cat ~/notes/top)" "questions: 0, status: 0""#
    ));
}
