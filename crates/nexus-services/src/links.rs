//! Public links, which are URLs for reading files without an API key.
//!
//! A link stores no rights of its own. It reads as its creator, is limited to its path, and works
//! only as long as the creator would be allowed to create it again.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_api::{CreatePublicLink, Grant, LinkCheck, LinkTarget, PublicLink, ROOT_ZONE, Role};
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Principal, Rights, Service};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::identity::{LINKS, People, Voucher, random_text};
use crate::prefix::{Place, place, place_for};
use crate::register::{Register, Registered};
use crate::sharing::Shares;

/// The length of a link's id, which is the start of its token.
const ID_DIGITS: usize = 12;
/// A limit for each creator, so that no creator can exhaust the zone's limit.
const LINKS_OF_A_MAKER_MAX: usize = 1_000;

/// The number of restricted directories that the creator of a link is warned of by name.
const NAMED_MAX: usize = 10;

/// The files that links can show. [`Links`] itself knows only those of its own zone.
#[doc(hidden)]
#[async_trait]
pub trait LinkTargets: Send + Sync {
    /// Describes what a link to `path` shows.
    async fn find(&self, who: &Context, path: &str, check: LinkCheck) -> Result<LinkTarget>;
}

/// The public links of a zone.
#[derive(nexus_macros::SendSync)]
pub struct Links {
    links: Arc<Register<Link>>,
    people: People,
    shares: Arc<Shares>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Link {
    path: String,
    maker: String,
    /// The creator of the linked file or directory. The link does not show anything that a third
    /// party later puts in its place.
    shown_maker: String,
    /// The mounts of other owners that the path led through. A later mount ends the link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    borders: Vec<String>,
    voucher: Voucher,
    token_hash: String,
    password_hash: Option<String>,
    until: Option<i64>,
    /// A fast hash of the password, cached after a successful check, because browsers send the
    /// password with every request.
    #[serde(skip)]
    proven: Mutex<Option<blake3::Hash>>,
}

impl Registered for Link {
    const SERVICE: Service = LINKS;
    const NOUN: &'static str = "link";
}

#[compile_once]
impl Links {
    /// Loads the links of the zone that `people` belongs to.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn open(people: People, shares: Arc<Shares>) -> Result<Self> {
        let links = Arc::new(Register::open(&*people.parts().settings).await?);
        let (all, clock) = (Arc::clone(&links), Arc::clone(&people.parts().clock));
        shares
            .links
            .get_or_init(|| Box::new(move |path| grants(&all, path, clock.now())));
        Ok(Self {
            links,
            people,
            shares,
        })
    }

    /// Creates a link.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the caller is not an owner of the path. `InvalidArgument` for an
    /// expiry in the past or a short password.
    pub async fn create(&self, who: &Context, ask: CreatePublicLink) -> Result<PublicLink> {
        self.create_in(self, who, ask).await
    }

    /// Like [`create`](Self::create), in a tree with mounts.
    #[doc(hidden)]
    pub async fn create_in(
        &self,
        tree: &dyn LinkTargets,
        who: &Context,
        ask: CreatePublicLink,
    ) -> Result<PublicLink> {
        let target = tree.find(who, &ask.path, LinkCheck::Owner).await?;
        let voucher = self.people.voucher(&who.principal);
        let voucher = voucher.ok_or_else(|| {
            Error::denied("creating a link requires a key or an account of the same zone")
        })?;
        if ask.until.is_some_and(|end| end <= self.people.now()) {
            return Err(Error::invalid("a link's expiry must be in the future"));
        }
        let warnings = warn_of(
            &tree
                .find(who, &target.path, LinkCheck::Exposure)
                .await?
                .restricted,
        );
        let all = self.links.all();
        if let Some((id, _)) = all.iter().find(|(_, link)| self.has_expired(link)) {
            self.links.remove(&Context::system(), id).await?;
        }
        let token = random_text(&*self.people.parts().entropy);
        let link = Link {
            shown_maker: self.shares.maker_behind(&target.maker),
            path: target.path,
            borders: target.borders,
            maker: who.principal.actor(),
            voucher,
            token_hash: blake3::hash(token.as_bytes()).to_string(),
            password_hash: match ask.password {
                Some(password) => Some(self.people.hash_password(password).await?),
                None => None,
            },
            until: ask.until.map(|end| end.0),
            proven: Mutex::default(),
        };
        let id = &token[..ID_DIGITS];
        let link = self.links.put(who, id, || {
            match self.lasting(|other| other.maker == link.maker).len() {
                ..LINKS_OF_A_MAKER_MAX => Ok(link),
                most => {
                    Err(Error::limit("you have too many links; revoke some").with("most", most))
                }
            }
        });
        let link = link.await?;
        let address = Some(match self.people.parts().zone.as_str() {
            ROOT_ZONE => format!("/links/{token}"),
            zone => format!("/zone:{zone}/links/{token}"),
        });
        Ok(PublicLink {
            address,
            warnings,
            ..describe(id, &link)
        })
    }

