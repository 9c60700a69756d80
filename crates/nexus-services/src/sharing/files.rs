//! Granting, revoking, listing and explaining roles on files and directories.

use nexus_api::{
    ExplainAccess, GetSharing, Grant, Restrict, Role, Share, Sharing, Unshare, Verdict,
};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_relations::{
    Access, Change, Decision, EVERYONE, Filter, Object, Obstacle, Paging, Principal, Subject, Tuple,
};
use nexus_service_api::{Action, Context, Place, PrincipalKind, Rights, guest};

use super::effective_access::UNRESTRICTED;
use super::names::{MEMBER, escaped, shown, subject, unescaped};
use super::shares::Shares;

pub(super) const STOP: &str = "stop";
pub(super) const HAS_ADMIN_KEY: &str = "they have an admin key, which roles do not limit";

/// These methods return `NotFound` for an unknown name, or for a path that is missing or hidden
/// from the caller. Those that change roles return `PermissionDenied` if the caller is not an
/// owner.
#[compile_once]
impl Shares {
    /// Gives a user, an agent, a group or everyone a role on a path.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for the caller's own role, an expiry in the past, or a role other than
    /// viewer for everyone. `WrongType` for a denial on a file.
    pub async fn share(&self, who: &Context, ask: Share) -> Result<Sharing> {
        let lock = self.relation_store.lock_for_write(who).await;
        let place = self.owned(who, &ask.path).await?;
        let subjects = self.others(who, &ask.with).await?;
        if ask.role == Role::Denied {
            check_directory(&place)?;
        }
        if ask.role != Role::Viewer && subjects[0].object.id == EVERYONE {
            return Err(Error::invalid(
                "`everyone` can only be given the viewer role; share with a group, or \
                 restrict the directory",
            ));
        }
        if ask.until.is_some_and(|end| end <= self.clock.now()) {
            return Err(Error::invalid(
                "a role's expiry must be in the future; to end a role now, use `nexus \
                 unshare`",
            ));
        }
        let before = self.roles_of(&place, &subjects)?.into_iter();
        let before = before.filter(|tuple| tuple.relation != ask.role.as_str());
        let after = subjects.into_iter().map(|subject| Tuple {
            expires: ask.until,
            ..Tuple::new(file(&place), ask.role.as_str(), subject)
        });
        lock.change(
            before
                .map(Change::Delete)
                .chain(after.map(Change::Write))
                .collect(),
        )
        .await?;
        self.sharing(&place)
    }

    /// Removes a role.
    ///
    /// # Errors
    ///
    /// `NotFound` if no role was given on that path itself, so that the caller does not assume that
    /// access has ended.
    pub async fn unshare(&self, who: &Context, ask: Unshare) -> Result<Sharing> {
        let lock = self.relation_store.lock_for_write(who).await;
        let place = self.owned(who, &ask.path).await?;
        let before = self.roles_of(&place, &self.others(who, &ask.with).await?)?;
        if before.is_empty() {
            return Err(Error::not_found(
                "this subject has no role directly on this path; `nexus why` shows where its \
                 access comes from",
            )
            .with("path", place.path.escape_debug())
            .with("name", ask.with.escape_debug()));
        }
        lock.change(before.into_iter().map(Change::Delete).collect())
            .await?;
        self.sharing(&place)
    }

    /// Restricts a directory, which makes it private, or lifts the restriction.
    ///
    /// # Errors
    ///
    /// `WrongType` for a file.
    pub async fn restrict(&self, who: &Context, ask: Restrict) -> Result<Sharing> {
        let lock = self.relation_store.lock_for_write(who).await;
        let place = self.owned(who, &ask.path).await?;
        check_directory(&place)?;
        let stop = Tuple::new(file(&place), STOP, file(&place));
        let mut changes = vec![if ask.lift {
            Change::Delete(stop)
        } else {
            Change::Write(stop)
        }];
        let own = &place.inodes[place.inodes.len() - 1..];
        if !ask.lift && self.with_access(who, |effective| effective.access(own) < Access::Own)? {
            changes.push(Change::Write(Tuple::new(
                file(&place),
                Role::Owner.as_str(),
                caller(who),
            )));
        }
        lock.change(changes).await?;
        self.sharing(&place)
    }

