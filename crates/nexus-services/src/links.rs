//! Addresses at which files are read without a key.
//!
//! A link copies no right. It reads as its maker, below its path, for as long as they could make it again.

use std::sync::Arc;

use nexus_api::{CreatePublicLink, Grant, PublicLink, ROOT_ZONE, Role};
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Principal, Rights, Service};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::identity::{People, Voucher, random_text};
use crate::prefix::{Place, place, place_for};
use crate::register::{Register, Registered};
use crate::sharing::Shares;

/// A token begins with its link's id.
const ID_DIGITS: usize = 12;
/// So that nobody uses up those of the zone.
const LINKS_OF_A_MAKER_MAX: usize = 1_000;

/// The links of a zone.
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
    /// Who had made what it shows. What a third puts at the path later is not shown.
    shown_maker: String,
    voucher: Voucher,
    token_hash: String,
    password_hash: Option<String>,
    until: Option<i64>,
    /// A quick hash of the password, once it was given: browsers send it with every request.
    #[serde(skip)]
    proven: Mutex<Option<blake3::Hash>>,
}

impl Registered for Link {
    const SERVICE: Service = Service {
        name: "links",
        secret: true,
    };
    const NOUN: &'static str = "link";
}

#[compile_once]
impl Links {
    /// Reads the links of the zone of these people.
    ///
    /// # Errors
    ///
    /// Whatever the zone answers.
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

    /// Makes one.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` to who is no owner; `InvalidArgument` for an end in the past or a short password.
    pub async fn create(&self, who: &Context, ask: CreatePublicLink) -> Result<PublicLink> {
        let place = self.shares.owned(who, &ask.path).await?;
        let voucher = self.people.voucher(&who.principal);
        let voucher = voucher.ok_or_else(|| {
            Error::denied("a link stands on a key or an account of its own zone; use one")
        })?;
        if ask.until.is_some_and(|end| end <= self.people.now()) {
            return Err(Error::invalid(
                "the end of a link lies in the future; name a later one",
            ));
        }
        let warnings = self.shares.shown_by_link(who, &place).await?;
        let all = self.links.all();
        if let Some((id, _)) = all.iter().find(|(_, link)| self.has_expired(link)) {
            self.links.remove(&Context::system(), id).await?;
        }
        let token = random_text(&*self.people.parts().entropy);
        let link = Link {
            shown_maker: self.shares.maker_of(&place),
            path: place.path,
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
            ..told(id, &link)
        })
    }

    /// Those that somebody has made; for an administrator, all.
    #[must_use]
    pub fn list(&self, who: &Principal) -> Vec<PublicLink> {
        self.lasting(|link| is_theirs(who, link))
    }

    /// Those that show a path, as roles.
    #[must_use]
    pub fn grants(&self, path: &str) -> Vec<Grant> {
        grants(&self.links, path, self.people.now())
    }

    /// Whether a link may show the path with these inodes: none shows the private fork of a run.
    ///
    /// # Errors
    ///
    /// Whatever the zone answers.
    pub async fn may_show(&self, inodes: &[u64]) -> Result<bool> {
        Ok(self.shares.run_forks_on(inodes).await?.is_none())
    }

    /// Ends one.
    ///
    /// # Errors
    ///
    /// `NotFound` unless the caller has made it, or owns what it shows.
    pub async fn revoke(&self, who: &Context, id: &str) -> Result<PublicLink> {
        let link = self.links.find(id)?;
        if !is_theirs(&who.principal, &link) && self.shares.owned(who, &link.path).await.is_err() {
            return Err(Register::<Link>::missing(id));
        }
        self.links.remove(who, id).await?;
        Ok(told(id, &link))
    }

    /// The path that a token shows, and as whom it is read. That caller could do more than read: it is for a
    /// door that does nothing else.
    ///
    /// # Errors
    ///
    /// `NotFound` for a link that is not in force, whatever the reason; `Unauthenticated` without its password.
    pub async fn follow(&self, token: &str, password: Option<String>) -> Result<(String, Context)> {
        let gone = || {
            Error::not_found("this link has ended, or is not whole; ask who sent it for a new one")
                .because(Error::denied("the link is not in force"))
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
        let reader = Context::new(Arc::new(Principal { prefix, ..maker }));
        match self.shares.owned(&reader, &link.path).await {
            Ok(place)
                if [&link.maker, &link.shown_maker].contains(&&self.shares.maker_of(&place)) =>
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
                "this link takes its password; give it with any name, as in curl -u :PASSWORD",
            )
            .with("link", id)
        };
        let password = password.ok_or_else(refusal)?;
        let (name, quick) = (format!("link {id}"), blake3::hash(password.as_bytes()));
        {
            // A wrong one ends the quick way, on which guesses are not counted.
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
        meant.map(|(id, link)| told(id, link)).collect()
    }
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

fn told(id: &str, link: &Link) -> PublicLink {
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
