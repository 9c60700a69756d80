//! The traits and macros that convert the types of `nexus-api` to and from protobuf messages.
//! Clients and servers use the same conversions.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Result, Revision, Timestamp};
use prost::Message;

mod accounts;
mod audit;
mod backups;
mod blame;
mod changes;
mod cluster;
mod conflicts;
mod contexts;
mod credentials;
mod federation;
mod files;
mod health;
mod history;
mod hooks;
mod jobs;
mod learning;
mod links;
mod locks;
mod management;
mod memories;
mod merge_review;
mod people;
mod proposals;
mod quotas;
mod records;
mod review;
mod saves;
mod sharing;
mod sites;
mod skills;
mod stores;
mod subscriptions;
mod tasks;
mod text_search;
mod undo;
mod workflows;
mod zones;

/// A type that is transmitted as a protobuf message.
pub trait Wire: Sized {
    /// The protobuf message type.
    type Message: Message + Default;

    /// Converts the value to its message.
    fn into_message(self) -> Self::Message;

    /// Converts a message to a value.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for a value that is invalid or unknown to this release.
    fn from_message(message: Self::Message) -> Result<Self>;

    /// Encodes the value as the bytes of its message.
    fn encode(self) -> Bytes {
        self.into_message().encode_to_vec().into()
    }

    /// Decodes a value from the bytes of its message.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the bytes are not a valid message, and the errors of
    /// [`from_message`](Self::from_message).
    fn decode(bytes: Bytes) -> Result<Self> {
        let message = Self::Message::decode(bytes);
        let no_message = |why| Error::invalid("cannot decode the protobuf message").because(why);
        Self::from_message(message.map_err(no_message)?)
    }
}

/// A value that is represented by a protobuf field of type `M`.
pub trait Field<M>: Sized {
    /// Converts the value to its protobuf field.
    fn give(self) -> M;

    /// Converts a protobuf field to a value.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for a value that is invalid or unknown to this release.
    fn take(field: M) -> Result<Self>;
}

/// Implements `Field` for types that need no conversion.
macro_rules! unconverted {
    ($($type:ty),*) => {$(
        impl Field<$type> for $type {
            fn give(self) -> $type {
                self
            }

            fn take(field: $type) -> Result<Self> {
                Ok(field)
            }
        }
    )*};
}

unconverted!(String, Bytes, bool, i32, u32, u64, f64);

impl Field<u64> for Revision {
    fn give(self) -> u64 {
        self.0
    }

    fn take(field: u64) -> Result<Self> {
        Ok(Self(field))
    }
}

impl Field<i64> for Timestamp {
    fn give(self) -> i64 {
        self.0
    }

    fn take(field: i64) -> Result<Self> {
        Ok(Self(field))
    }
}

/// Implements `Field` for types that are transmitted as JSON text.
macro_rules! as_json {
    ($($type:ty),*) => {$(
        impl Field<String> for $type {
            fn give(self) -> String {
                serde_json::Value::from(self).to_string()
            }

            fn take(field: String) -> Result<Self> {
                let refused = |why| Error::invalid("the field must contain valid JSON").with("problem", why);
                field.parse().map_err(refused)
            }
        }
    )*};
}

as_json!(serde_json::Value, serde_json::Map<String, serde_json::Value>);

/// A count, which saturates if it does not fit in the field.
impl Field<u32> for usize {
    fn give(self) -> u32 {
        u32::try_from(self).unwrap_or(u32::MAX)
    }

    fn take(field: u32) -> Result<Self> {
        Ok(field as Self)
    }
}

/// A page size, where 0 selects the default.
impl Field<u32> for Option<usize> {
    fn give(self) -> u32 {
        self.unwrap_or(0).give()
    }

    fn take(field: u32) -> Result<Self> {
        Ok(Some(field as usize).filter(|size| *size > 0))
    }
}

/// A cursor, which is an empty string before the first page and after the last.
impl Field<String> for Option<String> {
    fn give(self) -> String {
        self.unwrap_or_default()
    }

    fn take(field: String) -> Result<Self> {
        Ok(Some(field).filter(|text| !text.is_empty()))
    }
}

impl<T: Field<M>, M> Field<Option<M>> for Option<T> {
    fn give(self) -> Option<M> {
        self.map(T::give)
    }

