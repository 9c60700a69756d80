//! Asks git what the files of a story are without the agent's work.

use std::fs;

use nexus_tests::sh;
use tempfile::TempDir;

use super::model::{BACKUP, Tree};
use super::stage::read_folder;
use super::story::Story;

const REVERT: &str = "
mkdir files; cd files; export GIT_DIR=../git GIT_WORK_TREE=.
git init -q -b main --template=
git fast-import --quiet < ../commits
git reset -q --hard
git revert --no-commit $(git rev-list --committer=AGENT main) || {
  git ls-files --unmerged | grep -q .
  touch ../conflict
}";

/// Commits each step in a local repository, and reverts the agent's commits. Returns the working
/// files, or `None` if git has a conflict. Backups are not tracked.
pub(super) fn git_revert(story: &Story) -> Option<Tree> {
    let folder = TempDir::with_prefix("nexus-oracle-").expect("it is writable");
    let mut commits = commit("BASE", &story.base);
    for step in &story.steps {
        commits.push_str(&commit(step.author.mark(), &step.after));
    }
    fs::write(folder.path().join("commits"), commits).expect("the folder is ours");
    sh(folder.path(), REVERT);
    let files = read_folder(&folder.path().join("files")).expect("the folder is ours");
    (!folder.path().join("conflict").exists()).then_some(files)
}

/// Returns a commit in the format of `git fast-import`.
fn commit(author: &str, tree: &Tree) -> String {
    let mut commit =
        format!("commit refs/heads/main\ncommitter {author} <> 1 +0000\ndata 0\ndeleteall\n");
    for (path, text) in tree.iter().filter(|(path, _)| !path.ends_with(BACKUP)) {
        commit.push_str(&format!(
            "M 644 inline {path}\ndata {}\n{text}\n",
            text.len()
        ));
    }
    commit
}
