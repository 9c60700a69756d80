//! The messages between sites, and the checks of what another site sends.

use bytes::Bytes;
use nexus_fs::{CONTENT_BYTES_MAX, Etag, PATH_BYTES_MAX};
use nexus_kernel::{Error, Result};
use nexus_service_api::check_actor;
use nexus_tree::content::Layout;
use nexus_tree::path;
use prost::{Message, Oneof};

use crate::records::{DIRECTORY, FILE, SYMLINK, Source, Update, Version};
use crate::vector::Vector;

/// The maximum number of content bytes in one response.
pub(crate) const FETCH_BYTES_MAX: u64 = 8 << 20;
/// The maximum number of versions of one path in an update.
const HEADS_MAX: usize = 1_000;
/// A session's name is part of a row key.
const SESSION_BYTES_MAX: usize = 1_000;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(uint32, tag = "1")]
    pub format: u32,
    #[prost(oneof = "Question", tags = "2, 3, 4, 5, 6")]
    pub question: Option<Question>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Question {
    #[prost(message, tag = "2")]
    Pull(Pull),
    #[prost(message, tag = "3")]
    Rows(Rows),
    #[prost(message, tag = "4")]
    Fetch(Fetch),
    #[prost(message, tag = "5")]
    Layout(Source),
    /// Asks for the updates that a vector does not cover, without acknowledging that vector.
    #[prost(message, tag = "6")]
    More(Vector),
}

/// Acknowledges a durable vector, and asks for the updates that it does not cover.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Pull {
    #[prost(message, required, tag = "1")]
    pub vector: Vector,
    /// Whether to wait for an update if there is none.
    #[prost(bool, tag = "2")]
    pub waits: bool,
    /// The sender's clock.
    #[prost(int64, tag = "3")]
    pub time: i64,
    /// Why the sender could not apply the previous updates.
    #[prost(string, optional, tag = "4")]
    pub problem: Option<String>,
}

/// Asks for the page of rows that follows a key.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Rows {
    #[prost(message, required, tag = "1")]
    pub vector: Vector,
    #[prost(string, tag = "2")]
    pub after: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Fetch {
    #[prost(message, repeated, tag = "1")]
    pub parts: Vec<Part>,
}

/// A range of a content.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Part {
    #[prost(message, required, tag = "1")]
    pub source: Source,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    #[prost(uint64, tag = "3")]
    pub length: u64,
}

/// A response has only the fields that its question asks for.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Response {
    /// The sender's durable vector.
    #[prost(message, required, tag = "1")]
    pub vector: Vector,
    #[prost(message, repeated, tag = "2")]
    pub updates: Vec<Update>,
    /// Present if the sender's log does not reach back far enough, so that the sites must compare.
    #[prost(message, optional, tag = "3")]
    pub horizon: Option<Vector>,
    /// The last key of a page of rows, unless it is the last page.
    #[prost(string, optional, tag = "4")]
    pub last: Option<String>,
    /// A part is empty if its content was erased or is damaged. Such a content may have no layout either.
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub parts: Vec<Bytes>,
    #[prost(message, optional, tag = "6")]
    pub layout: Option<Layout>,
    /// Whether the log goes on after these updates.
    #[prost(bool, tag = "7")]
    pub has_more: bool,
}

/// Returns the error for something that a correct site never sends.
pub(crate) fn refused(what: &str) -> Error {
    Error::invalid(format!(
        "the other site sent {what}, which was refused; run `nexus verify` there, or remove that site \
         with `nexus zones remove-site`"
    ))
}

pub(crate) fn decode<M: Message + Default>(bytes: Bytes) -> Result<M> {
    M::decode(bytes).map_err(|why| refused("an unreadable message").because(why))
}

pub(crate) fn check_path(given: &str) -> Result<()> {
    match path::normalize(given) {
        Ok(normal) if normal == given => Ok(()),
        _ => Err(refused("a path outside the zone").with("path", path::shown(given))),
    }
}

impl Update {
    /// Checks an update from `site`, and puts that name on the site's own changes.
    pub(crate) fn accept_from(&mut self, site: &str) -> Result<()> {
        check_path(&self.path)?;
        if let Some(from) = &self.moved_from {
            check_path(from)?;
        }
        let session = self.by.session.as_deref().unwrap_or_default();
        let is_valid = self.heads.len() <= HEADS_MAX
            && self.heads.iter().all(is_well_formed)
            && self.heads.iter().enumerate().all(|(at, head)| {
                self.context.covers(head.dot)
                    && self.heads[..at].iter().all(|it| it.dot != head.dot)
            })
            && (self.path != "/"
                || !self.heads.is_empty() && self.heads.iter().all(Version::is_directory))
            && self.moved_from.as_ref().is_none_or(|from| {
                !path::is_within(from, &self.path) && !path::is_within(&self.path, from)
            })
            && (self.by.actor.is_empty() || check_actor(&self.by.actor).is_ok())
            && session.len() <= SESSION_BYTES_MAX
            && !session.contains('\0');
        if !is_valid {
            return Err(refused("a malformed change").with("path", path::shown(&self.path)));
        }
        let names = self
            .heads
            .iter_mut()
            .map(|head| &mut head.site)
            .chain([&mut self.by.site]);
        names
            .filter(|name| name.is_empty())
            .for_each(|name| name.push_str(site));
        Ok(())
    }
}

fn is_well_formed(head: &Version) -> bool {
    let (value, has_etag) = (&head.value, Etag::from_bytes(&head.value.etag).is_ok());
    let fits_kind = match value.kind {
        FILE => has_etag && value.size <= CONTENT_BYTES_MAX,
        SYMLINK => has_etag && (1..=PATH_BYTES_MAX as u64).contains(&value.size),
        DIRECTORY => value.etag.is_empty() && value.size == 0 && head.inputs.is_empty(),
        _ => false,
    };
    // A later write must be able to exceed the clock.
    fits_kind
        && head.former.iter().all(|it| check_path(it).is_ok())
        && value.mode <= 0o7777
        && head.clock.saturating_abs() < i64::MAX - (1 << 40)
}
