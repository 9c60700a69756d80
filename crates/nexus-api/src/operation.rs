//! The traits and macros that declare API operations, and the descriptor that maps each operation
//! to its REST route and gRPC method.

use std::sync::Arc;

use nexus_kernel::Result;

use crate::crossing::{Parts, Rewriter};
use crate::policy::{Policy, Routing};

/// An API request that has a single response. The doc comment of the request type is published in
/// the OpenAPI reference and in MCP tool descriptions: the first paragraph is the summary, and the
/// rest is the description.
pub trait Operation: Send + Sized + 'static {
    /// The type of the response.
    type Answer: Send + 'static;
    /// The descriptor of the operation: its name, required right, REST route and gRPC method.
    const ROW: Row;
    /// How the request is routed, whether a replica may serve it, and whether it may be retried.
    const POLICY: Policy = Policy::new(&Self::ROW, Routing::Zone);

    /// Returns the first of the request's routing paths that is at or below the given directory.
    fn path_within(&self, _directory: &str) -> Option<&str> {
        None
    }

    /// Returns whether the request reads only the current state of files, and none of their
    /// history.
    fn reads_present(&self) -> bool {
        false
    }

    /// Returns the fields that are rewritten at a mount.
    #[doc(hidden)]
    fn parts(&mut self) -> Parts<'_> {
        Parts::default()
    }

    /// Copies a request that crosses mounts, if it can be sent twice.
    #[doc(hidden)]
    fn duplicate(&self) -> Option<Self> {
        None
    }

    /// Rewrites what comes back through a mount.
    #[doc(hidden)]
    fn rewrite(_answer: &mut Self::Answer, _rewriter: &Arc<dyn Rewriter>) -> Result<()> {
        Ok(())
    }
}

/// An API request whose response is a stream of items. Its doc comment is published in the same way
/// as that of an [`Operation`].
pub trait Streamed: Send + Sized + 'static {
    /// The type of the items in the stream.
    type Item: Send + 'static;
    /// The descriptor of the operation: its name, required right, REST route and gRPC method.
    const ROW: Row;
    /// How the request is routed, whether a replica may serve it, and whether it may be retried.
    const POLICY: Policy = Policy::new(&Self::ROW, Routing::Zone);

    /// Returns the first of the request's routing paths that is at or below the given directory.
    fn path_within(&self, _directory: &str) -> Option<&str> {
        None
    }

    /// Returns whether the request reads only the current state of files, and none of their
    /// history.
    fn reads_present(&self) -> bool {
        false
    }

    /// Returns the fields that are rewritten at a mount.
    #[doc(hidden)]
    fn parts(&mut self) -> Parts<'_> {
        Parts::default()
    }

    /// Copies a request that crosses mounts, if it can be sent twice.
    #[doc(hidden)]
    fn duplicate(&self) -> Option<Self> {
        None
    }

    /// Rewrites what comes back through a mount.
    #[doc(hidden)]
    fn rewrite(_answer: &mut Self::Item, _rewriter: &Arc<dyn Rewriter>) -> Result<()> {
        Ok(())
    }
}

/// The descriptor of an API operation, which defines how each protocol exposes it.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The unique name of the operation, such as `force_unlock`.
    pub name: &'static str,
    /// The right that a caller needs.
    pub right: Right,
    /// The HTTP method of the REST route.
    pub verb: Verb,
    /// The path of the REST route. A name in braces is a field of the request. Empty if the
    /// operation has no generated REST route.
    pub address: &'static str,
    /// Where the REST route reads the remaining fields from.
    pub asks: Asks,
    /// The gRPC method, as `Service/Method`. Empty if the operation has no generated gRPC method.
    pub method: &'static str,
    /// The group under which the API reference lists the operation.
    pub group: &'static str,
}

/// The right that an operation requires. This value describes the operation to the protocols; the
/// filesystem enforces the actual permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// The caller must be allowed to read the target.
    Read,
    /// The caller must be allowed to change the target.
    Change,
    /// The caller must be an administrator of the zone.
    Admin,
}

/// An HTTP method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// `GET`, which reads a resource.
    Get,
    /// `POST`, which performs an action.
    Post,
    /// `PUT`, which replaces a resource.
    Put,
    /// `PATCH`, which changes part of a resource.
    Patch,
    /// `DELETE`, which removes a resource.
    Delete,
}

/// Where a REST route reads the fields of a request from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asks {
    /// From the query string.
    Query,
    /// From a JSON object in the body.
    Body,
}

impl Row {
    /// Creates a descriptor. It requires [`Right::Read`] for [`Verb::Get`], and [`Right::Change`]
    /// for other methods.
    #[must_use]
    pub const fn new(
        name: &'static str,
        verb: Verb,
        address: &'static str,
        method: &'static str,
        group: &'static str,
    ) -> Self {
        let (right, asks) = match verb {
            Verb::Get => (Right::Read, Asks::Query),
            Verb::Delete => (Right::Change, Asks::Query),
            Verb::Post | Verb::Put | Verb::Patch => (Right::Change, Asks::Body),
        };
        Self {
            name,
            right,
            verb,
            address,
            asks,
            method,
            group,
        }
    }

    /// Marks the operation as requiring admin rights.
    #[must_use]
    pub const fn for_admins(self) -> Self {
        Self {
            right: Right::Admin,
            ..self
        }
    }

