//! Resolves the names in tuples and checks against a schema, and validates tuples.

use nexus_kernel::{Error, Result};

use super::{Allowed, CaveatId, KindId, RuleId, Schema, SubjectForm};
use crate::store::Holders;
use crate::text::check_id;
use crate::tuple::{EVERYONE, Subject, Tuple};

/// The ids that the schema assigns to a tuple's names.
pub(crate) struct Names {
    pub(crate) object: KindId,
    pub(crate) relation: RuleId,
    pub(crate) subject: KindId,
    pub(crate) holders: Holders,
}

impl Schema {
    /// Checks that the schema allows a relationship to be written.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if a name is undefined, if the relation is a computed permission, or if
    /// the relation does not allow the subject, condition or expiry.
    pub fn allows(&self, tuple: &Tuple) -> Result<()> {
        self.allowed_names(tuple).map(drop)
    }

    /// Validates a relationship for writing, and returns the ids of its names.
    pub(crate) fn allowed_names(&self, tuple: &Tuple) -> Result<Names> {
        self.check(tuple)
            .map_err(|error| error.with("relationship", tuple))
    }

    fn check(&self, tuple: &Tuple) -> Result<Names> {
        check_id(&tuple.object.id)?;
        check_id(&tuple.subject.object.id)?;
        let names = self.names(tuple)?;
        if tuple.object.id == EVERYONE {
            return Err(Error::invalid(
                "the object of a relationship cannot be `*`; wildcards are allowed only \
                 as subjects",
            ));
        }
        let rule = self.rule(names.relation);
        let who = match names.holders.rule() {
            Some(_) if tuple.subject.object.id == EVERYONE => {
                let message = "a wildcard subject cannot have a `#relation`; name one object";
                return Err(Error::invalid(message));
            }
            Some(rule) => SubjectForm::HoldersOf(rule),
            None if tuple.subject.object.id == EVERYONE => SubjectForm::Everyone,
            None => SubjectForm::One,
        };
        let fits = |allowed: &&Allowed| allowed.kind == names.subject && allowed.who == who;
        let mut allowed = rule.allowed.iter().filter(fits).peekable();
        if allowed.peek().is_none() {
            let message = "the relation does not allow this type of subject; use another subject, or \
                 add its type to the schema";
            return Err(Error::invalid(message));
        }
        let caveat = tuple
            .condition
            .as_ref()
            .map(|condition| condition.caveat.as_str());
        let fits = |allowed: &&Allowed| {
            let name = allowed
                .caveat
                .map(|caveat| self.caveat(caveat).name.as_str());
            name == caveat && allowed.expires == tuple.expires.is_some()
        };
        let Some(allowed) = allowed.find(fits) else {
            let message = "the relationship's caveat and expiry do not match the relation's `with` \
                 clause; correct the relationship, or change the schema";
            return Err(Error::invalid(message));
        };
        if let (Some(caveat), Some(condition)) = (allowed.caveat, &tuple.condition) {
            self.caveat(caveat).check(&condition.facts)?;
        }
        Ok(names)
    }

    pub(crate) fn names(&self, tuple: &Tuple) -> Result<Names> {
        let object = self.kind(&tuple.object.kind)?;
        let relation = self.rule_id(object, &tuple.relation)?;
        if self.rule(relation).allowed.is_empty() {
            let message = "a permission is computed and cannot be written or deleted; name one of the \
                 relations that it is computed from";
            return Err(Error::invalid(message));
        }
        let (subject, holders) = self.subject(&tuple.subject)?;
        Ok(Names {
            object,
            relation,
            subject,
            holders,
        })
    }

    pub(crate) fn subject(&self, subject: &Subject) -> Result<(KindId, Holders)> {
        self.subjects(&subject.object.kind, subject.relation.as_deref())
    }

    pub(crate) fn subjects(&self, kind: &str, relation: Option<&str>) -> Result<(KindId, Holders)> {
        let kind = self.kind(kind)?;
        let holders = match relation {
            Some(relation) => Holders::of(self.rule_id(kind, relation)?),
            None => Holders::ITSELF,
        };
        Ok((kind, holders))
    }

    pub(crate) fn kind(&self, name: &str) -> Result<KindId> {
        let known = self.0.kind_ids.get(name).copied();
        known.ok_or_else(|| {
            let message = "the schema has no such type; define it there, or correct the name";
            Error::invalid(message).with("type", name)
        })
    }

    pub(crate) fn caveat_id(&self, name: &str) -> Option<CaveatId> {
        let caveats = (0..).map(CaveatId).zip(&self.0.caveats);
        caveats
            .into_iter()
            .find(|(_, caveat)| caveat.name == name)
            .map(|(id, _)| id)
    }

    pub(crate) fn kind_name(&self, kind: KindId) -> &str {
        &self.0.kinds[kind.index()].name
    }

    /// Returns the id of the relation or permission with this name.
    pub(crate) fn rule_id(&self, kind: KindId, name: &str) -> Result<RuleId> {
        let kind = &self.0.kinds[kind.index()];
        kind.members.get(name).copied().ok_or_else(|| {
            let message = "this type has no such relation or permission; define it in the schema, or correct the name";
            Error::invalid(message).with("type", &kind.name).with("name", name)
        })
    }
}
