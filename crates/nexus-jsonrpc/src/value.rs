//! The JSON encoding of bytes and times that Python clients use: objects tagged with `__type__`.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use nexus_api::At;
use nexus_api::time::format_rfc3339;
use nexus_kernel::Timestamp;
use serde::de::{Deserializer, Error as _, MapAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use crate::error::RpcError;

/// Bytes in a response.
pub(crate) struct TypedBytes(pub(crate) Bytes);

impl Serialize for TypedBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        struct Base64<'a>(&'a [u8]);
        impl Serialize for Base64<'_> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(&Base64Display::new(self.0, &STANDARD))
            }
        }
        let mut map = serializer.serialize_map(Some(2))?;
        map.serialize_entry("__type__", "bytes")?;
        map.serialize_entry("data", &Base64(&self.0))?;
        map.end()
    }
}

/// A time in a response.
#[derive(Clone, Copy)]
pub(crate) struct TypedTime(pub(crate) Timestamp);

impl Serialize for TypedTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(2))?;
        map.serialize_entry("__type__", "datetime")?;
        map.serialize_entry("data", &iso8601(self.0))?;
        map.end()
    }
}

/// Formats a time so that every version of Python can parse it: with microseconds and a numeric
/// offset.
pub(crate) fn iso8601(time: Timestamp) -> String {
    let text = format_rfc3339(time);
    let text = text.trim_end_matches('Z');
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    format!("{seconds}.{fraction:0<6.6}+00:00")
}

/// Converts a metadata value to text. A string is unchanged, and any other value becomes JSON.
pub(crate) fn as_text(value: Value) -> String {
    match value {
        Value::String(text) => text,
        other => other.to_string(),
    }
}

/// The point in history that a call reads, given as text. The default is the latest state.
#[derive(Clone, Default)]
pub(crate) struct Point(pub(crate) At);

impl<'de> Deserialize<'de> for Point {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Some(text) = Option::<String>::deserialize(deserializer)? else {
            return Ok(Self::default());
        };
        // Parse the point here too, so that a malformed value is reported as a bad parameter.
        text.parse::<nexus_types::At>().map_err(D::Error::custom)?;
        Ok(Self(text.into()))
    }
}

/// File content in a call: typed bytes, or text.
pub(crate) enum Content {
    Text(String),
    Bytes(Bytes),
}

impl Content {
    /// Returns the bytes. Text is encoded as UTF-8 unless the call's `encoding` is base64.
    pub(crate) fn decode(self, encoding: Option<&str>) -> Result<Bytes, RpcError> {
        match (self, encoding) {
            (Self::Bytes(bytes), None | Some("utf-8" | "utf8" | "base64")) => Ok(bytes),
            (Self::Text(text), None | Some("utf-8" | "utf8")) => Ok(text.into()),
            (Self::Text(text), Some("base64")) => from_base64(&text).map_err(RpcError::bad_params),
            (_, Some(_)) => Err(RpcError::bad_params(
                "encoding must be \"base64\" or \"utf-8\"",
            )),
        }
    }
}

fn from_base64(text: &str) -> Result<Bytes, String> {
    let bytes = STANDARD.decode(text).map(Bytes::from);
    bytes.map_err(|error| format!("the content is not base64: {error}"))
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ContentVisitor)
    }
}

struct ContentVisitor;

impl<'de> Visitor<'de> for ContentVisitor {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("text, or {\"__type__\": \"bytes\", \"data\": base64}")
    }

    fn visit_str<E>(self, text: &str) -> Result<Content, E> {
        Ok(Content::Text(text.to_owned()))
    }

    fn visit_string<E>(self, text: String) -> Result<Content, E> {
        Ok(Content::Text(text))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Content, A::Error> {
        let (mut is_bytes, mut data) = (false, None);
        while let Some(key) = map.next_key::<Cow<'_, str>>()? {
            match &*key {
                "__type__" => is_bytes = map.next_value::<Cow<'_, str>>()? == "bytes",
                "data" => data = Some(map.next_value::<Cow<'_, str>>()?),
                other => return Err(A::Error::unknown_field(other, &["__type__", "data"])),
            }
        }
        match data {
            Some(data) if is_bytes => from_base64(&data)
                .map(Content::Bytes)
                .map_err(A::Error::custom),
            _ => Err(A::Error::custom(
                "bytes must be given as {\"__type__\": \"bytes\", \"data\": base64}",
            )),
        }
    }
}

/// File content given as one value or as an array of chunks.
#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "chunks are text, {\"__type__\": \"bytes\", \"data\": base64}, or an array of these"
)]
pub(crate) enum Chunks {
    Many(Vec<Content>),
    One(Content),
}

impl Chunks {
    pub(crate) fn decode(self) -> Result<Bytes, RpcError> {
        match self {
            Self::One(content) => content.decode(None),
            Self::Many(contents) => {
                let mut whole = Vec::new();
                for content in contents {
                    whole.extend_from_slice(&content.decode(None)?);
                }
                Ok(whole.into())
            }
        }
    }
}

#[cfg(test)]
mod tests;
