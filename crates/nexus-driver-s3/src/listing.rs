//! Paged listings of an S3 bucket.

use std::borrow::Cow;

use aws_sdk_s3::types::EncodingType;
use nexus_kernel::{Error, Result};
use nexus_store_api::Listing;
use percent_encoding::percent_decode_str;

use crate::bucket::Bucket;

/// The maximum number of names that S3 returns in one page.
pub(crate) const PAGE_NAMES_MAX: usize = 1000;

/// The parameters of a request for one page of a listing.
#[derive(Default)]
pub(crate) struct Page<'a> {
    /// The prefix to list, relative to the store's prefix.
    pub(crate) prefix: &'a str,
    /// The name after which the listing starts.
    pub(crate) after: Option<&'a str>,
    /// The continuation token from the previous page.
    pub(crate) from: Option<&'a str>,
    /// Whether to return subfolders instead of their contents.
    pub(crate) folders: bool,
    pub(crate) limit: usize,
}

impl Bucket {
    pub(crate) async fn page(&self, page: Page<'_>) -> Result<Listing> {
        let request = self
            .s3
            .list_objects_v2()
            .bucket(&self.config.bucket)
            .prefix(format!("{}{}", self.prefix, page.prefix))
            .set_start_after(page.after.map(|after| format!("{}{after}", self.prefix)))
            .set_continuation_token(page.from.map(str::to_owned))
            .set_delimiter(page.folders.then(|| "/".to_owned()))
            .max_keys(page.limit.clamp(1, PAGE_NAMES_MAX) as i32)
            // XML cannot represent some characters that are valid in names.
            .encoding_type(EncodingType::Url);
        let answer = self.calls.ask(|| request.clone().send()).await;
        let answer = answer.map_err(|failure| self.failed(failure))?;
        let encoded = answer.encoding_type == Some(EncodingType::Url);
        let name = |name: Option<String>| self.listed(name.unwrap_or_default(), encoded);
        let mut listing = Listing {
            next: answer.next_continuation_token,
            ..Listing::default()
        };
        for object in answer.contents.unwrap_or_default() {
            let name = name(object.key)?;
            // Skip the folder marker that is named after the store's own prefix.
            if name.len() > self.prefix.len() {
                let size = object.size.unwrap_or_default();
                let object = self.object(&name, size, object.last_modified, object.e_tag)?;
                listing.objects.push(object);
            }
        }
        for folder in answer.common_prefixes.unwrap_or_default() {
            let name = name(folder.prefix)?;
            listing.folders.push(name[self.prefix.len()..].to_owned());
        }
        Ok(listing)
    }

    fn listed(&self, name: String, encoded: bool) -> Result<String> {
        let name = match encoded && name.contains(['+', '%']) {
            true => decoded(&name),
            false => Some(name),
        };
        let name = name.filter(|name| name.starts_with(&self.prefix));
        name.ok_or_else(|| {
            let error = "the server listed names that are invalid or outside the requested prefix; \
                 check that it is compatible with S3";
            self.named(Error::unsupported(error))
        })
    }
}

/// Decodes a URL-encoded name. S3 encodes a space as `+` and a plus sign as `%2B`.
fn decoded(name: &str) -> Option<String> {
    let name = name.replace('+', " ");
    let name = percent_decode_str(&name).decode_utf8().ok();
    name.map(Cow::into_owned)
}
