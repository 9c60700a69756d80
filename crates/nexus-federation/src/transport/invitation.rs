//! The text of an invitation, the credentials of shares, and the addresses that a node may dial.

use std::net::IpAddr;
use std::time::Duration;

use nexus_api::ROOT_ZONE;
use nexus_api::path::shown;
use nexus_api::time::nanos;
use nexus_client::{Fingerprint, Trust};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_services::register::check_label;
use serde::{Deserialize, Serialize};

use crate::records::Address;
use crate::transport::sent::{from_base64, to_base64};

/// The start of an invitation. The number is the version of its format.
const MARK: &str = "nexus-invitation-1.";
const TEXT_BYTES_MAX: usize = 16 << 10;
/// The start of a share's credential. It is followed by the share's id, a secret and, like an API
/// key, by the name of the zone.
const CREDENTIAL: &str = "sk-peer-";
const URLS_MAX: usize = 9;
const INVITATION_LASTS: Duration = Duration::from_secs(24 * 60 * 60);

/// What an invitation tells the cluster that accepts it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Ticket {
    pub address: Address,
    pub zone: String,
    pub share: String,
    pub secret: String,
    /// The path of the shared directory.
    pub path: String,
    /// Whether the invitation is to keep a copy of the whole zone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_for_replica: bool,
}

impl Ticket {
    pub(crate) fn to_text(&self) -> String {
        [MARK, &to_base64(self)].concat()
    }

    /// Parses an invitation, which a mail program may have wrapped or quoted.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let is_decoration = |c: char| c.is_whitespace() || "\"'`<>".contains(c);
        let text: String = text
            .chars()
            .take(TEXT_BYTES_MAX)
            .filter(|c| !is_decoration(*c))
            .collect();
        let Some(encoded) = text.strip_prefix(MARK) else {
            return Err(Error::invalid(
                match text.starts_with("nexus-invitation-") {
                    true => "a newer version of Nexus made this invitation; upgrade this node",
                    false => {
                        "this is not an invitation; expected the text that \"nexus zones share\" prints"
                    }
                },
            ));
        };
        let ticket = from_base64::<Self>(encoded)
            .filter(|it| is_share_id(&it.share) && nexus_fs::normalize(&it.path).is_ok());
        let ticket = ticket.ok_or_else(|| {
            Error::invalid("the invitation is incomplete or was changed; copy all of it again")
        })?;
        check_label("zone", &ticket.zone)?;
        ticket.address.trust()?;
        Ok(ticket)
    }
}

/// Returns when a new invitation expires.
pub(crate) fn expiry(asked: Option<Timestamp>, now: Timestamp) -> Result<Timestamp> {
    let expires = asked.unwrap_or(now.plus_nanos(nanos(INVITATION_LASTS)));
    if expires <= now {
        return Err(Error::invalid(
            "an invitation's expiry must be in the future",
        ));
    }
    Ok(expires)
}

pub(crate) fn is_share_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns whether a bearer token is the credential of a share, and not an API key.
#[must_use]
pub fn is_peer_credential(secret: &str) -> bool {
    secret.starts_with(CREDENTIAL)
}

/// Derives the credential for one share. It reveals neither the peer's secret nor the credential of
/// another share.
pub(crate) fn credential(peer_secret: &str, share: &str) -> String {
    let material = [peer_secret, "\n", share].concat();
    let secret = blake3::derive_key("nexus 2026-12 credential of a share", material.as_bytes());
    format!("{CREDENTIAL}{share}-{}", blake3::Hash::from(secret))
}

/// Adds the zone to a credential, so that the peer's node knows where to look for it.
pub(crate) fn with_zone(credential: String, zone: &str) -> String {
    match zone {
        ROOT_ZONE => credential,
        zone => format!("{credential}.{zone}"),
    }
}

/// Splits a bearer token into the id of its share, and the credential without the zone.
pub(crate) fn split_credential(token: &str) -> Option<(&str, &str)> {
    let credential = token.split('.').next()?;
    let (share, _) = credential.strip_prefix(CREDENTIAL)?.split_once('-')?;
    Some((share, credential))
}

/// Returns the hash that is stored in place of a secret.
pub(crate) fn hash(secret: &str) -> String {
    blake3::hash(secret.as_bytes()).to_string()
}

/// Compares a secret with a stored hash in constant time.
pub(crate) fn matches(secret: &str, stored: &str) -> bool {
    stored
        .parse::<blake3::Hash>()
        .is_ok_and(|stored| blake3::hash(secret.as_bytes()) == stored)
}