    /// Lists the roles on a path. Any caller that may read the path may call this.
    ///
    /// # Errors
    ///
    /// The same errors as reading the path.
    pub async fn who(&self, who: &Context, ask: GetSharing) -> Result<Sharing> {
        let place = self.places.find(who, Action::Read, &ask.path).await?;
        let origin_restricted = match ask.origin {
            true => Some(self.is_origin_restricted(who, &place).await?),
            false => None,
        };
        Ok(Sharing {
            origin_restricted,
            hard_links: self.hard_links(who, &place).await?,
            ..self.users_of(&place.path, &place.inodes).await?
        })
    }

    /// Explains why a subject does or does not have a role.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if a caller that is not an owner asks about another subject.
    /// `InvalidArgument` for a group.
    pub async fn why(&self, who: &Context, ask: ExplainAccess) -> Result<Verdict> {
        let place = self.places.find(who, Action::Stat, &ask.path).await?;
        let known = self.known().await?;
        let asked = known.one(&ask.subject);
        let fork = self.run_fork_of(&place.path, &place.inodes).await?;
        if fork.is_none() && !asked.as_ref().is_ok_and(|asked| *asked == caller(who)) {
            self.owned(who, &ask.path).await?;
        }
        let asked = asked?.object;
        let mut verdict = match fork {
            None if guest::split(&asked.id).is_some() => {
                self.verdict_on_guest(who, &place, &asked, (ask.role, &ask.groups))?
            }
            None => self.verdict(&place, &asked, ask.role)?,
            Some((fork, maker, inodes)) => {
                let original = Place { inodes, ..place };
                let is_for_them = shown(&asked) == maker && ask.role != Role::Owner;
                Verdict {
                    allowed: is_for_them && self.verdict(&original, &asked, ask.role)?.allowed,
                    reasons: vec![format!(
                        "{fork} is the fork of a run: only {maker} can use it, with the \
                         same roles as on the original"
                    )],
                }
            }
        };
        if known.has_admin_key(&asked, self.clock.now()) {
            verdict = allowed(HAS_ADMIN_KEY);
        }
        Ok(self.barred(&asked, ask.role).unwrap_or(verdict))
    }

    /// Returns a negative verdict if the subject's account prevents it from using the role.
    pub(super) fn barred(&self, subject: &Object, role: Role) -> Option<Verdict> {
        let reason = match self.rights_max(subject) {
            None => "they are disabled, deleted or suspended",
            Some(Rights::ReadOnly) if role != Role::Viewer => "their account is read-only",
            Some(_) => return None,
        };
        Some(Verdict {
            allowed: false,
            reasons: vec![reason.to_owned()],
        })
    }

    pub(super) fn verdict(&self, place: &Place, asked: &Object, role: Role) -> Result<Verdict> {
        let wanted = access_of(role)?;
        let is_maker = self.owns_as_creator(place, &shown(asked))?;
        let index = self.relation_store.index()?;
        let rights = index.rights(Principal::parse(&asked.to_string())?, self.clock.now());
        let (access, found) = (
            rights.access_given(&place.inodes, UNRESTRICTED),
            rights.explain(&place.inodes, wanted),
        );
        if found.decision != Decision::Yes && access >= wanted {
            return Ok(allowed(
                "nothing is restricted here, so their key alone decides",
            ));
        }
        if found.decision != Decision::Yes && access == UNRESTRICTED && is_maker {
            return Ok(allowed("they created it, and nothing is restricted here"));
        }
        let said = |tuple| sentence(place, tuple);
        let obstacles = found.obstacles.iter().map(|obstacle| match obstacle {
            Obstacle::Expired(tuple) => format!("expired: {}", said(tuple)),
            Obstacle::Excluded(tuples) => tuples.iter().map(said).collect::<Vec<_>>().join("; "),
            _ => format!("no role that applies here makes them {}", role.as_str()),
        });
        Ok(Verdict {
            allowed: found.decision == Decision::Yes,
            reasons: found.proof.iter().map(said).chain(obstacles).collect(),
        })
    }

