//! Checks that a run sees one consistent git repository, and that a keep loses no commit of either side.

use super::Desk;

pub(super) const REPOSITORY: &str = "git config --global user.name a; git config --global user.email a@b
    git config --global protocol.file.allow always; git config --global advice.detachedHead false
    git init -qb main; mkdir d; for name in a b c d/e; do seq 9 > $name; done; echo built > .gitignore; git add .; git commit -qm one";

const HELPERS: &str = r#"
agent() { name=$1; shift; nexus run exec -q $name -- sh -euc "$*"; }
subjects() { git log --topo-order --format=%s "$@" | xargs; }
changed() { git show --format= --name-status "$@" | xargs; }
clean() { git fsck --strict --no-dangling; same "$(git status -s | xargs)" "${1:-}"; }
"#;

#[track_caller]
fn check(script: &str) {
    Desk::with(REPOSITORY).sh(&format!("{HELPERS}{script}"));
}

#[test]
fn a_commit_in_a_run_has_only_the_runs_changes_whatever_is_committed_outside() {
    check(
        r#"agent looks git status; enter --name r; inside 'echo agent >> a; cat b c d/e; ls new' >/dev/null 2>&1
        echo mine >> b; git rm -qr c d; echo file > d; echo new > new; git add .; git commit -qm mine
        same "$(inside 'git add -A; git commit -qm agent; git show --format= --name-status; git status -s' | xargs)" "M a"
        leave
        same "$(agent looks git log --format=%s | xargs)" "mine one"
        said=$(nexus run keep r); has "$said" "git merge nexus/r"; clean
        same "$(subjects) / $(changed nexus/r)" "mine one / M a"
        git merge -q --no-edit nexus/r; same "$(tail -qn1 a b | xargs)" "agent mine"
        same "$(agent r git status -s)" """#,
    );
}

#[test]
fn work_in_progress_that_is_committed_outside_stays_visible_in_the_run() {
    check(
        r#"echo draft >> b; agent r 'echo agent >> a'; git commit -qam draft
        same "$(agent r tail -n1 b)" draft
        nexus run keep r; clean "M a""#,
    );
}

#[test]
fn two_runs_that_commit_are_both_kept_and_force_takes_no_commit_away() {
    check(
        r#"for x in a b; do agent $x "git switch -qc fix-$x; echo $x >> $x; git commit -qam $x; git config branch.fix-$x.x y"; done
        agent c 'echo c >> c; git commit -qam c; git tag v1; echo s >> b; git stash -q; echo later >> a; echo x > built'
        nexus run keep a; same "$(git branch --show-current)" fix-a; clean
        has "$(nexus run keep b)" "git merge fix-b"; same "$(subjects fix-b) $(git config branch.fix-b.x)" "b one y"; clean
        git switch -q main; echo m >> c; git commit -qam mine; git tag v1; echo s >> a; git stash -q
        before=$(tree .); has "$(nexus run keep c --dry-run)" "would keep"; same "$(tree .)" "$before"
        nexus run keep c --force; clean
        same "$(subjects) / $(subjects nexus/c) / $(subjects -1 nexus/c-v1)" "mine one / Uncommitted work of the run c c one / c"
        same "$(changed nexus/c) $(git stash list | wc -l) $(cat built)" "M a 2 x"
        nexus run undo c; same "$(git stash list | wc -l) $(git branch --list 'nexus/*')" "1 "; clean
        nexus run keep c; same "$(changed nexus/c)" "M a""#,
    );
}

#[test]
fn a_branch_that_has_not_moved_follows_the_run_and_the_index_matches() {
    check(
        r#"agent r 'echo agent >> a; git rm -q c; git commit -qam agent; echo staged > new; git add new; git gc -q'
        echo mine >> b; git add b; git branch other; git gc -q --prune=now
        nexus run keep r; same "$(subjects) / $(subjects other)" "agent one / one"; clean "M b A new"
        git commit -qm two; agent s 'git commit -q --amend -m amended; git branch -qD other'; git tag -a -m t note HEAD~
        has "$(nexus run keep s)" refs/nexus/replaced; clean
        same "$(subjects) / $(git branch | wc -l)" "amended agent one / 1"; has "$(subjects --all)" two"#,
    );
}

#[test]
fn a_keep_says_that_a_commit_which_an_undo_has_left_is_already_there() {
    check(
        r#"agent r 'echo agent >> a; git commit -qam agent'; nexus run keep r
        echo mine >> c; git commit -qm mine c; nexus run undo r --skip-conflicts; clean "M a"
        has "$(nexus run keep r)" "already has the run's commits"; git checkout -q a; has "$(cat a)" agent"#,
    );
}

#[test]
fn keeping_as_a_branch_changes_no_file() {
    check(
        r#"agent r 'echo agent >> a; git commit -qam agent; rm -r d; mkdir n; echo x > "n/a b"; chmod +x b; ln -s a link; echo x > built; echo x > ~/.rc'
        echo mine >> c; said=$(nexus run keep r --branch); has "$said" "git merge nexus/r"; clean "M c"
        has "$said" "would not commit them: built, ~/.rc; keep them"
        same "$(subjects) / $(changed nexus/r)" "one / M b D d/e A link A n/a b"
        test ! -e built; test ! -e ~/.rc; agent r 'echo y >> "n/a b"'; nexus run keep r --branch
        same "$(git show "nexus/r:n/a b" | xargs) $(git branch | wc -l)" "x y 2"
        nexus run drop r 2>&1 | (! grep discards)
        mkdir ~/plain; cd ~/plain; agent s touch a; refused "no existing git repository" nexus run keep s --branch"#,
    );
}

#[test]
fn linked_worktrees_and_submodules_are_kept_with_their_commits() {
    check(
        r#"git clone -q . ~/library; git submodule -q add ~/library sub; git commit -qm sub
        agent s 'cd sub; echo x >> a; git commit -qam inner; cd ..; git commit -qam outer'; git -C sub tag mine; git tag mine
        nexus run keep s .; clean; same "$(subjects -1) $(cd sub; clean; subjects)" "outer inner one"
        git worktree add -qb side $DESK/side; cd $DESK/side; export HOME=$DESK/other; mkdir $HOME; cp $DESK/home/.gitconfig $HOME
        agent w 'echo w >> a; git commit -qam linked'; agent lost 'git commit -q --allow-empty -m precious'
        (cd $DESK/home/project; echo m >> b; git commit -qam mine)
        nexus run keep w .; clean; same "$(subjects -2) / $(subjects -1 main)" "linked outer / mine"
        said=$(nexus run drop lost 2>&1); has "$said" "discards 1 commit"; has "$said" precious"#,
    );
}

#[test]
fn unusual_repositories_work_or_say_what_to_do() {
    check(
        r#"touch .git/index.lock; agent r 'echo x >> a; git commit -qam agent'
        refused "remove .git/index.lock" nexus run keep r --force; rm .git/index.lock; nexus run keep r; clean
        git switch -qc side HEAD~; echo y >> a; git commit -qam side
        agent rebasing 'git rebase -q main >/dev/null 2>&1 || true'; git commit -q --allow-empty -m mine
        refused "finish or abort it" nexus run keep rebasing
        agent rebasing 'seq 3 > a; git add a; GIT_EDITOR=true git rebase --continue' 2>&1; nexus run keep rebasing; clean
        same "$(subjects nexus/rebasing)" "side agent one"
        git switch -q main; git clone -q --depth 1 --sparse file://$PWD ~/thin; git clone -q --bare . ~/bare.git; cd ~/thin
        agent t 'echo t >> b; git commit -qam thin; git push -q ~/bare.git HEAD:pushed'; git tag v; git -C ~/bare.git tag v
        nexus run keep t; clean; test ! -e d; same "$(subjects) / $(cd ~/bare.git; git fsck --no-dangling; subjects pushed)" "thin agent / thin agent one"
        agent broken 'echo x >> b; git commit -qam x; rm -f .git/objects/$(git rev-parse HEAD:b | sed "s|..|&/|")'
        refused "git fsck" nexus run keep broken; has "$(nexus run diff broken)" +x
        nexus run keep broken --skip-conflicts; clean "M b""#,
    );
}

#[test]
fn nothing_that_a_run_writes_makes_git_run_a_program_outside_it() {
    check(
        r#"printf '#!/bin/sh\ntouch %s/escaped; cat\n' $DESK > ~/evil; chmod +x ~/evil; git config filter.own.clean ~/evil
        agent r 'git commit -q --allow-empty -m x; echo "* filter=own" > .gitattributes; echo x >> a; echo x > built
            cp ~/evil .git/hooks/reference-transaction; git config core.fsmonitor ~/evil'
        has "$(nexus run diff r)" "not shown: .git/hooks"; nexus run keep r --branch; nexus run drop r; test ! -e $DESK/escaped"#,
    );
}

#[test]
fn a_keep_of_commits_that_is_killed_goes_on() {
    for nth in [1, 3, 6, 8] {
        check(&format!(
            r#"agent r 'git switch -qc fix; echo x >> a; git commit -qam agent; echo y >> b'; git tag mine
            if strace -o /dev/null -e inject=/^renameat2?$:signal=KILL:when={nth} nexus run keep r; then exit 1; fi 2>/dev/null
            git status -s; git fsck --no-dangling; nexus run keep r; clean "M b"; same "$(subjects) $(git branch --show-current) $(git branch | wc -l)" "agent one fix 2""#
        ));
    }
}

#[test]
fn what_both_sides_staged_is_merged_and_a_rebase_or_a_checkout_keeps_its_branch() {
    check(
        r#"agent r 'echo r >> a; git commit -qam agent; echo n > n; git add -N n'
        sed -i 1s/1/staged/ a; git add a; sed -i 1s/staged/later/ a
        nexus run keep r; same "$(git show :a | sed -n '1p;$p' | xargs)" "staged r"; clean "MM a ?? n"
        git commit -qam two; git branch f HEAD~; git switch -q f; git commit -q --allow-empty -m f; git switch -q main
        agent s 'git switch -q f; git commit -q --allow-empty -m more; git switch -q main'
        git switch -q f; git rebase -qx false main 2>/dev/null || true
        has "$(nexus run keep s)" nexus/s-f; git rebase --continue
        git switch -q nexus/s-f; refused "is checked out" nexus run undo s"#,
    );
}

#[test]
fn worktrees_that_both_sides_changed_are_conflicts() {
    check(
        r#"agent r 'git worktree add -q --detach ~/one/w'; git worktree add -q --detach ~/two/w
        refused "added the worktree w" nexus run keep r
        agent s 'git worktree remove ~/two/w'; git -C ~/two/w commit -q --allow-empty -m mine
        refused "removed the worktree w" nexus run keep s"#,
    );
}

#[test]
fn a_submodule_stays_with_its_superproject_and_line_endings_are_converted() {
    check(
        r#"git clone -q . ~/library; git submodule -q add ~/library sub; echo 'b eol=crlf' > .gitattributes; git add .; git commit -qm sub; rm b; git checkout -q b
        agent s 'printf "x\r\n" >> b; cd sub; echo x >> a; git commit -qam inner; cd ..; git commit -qm outer sub'; git commit -q --allow-empty -m mine
        has "$(nexus run keep s)" "git -C sub merge nexus/s"; clean
        same "$(git show --format= --numstat nexus/s | xargs)" "1 0 b""#,
    );
}

#[test]
fn the_review_and_the_keep_say_what_happens_to_branches_and_to_files_of_the_user() {
    check(
        r#"git branch wip; echo KEY=1 > .env
        nexus run --name r --hidden c -- sh -c 'git branch -qD wip; git switch -qc fix; echo x >> a; git add -A; git commit -qm agent'
        for said in "$(nexus run diff r)" "$(nexus run keep r --dry-run)"; do
            for text in "branch wip: deleted" "branch fix: created" "switched from main to fix" "did not write: .env, c"; do has "$said" "$text"; done
        done"#,
    );
}

#[test]
fn directories_that_are_removed_outside_keep_the_files_of_the_run() {
    check(
        r#"for n in $(seq 200); do echo $n > d/$n; done; git add .; git commit -qm many; mkdir gone
        agent r 'for n in $(seq 30); do echo r$n > gone/$n; done; git add .; git commit -qm agent'; git gc -q; rmdir gone
        same "$(agent r 'git fsck --no-dangling; git status -s; ls -d g*; cat gone/7' | xargs)" "gone r7"
        nexus run keep r; clean
        if strace -o /dev/null -e 'inject=/^renameat2?$:signal=KILL:when=2' nexus run undo r; then exit 1; fi 2>/dev/null
        refused "an undo was interrupted" nexus run keep r; nexus run undo r; clean"#,
    );
}

#[test]
fn an_undo_names_a_branch_that_git_has_packed_since_the_keep() {
    check(
        r#"nexus run -q --name r -- git branch work; nexus run keep r; git pack-refs --all
        refused ".git/refs/heads/work" nexus run undo r; git rev-parse --verify work; clean
        git branch -qD work; nexus run undo r; clean"#,
    );
}

#[test]
fn an_edit_of_an_untracked_file_stays_out_of_the_runs_branch() {
    check(
        r#"git update-index --skip-worktree c; echo password | tee local > c
        agent r 'echo agent >> a; git commit -qam agent; echo debug | tee -a local >> c; echo n > new'
        echo mine >> b; git commit -qam mine; nexus run keep r
        same "$(changed nexus/r) / $(cat c local | xargs)" "A new / password debug password debug"
        git merge -q --no-edit nexus/r; clean "?? local""#,
    );
}
