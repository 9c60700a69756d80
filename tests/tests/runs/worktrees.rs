//! Tests the review of a git worktree that a run adds.

use super::Desk;

#[test]
fn a_new_worktree_is_compared_with_the_commit_that_it_started_from() {
    for place in ["~/.codex/worktrees/w", "ignored/w"] {
        Desk::with("git init -qb main; git config user.name a; git config user.email a@b; echo ignored | tee a b c .gitignore; git add .; git commit -qm one").sh(&format!(
            r#"nexus run exec r -- sh -ec 'git worktree add -q --detach {place}; cd {place}; echo more >> a; git commit -qam two; rm b; echo new | tee d ignored'
            same "$(nexus run diff r --stat | grep -o '[^/]* |' | xargs)" "a | b | d |"
            refused "as a whole" nexus run drop r --path {place}/a
            nexus run keep r --branch; same "$(git diff --name-status main nexus/r | xargs)" "M a D b A d"
            nexus run keep r .; git fsck --strict; same "$(git -C {place} status -s | xargs)" "D b ?? d""#
        ));
    }
}

#[test]
fn no_checkout_loses_its_work_silently() {
    Desk::with("git init -qb main; git -c user.name=a -c user.email=a@b commit -qm one --allow-empty").sh(
        r#"nexus run exec r -- sh -ec 'touch main; for top in ~/w /tmp/t; do git worktree add -q --detach $top; touch $top/other; done'
        for twice in 1 2; do nexus run keep r --branch; done
        same "$(for branch in $(git branch --list 'nexus/*'); do git ls-tree --name-only $branch; done | xargs)" "main other"
        has "$(nexus run drop r 2>&1)" "uncommitted in the git worktree /tmp/t""#,
    );
}
