//! Reads and writes the roles of one inode as texts that mean the same in every copy of a zone.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_relations::{Change, Filter, Object, Tuple};
use nexus_service_api::Context;

use super::files::STOP;
use super::relation_store::name_of;
use super::shares::Shares;

pub(super) fn parse(inode: u64, text: &str) -> Result<Tuple> {
    match text {
        STOP => Ok(Tuple::new(Object::file(inode), STOP, Object::file(inode))),
        _ => format!("{}#{text}", Object::file(inode)).parse(),
    }
}

pub(super) fn text_of(tuple: &Tuple) -> String {
    match &*tuple.relation {
        STOP => STOP.to_owned(),
        _ => tuple
            .to_string()
            .split_off(tuple.object.to_string().len() + 1),
    }
}

/// These methods check no permissions. They fail with `Unavailable` if the roles are in doubt.
#[compile_once]
impl Shares {
    /// Returns the sorted roles of an inode, such as `viewer@user:ann`, and `stop` for a restriction.
    /// The result includes every change that has been committed.
    pub async fn role_texts(&self, who: &Context, inode: u64) -> Result<Vec<String>> {
        let _settled = self.relation_store.lock_for_write(who).await;
        let id = inode.to_string();
        let filter = Filter {
            object_kind: Some("file"),
            object_id: Some(&id),
            ..Filter::default()
        };
        let mut texts: Vec<_> = self
            .tuples_matching(&filter)?
            .into_iter()
            .map(|tuple| text_of(&tuple))
            .collect();
        texts.sort();
        Ok(texts)
    }

    /// Applies the difference between two sorted lists of roles to an inode.
    pub async fn change_role_texts(
        &self,
        who: &Context,
        inode: u64,
        old: &[String],
        new: &[String],
    ) -> Result<()> {
        let mut changes = std::collections::BTreeMap::new();
        for text in old.iter().filter(|text| new.binary_search(text).is_err()) {
            let tuple = parse(inode, text)?;
            changes.insert(name_of(&tuple), Change::Delete(tuple));
        }
        for text in new.iter().filter(|text| old.binary_search(text).is_err()) {
            let tuple = parse(inode, text)?;
            changes.insert(name_of(&tuple), Change::Write(tuple));
        }
        self.change_all(who, changes.into_values().collect()).await
    }
}
