//! What names, ids and moments look like.

use jiff::Timestamp as Moment;
use nexus_kernel::{Error, Result, Timestamp};

/// How long an id may be, in bytes.
pub const ID_BYTES_MAX: usize = 1024;
/// How long the name of a type, relation or caveat may be, in bytes.
pub const NAME_BYTES_MAX: usize = 128;

/// The name of a relation: letters, digits, `_` and `-`, beginning with a letter or `_`.
pub(crate) fn check_name(name: &str) -> Result<()> {
    let starts = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    if starts && name.len() <= NAME_BYTES_MAX && name.chars().all(is_part_of_name) {
        return Ok(());
    }
    let message = "a name begins with a letter and has letters, digits, `_` and `-`, 128 at most";
    Err(Error::invalid(message).with("name", name))
}

/// The name of a type or caveat: names with `/` between them.
pub(crate) fn check_kind(name: &str) -> Result<()> {
    name.split('/').try_for_each(check_name)
}

pub(crate) fn is_part_of_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == '-'
}

/// Ids are whatever the caller calls its things, without what the notation of tuples needs.
pub(crate) fn check_id(id: &str) -> Result<()> {
    let is_free =
        |c: char| !matches!(c, ':' | '#' | '[' | ']') && !c.is_whitespace() && !c.is_control();
    let are_free = id.bytes().all(|byte| byte.is_ascii_alphanumeric()) || id.chars().all(is_free);
    if !id.is_empty() && id.len() <= ID_BYTES_MAX && are_free {
        return Ok(());
    }
    let message = "an id has 1 to 1024 bytes and none of : # [ ] or blanks; encode what has them";
    Err(Error::invalid(message).with("id", id))
}

pub(crate) fn moment(moment: Timestamp) -> String {
    Moment::from_nanosecond(moment.0.into())
        .map_or_else(|_| moment.0.to_string(), |moment| moment.to_string())
}

/// Reads RFC 3339. What lies beyond the range of [`Timestamp`] is held at its ends.
pub(crate) fn read_moment(text: &str) -> Result<Timestamp> {
    let moment: Moment = text.parse().map_err(|_| {
        let message = "a moment is written as 2030-01-01T00:00:00Z";
        Error::invalid(message).with("found", text)
    })?;
    let nanos = moment
        .as_nanosecond()
        .clamp(i64::MIN.into(), i64::MAX.into());
    Ok(Timestamp(
        i64::try_from(nanos).expect("it was clamped to the range"),
    ))
}
