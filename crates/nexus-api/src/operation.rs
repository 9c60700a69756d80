//! What can be asked of a node with one request and one answer.

/// A request. Its documentation is what the doors say of it: a line, and more after an empty one.
pub trait Operation: Send + Sized + 'static {
    /// What it answers.
    type Answer: Send + 'static;
    /// How the doors offer it.
    const ROW: Row;
}

/// A request that is answered bit by bit. Its documentation is what the doors say of it.
pub trait Streamed: Send + Sized + 'static {
    /// One of what it answers.
    type Item: Send + 'static;
    /// How the doors offer it.
    const ROW: Row;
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

    /// Whether it takes an idempotency key, and so may be sent again when its answer was lost. Writing a file does too.
    #[must_use]
    pub fn is_recognised_again(&self) -> bool {
        self.group == "change" || ["set_metadata", "set_tags"].contains(&self.name)
    }

    /// Whether the files and their history are all that it asks, so that any replica can answer. Reading a file is such too.
    #[must_use]
    pub fn is_plain_read(&self) -> bool {
        const NAMES: [&str; 16] = [
            "diff",
            "diff_tree",
            "find",
            "find_by_metadata",
            "find_by_tag",
            "glob",
            "grep",
            "lineage",
            "list",
            "log",
            "metadata",
            "revision",
            "stat",
            "tags",
            "usage",
            "versions",
        ];
        NAMES.contains(&self.name)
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
    (@set $ask:ident $field:ident) => {
        $ask.$field = $field
    };
    (@set $ask:ident $field:ident $value:expr) => {
        $ask.$field = $value
    };
}

/// The operations of a group, each with its answer, its name, how REST offers it, and its method of
/// gRPC.
macro_rules! operations {
    ($group:literal: $(
        $ask:ty => $answer:ty:
        $name:literal, $verb:ident $address:literal, $method:literal $(, $also:ident)*;
    )*) => {$(
        impl $crate::Operation for $ask {
            type Answer = $answer;
            const ROW: $crate::Row =
                $crate::Row::new($name, $crate::Verb::$verb, $address, $method, $group)$(.$also())*;
        }
    )*};
}

/// The same of those that answer a stream of something.
macro_rules! streams {
    ($group:literal: $(
        $ask:ty => $item:ty:
        $name:literal, $verb:ident $address:literal, $method:literal $(, $also:ident)*;
    )*) => {$(
        impl $crate::Streamed for $ask {
            type Item = $item;
            const ROW: $crate::Row =
                $crate::Row::new($name, $crate::Verb::$verb, $address, $method, $group)$(.$also())*;
        }
    )*};
}

pub(crate) use {operations, streams};
