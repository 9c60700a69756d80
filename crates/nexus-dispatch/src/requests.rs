//! Internal operations that protocols need in addition to those of `nexus-api`. They have no REST
//! route or gRPC method of their own.

use futures::future::BoxFuture;
use nexus_api::{Changed, Remove, StatPath, ask};
use nexus_client::Client;
use nexus_kernel::{Error, Result};

mod archives;
mod automation;
mod content;
mod feed;
mod inodes;
mod knowledge;
mod lookups;
mod objects;
mod peers;
mod public;
mod relations;
mod sandboxes;
mod uploads;

pub use archives::*;
pub use automation::*;
pub use content::*;
pub use feed::*;
pub use inodes::Raw;
pub use knowledge::*;
pub use lookups::*;
pub use objects::{InBucket, object_content, serve_bucket_frames};
pub use public::*;
pub use relations::*;
pub use sandboxes::*;
pub use uploads::*;

/// Declares internal operations. Each entry lists the request type, the response type, the name,
/// the required [`Right`](nexus_api::Right), and a policy as in `nexus-api`. The operations are
/// served only in this process, unless the list begins with `forwarded:`. In that case each needs
/// its own `impl Request`.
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
    CheckAdministrator => (): "check_administrator", Read [Zone; Stays];
    ChangeKey => nexus_api::Key: "change_key", Admin [Zone; Stays];
}

requests! { forwarded:
    RemoveDirectory => Changed: "rmdir", Change [Path(path), retry_with_key; Crosses as entries];
}

/// Fails with `PermissionDenied` unless the caller administers the zone.
pub struct CheckAdministrator;

/// Updates the key with this id. Unlike [`nexus_api::UpdateKey`], it can also cap the key's rights.
pub struct ChangeKey(pub String, pub nexus_service_api::KeyUpdate);

/// Like [`nexus_api::Remove`], but fails with `WrongType` unless the path is a directory.
#[derive(Clone)]
pub struct RemoveDirectory {
    /// The path of the directory.
    pub path: String,
    /// Also remove everything in it.
    pub recursive: bool,
}

impl crate::Request for RemoveDirectory {
    /// gRPC has no such method, so the type is checked in a call of its own.
    fn send(self, client: Client) -> BoxFuture<'static, Result<Changed>> {
        let Self { path, recursive } = self;
        Box::pin(async move {
            let stat = ask!(StatPath {
                path: path.clone(),
                no_follow: true
            });
            if !client.call(stat).await?.is_dir() {
                return Err(Error::wrong_type("this is a file, not a directory")
                    .with("expected", "directory")
                    .with("path", path));
            }
            client.call(ask!(Remove { path, recursive })).await
        })
    }
}
