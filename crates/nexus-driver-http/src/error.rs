//! Why a request failed, with no more of its address than host and port.

use std::error::Error as _;

use nexus_kernel::Error;

/// How the resolver's refusal travels through reqwest.
#[derive(Debug, thiserror::Error)]
#[error("no address of this name is allowed")]
pub(crate) struct Refusal;

pub(crate) fn refused(place: &str) -> Error {
    Error::denied(
        "the node may not reach this host; its operator can allow it in the setting outbound.hosts, \
         where a private or local one has to be listed by its exact name, address or net",
    )
    .with("host", place)
}

pub(crate) fn lost(place: &str, why: reqwest::Error) -> Error {
    let why = why.without_url();
    let causes = || std::iter::successors(why.source(), |&cause| cause.source());
    if causes().any(<dyn std::error::Error>::is::<Refusal>) {
        return refused(place);
    }
    let error = match why.is_connect() {
        true => Error::unavailable(
            "the server cannot be reached; check its address, its certificate and that it runs",
        ),
        false => Error::unavailable("the server gave no whole answer of HTTP; check that it works")
            .outcome_unknown(),
    };
    let cause = causes().last().map_or(why.to_string(), ToString::to_string);
    error.with("host", place).with("cause", cause).because(why)
}