    /// Explains a guest's access. Its groups at home are known only while it makes the request.
    pub(super) fn verdict_on_guest(
        &self,
        who: &Context,
        place: &Place,
        asked: &Object,
        (role, brought): (Role, &[String]),
    ) -> Result<Verdict> {
        let (wanted, id) = (access_of(role)?, unescaped(&asked.id));
        let is_caller = who.principal.id == id;
        let groups = match (who.principal.guest(), guest::split(&id)) {
            (Some(guest), _) if is_caller => guest.groups.clone(),
            _ if !brought.is_empty() => Vec::from_iter(
                brought
                    .iter()
                    .map(|it| it.trim_start_matches("group:").to_owned()),
            ),
            (_, Some((home, _))) => vec![guest::qualify(home, guest::EVERYONE)],
            (_, None) => Vec::new(),
        };
        let (index, now) = (self.relation_store.index()?, self.clock.now());
        let own = index.rights(Principal::parse(&asked.to_string())?, now);
        let groups = groups
            .iter()
            .filter_map(|group| index.rights_of_group(&escaped(group), now));
        let (mut proofs, mut denials) = (Vec::new(), Vec::new());
        for rights in groups.chain([own.without_everyone()]) {
            let found = rights.explain(&place.inodes, wanted);
            proofs.extend(found.proof.iter().map(|tuple| sentence(place, tuple)));
            if rights.unless_denied(&place.inodes, Access::None).is_none() {
                denials.push("they, or one of their groups, are denied here".to_owned());
            }
        }
        let is_editor = || self.verdict_on_guest(who, place, asked, (Role::Editor, brought));
        if role == Role::Owner
            && proofs.is_empty()
            && self.owns_as_creator(place, &shown(asked))?
            && is_editor()?.allowed
        {
            proofs.push("they created it, and nothing is restricted here".to_owned());
        }
        let allowed = denials.is_empty() && !proofs.is_empty();
        let mut reasons = if denials.is_empty() { proofs } else { denials };
        if reasons.is_empty() {
            reasons.push("a guest has only the roles that were granted to it".to_owned());
        }
        if !is_caller && brought.is_empty() {
            reasons.push("the roles of their groups at home were not checked".to_owned());
        }
        Ok(Verdict { allowed, reasons })
    }

    /// Resolves a path, and checks that the caller may change who has access to it.
    pub(crate) async fn owned(&self, who: &Context, path: &str) -> Result<Place> {
        let place = self.places.find(who, Action::Write, path).await?;
        self.check_outside_run_forks(&place).await?;
        if self.owns(who, &place)? {
            return Ok(place);
        }
        Err(Error::denied(
            "only owners and administrators can manage access to this path; `nexus who` \
             lists the owners",
        )
        .with("path", place.path.escape_debug()))
    }

    pub(super) fn owns(&self, who: &Context, place: &Place) -> Result<bool> {
        let access = self.with_access(who, |effective| effective.access(&place.inodes))?;
        Ok(access == Access::Own || self.owns_as_creator(place, &who.principal.actor())?)
    }

    /// Returns whether `actor` owns a file by having created it. Where nothing is restricted, users
    /// own what they create. In another user's restricted directory they do not, or an editor could
    /// take over part of it. Agents, and guests from other clusters, own only what they are given.
    pub(super) fn owns_as_creator(&self, place: &Place, actor: &str) -> Result<bool> {
        let is_person = actor.starts_with(PrincipalKind::User.as_str());
        Ok(is_person
            && !actor.contains(&format!("@{}", guest::PEER))
            && !self.is_common(&place.path)
            && self.maker_of(place) == actor
            && !self.is_restricted(place)?)
    }

    fn is_restricted(&self, place: &Place) -> Result<bool> {
        let tuples = self
            .relation_store
            .index()?
            .grants(&place.inodes, self.clock.now());
        Ok(tuples.iter().any(|tuple| tuple.relation == STOP))
    }

    /// Returns the creator of a file. A file that an agent creates under a delegation, for example
    /// by saving over an old one, counts as created by the delegator.
    pub(crate) fn maker_of(&self, place: &Place) -> String {
        self.behind(&place.maker)
    }

    /// Returns the actor that delegated to `actor`, or `actor` itself if there is no delegation.
    pub(super) fn behind(&self, actor: &str) -> String {
        let agent = actor.strip_prefix("agent:").and_then(|id| {
            Some(nexus_service_api::Principal {
                kind: PrincipalKind::Agent,
                id: id.to_owned(),
                key_id: Some(id.rsplit_once('~')?.1.to_owned()),
                ..nexus_service_api::Principal::system()
            })
        });
        let delegation = agent.and_then(|agent| self.keys.delegation(&agent));
        delegation.map_or_else(|| actor.to_owned(), |chain| chain.from.actor())
    }

    async fn others(&self, who: &Context, name: &str) -> Result<Vec<Subject>> {
        let subjects = self.known().await?.some(name)?;
        if subjects == [caller(who)] && who.principal.rights != Rights::Admin {
            return Err(Error::invalid(
                "you cannot change your own role; ask another owner or an administrator",
            ));
        }
        Ok(subjects)
    }

