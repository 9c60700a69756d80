//! The JSON types that the REST routes need in addition to those of `nexus-api`.

use nexus_api::time::{format_rfc3339, parse_rfc3339};
use nexus_kernel::{Result, Timestamp};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::ToSchema;

/// A time in RFC 3339 format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ToSchema)]
#[schema(value_type = String, format = DateTime)]
pub(crate) struct Time(pub(crate) Timestamp);

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format_rfc3339(self.0))
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<str>::deserialize(deserializer)?;
        let time = parse_rfc3339(&text);
        time.map(Self).ok_or_else(|| {
            serde::de::Error::custom("invalid time; expected, for example, 2026-01-31T12:00:00Z")
        })
    }
}

/// Permission bits as octal digits, such as `"0644"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ToSchema)]
#[schema(value_type = String, example = "0644")]
pub(crate) struct Mode(pub(crate) u32);

impl<'de> Deserialize<'de> for Mode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<str>::deserialize(deserializer)?;
        match u32::from_str_radix(&text, 8) {
            Ok(mode) if mode <= 0o7777 => Ok(Self(mode)),
            _ => Err(serde::de::Error::custom(
                "a mode must be up to four octal digits, such as \"0644\"",
            )),
        }
    }
}

/// When a change is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Durability {
    /// The change is acknowledged when it would survive a power failure.
    #[default]
    Sync,
    /// The change is acknowledged when it is visible. The next sync makes it durable.
    Relaxed,
}

impl From<Durability> for nexus_kernel::Durability {
    fn from(durability: Durability) -> Self {
        match durability {
            Durability::Sync => Self::Sync,
            Durability::Relaxed => Self::Relaxed,
        }
    }
}
