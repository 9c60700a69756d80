//! The messages between sites, and the checks of what another site sends.

use bytes::Bytes;
use nexus_fs::{CONTENT_BYTES_MAX, Etag, PATH_BYTES_MAX};
use nexus_kernel::{Error, Result};
use nexus_service_api::check_actor;
use nexus_services::sharing::is_role_text;
use nexus_tree::content::Layout;
use nexus_tree::path;
use nexus_tree::steps::{KEYS_MAX, check_metadata};
use prost::{Message, Oneof};

use crate::records::{DIRECTORY, FILE, SYMLINK, Source, UNIT, Update, Value, Version};
use crate::units::Shape;
use crate::vector::{Dot, Vector};

/// The maximum number of content bytes in one response.
pub(crate) const FETCH_BYTES_MAX: u64 = 8 << 20;
/// The maximum number of versions of one path in an update.
const HEADS_MAX: usize = 1_000;
/// A session's name is part of a row key.
const SESSION_BYTES_MAX: usize = 1_000;
/// A rule must fit in one record.
const RULE_BYTES_MAX: usize = 512 << 10;
/// The problem that another site reports is cut to this length.
pub(crate) const PROBLEM_CHARS_MAX: usize = 1_000;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(uint32, tag = "1")]
    pub format: u32,
    #[prost(oneof = "Question", tags = "2, 3, 4, 5, 6, 7")]
    pub question: Option<Question>,
    /// Whether the sender's version knows units.
    #[prost(bool, tag = "15")]
    pub knows_units: bool,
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
    /// Sends rules, and asks for those of the other site.
    #[prost(message, tag = "7")]
    Rules(Rules),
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
    /// Comes with updates and rows, unless the sender's version has no rules.
    #[prost(message, optional, tag = "8")]
    pub erasures: Option<Erasures>,
    #[prost(message, optional, tag = "9")]
    pub rules: Option<Rules>,
}

/// A change that holds at all sites, and that is not a change of a file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SharedRule {
    #[prost(message, required, tag = "1")]
    pub id: Dot,
    /// The time, raised above that of every rule of this kind that its site had.
    #[prost(int64, tag = "2")]
    pub clock: i64,
    /// The number of a `RuleKind`. A site passes on the kinds that it does not know, and never confirms them.
    #[prost(uint32, tag = "3")]
    pub kind: u32,
    /// The name of a credential or a hook, or the path of a quota.
    #[prost(string, tag = "4")]
    pub name: String,
    /// The limits, the definition or a part of an erasure's description. It is absent for a removal.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub value: Option<Bytes>,
    /// The identities of a quota's directory.
    #[prost(fixed64, repeated, tag = "6")]
    pub identities: Vec<u64>,
    /// A version of that directory, or the first change that follows an erasure.
    #[prost(message, optional, tag = "7")]
    pub change: Option<Dot>,
}

/// What a site has of the rules, and some that the other site lacks.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Rules {
    /// The rules that the sender has stored.
    #[prost(message, required, tag = "1")]
    pub vector: Vector,
    /// The newest erasure of each origin among them.
    #[prost(message, required, tag = "2")]
    pub erasures: Vector,
    /// The rules that the sender takes the other site to have.
    #[prost(message, required, tag = "3")]
    pub after: Vector,
    /// The next ones, in the order of their numbers.
    #[prost(message, repeated, tag = "4")]
    pub rules: Vec<SharedRule>,
    #[prost(bool, tag = "5")]
    pub has_more: bool,
    /// Each stored rule that is not listed here has been applied completely.
    #[prost(message, repeated, tag = "6")]
    pub outcomes: Vec<Outcome>,
}

/// What has become of a rule at a site.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Outcome {
    #[prost(message, required, tag = "1")]
    pub id: Dot,
    #[prost(bool, tag = "2")]
    pub is_applied: bool,
    #[prost(string, optional, tag = "3")]
    pub problem: Option<String>,
}

/// The erasures that a site has applied.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Erasures {
    #[prost(message, required, tag = "1")]
    pub vector: Vector,
    /// Whether one of them, or a further one, has not finished.
    #[prost(bool, tag = "2")]
    pub is_erasing: bool,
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

impl Rules {
    /// Checks the rules of another site, and shortens its problems.
    pub(crate) fn accept(&mut self) -> Result<()> {
        for rule in &self.rules {
            if rule.encoded_len() > RULE_BYTES_MAX || !is_usable_clock(rule.clock) {
                return Err(refused("a malformed rule"));
            }
        }
        for problem in self
            .outcomes
            .iter_mut()
            .filter_map(|it| it.problem.as_mut())
        {
            *problem = problem.chars().take(PROBLEM_CHARS_MAX).collect();
        }
        Ok(())
    }
}

/// A later change must be able to exceed a clock.
fn is_usable_clock(clock: i64) -> bool {
    clock.saturating_abs() < i64::MAX - (1 << 40)
}

impl Update {
    /// Checks an update from `site`, and puts that name on the site's own changes. The tree's own checks do
    /// not suffice: a site passes on what it never puts in its tree, such as the versions of a replayed rename.
    pub(crate) fn accept_from(&mut self, site: &str) -> Result<()> {
        check_path(&self.path)?;
        if let Some(from) = &self.moved_from {
            check_path(from)?;
        }
        let session = self.by.session.as_deref().unwrap_or_default();
        let is_valid = self.heads.len() <= HEADS_MAX
            && self.heads.iter().all(|it| is_well_formed(it, &self.path))
            && self.barriers.iter().all(|it| is_role_text(&it.role.text))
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

fn is_well_formed(head: &Version, path: &str) -> bool {
    let has_valid_value = match &head.unit {
        None => is_valid_value(&head.value),
        Some(unit) => {
            head.value.kind == UNIT
                && Etag::from_bytes(&head.value.etag).is_ok()
                && unit.fits(Shape::of(path))
                && unit.members.iter().all(|it| is_valid_value(&it.value))
                && head.value.size <= CONTENT_BYTES_MAX.saturating_mul(2)
        }
    };
    let roles = head.roles.iter().map(|it| &it.text);
    let mut roles = roles.chain(head.members().iter().flat_map(|it| &it.roles));
    has_valid_value
        && roles.all(|it| is_role_text(it))
        && (head.value.kind == FILE || head.value.kind == SYMLINK || head.inputs.is_empty())
        && head.former.iter().all(|it| check_path(it).is_ok())
        && is_usable_clock(head.clock)
}

fn is_valid_value(value: &Value) -> bool {
    let has_etag = Etag::from_bytes(&value.etag).is_ok();
    let fits_kind = match value.kind {
        FILE => has_etag && value.size <= CONTENT_BYTES_MAX,
        SYMLINK => has_etag && (1..=PATH_BYTES_MAX as u64).contains(&value.size),
        DIRECTORY => value.etag.is_empty() && value.size == 0,
        _ => false,
    };
    let mut metadata = value.metadata.iter();
    let fits_metadata = metadata.all(|(key, bytes)| check_metadata(key, Some(bytes)).is_ok());
    fits_kind && value.mode <= 0o7777 && fits_metadata && value.metadata.len() <= KEYS_MAX
}
