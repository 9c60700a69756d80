//! Permission operations on entities, which identify files and an application's own objects alike
//! by type and id. JSON-RPC and AuthZEN use this form.

use nexus_api::{
    CheckRelations, ExplainAccess, LookUpRelations, Role, Share, Verdict, WriteRelations, ask,
};
use nexus_kernel::{Error, Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_relations::{Change, EVERYONE, Filter, Object, Paging, Subject, Tuple};
use nexus_service_api::entities::{Entity, Relationship};
use nexus_service_api::{Action, Context, Place, Rights};

use super::files::{STOP, access_of, file};
use super::names::{shown, subject, unescaped};
use super::relation_store::name_of;
use super::relations::paging;
use super::shares::Shares;

const FILE: &str = "file";
/// The maximum number of relationships that one request reads.
const LISTED_MAX: usize = 10_000;

/// Converts between entities and the engine's objects and subjects.
trait EngineConversion {
    fn of(object: &Object) -> Self;
    fn subject(&self) -> Subject;
    fn object(&self) -> Object;
}

impl EngineConversion for Entity {
    fn of(object: &Object) -> Self {
        Self::new(&object.kind, &unescaped(&object.id))
    }

    fn subject(&self) -> Subject {
        match (self.kind.as_str(), self.id.as_str()) {
            (EVERYONE, EVERYONE) => Object::new("user", EVERYONE).into(),
            (kind, EVERYONE) => Object::new(kind, EVERYONE).into(),
            (kind, id) => {
                let usual = subject(kind, id);
                Subject {
                    relation: self.relation.clone().or(usual.relation),
                    ..usual
                }
            }
        }
    }

    fn object(&self) -> Object {
        self.subject().object
    }
}

/// Operations on a file need the same permissions as [`share`](Self::share), [`who`](Self::who) and
/// [`why`](Self::why). All others require an administrator.
#[compile_once]
impl Shares {
    /// Writes a relationship, and returns its id and the revision of the commit.
    pub async fn relate(
        &self,
        who: &Context,
        (subject, relation, object): (&Entity, &str, &Entity),
        expires: Option<Timestamp>,
    ) -> Result<(String, Revision)> {
        let mut tuple = Tuple::new(
            self.resolved(who, object).await?,
            relation,
            subject.subject(),
        );
        let revision = if object.kind == FILE {
            let (path, with, role) = (object.id.clone(), shown(&subject.object()), role(relation)?);
            if subject.subject() != Entity::new(&subject.kind, &subject.id).subject() {
                return Err(Error::invalid(
                    "files can be shared only with users, agents and the members of \
                     groups; omit the subject's relation",
                ));
            }
            if subject.id == EVERYONE && subject.kind != EVERYONE {
                return Err(Error::invalid(
                    "a wildcard on a file must cover both users and agents; write [\"*\", \
                     \"*\"], or use a group for fewer subjects",
                ));
            }
            role.as_str().clone_into(&mut tuple.relation);
            self.share(
                who,
                ask!(Share {
                    path,
                    with,
                    role,
                    until: expires
                }),
            )
            .await?
            .revision
        } else {
            tuple.expires = expires;
            self.write(
                who,
                ask!(WriteRelations {
                    write: vec![tuple.to_string()]
                }),
            )
            .await?
        };
        Ok((name_of(&tuple), revision))
    }

    /// Deletes the relationship with this id, and returns whether it existed.
    pub async fn unrelate(&self, who: &Context, id: &str) -> Result<bool> {
        let lock = self.relation_store.lock_for_write(who).await;
        let Ok(tuple) = id.parse::<Tuple>() else {
            return Ok(false);
        };
        let path = self.path_of(&tuple.object).await?;
        match &path {
            Some(path) if self.places.find(who, Action::Stat, path).await.is_ok() => {
                _ = self.owned(who, path).await?;
            }
            _ => self.administer(who).await?,
        }
        // On a file, "everyone" is stored as two tuples: all users and all agents.
        let is_all = |subject: &Subject| path.is_some() && subject.object.id == EVERYONE;
        let mut found = self.tuples(Some(&tuple.object), None)?;
        found.retain(|one| {
            one.relation == tuple.relation
                && (one.subject == tuple.subject || is_all(&one.subject) && is_all(&tuple.subject))
        });
        let was_there = !found.is_empty();
        lock.change(found.into_iter().map(Change::Delete).collect())
            .await?;
        Ok(was_there)
    }

    /// Returns the unexpired relationships that the caller may see: those on files that the caller
    /// may read and, for administrators, all others too.
    pub async fn relationships(
        &self,
        who: &Context,
        subject: Option<&Entity>,
        object: Option<&Entity>,
    ) -> Result<Vec<Relationship>> {
        let object = match object {
            Some(object) => Some(self.resolved(who, object).await?),
            None => None,
        };
        let (mut told, now) = (Vec::new(), self.clock.now());
        for tuple in self.tuples(object.as_ref(), subject.map(Entity::object).as_ref())? {
            let object = match self.path_of(&tuple.object).await? {
                _ if tuple.expires.is_some_and(|end| end <= now) => continue,
                Some(path)
                    if tuple.relation != STOP
                        && self.places.find(who, Action::Read, &path).await.is_ok() =>
                {
                    Entity::new(FILE, &path)
                }
                None if tuple.object.kind != FILE && who.principal.rights == Rights::Admin => {
                    Entity::of(&tuple.object)
                }
                _ => continue,
            };
            told.push(Relationship {
                id: name_of(&tuple),
                subject: Entity {
                    relation: tuple.subject.relation,
                    ..Entity::of(&tuple.subject.object)
                },
                relation: tuple.relation,
                object,
                expires: tuple.expires,
            });
        }
        Ok(told)
    }

    /// Checks whether a subject has a permission. The result is a denial if the file does not exist
    /// or the subject is unknown.
    pub async fn decide(
        &self,
        who: &Context,
        (subject, permission, object): (&Entity, &str, &Entity),
        facts: Option<String>,
    ) -> Result<Verdict> {
        if object.kind != FILE {
            let questions =
                vec![Tuple::new(object.object(), permission, subject.subject()).to_string()];
            let verdict = self
                .check(who, ask!(CheckRelations { questions, facts }))
                .await?
                .remove(0);
            return Ok(self
                .barred(&subject.object(), Role::Viewer)
                .unwrap_or(verdict));
        }
        let (path, subject, role) = (
            object.id.clone(),
            shown(&subject.object()),
            role(permission)?,
        );
        match self
            .why(
                who,
                ask!(ExplainAccess {
                    path,
                    subject,
                    role
                }),
            )
            .await
        {
            Err(error) if error.kind() == Kind::NotFound => Ok(Verdict {
                allowed: false,
                reasons: vec![error.to_string()],
            }),
            verdict => verdict,
        }
    }

    /// Searches for the subjects or objects that can fill the side whose id is empty. Returns one
    /// page and the next cursor. Only a file's owners may search for its subjects.
    pub async fn search(
        &self,
        who: &Context,
        (subject, permission, object): (&Entity, &str, &Entity),
        mut page: LookUpRelations,
    ) -> Result<(Vec<Entity>, Option<String>)> {
        if object.kind == FILE {
            if object.id.is_empty() {
                return Err(Error::unsupported(
                    "searching for the files that a subject can access is not supported; \
                     list the tree with the subject's key, or query the SQL table `grants`",
                ));
            }
            let place = self.owned(who, &object.id).await?;
            return self.holders(&place, &subject.kind, role(permission)?, &page);
        }
        page.question = match object.id.is_empty() {
            true => format!("{}#{permission}@{}", object.kind, subject.subject()),
            false => format!("{}#{permission}@{}", object.object(), subject.kind),
        };
        let found = self.look_up(who, page).await?;
        if !found.except.is_empty() {
            return Err(all_but_some());
        }
        let entities = found
            .items
            .iter()
            .map(|item| Ok(Entity::of(&item.parse::<Subject>()?.object)));
        let mut entities: Vec<_> = entities.collect::<Result<_>>()?;
        entities.retain(|found| {
            let holder = if object.id.is_empty() { subject } else { found };
            self.rights_max(&holder.object()).is_some()
        });
        Ok((entities, found.next))
    }

    fn holders(
        &self,
        place: &Place,
        kind: &str,
        role: Role,
        page: &LookUpRelations,
    ) -> Result<(Vec<Entity>, Option<String>)> {
        let (wanted, sharing) = (access_of(role)?, self.sharing(place)?);
        if sharing.restricted_at.is_none() && role != Role::Owner {
            return match sharing
                .grants
                .iter()
                .any(|grant| grant.role == Role::Denied)
            {
                true => Err(all_but_some()),
                false => Ok((vec![Entity::new(kind, EVERYONE)], None)),
            };
        }
        let paging = paging(page.limit, page.cursor.as_deref());
        let mut found =
            self.relation_store
                .index()?
                .who(&place.inodes, self.clock.now(), paging)?;
        found.items.retain(|(holder, access)| {
            holder.kind == kind && *access >= wanted && self.barred(holder, role).is_none()
        });
        let holders = found.items.iter().map(|(holder, _)| Entity::of(holder));
        Ok((holders.collect(), found.next))
    }

    async fn resolved(&self, who: &Context, object: &Entity) -> Result<Object> {
        match object.kind.as_str() {
            FILE => Ok(file(
                &self.places.find(who, Action::Stat, &object.id).await?,
            )),
            _ => Ok(object.object()),
        }
    }

    async fn path_of(&self, object: &Object) -> Result<Option<String>> {
        let Some(inode) = object.inode() else {
            return Ok(None);
        };
        Ok(self.places.way_to(inode).await?.map(|(path, _)| path))
    }

    fn tuples(&self, object: Option<&Object>, subject: Option<&Object>) -> Result<Vec<Tuple>> {
        let [(object_kind, object_id), (subject_kind, subject_id)] =
            [object, subject].map(|one| one.map(|one| (&*one.kind, &*one.id)).unzip());
        let filter = Filter {
            object_kind,
            object_id,
            subject_kind,
            subject_id,
            ..Filter::default()
        };
        let page = self.relation_store.index()?.engine().read(
            &filter,
            Paging {
                after: None,
                limit: LISTED_MAX,
            },
        )?;
        if page.next.is_some() {
            return Err(Error::limit(
                "too many relationships for one response; name a subject or an object, or use \
                 `nexus relations list`",
            )
            .with("most", LISTED_MAX));
        }
        Ok(page.items.into_iter().map(|(tuple, _)| tuple).collect())
    }
}

/// Returns the role that a relation or permission on a file corresponds to.
fn role(word: &str) -> Result<Role> {
    match word {
        "viewer" | "view" | "read" => Ok(Role::Viewer),
        "editor" | "edit" | "write" => Ok(Role::Editor),
        "owner" | "own" | "share" | "execute" => Ok(Role::Owner),
        "denied" => Ok(Role::Denied),
        _ => Err(Error::invalid(
            "unknown role or permission for a file; use viewer (read), editor (write) or \
             owner (share); a role on a directory applies to everything below it",
        )
        .with("asked", nexus_api::path::shown(word))),
    }
}

fn all_but_some() -> Error {
    Error::unsupported(
        "the result is everyone except some subjects, which this protocol cannot express; \
         use `nexus who` or `nexus relations lookup`",
    )
}
