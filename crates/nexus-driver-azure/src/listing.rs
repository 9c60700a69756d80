//! Flat and hierarchical listings of an Azure container:
//! <https://learn.microsoft.com/rest/api/storageservices/list-blobs>.

use azure_core::http::{Context, Method, Request};
use azure_core::xml::from_xml;
use azure_storage_blob::models::BlobItem;
use nexus_kernel::Result;
use serde::Deserialize;

use crate::container::{Container, ObjectInfo, timestamp};
use crate::error::RequestClass;

/// The parameters of a request for one page of a listing.
#[derive(Default)]
pub(crate) struct Page {
    /// The prefix to list, relative to the store's prefix.
    pub(crate) prefix: String,
    /// The name at which the page starts. Servers that do not support this parameter start at the
    /// first name.
    pub(crate) from: Option<String>,
    /// Whether to return subfolders instead of their contents.
    pub(crate) by_folder: bool,
    pub(crate) marker: Option<String>,
    /// The maximum number of names, or 0 for the service's default.
    pub(crate) limit: usize,
}

#[derive(Default)]
pub(crate) struct Listed {
    pub(crate) objects: Vec<ObjectInfo>,
    /// Folder names, including the store's prefix.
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
            // The metadata shows which empty blobs are folder markers.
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
        let answer = answer.map_err(|failure| self.failed(failure, RequestClass::Read))?;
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

impl From<BlobItem> for ObjectInfo {
    fn from(blob: BlobItem) -> Self {
        let known = blob.properties.unwrap_or_default();
        let etag = known.etag.map(String::from).unwrap_or_default();
        Self {
            name: blob.name.unwrap_or_default(),
            size: known.content_length.unwrap_or_default(),
            modified: timestamp(known.last_modified),
            // Listings omit the quotes, but conditional requests need them.
            etag: format!("\"{}\"", etag.trim_matches('"')),
            metadata: blob.metadata.and_then(|all| all.values).unwrap_or_default(),
        }
    }
}
