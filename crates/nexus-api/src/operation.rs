//! What can be asked of a node with one request and one answer.

use crate::policy::{Policy, Routing};

/// A request. Its documentation is what the doors say of it: a line, and more after an empty one.
pub trait Operation: Send + Sized + 'static {
    /// What it answers.
    type Answer: Send + 'static;
    /// How the doors offer it.
    const ROW: Row;
    /// How it is routed, who may answer it, and whether it may be retried.
    const POLICY: Policy = Policy::new(&Self::ROW, Routing::Zone);

    /// Of the paths that it is routed by, the first that is this directory or below it.
    fn path_within(&self, _directory: &str) -> Option<&str> {
        None
    }

    /// Whether it only reads the files as they are now, and nothing of their history.
    fn reads_present(&self) -> bool {
        false
    }
}

/// A request that is answered bit by bit. Its documentation is what the doors say of it.
pub trait Streamed: Send + Sized + 'static {
    /// One of what it answers.
    type Item: Send + 'static;
    /// How the doors offer it.
    const ROW: Row;
    /// How it is routed, who may answer it, and whether it may be retried.
    const POLICY: Policy = Policy::new(&Self::ROW, Routing::Zone);

    /// Of the paths that it is routed by, the first that is this directory or below it.
    fn path_within(&self, _directory: &str) -> Option<&str> {
        None
    }

    /// Whether it only reads the files as they are now, and nothing of their history.
    fn reads_present(&self) -> bool {
        false
    }
}

/// How the doors offer an operation.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// Its name among all, like `force_unlock`.
    pub name: &'static str,
    /// What it takes to ask for it.
    pub right: Right,
    /// The verb of REST.
    pub verb: Verb,
    /// The address of REST; a field of the request stands in it in braces. Empty for what REST offers
    /// in its own way.
    pub address: &'static str,
    /// Where REST takes the other fields from.
    pub asks: Asks,
    /// The method of gRPC, as `Service/Method`; empty for what gRPC offers in its own way.
    pub method: &'static str,
    /// What it belongs to, in descriptions.
    pub group: &'static str,
}

/// What it takes to ask for an operation. The filesystem decides; this is what the doors tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// To read what it is about.
    Read,
    /// To change that.
    Change,
    /// To manage the zone.
    Admin,
}

/// A verb of HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Reads.
    Get,
    /// Does something.
    Post,
    /// Sets something as a whole.
    Put,
    /// Changes something in part.
    Patch,
    /// Takes something away.
    Delete,
}

/// Where REST takes the fields of a request from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asks {
    /// From what follows the question mark.
    Query,
    /// From a JSON object in the body.
    Body,
}

impl Row {
    /// A row, for [`Right::Change`] or, with [`Verb::Get`], for [`Right::Read`].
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

    /// The same, for administrators.
    #[must_use]
    pub const fn for_admins(self) -> Self {
        Self {
            right: Right::Admin,
            ..self
        }
    }

    /// The same, changing nothing although it has a body.
    #[must_use]
    pub const fn reading(self) -> Self {
        Self {
            right: Right::Read,
            ..self
        }
    }

    /// The same, with all fields after the question mark.
    #[must_use]
    pub const fn with_query(self) -> Self {
        Self {
            asks: Asks::Query,
            ..self
        }
    }
}

/// Makes a request: with the fields that are named, and what is usual in all others. Requests gain
/// fields from release to release, and what is made like this goes on compiling.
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

/// Declares the operations of a group. A row has the request, its answer, its name, its REST route, its gRPC method,
/// methods of [`Row`] to apply, and in brackets its policy:
///
/// * a [`Routing`], with the fields that hold the paths,
/// * `at(field)` if it reads the files as they are now unless that field names another state,
/// * `replica` and `retry_with_key`, as in [`Policy`].
macro_rules! operations {
    ($($rows:tt)*) => { $crate::operation::declare! { Operation Answer OPERATIONS $($rows)* } };
}

/// Declares operations that answer with a stream of items.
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

/// The members of [`Operation`] or [`Streamed`] that a declaration's policy stands for.
#[doc(hidden)]
#[macro_export]
macro_rules! policy {
    ($trait:ident: $routing:ident $(($($path:ident),+))? $(at($at:ident))? $(, $flag:ident)*) => {
        const POLICY: $crate::Policy =
            $crate::Policy::new(&<Self as $crate::$trait>::ROW, $crate::Routing::$routing)$(.$flag())*;

        $(fn path_within(&self, directory: &str) -> Option<&str> {
            None$(.or($crate::PathField::within(&self.$path, directory)))+
        })?

        $(fn reads_present(&self) -> bool {
            self.$at.is_latest()
        })?
    };
}
