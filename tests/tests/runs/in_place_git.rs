//! Tests the drop and undo of a run in place after the user has used git. The judge is git.

/// `follow` runs the git commands that a message advises.
const START: &str = r#"git init -qb main; echo a > a; git add .; git commit -qm start
agent='echo x >> a; git commit -qam agent'
at() { git fsck --no-dangling; same "$(git log -1 --format=%s) $(git status -s)" "$1"; }
follow() { printf '%s\n' "$1" | grep -o 'git -C [^`]*' | sh -e; }
"#;

#[track_caller]
fn in_repository(script: &str) {
    super::in_place::as_user(&[START, script].concat());
}

#[test]
fn a_later_gc_blocks_neither_a_drop_nor_its_undo() {
    in_repository(
        r#"git tag -a old -m old; git branch side; git gc -q; before=$(git for-each-ref)
        work="git switch -qc feature/x; $agent; git tag -a new -m new; git branch -qD side; git switch -q main; git merge -q feature/x"
        for ending in true 'git gc -q'; do
            place r "$work; $ending"; git branch mine HEAD~; git gc -q; after=$(git for-each-ref)
            lacks "$(nexus run drop r)" warning; at "start "; same "$(git for-each-ref | grep -v mine)" "$before"
            git gc -q --prune=now; nexus run undo r; at "agent "; same "$(git for-each-ref)" "$after"
            nexus run drop r; nexus run drop r; git branch -qD mine
        done
        # The loose file of `main` ends as it began, and hides a packed value that the run has written.
        git commit -qm mine --allow-empty; place s "git gc -q; $agent; git reset -q --hard HEAD~"; git gc -q
        nexus run drop s; at "mine ""#,
    );
}

#[test]
fn what_was_staged_later_stays_staged() {
    in_repository(
        r#"seq 9 > a; touch empty; git add .; git commit -qm nine
        for format in --index-version=2 --index-version=4 --split-index; do
            git update-index $format; place r 'sed -i s/1/one/ a; touch new; rm empty; git add -A; git commit -qm agent'
            touch -d yesterday a; git status -s; nexus run drop r; at "nine "; nexus run undo r; at "agent "
            sed -i s/9/nine/ a; echo m > m; git add a m
            nexus run drop r; at "nine $(printf 'M  a\nA  m')"; same "$(git show :a | sed -n '1p;$p' | xargs)" "1 nine"
            nexus run undo r; at "agent $(printf 'M  a\nA  m')"; nexus run drop r; nexus run drop r; git reset -q --hard
        done"#,
    );
}

#[test]
fn an_undo_that_skips_a_repository_says_how_to_restore_it() {
    in_repository(
        r#"place r "$agent"; nexus run drop r; git commit -qm mine --allow-empty; git gc -q --prune=now
        refused "only as a whole" nexus run undo r
        said=$(nexus run undo r --skip-conflicts); has "$said" "not all changes"; has "$said" "refs/heads/main stays"
        follow "$said"; git reset -q; at "agent ""#,
    );
}

#[test]
fn a_forced_drop_names_and_saves_the_references_that_it_overwrites() {
    in_repository(
        r#"place r "$agent; git gc -q"; git commit -qm mine --allow-empty; git tag v1; git gc -q
        refused "can overwrite your change to refs/heads/main" nexus run drop r
        said=$(nexus run drop r --force); has "$said" "overwrote your change to refs/heads/main"
        at "start "; same "$(git tag)" v1; refused "your versions of .git" nexus run drop r
        nexus run undo r; at "mine "; refused "conflict  .git/refs/heads/main" nexus run drop r
        nexus run drop r --force; follow "$said"; at "mine M  a""#,
    );
}

#[test]
fn a_refusal_names_a_command_that_loses_nothing() {
    in_repository(
        r#"place r "git switch -qc work; $agent; git switch -q main"; git switch -q work
        refused "this branch is checked out" nexus run drop r; git switch -q main; nexus run drop r; same "$(git branch)" "* main"
        place s "$agent"; git commit -qm mine --allow-empty; refused "nexus run keep s .git" nexus run drop s
        has "$(nexus run keep s .git)" "kept as a whole, so refs/heads/main stays"; nexus run drop s; at "mine  M a"
        echo staged > b; git add b; place t 'git rm -qf b'; git gc -q --prune=now; has "$(nexus run drop t)" "lacks objects""#,
    );
}

#[test]
fn an_undo_and_a_drop_of_paths_report_missing_objects() {
    in_repository(
        r#"echo staged > b; git add b; place r 'git commit -qm run'; echo later >> b; git add b
        nexus run drop r; git gc -q --prune=now; has "$(nexus run undo r)" "lacks objects""#,
    );
    in_repository(
        r#"echo staged > b; git add b; place r 'git rm -qf b'; git gc -q --prune=now
        refused "lacks objects" nexus run drop r --path ."#,
    );
}

#[test]
fn a_repository_outside_the_project_is_named_with_the_command_that_resets_it() {
    in_repository(
        r#"git worktree add -q ~/linked; git init -q ~/top
        git -C ~/top -c protocol.file.allow=always submodule -q add ~/project sub; git -C ~/top/sub switch -q --detach
        for name in linked top/sub; do
            cd ~/$name; before=$(git status -sb)
            said=$(place r "$agent"); has "$said" "a drop leaves the run's commits"; has "$said" "$(git rev-parse HEAD~)"
            nexus run exec r -- git switch -qc work
            said=$(nexus run drop r); has "$said" "the commits and the index stay"; at "agent  M a"
            follow "$said"; at "start "; same "$(git status -sb)" "$before"; lacks "$(nexus run drop r 2>&1)" "the index stay"
        done"#,
    );
}

#[test]
fn a_submodule_is_restored_like_any_repository() {
    in_repository(
        r#"git clone -q . ~/library; git -c protocol.file.allow=always submodule -q add ~/library lib/refs
        git commit -qm top; cd lib/refs; git gc -q; before=$(git for-each-ref); cd ../..
        place r "cd lib/refs; $agent; git tag new"; git -C lib/refs gc -q
        lacks "$(nexus run drop r)" warning; at "top "
        (cd lib/refs; at "start "; same "$(git for-each-ref)" "$before")
        nexus run undo r; (cd lib/refs; at "agent "; same "$(git tag)" new; git commit -qm mine --allow-empty; git gc -q)
        refused "can overwrite your change to refs/heads/main" nexus run drop r; cd lib/refs; at "mine ""#,
    );
}

#[test]
fn a_reftable_that_git_has_rewritten_since_is_never_restored() {
    in_repository(
        r#"rm -rf .git; git init -qb main --ref-format=reftable 2>/dev/null || exit 0; git add .; git commit -qm start
        place r "$agent"; nexus run drop r; at "start "; nexus run undo r; at "agent "; git gc -q
        refused "reftable format" nexus run drop r; refused "reftable format" nexus run drop r --force; at "agent "
        nexus run keep r .git; nexus run drop r; at "agent  M a""#,
    );
}

#[test]
fn a_branch_that_was_packed_in_a_bare_repository_is_named() {
    in_repository(
        r#"git init -q --bare remote.git; place r 'git push -q remote.git main'; git -C remote.git pack-refs --all
        refused "remote.git/refs/heads/main" nexus run drop r; git -C remote.git fsck"#,
    );
}