    /// Returns the links that the caller created, or all links if the caller is an administrator.
    #[must_use]
    pub fn list(&self, who: &Principal) -> Vec<PublicLink> {
        self.lasting(|link| is_theirs(who, link))
    }

    /// Returns the links that expose a path, as viewer grants.
    #[must_use]
    pub fn grants(&self, path: &str) -> Vec<Grant> {
        grants(&self.links, path, self.people.now())
    }

    /// Returns whether a link may expose the path with these inodes. No link exposes the private
    /// fork of a run.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn may_show(&self, inodes: &[u64]) -> Result<bool> {
        Ok(self.shares.run_forks_on(inodes).await?.is_none())
    }

    /// Revokes a link.
    ///
    /// # Errors
    ///
    /// `NotFound` unless the caller created the link or owns its path.
    pub async fn revoke(&self, who: &Context, id: &str) -> Result<PublicLink> {
        self.revoke_in(self, who, id).await
    }

    /// Like [`revoke`](Self::revoke), in a tree with mounts.
    #[doc(hidden)]
    pub async fn revoke_in(
        &self,
        tree: &dyn LinkTargets,
        who: &Context,
        id: &str,
    ) -> Result<PublicLink> {
        let link = self.links.find(id)?;
        if !is_theirs(&who.principal, &link)
            && tree.find(who, &link.path, LinkCheck::Owner).await.is_err()
        {
            return Err(Register::<Link>::missing(id));
        }
        self.links.remove(who, id).await?;
        Ok(describe(id, &link))
    }

    /// Returns the ids of all stored links.
    #[doc(hidden)]
    #[must_use]
    pub fn ids(&self) -> Vec<String> {
        self.links.all().keys().cloned().collect()
    }

    /// Removes a link that another site of the zone has revoked, if this site has it.
    #[doc(hidden)]
    pub async fn end(&self, id: &str) -> Result<()> {
        match self.links.get(id) {
            Some(_) => self.links.remove(&Context::system(), id).await,
            None => Ok(()),
        }
    }

    /// Resolves a token to its path and to the context in which to read it. That context may allow
    /// more than reading, so pass it only to a front end that does nothing but read.
    ///
    /// # Errors
    ///
    /// `NotFound` if the link is invalid for any reason. `Unauthenticated` if its password is
    /// missing or wrong.
    pub async fn follow(&self, token: &str, password: Option<String>) -> Result<(String, Context)> {
        self.follow_in(self, token, password).await
    }

    /// Like [`follow`](Self::follow), in a tree with mounts.
    #[doc(hidden)]
    pub async fn follow_in(
        &self,
        tree: &dyn LinkTargets,
        token: &str,
        password: Option<String>,
    ) -> Result<(String, Context)> {
        let gone = || {
            Error::not_found(
                "this link is incomplete, expired or revoked; ask the sender for a new link",
            )
            .because(Error::denied("the link is not valid"))
        };
        let id = token.get(..ID_DIGITS).unwrap_or_default();
        let is_its =
            |link: &Link| link.token_hash.parse().ok() == Some(blake3::hash(token.as_bytes()));
        let link = self
            .links
            .get(id)
            .filter(|link| is_its(link) && !self.has_expired(link))
            .ok_or_else(gone)?;
        self.check_password(id, &link, password).await?;
        let maker = self.people.bearer(&link.voucher).ok_or_else(gone)?;
        let prefix = link.prefix().map(str::to_owned);
        let mut reader = Context::new(Arc::new(Principal { prefix, ..maker }));
        // The record of reads must tell a visitor from the link's maker.
        reader.session = Some(format!("link-{id}").into());
        match tree.find(&reader, &link.path, LinkCheck::Owner).await {
            Ok(target)
                if target.borders == link.borders
                    && [&link.maker, &link.shown_maker]
                        .contains(&&self.shares.maker_behind(&target.maker)) =>
            {
                Ok((link.path.clone(), reader))
            }
            Err(error) if error.kind() == Kind::Unavailable => Err(error),
            _ => Err(gone()),
        }
    }

    async fn check_password(&self, id: &str, link: &Link, password: Option<String>) -> Result<()> {
        if link.password_hash.is_none() {
            return Ok(());
        }
        let refusal = || {
            Error::unauthenticated(
                "this link requires a password; send it with any user name, as in curl -u \
                 :PASSWORD",
            )
            .with("link", id)
        };
        let password = password.ok_or_else(refusal)?;
        let (name, quick) = (format!("link {id}"), blake3::hash(password.as_bytes()));
        {
            // A wrong password clears the cached hash, because guesses against the cache are not
            // rate-limited.
            let mut proven = link.proven.lock();
            if *proven == Some(quick) {
                return Ok(());
            }
            *proven = None;
        }
        if !self
            .people
            .is_password(&name, link.password_hash.clone(), password)
            .await?
        {
            return Err(refusal());
        }
        *link.proven.lock() = Some(quick);
        Ok(())
    }

    fn has_expired(&self, link: &Link) -> bool {
        link.has_expired(self.people.now())
    }

    fn lasting(&self, is_meant: impl Fn(&Link) -> bool) -> Vec<PublicLink> {
        let all = self.links.all();
        let meant = all
            .iter()
            .filter(|(_, link)| is_meant(link) && !self.has_expired(link));
        meant.map(|(id, link)| describe(id, link)).collect()
    }
}

