//! Carries a request, and who makes it, to a zone on another member or in another cluster.

pub(crate) mod calls;
pub(crate) mod claim;
pub(crate) mod departure;
pub(crate) mod foreign;
pub(crate) mod invitation;
pub(crate) mod member;
pub(crate) mod messages;
pub(crate) mod peer;
pub(crate) mod sent;
pub(crate) mod twins;