    /// Returns the roles that these subjects were given directly on a file, including expired ones.
    fn roles_of(&self, place: &Place, subjects: &[Subject]) -> Result<Vec<Tuple>> {
        let Object { kind, id } = &file(place);
        let filter = Filter {
            object_kind: Some(kind),
            object_id: Some(id),
            ..Filter::default()
        };
        let all = self
            .relation_store
            .index()?
            .engine()
            .read(&filter, Paging::ALL)?
            .items
            .into_iter();
        Ok(all
            .map(|(tuple, _)| tuple)
            .filter(|tuple| subjects.contains(&tuple.subject))
            .collect())
    }

    pub(super) fn sharing(&self, place: &Place) -> Result<Sharing> {
        let index = self.relation_store.index()?;
        let (mut restricted_at, mut grants) = (None, Vec::new());
        for tuple in index.grants(&place.inodes, self.clock.now()) {
            let (path, bearer) = (path_of(place, &tuple.object), &tuple.subject.object);
            match Role::ALL
                .into_iter()
                .find(|role| role.as_str() == tuple.relation)
            {
                // "Everyone" is stored for both users and agents, but is listed once.
                Some(_)
                    if bearer.id == EVERYONE && bearer.kind == PrincipalKind::Agent.as_str() => {}
                Some(role) => grants.push(Grant {
                    path,
                    subject: shown(bearer),
                    role,
                    until: tuple.expires,
                }),
                None => _ = restricted_at.get_or_insert(path),
            }
        }
        Ok(Sharing {
            path: place.path.clone(),
            restricted_at,
            grants,
            revision: index.engine().revision(),
            hard_links: Vec::new(),
            origin_restricted: None,
        })
    }

    /// Returns the roles on the path with these inodes, and the public links that expose it.
    pub(super) fn sharing_with_links(&self, path: &str, inodes: &[u64]) -> Result<Sharing> {
        let mut sharing = self.sharing(&Place {
            path: path.to_owned(),
            inodes: inodes.to_vec(),
            is_directory: false,
            is_in_store: false,
            maker: String::new(),
        })?;
        sharing.grants.extend(self.links_to(path));
        Ok(sharing)
    }
}

/// Checks that a path can be restricted or denied. A file cannot, because programs save a file by
/// replacing it, which would drop the restriction.
fn check_directory(place: &Place) -> Result<()> {
    if place.is_in_store {
        return Err(Error::unsupported(
            "a directory inside an attached store cannot be restricted or denied, because \
             renaming or recreating it outside Nexus would remove the protection; restrict \
             the whole store and share directories in it",
        )
        .with("path", place.path.escape_debug()));
    }
    if place.is_directory {
        return Ok(());
    }
    Err(Error::wrong_type(
        "only a directory can be restricted or denied; move the file into a directory",
    )
    .with("path", place.path.escape_debug()))
}

fn caller(who: &Context) -> Subject {
    subject(who.principal.kind.as_str(), &who.principal.id)
}

pub(super) fn access_of(role: Role) -> Result<Access> {
    match role {
        Role::Viewer => Ok(Access::View),
        Role::Editor => Ok(Access::Edit),
        Role::Owner => Ok(Access::Own),
        Role::Denied => Err(Error::invalid("the role must be viewer, editor or owner")),
    }
}

pub(super) fn file(place: &Place) -> Object {
    Object::file(
        *place
            .inodes
            .last()
            .expect("a path's inodes include the root"),
    )
}

/// Returns the path of an object that is `place` or one of its ancestors.
fn path_of(place: &Place, object: &Object) -> String {
    let depth = place
        .inodes
        .iter()
        .take_while(|inode| Some(**inode) != object.inode())
        .count();
    let names: Vec<_> = place.path.split('/').skip(1).take(depth).collect();
    format!("/{}", names.join("/"))
}

fn sentence(place: &Place, tuple: &Tuple) -> String {
    let (bearer, path) = (shown(&tuple.subject.object), path_of(place, &tuple.object));
    match tuple.relation.as_str() {
        MEMBER => format!("{bearer} is in {}", shown(&tuple.object)),
        STOP => format!("{path} is restricted, so this does not apply"),
        role => format!("{bearer} is {role} at {path}"),
    }
}

pub(super) fn allowed(reason: &str) -> Verdict {
    Verdict {
        allowed: true,
        reasons: vec![reason.to_owned()],
    }
}
