//! An MCP message from the client. Only the fields that the relay needs are parsed.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

pub(super) const VERSION: HeaderName = HeaderName::from_static("mcp-protocol-version");
const METHOD: HeaderName = HeaderName::from_static("mcp-method");
const NAME: HeaderName = HeaderName::from_static("mcp-name");

pub(super) struct Message {
    /// The original bytes. They are forwarded unchanged, because the node may accept input that the
    /// parser here does not.
    pub(super) line: Bytes,
    head: Head,
    params: Params,
}

#[derive(Deserialize)]
struct Head {
    id: Option<Value>,
    method: Option<String>,
    params: Option<Box<RawValue>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Params {
    name: Option<String>,
    uri: Option<String>,
    #[serde(rename = "requestId")]
    request_id: Option<Value>,
    #[serde(rename = "_meta")]
    meta: Meta,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Meta {
    #[serde(rename = "io.modelcontextprotocol/protocolVersion")]
    version: Option<String>,
    #[serde(rename = "threadId", deserialize_with = "if_text")]
    pub(super) thread_id: Option<String>,
    #[serde(rename = "sessionId", deserialize_with = "if_text")]
    pub(super) session_id: Option<String>,
    #[serde(rename = "claudecode/toolUseId")]
    pub(super) claude_call: Option<Value>,
}

/// Another client may use the same key for something else.
fn if_text<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(Value::deserialize(from)?.as_str().map(str::to_owned))
}

impl Message {
    /// Parses a line. Returns `None` if it is not a JSON object.
    pub(super) fn read(line: Bytes) -> Option<Self> {
        if !line.trim_ascii_start().starts_with(b"{") {
            return None;
        }
        let head: Head = serde_json::from_slice(&line).ok()?;
        let params = head.params.as_ref();
        let params = params.and_then(|params| serde_json::from_str(params.get()).ok());
        Some(Self {
            line,
            params: params.unwrap_or_default(),
            head,
        })
    }

    pub(super) fn id(&self) -> Option<&Value> {
        self.head.id.as_ref()
    }

    pub(super) fn meta(&self) -> &Meta {
        &self.params.meta
    }

    fn is(&self, method: &str) -> bool {
        self.head.method.as_deref() == Some(method)
    }

    /// Returns whether the message opens an MCP connection.
    pub(super) fn is_hello(&self) -> bool {
        self.is("initialize")
    }

    /// Returns whether the message is a request that may run concurrently with others.
    pub(super) fn is_call(&self) -> bool {
        self.head.id.is_some() && !self.is_hello()
    }

    /// Returns whether the response is a stream that lasts until the request is cancelled.
    pub(super) fn is_endless(&self) -> bool {
        self.is("subscriptions/listen")
    }

    /// Returns the id of the request that this message cancels, if any.
    pub(super) fn cancels(&self) -> Option<&Value> {
        let id = self.params.request_id.as_ref();
        id.filter(|_| self.is("notifications/cancelled"))
    }

    /// Returns the URI of the resource that this message subscribes to (`true`) or unsubscribes
    /// from (`false`), if any.
    pub(super) fn subscribes(&self) -> Option<(&str, bool)> {
        let begins = self.is("resources/subscribe");
        let uri = self.params.uri.as_deref();
        uri.filter(|_| begins || self.is("resources/unsubscribe"))
            .map(|uri| (uri, begins))
    }

    /// Returns the HTTP headers that mirror the message's version, method and name. They are sent
    /// only for protocol versions in which every message states its version.
    pub(super) fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        let Some(version) = self.params.meta.version.as_deref() else {
            return headers;
        };
        let name = self.params.name.as_deref().or(self.params.uri.as_deref());
        for (header, value) in [
            (VERSION, Some(version)),
            (METHOD, self.head.method.as_deref()),
            (NAME, name),
        ] {
            headers.extend(value.map(|value| (header, encoded(value))));
        }
        headers
    }
}

fn encoded(value: &str) -> HeaderValue {
    let is_plain = value.bytes().all(|byte| byte.is_ascii_graphic()) && !value.starts_with("=?");
    let encoded = match is_plain {
        true => value.to_owned(),
        false => format!("=?base64?{}?=", STANDARD.encode(value)),
    };
    encoded.parse().expect("printable ASCII")
}
