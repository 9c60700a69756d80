//! Runs random git commands in two runs and outside them, and keeps the runs in a random order. The
//! repository must stay sound, no commit may be lost, and no commit may change another author's file.

use nexus_tests::{Random, widened};

use super::Desk;
use super::git::REPOSITORY;

const AUTHORS: [&str; 3] = ["me", "one", "two"];

/// Returns a command that changes only the author's own files, and prints each commit that it makes.
fn step(random: &mut Random, author: &str, number: usize) -> String {
    let file = format!("{author}/{}", random.below(3));
    let edit = format!("mkdir -p {author}; echo {number} >> {file}");
    let commit = format!("git commit -qm {author} && git rev-parse HEAD");
    match random.below(12) {
        0..=2 => format!("{edit}; git add {author}; {commit}"),
        3 | 4 => format!("{edit}; git add -A; {commit}"),
        5 => format!("git rm -qf {file} && {commit}"),
        6 => format!("git switch -qc {author}-{number}"),
        7 => format!("git branch {author}-left-{number}; git switch -q main"),
        8 => format!("{edit}; git add {author}; git stash -q; git rev-parse stash"),
        9 => format!(
            "git tag -a -m {author} tag-{} && git rev-parse HEAD",
            random.below(3)
        ),
        10 => {
            ["git gc -q --prune=now", "git pack-refs --all", "git status"][random.below(3)]
                .to_owned()
                + " >/dev/null"
        }
        // What the user leaves uncommitted is visible in a run, as it would be to an agent without one.
        _ if author == "me" => "git switch -q --detach".to_owned(),
        _ => edit,
    }
}

#[test]
fn no_commit_is_lost_or_changes_the_file_of_another_author() {
    for seed in 1..=widened(5) as u64 {
        let mut random = Random::new(seed);
        let mut script = String::new();
        for number in 0..18 {
            let author = AUTHORS[random.below(3)];
            let run = if author == "me" {
                String::new()
            } else {
                format!("nexus run exec -q {author} --")
            };
            let step = step(&mut random, author, number);
            script += &format!("{run} sh -c '{step}' >> $DESK/commits 2>/dev/null || true\n");
        }
        let first = 1 + random.below(2);
        for run in [AUTHORS[first], AUTHORS[3 - first]] {
            let way = ["", "--force", "--branch"][random.below(3)];
            script += &format!(
                "if nexus run show {run} 2>&1 | grep -q '^  '; then nexus run keep {run} {way}; fi
                same \"$(git diff --cached --name-only | grep -v '^one\\|^two' || true)\" ''\n"
            );
        }
        Desk::with(REPOSITORY).sh(&format!(
            r#"echo seed {seed}
            {script}
            git fsck --strict --no-dangling
            all=$(git rev-list --all $(git stash list --format=%H))
            for commit in $(cat $DESK/commits); do has "$all" $commit; done
            for commit in $(git rev-list --no-merges --min-parents=1 --all --grep='^\(me\|one\|two\)$' --grep=^Uncommitted); do
                author=$(git log -1 --format=%s $commit)
                same "$(git show --format= --name-only $commit | grep -v "^${{author##* }}/" || true)" ""
            done"#
        ));
    }
}
