//! Reads and writes roles and other relationships as texts that mean the same in every copy of a zone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use bytes::Bytes;
use nexus_api::Role;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_relations::{Change, Files, Filter, Object, Tuple};
use nexus_service_api::Context;

use super::files::STOP;
use super::names::GROUP;
use super::relation_store::{name_of, tuple_of};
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

/// Returns whether a text is a role that any file of any zone can have.
#[doc(hidden)]
#[must_use]
pub fn is_role_text(text: &str) -> bool {
    // A zone's own definitions cannot change the relations of a file.
    static BUILT_IN: LazyLock<Files> =
        LazyLock::new(|| Files::new("").expect("the default schema is valid"));
    parse(0, text).is_ok_and(|tuple| {
        (tuple.relation == STOP) == (text == STOP)
            && BUILT_IN.validate(&[Change::Write(tuple)]).is_ok()
    })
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
        let mut changes = BTreeMap::new();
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

    /// Returns the relationships that are not roles on files, each with its bracketed caveat and expiry.
    #[doc(hidden)]
    pub fn relationship_limits(&self) -> Result<BTreeMap<String, Bytes>> {
        let has_only_groups = self.relation_store.index()?.definitions().is_empty();
        let filter = Filter {
            object_kind: has_only_groups.then_some(GROUP),
            ..Filter::default()
        };
        let mut all = BTreeMap::new();
        for tuple in self.tuples_matching(&filter)? {
            if tuple.object.kind != "file" {
                let name = name_of(&tuple);
                let limits = Bytes::from(tuple.to_string().split_off(name.len()));
                all.insert(name, limits);
            }
        }
        Ok(all)
    }

    /// Returns the names of the relationships whose loss may give somebody access: the denials, what the
    /// zone's own schema excludes, and the direct and indirect memberships of the groups that these name.
    #[doc(hidden)]
    pub fn denying_relationships(&self) -> Result<BTreeSet<String>> {
        let schema = self.relation_store.index()?.engine().schema().clone();
        let mut relations = schema.limiting_relations();
        relations.retain(|(kind, _)| kind != GROUP);
        relations.push(("file".to_owned(), Role::Denied.as_str().to_owned()));
        let mut open = Vec::new();
        for (kind, relation) in &relations {
            open.extend(self.tuples_matching(&Filter {
                object_kind: Some(kind.as_str()),
                relation: Some(relation.as_str()),
                ..Filter::default()
            })?);
        }
        let (mut names, mut groups, now) = (BTreeSet::new(), BTreeSet::new(), self.clock.now());
        while let Some(tuple) = open.pop() {
            if tuple.expires.is_some_and(|end| end <= now) {
                continue;
            }
            names.insert(name_of(&tuple));
            let subject = &tuple.subject.object;
            if subject.kind == GROUP && groups.insert(subject.id.clone()) {
                open.extend(self.tuples_matching(&Filter {
                    object_kind: Some(GROUP),
                    object_id: Some(subject.id.as_str()),
                    ..Filter::default()
                })?);
            }
        }
        Ok(names)
    }

    /// Returns whether a text is a relationship, other than a role on a file, that this copy does not have.
    #[doc(hidden)]
    #[must_use]
    pub fn lacks_relationship(&self, text: &str) -> bool {
        text.parse::<Tuple>().is_ok_and(|tuple| {
            tuple.object.kind != "file" && !matches!(self.stored_as(&tuple), Ok(Some(_)))
        })
    }

    /// Returns a relationship with the caveat and expiry that it has in this copy.
    fn stored_as(&self, tuple: &Tuple) -> Result<Option<Tuple>> {
        let (object, subject) = (&tuple.object, &tuple.subject.object);
        let found = self.tuples_matching(&Filter {
            object_kind: Some(&object.kind),
            object_id: Some(&object.id),
            subject_kind: Some(&subject.kind),
            subject_id: Some(&subject.id),
            ..Filter::default()
        })?;
        let name = name_of(tuple);
        Ok(found.into_iter().find(|it| name_of(it) == name))
    }

    /// Returns the relationships that have changed since the last call, and `None` as the limits of a deleted
    /// one. Returns nothing at the first call, and after very many changes.
    #[doc(hidden)]
    #[must_use]
    pub fn take_changed_relationships(&self) -> Option<BTreeMap<String, Option<Bytes>>> {
        self.relation_store.recent.lock().replace(BTreeMap::new())
    }

    /// Gives a relationship the caveat and the earlier expiry that it has at another site, or deletes it.
    #[doc(hidden)]
    pub async fn narrow_relationship(&self, name: &str, limits: Option<Bytes>) -> Result<()> {
        let theirs = tuple_of(name, limits.as_deref().unwrap_or_default())?;
        let lock = self.relation_store.lock_for_write(&Context::system()).await;
        let Some(own) = self.stored_as(&theirs)? else {
            return Ok(());
        };
        let narrowed = Tuple {
            condition: theirs.condition.or_else(|| own.condition.clone()),
            expires: own.expires.into_iter().chain(theirs.expires).min(),
            ..own.clone()
        };
        let change = match limits {
            None => Change::Delete(own),
            Some(_) if narrowed == own => return Ok(()),
            Some(_) => Change::Write(narrowed),
        };
        lock.change(vec![change]).await.map(drop)
    }
}
