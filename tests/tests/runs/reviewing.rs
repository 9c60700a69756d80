//! Tests reviewing a run, keeping parts of it, and what happens to the home folder.

use super::Desk;
use super::git::REPOSITORY;
use super::rules::AT_A_TERMINAL;

#[test]
fn a_diff_shows_the_project_then_the_commits_and_counts_the_rest() {
    Desk::with(REPOSITORY).sh(&format!(
        r#"{AT_A_TERMINAL}
        echo old > d/built; printf 'x\0' > image; git add -f d/built image; git commit -qm two
        nexus run exec r -- sh -ec 'mkdir -p built/deep; seq 50 | (cd built/deep; xargs touch); echo x > ~/.rc; echo new > d/built
            echo more >> a; git commit -qam agent; head -c 300 /dev/urandom | tee -a image > "$(printf "odd\377\"")"; rm b; ln -s a b'
        said=$(nexus run diff r)
        same "$(echo "$said" | grep -a '^#' | sed 's/commit [0-9a-f]* /commit /')" '# commit agent
# branch main: 1 new commit
# not shown: built (50 files, ignored by git)
# not shown: ~ (1 file, in the home folder)
# to see these files, name their path or add --all'
        git clone -q . ../copy; nexus run diff r | git -C ../copy apply -
        has "$(nexus run diff r --stat)" "6 files changed"; has "$(nexus run diff r built/deep/7)" "b/built/deep/7"
        has "$(nexus run diff r --all)" "b/.git/refs/heads/main"; has "$(nexus run diff r --json)" '"~/.rc"'
        has "$(PAGER='sed s/^/paged:/' person '' nexus run diff r a)" "$(printf 'paged:\033[32m+more')"
        nexus run apply r .; rm -r built; diff -r --no-dereference -x .git . ../copy"#
    ));
}

#[test]
fn hunks_are_picked_and_conflicts_are_marked() {
    Desk::with("seq 40 > text; seq 9 > other").sh(
        r#"nexus run exec r -- sh -c 'sed -i "s/^2$/two/; s/^20$/twenty/; s/^39$/last/" text; echo new > new; sed -i s/^1$/run/ other'
        printf '%s\n' n n y '?' n y | nexus run keep r -p
        same "$(grep '[a-z]' text | xargs) $(ls | xargs)" "two last other text"
        same "$(nexus run diff r text | grep '^[+-][0-9a-z]' | xargs)" "-20 +twenty"
        nexus run undo r; same "$(cat text)" "$(seq 40)"; has "$(nexus run diff r text)" +two
        sed -i s/^1$/mine/ other; sed -i s/^30$/thirty/ text
        said=$(nexus run keep r || true); has "$said" "conflict  other"; has "$said" --markers
        same "$(echo "$said" | grep merged || true)" ""
        refused "markers   other" nexus run keep r --markers
        same "$(head -7 other | cut -c1-4 | xargs) $(grep -c '[a-z]' text)" "<<<< mine |||| 1 ==== run >>>> 4""#,
    );
}

#[test]
fn two_attempts_are_compared_and_all_are_dropped() {
    Desk::with(REPOSITORY).sh(
        r#"nexus run exec x -- sh -c 'echo same >> a; echo x >> b; git commit -qam first; echo 1 > built'
        nexus run exec y -- sh -c 'echo same >> a; echo y >> c'
        said=$(nexus run compare x y)
        same "$(echo "$said" | grep '^[+-][a-z]' | xargs)" "-x +y"; has "$said" "commit x: "; has "$said" "not shown: built"
        (mkdir ~/other; cd ~/other; nexus run exec other -- true)
        enter --name live; has "$(nexus run drop --all 2>&1)" "live stays"; nexus run stop live; leave || same $? 143
        same "$(nexus run list | cut -d' ' -f1 | xargs)" "other live""#,
    );
}