impl Address {
    /// Returns whether any of the URLs has a loopback host.
    pub(crate) fn names_this_machine(&self) -> bool {
        let uris = self
            .url
            .split(',')
            .filter_map(|url| url.parse::<http::Uri>().ok());
        uris.filter_map(|uri| Some(uri.host()?.to_ascii_lowercase()))
            .any(|host| is_loopback(&host))
    }

    /// Checks that secrets can be sent to this address, and returns how to verify its certificate.
    pub(crate) fn trust(&self) -> Result<Trust> {
        let urls = self.url.split(',');
        if urls.clone().count() > URLS_MAX {
            return Err(Error::limit("a peer can have at most 9 URLs"));
        }
        urls.into_iter().try_for_each(check_url)?;
        match &self.fingerprint {
            Some(_) if !self.url.starts_with("https://") => Err(Error::invalid(
                "a fingerprint applies only to an https:// URL",
            )
            .with("url", shown(&self.url))),
            Some(pinned) if self.is_renewable => pinned.parse().map(Trust::PinnedOrSystem),
            Some(fingerprint) => fingerprint.parse::<Fingerprint>().map(Trust::Pinned),
            None => Ok(Trust::System),
        }
    }
}

fn ip_address(host: &str) -> Option<IpAddr> {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>().ok()?;
    Some(address.to_canonical())
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || ip_address(host).is_some_and(|address| address.is_loopback())
}

fn check_url(url: &str) -> Result<()> {
    let refused = |why: &'static str| Err(Error::invalid(why).with("url", shown(url)));
    let uri = url.parse::<http::Uri>().ok();
    let uri = uri.filter(|uri| matches!(uri.path(), "" | "/") && !url.contains(['@', '?']));
    let Some((scheme, host)) = uri
        .as_ref()
        .and_then(|uri| uri.scheme_str().zip(uri.host()))
    else {
        return refused("invalid URL of a peer; expected, for example, https://nexus.example:2026");
    };
    let address = ip_address(host);
    let is_link_local = address.is_some_and(|address| match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    });
    match scheme {
        _ if is_link_local || address.is_some_and(|it| it.is_unspecified()) => refused(
            "a peer cannot be reached at this address; give the host's name or public address with --public-url",
        ),
        "https" => Ok(()),
        "http" if is_loopback(host) => Ok(()),
        _ => refused(
            "a share between machines needs TLS; start the sharing node with --tls, and use its https:// URL",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket(url: &str) -> Ticket {
        Ticket {
            address: Address {
                url: url.to_owned(),
                fingerprint: None,
                is_renewable: false,
            },
            zone: "root".to_owned(),
            share: "0".repeat(32),
            secret: "secret".to_owned(),
            path: "/specs".to_owned(),
            is_for_replica: false,
        }
    }

    #[test]
    fn an_invitation_survives_being_wrapped_and_quoted() {
        let text = ticket("https://bob.example").to_text();
        let (start, end) = text.split_at(60);
        let parsed = Ticket::parse(&format!(" \"{start}\r\n> {end}\"\n"));
        assert_eq!(parsed.expect("it is whole").path, "/specs");
        for length in 0..text.len() {
            assert!(Ticket::parse(&text[..length]).is_err(), "{length}");
        }
    }

    #[test]
    fn a_loopback_host_is_found_in_any_of_the_urls() {
        for (url, expected) in [
            ("https://a.example", false),
            ("https://a.example,https://127.0.0.2:1", true),
            ("https://[::ffff:127.0.0.1]", true),
            ("https://LOCALHOST", true),
        ] {
            assert_eq!(ticket(url).address.names_this_machine(), expected, "{url}");
        }
    }

    #[test]
    fn secrets_go_only_over_tls_or_to_this_machine() {
        for (url, is_allowed) in [
            ("https://a.example:2026,https://b.example:2026", true),
            ("http://127.0.0.1:2026", true),
            ("http://[::1]:2026", true),
            ("http://a.example:2026", false),
            ("http://127.0.0.1@a.example", false),
            ("https://a.example,http://b.example", false),
            ("https://a.example/zone:other", false),
            ("https://169.254.1.1", false),
            ("https://0.0.0.0:2026", false),
            ("a.example", false),
        ] {
            assert_eq!(
                Ticket::parse(&ticket(url).to_text()).is_ok(),
                is_allowed,
                "{url}"
            );
        }
    }
}
