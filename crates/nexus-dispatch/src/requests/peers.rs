//! The gRPC methods that clusters and sites call on each other. They are documented in their `.proto`
//! files.

use nexus_api::{Operation, Right, Row, Verb};
use nexus_proto::v1::{
    AttachShareRequest, AttachShareResponse, DescribePeerRequest, DescribePeerResponse,
    EnrolSiteRequest, ReleaseShareRequest, ReleaseShareResponse, ScimRequest, ScimResponse,
    SiteMessage, SiteReply,
};

use super::Raw;

macro_rules! methods {
    ($($request:ident => $answer:ident: $method:literal, $right:ident;)*) => {$(
        impl Operation for Raw<$request> {
            type Answer = Raw<$answer>;
            const ROW: Row = Row {
                right: Right::$right,
                ..Row::new($method, Verb::Post, "", $method, "internal")
            };
            nexus_api::policy! { Operation: Zone; Stays }
        }
    )*};
}

methods! {
    AttachShareRequest => AttachShareResponse: "ZoneApiService/Attach", Change;
    ReleaseShareRequest => ReleaseShareResponse: "ZoneApiService/Release", Change;
    DescribePeerRequest => DescribePeerResponse: "ZoneApiService/Describe", Read;
    EnrolSiteRequest => SiteReply: "ZoneApiService/Enrol", Change;
    SiteMessage => SiteReply: "SiteLink/Send", Change;
    ScimRequest => ScimResponse: "People/Scim", Change;
}
