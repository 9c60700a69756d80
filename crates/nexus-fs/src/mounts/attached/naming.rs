//! Assigns file names to the keys of a listing, in which an object and a folder may share a name.
//!
//! In that case an empty object is treated as the folder's marker, and only the folder is shown.
//! Any other object keeps the name, and the folder appears beside it as `name%2F`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use nexus_store_api::ExternalObject;

use super::import::StoreEntry;
use super::names::{name_of, second_name_of};

/// Assigns names to the keys of one directory, page by page.
#[derive(Default)]
pub(super) struct NameAssigner {
    /// The non-empty objects on earlier pages. A later page may have a folder of the same name.
    files: BTreeSet<String>,
}

impl NameAssigner {
    /// Returns a page's entries below `prefix` by name, and the number of keys that are too long
    /// for a name. `last` is the last key component on the page.
    pub(super) fn page(
        &mut self,
        prefix: &str,
        (objects, folders): (Vec<ExternalObject>, Vec<String>),
        last: Option<&str>,
    ) -> (BTreeMap<String, StoreEntry>, u64) {
        let (mut seen, mut hidden) = (BTreeMap::new(), 0);
        let mut show = |name: Option<String>, what| match name {
            Some(name) => drop(seen.insert(name, what)),
            None => hidden += 1,
        };
        for object in objects {
            // An empty component is the marker of the directory itself.
            let part = object.key.strip_prefix(prefix);
            let Some(part) = part.filter(|part| !part.is_empty()) else {
                continue;
            };
            if object.size > 0 {
                self.files.insert(part.to_owned());
            }
            show(name_of(part).map(Cow::into_owned), StoreEntry::File(object));
        }
        for key in folders {
            let part = key.strip_prefix(prefix);
            let Some(part) = part.and_then(|part| part.strip_suffix('/')) else {
                continue;
            };
            let name = match self.files.contains(part) {
                true => second_name_of(part),
                false => name_of(part).map(Cow::into_owned),
            };
            show(name, StoreEntry::Folder(key));
        }
        if let Some(last) = last {
            // All keys between `a` and `a/` begin with `a`.
            self.files.retain(|file| last.starts_with(file));
        }
        (seen, hidden)
    }
}
