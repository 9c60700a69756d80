//! Converts between the names that users type for users, agents and groups, and the subjects of
//! relationships.

use std::borrow::Cow;

use nexus_kernel::{Error, Result, Timestamp};
use nexus_relations::{EVERYONE, Filter, Object, Paging, Subject};
use nexus_service_api::{KeyInfo, KeyService, PrincipalKind, Rights, guest};

use super::relation_store::RelationStore;
use crate::profile::Profile;
use crate::register::{Register, check_label};

pub(super) const GROUP: &str = "group";
pub(super) const MEMBER: &str = "member";
const KINDS: [&str; 3] = ["user", "agent", GROUP];
pub(super) const ALL: &str = "everyone";
/// The characters that a key's id may contain but that the tuple syntax reserves. The percent sign
/// must be escaped first.
const ESCAPES: [(char, &str); 6] = [
    ('%', "%25"),
    (':', "%3A"),
    ('#', "%23"),
    ('[', "%5B"),
    (']', "%5D"),
    ('*', "%2A"),
];

pub(super) fn escaped(id: &str) -> Cow<'_, str> {
    if !id.contains(ESCAPES.map(|(sign, _)| sign)) {
        return id.into();
    }
    ESCAPES
        .iter()
        .fold(id.to_owned(), |id, (sign, code)| id.replace(*sign, code))
        .into()
}

pub(super) fn unescaped(id: &str) -> String {
    ESCAPES.iter().rfold(id.to_owned(), |id, (sign, code)| {
        id.replace(code, &sign.to_string())
    })
}

pub(super) fn subject(kind: &str, id: &str) -> Subject {
    Subject {
        object: Object::new(kind, escaped(id)),
        relation: (kind == GROUP).then(|| MEMBER.to_owned()),
    }
}

pub(super) fn shown(object: &Object) -> String {
    match object.id.as_str() {
        EVERYONE => ALL.to_owned(),
        id => format!("{}:{}", object.kind, unescaped(id)),
    }
}

/// Parses the name of a guest. `@HOME` stands for everyone from there, and `@HOME/ID` for a user
/// unless a kind is given.
fn guest_subject(name: &str) -> Option<Subject> {
    let typed = name
        .split_once(':')
        .filter(|(kind, _)| KINDS.contains(kind));
    let (kind, id) = typed.map_or((None, name), |(kind, id)| (Some(kind), id));
    let (home, id) = guest::split(id).or_else(|| Some((id.strip_prefix('@')?, guest::EVERYONE)))?;
    match home.strip_prefix(guest::SITE) {
        Some(site) => site
            .splitn(2, '.')
            .try_for_each(|it| check_label("site", it))
            .ok()?,
        None => check_label("zone", home.strip_prefix(guest::PEER).unwrap_or(home)).ok()?,
    }
    let is_group = [guest::EVERYONE, guest::ADMINS].contains(&id.rsplit('/').next()?);
    let kind = kind.unwrap_or(if is_group { GROUP } else { "user" });
    (!id.is_empty()).then(|| subject(kind, &guest::qualify(home, id)))
}

/// Resolves names to the users, agents and groups that exist in the zone.
pub(super) struct SubjectResolver<'a> {
    pub keys: Vec<KeyInfo>,
    pub people: &'a dyn KeyService,
    pub relation_store: &'a RelationStore,
    pub provisioned: &'a Register<Profile>,
}

impl SubjectResolver<'_> {
    /// Resolves a name to its subjects. The name may be `everyone`.
    pub(super) fn some(&self, name: &str) -> Result<Vec<Subject>> {
        match name {
            ALL => Ok(["user", "agent"]
                .map(|kind| Object::new(kind, EVERYONE).into())
                .into()),
            name => Ok(vec![self.one(name)?]),
        }
    }

    /// Resolves a name to an existing user, agent or group. Unknown names are rejected, so that a
    /// typo cannot grant access to a subject that later takes that name. Guests are the exception,
    /// because only their home zone knows them.
    pub(super) fn one(&self, name: &str) -> Result<Subject> {
        let meant = match name
            .split_once(':')
            .filter(|(kind, _)| KINDS.contains(kind))
        {
            Some((kind, id)) => vec![subject(kind, id)],
            None => KINDS.map(|kind| subject(kind, name)).into(),
        };
        let mut found = Vec::new();
        for subject in meant {
            if self.has(&subject.object)? {
                found.push(subject);
            }
        }
        let error = match (found.pop(), found.is_empty()) {
            (Some(subject), true) => return Ok(subject),
            (Some(_), false) => {
                Error::invalid("the name is ambiguous; prefix it with user:, agent: or group:")
            }
            (None, _) if let Some(guest) = guest_subject(name) => return Ok(guest),
            (None, _) => Error::not_found(
                "no user, agent or group has this name; check the name, or create an \
                 account or a key for it first",
            ),
        };
        Err(error.with("name", nexus_api::path::shown(name)))
    }

    /// Returns a subject's current and former keys.
    pub(super) fn keys_of<'s>(&'s self, bearer: &'s Object) -> impl Iterator<Item = &'s KeyInfo> {
        self.keys.iter().filter(|key| {
            let id = if key.delegated_by.is_some() {
                &key.name
            } else {
                &key.id
            };
            key.kind.as_str() == bearer.kind && escaped(id) == bearer.id
        })
    }

    pub(super) fn has_admin_key(&self, bearer: &Object, now: Timestamp) -> bool {
        let mut keys = self.keys_of(bearer).filter(|key| key.revoked.is_none());
        keys.any(|key| key.rights == Rights::Admin && key.expires.is_none_or(|end| end > now))
    }

    pub(super) fn has(&self, object: &Object) -> Result<bool> {
        let is_registered = |kind: PrincipalKind| {
            kind.as_str() == object.kind && self.people.is_registered(kind, &unescaped(&object.id))
        };
        if self.keys_of(object).next().is_some()
            || is_registered(PrincipalKind::User)
            || is_registered(PrincipalKind::Agent)
            || object.kind == GROUP
                && self
                    .provisioned
                    .get(&object.id)
                    .is_some_and(|it| it.is_listed())
        {
            return Ok(true);
        }
        let (kind, id) = (Some(object.kind.as_str()), Some(object.id.as_str()));
        let index = self.relation_store.index()?;
        let any = |filter| {
            Ok(!index
                .engine()
                .read(
                    &filter,
                    Paging {
                        after: None,
                        limit: 1,
                    },
                )?
                .items
                .is_empty())
        };
        if any(Filter {
            object_kind: kind,
            object_id: id,
            ..Filter::default()
        })? {
            return Ok(true);
        }
        any(Filter {
            subject_kind: kind,
            subject_id: id,
            ..Filter::default()
        })
    }
}
