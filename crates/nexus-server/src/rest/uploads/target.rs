//! Parses the destination and the write options of an upload from its `Upload-Metadata` header.

use std::collections::HashSet;

use http::{HeaderMap, HeaderName, HeaderValue};
use nexus_api::{Precondition, WriteOptions};
use nexus_kernel::{Error, Result};

use crate::base64;
use crate::rest::conditions::precondition;

/// The path that an upload writes, and the options of that write.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) path: String,
    pub(super) options: WriteOptions,
}

impl Target {
    /// Parses `Upload-Metadata`, a comma-separated list of names with Base64 values. Names that
    /// clients add for their own use are kept, and returned by `HEAD`.
    pub(super) fn parse(metadata: &str) -> Result<Self> {
        let (mut path, mut parents, mut conditions) = (None, false, HeaderMap::new());
        let mut seen = HashSet::new();
        for pair in metadata.split(',').map(str::trim) {
            let (name, value) = pair.split_once(' ').unwrap_or((pair, ""));
            let wrong = |problem: &str| {
                Error::invalid("Upload-Metadata contains an invalid entry")
                    .with("name", name.escape_debug())
                    .with("problem", problem)
            };
            if !name.is_empty() && !seen.insert(name) {
                return Err(wrong("the name is given twice"));
            }
            let text = || {
                let bytes = base64::decode(value.trim()).map_err(|problem| wrong(&problem))?;
                String::from_utf8(bytes.into()).map_err(|_| wrong("the value is not UTF-8"))
            };
            match name {
                "path" => path = Some(text()?),
                "parents" => {
                    parents = match text()?.as_str() {
                        "" | "true" => true,
                        "false" => false,
                        _ => return Err(wrong("the value is neither true nor false")),
                    }
                }
                "if-match" | "if-none-match" => {
                    let value = HeaderValue::try_from(text()?);
                    let value = value.map_err(|_| wrong("the value is not an etag"))?;
                    let header =
                        HeaderName::try_from(name).expect("both names are valid header names");
                    conditions.insert(header, value);
                }
                _ => {}
            }
        }
        let path = path.ok_or_else(|| {
            Error::invalid(
                "Upload-Metadata must name the file: `path`, a space, and the path in \
                 Base64",
            )
        })?;
        let options = WriteOptions {
            precondition: precondition(&conditions)?,
            parents,
            ..WriteOptions::default()
        };
        Ok(Self { path, options })
    }

    pub(super) fn is_conditional(&self) -> bool {
        self.options.precondition != Precondition::None
    }
}