#[async_trait]
impl LinkTargets for Links {
    async fn find(&self, who: &Context, path: &str, check: LinkCheck) -> Result<LinkTarget> {
        self.shares.link_target(who, path, check).await
    }
}

fn warn_of(restricted: &[String]) -> Vec<String> {
    let named = restricted.iter().take(NAMED_MAX).map(|path| {
        format!(
            "{path} is restricted, but can now be read by anyone who has the link; use `nexus \
             links revoke` to end this"
        )
    });
    let more = restricted.len().saturating_sub(NAMED_MAX);
    let others = (more > 0).then(|| format!("the same applies to {more} more directories"));
    named.chain(others).collect()
}

impl Link {
    fn has_expired(&self, now: Timestamp) -> bool {
        self.until.is_some_and(|end| end <= now.0)
    }

    fn prefix(&self) -> Option<&str> {
        Some(&*self.path).filter(|path| *path != "/")
    }
}

fn grants(links: &Register<Link>, path: &str, now: Timestamp) -> Vec<Grant> {
    let all = links.all();
    let showing = all
        .iter()
        .filter(|(_, link)| is_within(path, link.prefix()) && !link.has_expired(now));
    showing
        .map(|(id, link)| Grant {
            path: link.path.clone(),
            subject: format!("link:{id}"),
            role: Role::Viewer,
            until: link.until.map(Timestamp),
        })
        .collect()
}

fn is_within(path: &str, prefix: Option<&str>) -> bool {
    prefix.is_none_or(|prefix| place(path, prefix) == Place::Within)
}

fn is_theirs(who: &Principal, link: &Link) -> bool {
    who.rights == Rights::Admin
        || who.actor() == link.maker && place_for(who, &link.path) == Place::Within
}

fn describe(id: &str, link: &Link) -> PublicLink {
    PublicLink {
        id: id.to_owned(),
        path: link.path.clone(),
        maker: link.maker.clone(),
        has_password: link.password_hash.is_some(),
        until: link.until.map(Timestamp),
        address: None,
        warnings: Vec::new(),
    }
}

/// Describes the links of a zone that somebody can follow.
#[doc(hidden)]
#[compile_once]
pub async fn valid_links(people: &People) -> Result<Vec<String>> {
    let all = Register::<Link>::open(&*people.parts().settings)
        .await?
        .all();
    let valid = all
        .iter()
        .filter(|(_, it)| !it.has_expired(people.now()) && people.bearer(&it.voucher).is_some());
    Ok(valid
        .map(|(id, it)| format!("link {id} to {} of {}", it.path, it.maker))
        .collect())
}
