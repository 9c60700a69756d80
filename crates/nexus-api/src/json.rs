//! Serde adapters that define the JSON form of revisions, timestamps, durabilities, modes and
//! bytes.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use nexus_kernel::{Durability, Revision, Timestamp};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_with::schemars_1::JsonSchemaAs;
use serde_with::{DeserializeAs, SerializeAs};

use crate::time::{format_rfc3339, parse_rfc3339};

/// Serialises a revision as a number.
pub(crate) struct Number;

/// Serialises a time as RFC 3339 in UTC, and accepts any offset.
pub(crate) struct Rfc3339;

/// Serialises a durability as `sync` or `relaxed`.
pub(crate) struct Acknowledged;

/// Serialises permission bits as a string of octal digits, such as `"0644"`.
pub(crate) struct Octal;

/// Serialises bytes as a string if they are valid UTF-8, and otherwise as `{"base64": "..."}`. Both
/// forms are accepted as input.
pub(crate) struct TextOrBase64;

/// Serialises an expiry time. `null` means never, which is different from an absent field.
pub(crate) struct OrNever;

/// Defines the inline JSON Schema of a type that is serialised through an adapter.
macro_rules! json_schema_as {
    ($shape:ty as $type:ty: $schema:tt) => {
        impl JsonSchemaAs<$type> for $shape {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                stringify!($shape).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    };
}

json_schema_as!(Number as Revision: { "type": "integer", "format": "uint64", "minimum": 0 });
json_schema_as!(Rfc3339 as Timestamp: { "type": "string", "format": "date-time" });
json_schema_as!(Acknowledged as Durability: {
    "type": "string",
    "enum": ["sync", "relaxed"],
    "description": "When a change is acknowledged: once it would survive a power failure (sync), or as \
         soon as it is visible (relaxed). The next sync makes a relaxed change durable."
});

json_schema_as!(Octal as u32: { "type": "string", "examples": ["0644"] });
json_schema_as!(OrNever as Option<Option<Timestamp>>: { "type": ["string", "null"], "format": "date-time" });
json_schema_as!(TextOrBase64 as Bytes: {
    "oneOf": [
        { "type": "string", "description": "UTF-8." },
        {
            "type": "object",
            "properties": {
                "base64": { "type": "string", "description": "Base64 in the standard alphabet, with padding." }
            },
            "required": ["base64"]
        }
    ]
});

impl SerializeAs<Revision> for Number {
    fn serialize_as<S: Serializer>(revision: &Revision, to: S) -> Result<S::Ok, S::Error> {
        revision.0.serialize(to)
    }
}

impl<'de> DeserializeAs<'de, Revision> for Number {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<Revision, D::Error> {
        u64::deserialize(from).map(Revision)
    }
}

impl SerializeAs<Timestamp> for Rfc3339 {
    fn serialize_as<S: Serializer>(time: &Timestamp, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&format_rfc3339(*time))
    }
}

impl<'de> DeserializeAs<'de, Timestamp> for Rfc3339 {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<Timestamp, D::Error> {
        let text = Cow::<str>::deserialize(from)?;
        parse_rfc3339(&text).ok_or_else(|| {
            D::Error::custom("invalid time; expected RFC 3339, such as 2026-01-31T12:00:00Z")
        })
    }
}

impl SerializeAs<Durability> for Acknowledged {
    fn serialize_as<S: Serializer>(durability: &Durability, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(match durability {
            Durability::Sync => "sync",
            Durability::Relaxed => "relaxed",
        })
    }
}

impl<'de> DeserializeAs<'de, Durability> for Acknowledged {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<Durability, D::Error> {
        match &*Cow::<str>::deserialize(from)? {
            "sync" => Ok(Durability::Sync),
            "relaxed" => Ok(Durability::Relaxed),
            other => Err(D::Error::unknown_variant(other, &["sync", "relaxed"])),
        }
    }
}

impl SerializeAs<u32> for Octal {
    fn serialize_as<S: Serializer>(mode: &u32, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&format_args!("{mode:04o}"))
    }
}

impl<'de> DeserializeAs<'de, u32> for Octal {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        let text = Cow::<str>::deserialize(from)?;
        match u32::from_str_radix(&text, 8) {
            Ok(mode) if mode <= 0o7777 => Ok(mode),
            _ => Err(D::Error::custom(
                "invalid mode; expected up to four octal digits, such as \"0644\"",
            )),
        }
    }
}

impl SerializeAs<Option<Option<Timestamp>>> for OrNever {
    fn serialize_as<S: Serializer>(
        time: &Option<Option<Timestamp>>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        time.flatten().map(format_rfc3339).serialize(to)
    }
}

impl<'de> DeserializeAs<'de, Option<Option<Timestamp>>> for OrNever {
    fn deserialize_as<D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Option<Timestamp>>, D::Error> {
        <Option<Rfc3339> as DeserializeAs<Option<Timestamp>>>::deserialize_as(from).map(Some)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "expected a string, or {\"base64\": \"...\"} for bytes that are not UTF-8"
)]
enum Text<'a> {
    Utf8(Cow<'a, str>),
    Base64 { base64: Cow<'a, str> },
}

impl SerializeAs<Bytes> for TextOrBase64 {
    fn serialize_as<S: Serializer>(bytes: &Bytes, to: S) -> Result<S::Ok, S::Error> {
        let text = match std::str::from_utf8(bytes) {
            Ok(text) => Text::Utf8(text.into()),
            Err(_) => Text::Base64 {
                base64: STANDARD.encode(bytes).into(),
            },
        };
        text.serialize(to)
    }
}

impl<'de> DeserializeAs<'de, Bytes> for TextOrBase64 {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
        match Text::deserialize(from)? {
            Text::Utf8(text) => Ok(text.into_owned().into()),
            Text::Base64 { base64 } => {
                let bytes = STANDARD.decode(&*base64).map(Bytes::from);
                bytes.map_err(|why| D::Error::custom(format!("invalid base64: {why}")))
            }
        }
    }
}
