//! What users do in a schedule.

use bytes::Bytes;
use nexus_tree::path::is_within;

use super::{Disk, World, file, is_restricted, visible};
use crate::records::{Author, DIRECTORY, FILE, ancestors};
use crate::store::{LocalCommit, Observed, Touched};

impl World {
    pub(super) fn forgive(&mut self, path: &str, content: &Bytes) {
        self.facts(path, content)
            .iter()
            .for_each(|fact| _ = self.owed.remove(fact));
    }

    pub(super) fn remove(&mut self, at: usize, disk: &mut Disk, top: &str) {
        let paths: Vec<String> = disk
            .tree()
            .rev()
            .filter(|it| is_within(it.0, top))
            .map(|it| it.0.to_owned())
            .collect();
        for path in paths {
            for content in visible(disk, &path).into_iter().filter(|it| !it.is_empty()) {
                self.forgive(&path, &content);
                self.sites[at].deleted.push((path.clone(), content));
            }
            disk.handle.take_if(|it| *it == path);
            disk.set(&path, None);
        }
    }

    /// Writes to `path` what `old` becomes with one new line.
    fn write(&mut self, disk: &mut Disk, path: &str, old: Option<Bytes>) {
        self.serial += 1;
        let line = format!("w{}", self.serial);
        let text = old.as_ref().map(|it| str::from_utf8(it).unwrap());
        let new = match text.filter(|_| self.has_renames && self.random.below(2) == 0) {
            Some(text) => file(FILE, &format!("{text}{line}\n")),
            None => file(FILE, &self.random.edit(text, &line)),
        };
        let kept = self.facts(path, &new.value.etag);
        for replaced in self.facts(path, &old.unwrap_or_default()) {
            if !kept.contains(&replaced) {
                self.owed.remove(&replaced);
            }
        }
        let line = Bytes::from(line);
        self.owed.extend(self.facts(path, &line));
        // Whoever moves a file decides who may read it.
        let is_secret = is_restricted(disk, path) && !self.has_renames;
        self.secret
            .extend(is_secret.then(|| (path.to_owned(), line)));
        disk.set(path, Some(new));
    }

    /// Renames an entry to an unused name, or saves a file through a temporary or a backup file.
    fn rename_or_save(&mut self, at: usize, disk: &mut Disk, path: &str) {
        let (old, to) = (disk.get(path).unwrap().value.clone(), self.random.path());
        let can_move = disk.get(to).is_none()
            && !is_within(to, path)
            && ancestors(to)
                .iter()
                .all(|it| disk.get(it).is_some_and(|it| it.value.kind == DIRECTORY));
        let aside = &format!("{path}~");
        match self.random.below(4) {
            0 if old.kind == FILE && disk.get(aside).is_none() => {
                disk.revision += 1;
                self.write(disk, aside, Some(old.etag));
                commit(at, disk, aside, None);
                self.rename(at, disk, aside, path);
            }
            1 if old.kind == FILE && disk.get(aside).is_none() => {
                self.rename(at, disk, path, aside);
                disk.revision += 1;
                self.write(disk, path, Some(old.etag));
                commit(at, disk, path, None);
                disk.revision += 1;
                disk.set(aside, None);
                commit(at, disk, aside, None);
            }
            _ if can_move => self.rename(at, disk, path, to),
            _ if disk.get("/m").is_none() => self.rename(at, disk, path, "/m"),
            _ if disk.get("/d").is_none() => self.rename(at, disk, "/m", "/d"),
            _ => {}
        }
    }

    pub(super) fn rename(&mut self, at: usize, disk: &mut Disk, from: &str, to: &str) {
        disk.revision += 1;
        disk.rename(from, to);
        self.renewed.extend([from, to].map(str::to_owned));
        commit(at, disk, to, Some(from));
    }

    /// Writes through the open file, wherever that is by now, or opens one. Returns whether it wrote.
    fn use_handle(&mut self, at: usize, disk: &mut Disk, path: &str) -> bool {
        let is_file = |path: &str| disk.get(path).is_some_and(|it| it.value.kind == FILE);
        let Some(open) = disk.handle.clone().filter(|it| is_file(it)) else {
            disk.handle = is_file(path).then(|| path.to_owned());
            self.renewed.extend(disk.handle.clone());
            return false;
        };
        self.write(disk, &open, disk.get(&open).map(|it| it.value.etag.clone()));
        commit(at, disk, &open, None);
        true
    }

    /// Makes one commit as a user, which the engine notices only later.
    pub(super) fn change(&mut self, at: usize) {
        let (disk, path) = (self.sites[at].disk.clone(), self.random.path());
        let disk = &mut *disk.lock();
        (disk.revision, disk.now) = (disk.revision + 1, disk.now + 1_000);
        if self.has_renames && self.random.below(4) == 0 && self.use_handle(at, disk, path) {
            return;
        }
        // A file in the way is changed instead.
        let path = ancestors(path)
            .into_iter()
            .find(|it| disk.get(it).is_some_and(|it| it.value.kind == FILE))
            .unwrap_or(path);
        if self.has_renames && disk.get(path).is_some() && self.random.below(2) == 0 {
            return self.rename_or_save(at, disk, path);
        }
        match (
            disk.get(path).map(|it| Observed::clone(it)),
            self.random.below(8),
        ) {
            (Some(_), 0 | 1) => self.remove(at, disk, path),
            (Some(mut old), choice) if old.value.kind == DIRECTORY => {
                let was_granted = old.roles.pop_if(|it| it.as_str() != "stop").is_some();
                if choice < 5 {
                    old.roles = vec!["stop".to_owned()];
                }
                old.roles
                    .extend((!was_granted).then(|| "viewer@user:ann".to_owned()));
                disk.set(path, Some(old));
            }
            (Some(old), 2) if disk.get("/b").is_none() => {
                self.renewed
                    .extend((visible(disk, path).len() > 1).then(|| "/b".to_owned()));
                self.remove(at, disk, path);
                self.write(disk, "/b", Some(old.value.etag));
                commit(at, disk, "/b", Some(path));
                // The commit also edits the file.
                return disk.commits.last_mut().unwrap().plain_moves.clear();
            }
            _ => {
                for above in ancestors(path) {
                    if disk.get(above).is_none() {
                        disk.set(above, Some(file(DIRECTORY, "")));
                    }
                }
                let old = disk.get(path).map(|it| it.value.etag.clone());
                self.write(disk, path, old);
            }
        }
        commit(at, disk, path, None);
    }
}

/// Logs the current revision as a change of `path`, which is a rename if it has a `former` path.
pub(super) fn commit(at: usize, disk: &mut Disk, path: &str, former: Option<&str>) {
    disk.commits.push(LocalCommit {
        revision: disk.revision,
        time: disk.now,
        by: Author {
            actor: format!("user:{at}"),
            ..Author::default()
        },
        touched: [path]
            .into_iter()
            .chain(former)
            .map(Touched::tree)
            .collect(),
        moves: former
            .iter()
            .map(|it| (path.to_owned(), (*it).to_owned()))
            .collect(),
        plain_moves: former.iter().map(|_| path.to_owned()).collect(),
        is_replayed: false,
    });
}