    fn take(field: Option<M>) -> Result<Self> {
        field.map(T::take).transpose()
    }
}

impl<T: Field<M>, M> Field<Vec<M>> for Vec<T> {
    fn give(self) -> Vec<M> {
        self.into_iter().map(T::give).collect()
    }

    fn take(field: Vec<M>) -> Result<Self> {
        field.into_iter().map(T::take).collect()
    }
}

impl<T: Field<M>, M> Field<HashMap<String, M>> for BTreeMap<String, T> {
    fn give(self) -> HashMap<String, M> {
        let pairs = self.into_iter();
        pairs.map(|(key, value)| (key, value.give())).collect()
    }

    fn take(field: HashMap<String, M>) -> Result<Self> {
        let pairs = field.into_iter();
        pairs
            .map(|(key, value)| Ok((key, T::take(value)?)))
            .collect()
    }
}

impl Field<HashMap<String, Bytes>> for Vec<(String, Bytes)> {
    fn give(self) -> HashMap<String, Bytes> {
        self.into_iter().collect()
    }

    fn take(field: HashMap<String, Bytes>) -> Result<Self> {
        Ok(field.into_iter().collect())
    }
}

/// Implements `Wire` for types whose messages have the same fields. A field with a different name
/// in the message is written as `created = created_ns`.
macro_rules! messages {
    ($($nouns:tt)*) => { $crate::wire::field_by_field!(noun $($nouns)*); };
}

/// Like `messages!`, but for requests. Requests are non-exhaustive, so they are built from their
/// default value.
macro_rules! requests {
    ($($requests:tt)*) => { $crate::wire::field_by_field!(request $($requests)*); };
}

macro_rules! field_by_field {
    ($kind:ident) => {};
    ($kind:ident $noun:ident = $message:ident { $($fields:tt)* } $($more:tt)*) => {
        $crate::wire::field_by_field!(@fields $kind $noun $message [] $($fields)*);
        $crate::wire::field_by_field!($kind $($more)*);
    };
    (@fields $kind:ident $noun:ident $message:ident [$($done:tt)*] $ours:ident = $theirs:ident, $($rest:tt)*) => {
        $crate::wire::field_by_field!(@fields $kind $noun $message [$($done)* ($ours $theirs)] $($rest)*);
    };
    (@fields $kind:ident $noun:ident $message:ident [$($done:tt)*] $ours:ident, $($rest:tt)*) => {
        $crate::wire::field_by_field!(@fields $kind $noun $message [$($done)* ($ours $ours)] $($rest)*);
    };
    (@fields $kind:ident $noun:ident $message:ident [$(($ours:ident $theirs:ident))*]) => {
        impl $crate::wire::Wire for nexus_api::$noun {
            type Message = $crate::v1::$message;

            fn into_message(self) -> Self::Message {
                $crate::v1::$message {
                    $($theirs: $crate::wire::Field::give(self.$ours),)*
                }
            }

            fn from_message(message: Self::Message) -> nexus_kernel::Result<Self> {
                let $crate::v1::$message { $($theirs,)* } = message;
                $(let $theirs = $crate::wire::Field::take($theirs)
                    .map_err(|error: nexus_kernel::Error| error.with("field", stringify!($theirs)))?;)*
                Ok($crate::wire::field_by_field!(@made $kind $noun { $($ours: $theirs,)* }))
            }
        }

        $crate::wire::field_by_field!(@nested $kind $noun);
    };
    (@made noun $noun:ident $fields:tt) => { nexus_api::$noun $fields };
    (@made request $noun:ident $fields:tt) => {{
        use nexus_api::$noun;
        nexus_api::ask!($noun $fields)
    }};
    (@nested noun $noun:ident) => { $crate::wire::nested!(nexus_api::$noun); };
    (@nested request $noun:ident) => {};
}