#[test]
fn noise_in_the_home_folder_blocks_nothing_and_a_login_outlives_its_run() {
    Desk::with("echo a > a; echo ls > ~/.bash_history; mkdir -p ~/.claude ~/.cache $DESK/config/nexus; echo old | tee ~/.claude.json ~/.cache/x ~/.rc ~/.claude/.credentials.json").sh(
        r#"work='echo $0 >> ~/.bash_history; echo $0 | tee ~/.claude.json > ~/.cache/x'
        nexus run exec r -- sh -c "echo run > a; $work" run; sh -c "$work" mine
        has "$(nexus run keep r)" "skipped   ~/.claude.json"
        same "$(cat a ~/.bash_history ~/.claude.json | xargs)" "run ls mine run mine"
        nexus run exec s -- sh -c 'echo run > ~/.rc'; echo mine > ~/.rc; refused "conflict  ~/.rc" nexus run keep s
        echo 'keep-on-drop = ["claude", "~/.claude/settings.json", "~/notes/*.md"]' > $DESK/config/nexus/run.toml
        nexus run exec t -- sh -ec 'mkdir -p ~/notes ~/.claude/projects/p ~/.claude/hooks; echo dropped > a; cd ~
            echo new | tee .claude/.credentials.json .claude/projects/p/1.jsonl .claude/settings.json .claude/hooks/h .claude.json notes/n.md notes/x
            ln -s ~/.ssh/id .claude/history.jsonl'
        nexus run drop t; cd ~
        same "$(find .claude notes ! -type d | sort | xargs)" ".claude/.credentials.json .claude/projects/p/1.jsonl notes/n.md"
        same "$(cat project/a .claude.json .claude/.credentials.json | xargs)" "run mine new"
        cd project; echo 'keep-on-drop = ["clod"]' > $DESK/config/nexus/run.toml; refused "claude, codex" nexus run -- true
        rm $DESK/config/nexus/run.toml; mkdir .nexus; echo 'keep-on-drop = ["~/.rc"]' > .nexus/run.toml; refused "your own run.toml" nexus run -- true"#,
    );
}

#[test]
fn a_folder_of_the_home_folder_may_be_on_another_disk() {
    let disk = tempfile::TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).expect("it is writable");
    // The mount gives the folder a place outside /tmp, wherever this repository is.
    Desk::with("ln -s /mnt/cache ~/.cache; ln -s /etc ~/etc").sh(&format!(
        r#"mkdir '{0}/cache'; unshare --mount sh -ec 'mount --bind "{0}" /mnt
            nexus run exec r -- sh -ec "echo x > ~/.cache/x; if touch ~/etc/nexus-test; then exit 1; fi"
            test ! -e /mnt/cache/x; nexus run keep r; test -e /mnt/cache/x'"#,
        disk.path().display()
    ));
}

#[test]
fn documents_and_legacy_text_are_reviewed_and_merged() {
    Desk::with(REPOSITORY).sh(
        r#"fees() { printf 'Gebühr: %s\n-\nfür Müller: %s\n' $2 $3 | iconv -f UTF-8 -t $1; }
        word() { printf '{\\rtf1 Geb\374hr: %s}' $1; }
        for e in LATIN1 UTF-16; do fees $e 1000 2 > $e; fees $e 9000 2 > new-$e; done
        echo '{"cells": [{"cell_type": "code", "source": ["plot(1)"]}]}' > a.ipynb
        word 1000 > a.rtf; word 7000 > new-a.rtf; git add .; git commit -qm fees
        nexus run exec r -- sh -ec 'for f in LATIN1 UTF-16 a.rtf; do cat new-$f > $f; done; sed -i s/1/2/ a.ipynb; printf "%%PDF-1.4\0" > cut.pdf'
        said=$(nexus run diff r)
        same "$(echo "$said" | grep -ac '^# +Gebühr: 9000')" 2
        has "$(nexus run diff r a.ipynb --readable)" "+    plot(2)"
        has "$said" "hr: 7000"; has "$said" "The new version cannot be read"
        git clone -q . ../copy; nexus run diff r | git -C ../copy apply -
        for f in LATIN1 UTF-16 a.rtf; do cmp new-$f ../copy/$f; done
        for e in LATIN1 UTF-16; do fees $e 1000 5 > $e; done
        nexus run keep r
        for e in LATIN1 UTF-16; do fees $e 9000 5 | cmp - $e; done"#,
    );
}
