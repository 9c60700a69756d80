//! An index over the tuples that reduces a file permission check to a few look-ups. It caches no
//! decisions.

use std::collections::BTreeSet;

use super::by_inode::ByInode;
use super::groups::Groups;
use super::marks::FileMarks;
use super::model::Model;
use crate::engine::Engine;
use crate::store::{Edge, Holders, Link, ObjectId, Store};
use crate::tuple::EVERYONE;

/// A file that has tuples.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shared {
    pub(super) file: ObjectId,
    /// Whether grant inheritance stops at this file.
    pub(super) stops: bool,
    /// Whether this file has a denial.
    pub(super) denies: bool,
    pub(super) marks: FileMarks,
}

#[derive(Debug)]
pub(super) struct Index {
    pub(super) model: Model,
    pub(super) shared: ByInode<Shared>,
    /// The inodes that inherit no grant.
    pub(super) stops: BTreeSet<u64>,
    pub(super) groups: Groups,
    pub(super) all_users: ObjectId,
    pub(super) all_agents: ObjectId,
}

impl Index {
    pub(super) fn of(engine: &Engine) -> Self {
        let (model, store) = (Model::of(engine.schema()), engine.store());
        let is_file = |object: &ObjectId| store.kind(*object) == model.file;
        let mut index = Self {
            shared: ByInode::for_about(store.objects().filter(is_file).count()),
            model,
            stops: BTreeSet::new(),
            groups: Groups::default(),
            all_users: ObjectId::UNKNOWN,
            all_agents: ObjectId::UNKNOWN,
        };
        for object in store.objects() {
            if store.kind(object) == index.model.file {
                index.note_file(store, object);
                continue;
            }
            for edge in store.edges(object, index.model.member) {
                index.groups.note(Link {
                    object,
                    relation: edge.relation,
                    subject: edge.subject,
                    holders: edge.holders,
                });
            }
        }
        index.note_wildcards(store);
        index
    }

    /// Updates the index after a tuple was written to the store or deleted from it.
    pub(super) fn note(&mut self, store: &Store, link: Link) {
        if link.relation == self.model.member {
            self.groups.note(link);
        } else if store.kind(link.object) == self.model.file {
            self.note_file(store, link.object);
        }
        if store.name(link.subject) == EVERYONE {
            self.note_wildcards(store);
        }
    }

    fn note_wildcards(&mut self, store: &Store) {
        let all = |kind| store.find(kind, EVERYONE).unwrap_or(ObjectId::UNKNOWN);
        (self.all_users, self.all_agents) = (all(self.model.user), all(self.model.agent));
    }

    fn note_file(&mut self, store: &Store, file: ObjectId) {
        let inode = inode(store, file);
        let stops = self.stop(store, file).is_some();
        let denies = store.edges(file, self.model.denied).next().is_some();
        if stops {
            self.stops.insert(inode);
        } else {
            self.stops.remove(&inode);
        }
        let marks = FileMarks::of(store.all_edges(file).map(|edge| edge.subject));
        let shared = Shared {
            file,
            stops,
            denies,
            marks,
        };
        match store.all_edges(file).next() {
            Some(_) => self.shared.insert(inode, shared),
            None => self.shared.remove(inode),
        }
    }

    pub(super) fn stop<'a>(&self, store: &'a Store, file: ObjectId) -> Option<&'a Edge> {
        store.edge(file, self.model.stop, Holders::ITSELF, file)
    }

    /// Returns the files of a chain that have tuples, from the last file up to the root.
    pub(super) fn upwards(&self, chain: &[u64]) -> impl Iterator<Item = &Shared> {
        chain
            .iter()
            .rev()
            .filter_map(|inode| self.shared.get(*inode))
    }
}

pub(super) fn inode(store: &Store, file: ObjectId) -> u64 {
    let inode = store.name(file).parse();
    inode.expect("files with other ids are refused")
}
