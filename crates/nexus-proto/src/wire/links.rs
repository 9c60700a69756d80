//! Protobuf conversions for public links.

use super::{messages, requests};

messages! {
    PublicLink = PublicLink { id, path, maker, has_password, until = until_ns, address, warnings, }
}

requests! {
    CreatePublicLink = CreatePublicLinkRequest { path, until = until_ns, password, }
    ListPublicLinks = ListPublicLinksRequest { }
    RevokePublicLink = RevokePublicLinkRequest { id, }
}
