//! Parsing and validation of actor names. An actor name identifies a principal in records, in the
//! form `kind:id`.

use std::sync::Arc;

use nexus_kernel::{Error, Result};

use crate::PrincipalKind;

/// The maximum length in bytes of the actor name in
/// [`Context::on_behalf_of`](crate::Context::on_behalf_of).
pub const ACTOR_BYTES_MAX: usize = 128;

/// Parses the name of an actor on whose behalf a caller acts: `user:ID` or `agent:ID`. A caller
/// cannot act on behalf of the system. The function does not check that the user or agent exists.
///
/// # Errors
///
/// `InvalidArgument` if the kind is neither `user` nor `agent`, if the id is empty or contains
/// spaces or control characters, or if the name is longer than [`ACTOR_BYTES_MAX`] bytes.
pub fn parse_actor(text: &str) -> Result<Arc<str>> {
    if text.len() <= ACTOR_BYTES_MAX && is_actor(text) {
        return Ok(text.into());
    }
    let shown: String = text.chars().take(ACTOR_BYTES_MAX).collect();
    Err(Error::invalid(
        "invalid actor to act on behalf of; use user:ID or agent:ID, with at most 128 \
         bytes and no spaces or control characters",
    )
    .with("given", shown.escape_debug()))
}

/// Rejects a name that no record can have as its actor, such as an id without a kind. A search for
/// such a name would return a misleading empty result.
///
/// # Errors
///
/// `InvalidArgument`, with a message that shows the correct form.
pub fn check_actor(name: &str) -> Result<()> {
    let kinds = [
        PrincipalKind::User,
        PrincipalKind::Agent,
        PrincipalKind::System,
    ];
    if has_kind(name, &kinds) {
        return Ok(());
    }
    let shown: String = name.chars().take(ACTOR_BYTES_MAX).collect();
    let shown = shown.escape_debug();
    let error = Error::invalid("an actor must include its kind; write agent:ID or user:ID");
    Err(error.with("given", shown))
}

fn is_actor(text: &str) -> bool {
    let odd = |c: char| c.is_control() || c.is_whitespace();
    has_kind(text, &[PrincipalKind::User, PrincipalKind::Agent]) && !text.contains(odd)
}

fn has_kind(name: &str, kinds: &[PrincipalKind]) -> bool {
    name.split_once(':').is_some_and(|(kind, id)| {
        kinds.iter().any(|known| known.as_str() == kind) && !id.is_empty()
    })
}

#[cfg(test)]
mod tests;
