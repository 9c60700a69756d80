//! Signing of requests with a storage account key, which the Azure SDK does not support:
//! <https://learn.microsoft.com/rest/api/storageservices/authorize-with-shared-key>.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;

use async_trait::async_trait;
use azure_core::credentials::Secret;
use azure_core::hmac::hmac_sha256;
use azure_core::http::policies::{Policy, PolicyResult};
use azure_core::http::{Context, Request};
use azure_core::time::{OffsetDateTime, to_rfc7231};
use nexus_kernel::{Error, Result};

/// The headers whose values are signed in this order, without their names. `Date` is empty because
/// requests carry `x-ms-date`.
const POSITIONAL_HEADERS: [&str; 11] = [
    "content-encoding",
    "content-language",
    "content-length",
    "content-md5",
    "content-type",
    "date",
    "if-modified-since",
    "if-match",
    "if-none-match",
    "if-unmodified-since",
    "range",
];

#[derive(Debug)]
pub(crate) struct SharedKey {
    account: String,
    key: Secret,
}

impl SharedKey {
    pub(crate) fn new(account: &str, key: Secret) -> Result<Self> {
        // The decoder's error is dropped, because it may quote the key.
        hmac_sha256("", &key).map_err(|_| {
            Error::unauthenticated("the storage account key is not valid Base64; copy it again")
        })?;
        Ok(Self {
            account: account.to_owned(),
            key,
        })
    }

    fn string_to_sign(&self, request: &Request) -> String {
        let headers = request.headers().iter();
        let headers = headers.map(|(name, value)| (name.as_str(), value.as_str()));
        let headers: BTreeMap<&str, &str> = headers.collect();
        let mut text = format!("{}\n", request.method());
        for name in POSITIONAL_HEADERS {
            let value = headers.get(name).copied().unwrap_or_default();
            let value = if (name, value) == ("content-length", "0") {
                ""
            } else {
                value
            };
            text.extend([value, "\n"]);
        }
        for (name, value) in headers.iter().filter(|(name, _)| name.starts_with("x-ms-")) {
            writeln!(text, "{name}:{}", value.trim()).expect("writing to a String cannot fail");
        }
        write!(text, "/{}{}", self.account, request.url().path())
            .expect("writing to a String cannot fail");
        let mut query = BTreeMap::<String, Vec<String>>::new();
        for (name, value) in request.url().query_pairs() {
            query
                .entry(name.to_lowercase())
                .or_default()
                .push(value.into_owned());
        }
        for (name, mut values) in query {
            values.sort();
            write!(text, "\n{name}:{}", values.join(",")).expect("writing to a String cannot fail");
        }
        text
    }
}

#[expect(
    elided_lifetimes_in_paths,
    reason = "async_trait requires the signature to match the trait's"
)]
#[async_trait]
impl Policy for SharedKey {
    async fn send(
        &self,
        context: &Context,
        request: &mut Request,
        next: &[Arc<dyn Policy>],
    ) -> PolicyResult {
        #[expect(
            clippy::disallowed_methods,
            reason = "the service compares this time with its own clock"
        )]
        let now = OffsetDateTime::from(std::time::SystemTime::now());
        request.insert_header("x-ms-date", to_rfc7231(&now));
        let length = request.body().len().unwrap_or_default();
        if length > 0 {
            request.insert_header("content-length", length.to_string());
        }
        let signature = hmac_sha256(&self.string_to_sign(request), &self.key)?;
        request.insert_header(
            "authorization",
            format!("SharedKey {}:{signature}", self.account),
        );
        next[0].send(context, request, &next[1..]).await
    }
}