/// Implements `Field` for types that are nested in other messages. An absent message is treated as
/// an empty one.
macro_rules! nested {
    ($($noun:ty),*) => {$(
        impl $crate::wire::Field<<$noun as $crate::wire::Wire>::Message> for $noun {
            fn give(self) -> <$noun as $crate::wire::Wire>::Message {
                $crate::wire::Wire::into_message(self)
            }

            fn take(
                message: <$noun as $crate::wire::Wire>::Message,
            ) -> nexus_kernel::Result<Self> {
                $crate::wire::Wire::from_message(message)
            }
        }

        impl $crate::wire::Field<Option<<$noun as $crate::wire::Wire>::Message>> for $noun {
            fn give(self) -> Option<<$noun as $crate::wire::Wire>::Message> {
                Some($crate::wire::Wire::into_message(self))
            }

            fn take(
                message: Option<<$noun as $crate::wire::Wire>::Message>,
            ) -> nexus_kernel::Result<Self> {
                $crate::wire::Wire::from_message(message.unwrap_or_default())
            }
        }
    )*};
}

/// Implements `Field` for enums whose protobuf enum has the same variants. `or` names the variant
/// that an unspecified value decodes to. `else` names a variant that is also encoded as
/// unspecified. `any` is like `else`, but unknown values from newer releases decode to it too.
macro_rules! enumerations {
    ($(
        $noun:ty = $message:ident { $($value:ident),* }
        $(or $default:ident)? $(else $rest:ident)? $(any $any:ident)?;
    )*) => {$(
        impl $crate::wire::Field<i32> for $noun {
            fn give(self) -> i32 {
                match self {
                    $(Self::$value => $crate::v1::$message::$value.into(),)*
                    $(Self::$rest => 0,)?
                    $(Self::$any => 0,)?
                }
            }

            fn take(field: i32) -> nexus_kernel::Result<Self> {
                match $crate::v1::$message::try_from(field) {
                    $(Ok($crate::v1::$message::$value) => Ok(Self::$value),)*
                    $(Ok($crate::v1::$message::Unspecified) => Ok(Self::$default),)?
                    $(Ok($crate::v1::$message::Unspecified) => Ok(Self::$rest),)?
                    $(_ if true => Ok(Self::$any),)?
                    _ => Err($crate::wire::unknown(field)),
                }
            }
        }
    )*};
}

/// Implements `Wire` for lists that are a whole response.
macro_rules! lists {
    ($($noun:ident = $message:ident { $field:ident };)*) => {$(
        impl Wire for Vec<nexus_api::$noun> {
            type Message = $crate::v1::$message;

            fn into_message(self) -> Self::Message {
                $crate::v1::$message { $field: self.give() }
            }

            fn from_message(message: Self::Message) -> Result<Self> {
                Field::take(message.$field)
            }
        }
    )*};
}

use {enumerations, field_by_field, messages, nested, requests};

enumerations! {
    Durability = Durability { Sync, Relaxed } or Sync;
}

lists! {
    Hook = ListHooksResponse { hooks };
    PluginInfo = ListPluginsResponse { plugins };
    Subscription = ListWebhooksResponse { webhooks };
    Workflow = ListWorkflowsResponse { workflows };
    WorkflowTool = ListWorkflowToolsResponse { tools };
    LastChange = ListLastChangesResponse { changes };
    Save = ListSavesResponse { saves };
    Version = VersionsResponse { versions };
    Duplicates = DuplicatesResponse { sets };
    RetentionPolicy = ListRetentionResponse { policies };
    StoreMount = ListStoresResponse { stores };
    HealthProblem = ListProblemsResponse { problems };
    Job = ListJobsResponse { jobs };
    Group = ListGroupsResponse { groups };
    QuotaUse = ListQuotasResponse { quotas };
    ZoneInfo = ListZonesResponse { zones };
    ZoneMount = ListMountsResponse { mounts };
    ZoneShare = ListZoneSharesResponse { shares };
    Peer = ListPeersResponse { peers };
    BackupInfo = ListBackupsResponse { backups };
    RestoreReport = CheckBackupResponse { zones };
    User = ListUsersResponse { users };
    Agent = ListAgentsResponse { agents };
    PublicLink = ListPublicLinksResponse { links };
    Credential = ListCredentialsResponse { credentials };
    AccountProvider = ListAccountProvidersResponse { providers };
    StoreAccount = ListAccountsResponse { accounts };
    Refusal = ListRefusalsResponse { refusals };
    ReadAudit = ListReadAuditsResponse { directories };
    Verdict = CheckRelationsResponse { verdicts };
}

/// Returns the error for an enum value that this release does not know.
fn unknown(value: i32) -> Error {
    Error::invalid(
        "unknown enum value; see proto/nexus/v1 for the values that this release supports",
    )
    .with("value", value)
}
