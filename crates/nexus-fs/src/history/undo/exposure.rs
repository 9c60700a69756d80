//! Keeps an undo from moving the later work of others to where more people can read it.

use nexus_kernel::{Result, Revision};
use nexus_service_api::Target;

use super::conflicts::Cause;
use super::places::DirectoryPaths;
use super::plan::Moves;
use super::rows::read_inode;
use super::structure::{Problem, TreeCheck};

/// The number of names read at a time.
const PAGE: usize = 1_000;

const EXPOSES: &str = "more people can read the place to which this would move back, and others have written to \
    it since it was moved; move their work away first, or force the undo";

impl TreeCheck<'_, '_> {
    /// Checks that an entry which moves back gains no readers, or has nothing that is new to them.
    pub(super) async fn of_new_readers(
        &self,
        ino: u64,
        moves: &Moves,
        now: &mut DirectoryPaths<'_>,
        after: &mut DirectoryPaths<'_>,
    ) -> Result<Option<Problem>> {
        let renames = moves.lost.iter().zip(&moves.gained);
        for (from, to) in renames.filter(|(from, to)| from.0 != to.0) {
            let places = (now.name(from, ino).await?, after.name(to, ino).await?);
            let (Some(is), Some(will_be)) = &places else {
                continue;
            };
            let [is, will_be] = [is, will_be].map(|(path, inodes)| Target { path, inodes });
            let authorizer = &self.tx.tree().authorizer;
            if authorizer.new_readers(is, will_be).await?.is_empty() {
                continue;
            }
            let writes = self
                .rows
                .names
                .get(to)
                .into_iter()
                .flat_map(|it| &it.writes);
            let moved = writes.map(|(at, _)| *at).find(|at| (self.ours)(*at));
            if let Some(by) = self.foreign_write(ino, moved.unwrap_or_default()).await? {
                let cause = Cause::explained(Some(by), true, EXPOSES);
                return Ok(Some(Problem { ino, cause }));
            }
        }
        Ok(None)
    }

    /// Returns a foreign write after `since` to a file, or to anything in a directory.
    async fn foreign_write(&self, top: u64, since: Revision) -> Result<Option<Revision>> {
        let (view, mut open) = (self.tx.view(), vec![top]);
        while let Some(ino) = open.pop() {
            self.tx.caller.check_may_continue()?;
            let Some(inode) = view.inode(ino).await? else {
                continue;
            };
            if inode.revision > since {
                let history = read_inode(self.tx, ino, since, None).await?;
                let mut writes = history.states.iter().map(|state| state.since);
                if let Some(by) = writes.find(|at| *at > since && !(self.ours)(*at)) {
                    return Ok(Some(by));
                }
            }
            if inode.record.is_dir() {
                let mut pages = view.child_pages(ino, PAGE);
                while let Some(children) = pages.next_page().await? {
                    open.extend(children.iter().map(|child| child.dentry.ino));
                }
            }
        }
        Ok(None)
    }
}
