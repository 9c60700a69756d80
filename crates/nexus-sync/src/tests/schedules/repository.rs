//! A repository in the schedules. A commit adds an object, and then writes the same text to `HEAD` and to
//! the only branch, whose name changes. The text has a line for each commit so far.

use nexus_kernel::Result;

use super::changes::commit;
use super::{Disk, World, file, violated};
use crate::records::{DIRECTORY, FILE};

const PLACES: [&str; 2] = ["/r", "/s"];

/// Returns the paths and the contents of the branches.
fn branches(disk: &Disk, top: &str) -> Vec<(String, bytes::Bytes)> {
    let inside = disk
        .tree()
        .filter(|it| it.0.starts_with(&format!("{top}/refs/")));
    Vec::from_iter(inside.map(|it| (it.0.to_owned(), it.1.value.etag.clone())))
}

impl World {
    pub(super) fn use_repository(&mut self, at: usize) {
        let disk = self.sites[at].disk.clone();
        let disk = &mut *disk.lock();
        (disk.revision, disk.now) = (disk.revision + 1, disk.now + 1_000);
        let found = PLACES.into_iter().find(|it| disk.get(it).is_some());
        let top = found.unwrap_or(PLACES[0]);
        match self.random.below(10) {
            0 if found.is_some() => {
                self.renewed.insert(top.to_owned());
                self.remove(at, disk, top);
                commit(at, disk, top, None);
            }
            1 if self.has_renames && found == Some("/r") && disk.get("/s").is_none() => {
                self.rename(at, disk, "/r", "/s");
            }
            _ => self.commit_to(at, disk, top),
        }
    }

    fn commit_to(&mut self, at: usize, disk: &mut Disk, top: &str) {
        self.serial += 1;
        let line = format!("c{}", self.serial);
        for directory in ["", "/objects", "/refs"].map(|it| [top, it].concat()) {
            if disk.get(&directory).is_none() {
                disk.set(&directory, Some(file(DIRECTORY, "")));
                commit(at, disk, &directory, None);
                disk.revision += 1;
            }
        }
        let (object, head) = (format!("{top}/objects/{line}"), format!("{top}/HEAD"));
        disk.set(&object, Some(file(FILE, "o")));
        commit(at, disk, &object, None);
        disk.revision += 1;
        let earlier = disk.get(&head).map(|it| it.value.etag.clone());
        let text = format!(
            "{}{line}\n",
            str::from_utf8(&earlier.unwrap_or_default()).unwrap()
        );
        for (branch, _) in branches(disk, top) {
            disk.set(&branch, None);
        }
        disk.set(&format!("{top}/refs/{line}"), Some(file(FILE, &text)));
        disk.set(&head, Some(file(FILE, &text)));
        commit(at, disk, top, None);
        self.owed.extend(self.facts(&head, &line.into()));
    }
}

/// Checks that each repository is as some commit has left it.
pub(super) fn check(disk: &Disk) -> Result<()> {
    // An unfinished removal can leave a directory that is no repository.
    let is_repository = |top: &&str| disk.get(&format!("{top}/objects")).is_some();
    for top in PLACES.into_iter().filter(is_repository) {
        let head = disk.get(&format!("{top}/HEAD")).map(|it| &it.value.etag);
        let branches = branches(disk, top);
        if !branches.iter().map(|it| &it.1).eq(head) {
            return violated("a repository is mixed", (head, branches));
        }
    }
    Ok(())
}