    /// Marks the operation as read-only, although its request has a body.
    #[must_use]
    pub const fn reading(self) -> Self {
        Self {
            right: Right::Read,
            ..self
        }
    }

    /// Makes the REST route read all fields from the query string.
    #[must_use]
    pub const fn with_query(self) -> Self {
        Self {
            asks: Asks::Query,
            ..self
        }
    }
}

/// Builds a request from the given fields, with default values for the rest. Requests gain fields
/// in new releases, and code that uses this macro continues to compile.
///
/// ```
/// use nexus_api::{StatPath, ask};
///
/// let path = "/notes.txt".to_owned();
/// let stat = ask!(StatPath { path, no_follow: true });
/// assert_eq!(stat.at.as_str(), "");
/// ```
#[macro_export]
macro_rules! ask {
    ($request:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        let mut ask = $request::default();
        $($crate::ask!(@set ask $field $($value)?);)*
        ask
    }};
    // `..source.{a, b}` is short for `a: source.a, b: source.b`.
    ($request:ident {
        $($field:ident $(: $value:expr)?,)* ..$source:ident.{ $($same:ident),* $(,)? }
    }) => {
        $crate::ask!($request { $($field $(: $value)?,)* $($same: $source.$same,)* })
    };
    (@set $ask:ident $field:ident) => {
        $ask.$field = $field
    };
    (@set $ask:ident $field:ident $value:expr) => {
        $ask.$field = $value
    };
}

/// Declares a group of operations. Each entry lists the request type, the response type, the name,
/// the REST route, the gRPC method, any [`Row`] modifiers, and a policy in brackets. The policy
/// consists of:
///
/// * a [`Routing`], with the fields that hold the paths,
/// * `at(field)` if it reads the files as they are now unless that field names another state,
/// * `replica` and `retry_with_key`, as in [`Policy`],
/// * after a semicolon, an [`AtMount`](crate::AtMount),
/// * the fields that are rewritten at a mount, each after the method of [`Parts`] that adds it. The paths
///   of the routing are added by `enters`, by the method after `as`, or not at all `as listed`. Instead,
///   `by` names a function that returns all parts,
/// * for a request that crosses and is not `Clone`, `; copied by` and a function that copies it if it can.
macro_rules! operations {
    ($($rows:tt)*) => { $crate::operation::declare! { Operation Answer OPERATIONS $($rows)* } };
}

/// Declares operations whose response is a stream of items.
macro_rules! streams {
    ($($rows:tt)*) => { $crate::operation::declare! { Streamed Item STREAMS $($rows)* } };
}

macro_rules! declare {
    ($trait:ident $output:ident $list:ident $group:literal: $(
        $ask:ty => $answer:ty:
        $name:literal, $verb:ident $address:literal, $method:literal $(, $also:ident)* [$($policy:tt)*];
    )*) => {
        $(impl $crate::$trait for $ask {
            type $output = $answer;
            const ROW: $crate::Row =
                $crate::Row::new($name, $crate::Verb::$verb, $address, $method, $group)$(.$also())*;
            $crate::policy! { $trait: $($policy)* }
        })*

        #[allow(dead_code, reason = "only `Row` reads it, for the groups that are about files")]
        pub(crate) const $list: &[(&str, $crate::Policy)] = &[$(($name, <$ask as $crate::$trait>::POLICY)),*];
    };
}

pub(crate) use {declare, operations, streams};

/// Expands the policy of a declaration into the members of [`Operation`] or [`Streamed`].
#[doc(hidden)]
#[macro_export]
macro_rules! policy {
    (
        $trait:ident: $routing:ident $(($($path:ident),+))? $(at($at:ident))? $(, $flag:ident)*;
        $rule:ident $(as $add:ident)? $(by $parts:path)? $(, $part:ident($($field:ident $(.$inner:ident)*),+))*
        $(; copied by $copy:expr)?
    ) => {
        const POLICY: $crate::Policy =
            $crate::Policy::new(&<Self as $crate::$trait>::ROW, $crate::Routing::$routing)
                $(.$flag())*.at_mount($crate::AtMount::$rule);

        $(fn path_within(&self, directory: &str) -> Option<&str> {
            None$(.or($crate::PathField::within(&self.$path, directory)))+
        })?

        $(fn reads_present(&self) -> bool {
            self.$at.is_latest()
        })?

        fn parts(&mut self) -> $crate::crossing::Parts<'_> {
            $crate::policy!(@paths self [$(as $add)? $(by $parts)?] [$($($path)+)?] $($at)?)
                $($(.$part(&mut self.$field $(.$inner)*))+)*
        }

        $crate::at_mount! { $trait $rule $($copy)? }
    };
    (@paths $it:ident [] $($fields:tt)*) => { $crate::policy!(@paths $it [as enters] $($fields)*) };
    (@paths $it:ident [by $parts:path] $($fields:tt)*) => { $parts($it) };
    (@paths $it:ident [as listed] $($fields:tt)*) => { $crate::crossing::Parts::default() };
    (@paths $it:ident [as $add:ident] [$($path:ident)*] $($at:ident)?) => {
        $crate::crossing::Parts::default()$(.$add(&mut $it.$path))*$(.at(&mut $it.$at))?
    };
}
