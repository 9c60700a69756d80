//! The syntax of the names, ids and timestamps in relationships.

use jiff::Timestamp as Moment;
use nexus_kernel::{Error, Result, Timestamp};

/// The maximum length of an id, in bytes.
pub const ID_BYTES_MAX: usize = 1024;
/// The maximum length of the name of a type, relation or caveat, in bytes.
pub const NAME_BYTES_MAX: usize = 128;

/// Validates a relation name: letters, digits, `_` and `-`, beginning with a letter or `_`.
pub(crate) fn check_name(name: &str) -> Result<()> {
    let starts = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    if starts && name.len() <= NAME_BYTES_MAX && name.chars().all(is_part_of_name) {
        return Ok(());
    }
    let message = "a name must begin with a letter or `_` and have at most 128 letters, digits, `_` and \
         `-`";
    Err(Error::invalid(message).with("name", name))
}

/// Validates a type or caveat name, which consists of names separated by `/`.
pub(crate) fn check_kind(name: &str) -> Result<()> {
    name.split('/').try_for_each(check_name)
}

pub(crate) fn is_part_of_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == '-'
}

/// Validates an id. Callers may use any characters except those that the tuple syntax reserves.
pub(crate) fn check_id(id: &str) -> Result<()> {
    let is_free =
        |c: char| !matches!(c, ':' | '#' | '[' | ']') && !c.is_whitespace() && !c.is_control();
    let are_free = id.bytes().all(|byte| byte.is_ascii_alphanumeric()) || id.chars().all(is_free);
    if !id.is_empty() && id.len() <= ID_BYTES_MAX && are_free {
        return Ok(());
    }
    let message = "an id must have 1 to 1024 bytes, without : # [ ] or whitespace; encode those \
         characters";
    Err(Error::invalid(message).with("id", id))
}

pub(crate) fn moment(moment: Timestamp) -> String {
    Moment::from_nanosecond(moment.0.into())
        .map_or_else(|_| moment.0.to_string(), |moment| moment.to_string())
}

/// Parses an RFC 3339 time, clamping it to the range of [`Timestamp`].
pub(crate) fn read_moment(text: &str) -> Result<Timestamp> {
    let moment: Moment = text.parse().map_err(|_| {
        let message = "invalid timestamp; expected, for example, 2030-01-01T00:00:00Z";
        Error::invalid(message).with("found", text)
    })?;
    let nanos = moment
        .as_nanosecond()
        .clamp(i64::MIN.into(), i64::MAX.into());
    Ok(Timestamp(
        i64::try_from(nanos).expect("it was clamped to the range"),
    ))
}
