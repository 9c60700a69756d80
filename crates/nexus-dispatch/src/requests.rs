//! The operations that protocols need beside those of `nexus-api`: they have no route of their own in REST or gRPC.

mod archives;
mod content;
mod feed;
mod inodes;
mod knowledge;
mod lookups;
mod public;
mod relations;
mod sandboxes;
mod uploads;

pub use archives::*;
pub use content::*;
pub use feed::*;
pub use inodes::Raw;
pub use knowledge::*;
pub use lookups::*;
pub use public::*;
pub use relations::*;
pub use sandboxes::*;
pub use uploads::*;

/// Declares operations. A row has the request, its answer, its name, the [`Right`](nexus_api::Right) that it needs, and its
/// policy as in `nexus-api`. They are answered in this process only, unless the rows begin with `forwarded:`. Then each has
/// an `impl Request` of its own.
macro_rules! requests {
    (forwarded: $($request:ty => $answer:ty: $name:literal, $right:ident [$($policy:tt)*];)*) => {$(
        impl nexus_api::Operation for $request {
            type Answer = $answer;
            const ROW: nexus_api::Row = nexus_api::Row {
                right: nexus_api::Right::$right,
                ..nexus_api::Row::new($name, nexus_api::Verb::Post, "", "", "internal")
            };
            nexus_api::policy! { Operation: $($policy)* }
        }
    )*};
    ($($request:ty => $answer:ty: $name:literal, $right:ident [$($policy:tt)*];)*) => {
        $crate::requests::requests! { forwarded: $($request => $answer: $name, $right [$($policy)*];)* }
        $(impl $crate::Request for $request {})*
    };
}

use requests;

requests! {
    CheckAdministrator => (): "check_administrator", Read [Zone];
    RemoveDirectory => nexus_api::Changed: "rmdir", Change [Path(path), retry_with_key];
    ChangeKey => nexus_api::Key: "change_key", Admin [Zone];
}

/// Fails with `PermissionDenied` unless the caller administers the zone.
pub struct CheckAdministrator;

/// Updates the key with this id. Unlike [`nexus_api::UpdateKey`], it can also cap the key's rights.
pub struct ChangeKey(pub String, pub nexus_service_api::KeyUpdate);

/// Like [`nexus_api::Remove`], but fails with `WrongType` unless the path is a directory.
pub struct RemoveDirectory {
    /// The directory.
    pub path: String,
    /// Also remove everything in it.
    pub recursive: bool,
}
