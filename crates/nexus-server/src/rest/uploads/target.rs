//! Where an upload goes, as its metadata says.

use std::collections::HashSet;

use http::{HeaderMap, HeaderName, HeaderValue};
use nexus_api::{Precondition, WriteOptions};
use nexus_kernel::{Error, Result};

use crate::base64;
use crate::rest::conditions::precondition;

/// The file that an upload becomes, and how it is written.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) path: String,
    pub(super) options: WriteOptions,
}

impl Target {
    /// Reads `Upload-Metadata`: names with values in Base64, between commas. Clients add names of their
    /// own, which are kept and returned by `HEAD`.
    pub(super) fn parse(metadata: &str) -> Result<Self> {
        let (mut path, mut parents, mut conditions) = (None, false, HeaderMap::new());
        let mut seen = HashSet::new();
        for pair in metadata.split(',').map(str::trim) {
            let (name, value) = pair.split_once(' ').unwrap_or((pair, ""));
            let wrong = |problem: &str| {
                Error::invalid("the metadata of the upload cannot be read; correct this value")
                    .with("name", name.escape_debug())
                    .with("problem", problem)
            };
            if !name.is_empty() && !seen.insert(name) {
                return Err(wrong("this name is given twice"));
            }
            let text = || {
                let bytes = base64::decode(value.trim()).map_err(|problem| wrong(&problem))?;
                String::from_utf8(bytes.into()).map_err(|_| wrong("this is not UTF-8"))
            };
            match name {
                "path" => path = Some(text()?),
                "parents" => {
                    parents = match text()?.as_str() {
                        "" | "true" => true,
                        "false" => false,
                        _ => return Err(wrong("this is neither true nor false")),
                    }
                }
                "if-match" | "if-none-match" => {
                    let value = HeaderValue::try_from(text()?);
                    let value = value.map_err(|_| wrong("this is no etag"))?;
                    let header = HeaderName::try_from(name).expect("both are names of headers");
                    conditions.insert(header, value);
                }
                _ => {}
            }
        }
        let path = path.ok_or_else(|| {
            Error::invalid(
                "say in Upload-Metadata where the file goes: `path`, a space, and it in Base64",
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
