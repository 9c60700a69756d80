//! Lists, with folders: <https://learn.microsoft.com/rest/api/storageservices/list-blobs>.

use azure_core::http::{Context, Method, Request};
use azure_core::xml::from_xml;
use azure_storage_blob::models::BlobItem;
use nexus_kernel::Result;
use serde::Deserialize;

use crate::container::{Container, Found, timestamp};
use crate::error::Asked;

/// Which page of which list.
#[derive(Default)]
pub(crate) struct Page {
    /// Below the prefix of the store.
    pub(crate) prefix: String,
    /// The first name that may be on it. Servers that don't know this begin at the first of all.
    pub(crate) from: Option<String>,
    /// Names folders instead of what is in them.
    pub(crate) by_folder: bool,
    pub(crate) marker: Option<String>,
    /// 0 is as many as the service gives.
    pub(crate) limit: usize,
}

#[derive(Default)]
pub(crate) struct Listed {
    pub(crate) objects: Vec<Found>,
    /// Whole names.
    pub(crate) folders: Vec<String>,
    pub(crate) next: Option<String>,
}

#[derive(Deserialize)]
struct Answer {
    #[serde(rename = "Blobs", default)]
    names: Names,
    #[serde(rename = "NextMarker", default)]
    next: Option<String>,
}

#[derive(Default, Deserialize)]
struct Names {
    #[serde(rename = "$value", default)]
    all: Vec<Name>,
}

#[derive(Deserialize)]
enum Name {
    Blob(Box<BlobItem>),
    BlobPrefix(Folder),
}

#[derive(Deserialize)]
struct Folder {
    #[serde(rename = "Name")]
    name: String,
}

impl Container {
    pub(crate) async fn page(&self, page: Page) -> Result<Listed> {
        let mut url = self.client.url().clone();
        let limit = page.limit.to_string();
        let prefix = format!("{}{}", self.prefix, page.prefix);
        let parameters = [
            (
                "prefix",
                Some(prefix.as_str()).filter(|prefix| !prefix.is_empty()),
            ),
            ("delimiter", page.by_folder.then_some("/")),
            // The metadata says which empty blobs are folders.
            ("include", page.by_folder.then_some("metadata")),
            ("marker", page.marker.as_deref()),
            ("startFrom", page.from.as_deref()),
            ("maxresults", (page.limit > 0).then_some(limit.as_str())),
        ];
        url.query_pairs_mut()
            .extend_pairs([("restype", "container"), ("comp", "list")])
            .extend_pairs(
                parameters
                    .iter()
                    .filter_map(|(name, value)| Some((name, (*value)?))),
            );
        let ask = async || {
            let mut request = Request::new(url.clone(), Method::Get);
            request.insert_header("x-ms-version", self.version.clone());
            let answer = self
                .pipeline
                .send(&Context::new(), &mut request, None)
                .await?;
            from_xml::<_, Answer>(answer.into_body())
        };
        let answer = self.calls.ask(ask).await;
        let answer = answer.map_err(|trouble| self.failed(trouble, Asked::ToRead))?;
        let mut listed = Listed {
            next: answer.next.filter(|marker| !marker.is_empty()),
            ..Listed::default()
        };
        for name in answer.names.all {
            match name {
                Name::Blob(blob) => listed.objects.push((*blob).into()),
                Name::BlobPrefix(folder) => listed.folders.push(folder.name),
            }
        }
        if page.by_folder {
            let markers = listed.objects.iter().filter(|object| object.is_folder());
            listed
                .folders
                .extend(markers.map(|marker| format!("{}/", marker.name)));
            listed.folders.sort_unstable();
            listed.folders.dedup();
        }
        Ok(listed)
    }
}

impl From<BlobItem> for Found {
    fn from(blob: BlobItem) -> Self {
        let known = blob.properties.unwrap_or_default();
        let etag = known.etag.map(String::from).unwrap_or_default();
        Self {
            name: blob.name.unwrap_or_default(),
            size: known.content_length.unwrap_or_default(),
            modified: timestamp(known.last_modified),
            // Lists leave out the quotes, which conditions need.
            etag: format!("\"{}\"", etag.trim_matches('"')),
            metadata: blob.metadata.and_then(|all| all.values).unwrap_or_default(),
        }
    }
}
