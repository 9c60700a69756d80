//! Parses bucket URLs, such as `s3://BUCKET/PREFIX?region=eu-central-1`, and stored credentials for
//! buckets.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use nexus_kernel::{Error, Result};
use percent_encoding::percent_decode_str;

use crate::store_uri::StoreUri;

/// A parsed bucket URL. The caller removes the options that it knows one by one, and any that
/// remain are reported as errors.
pub struct Address<'a> {
    uri: &'a StoreUri,
    /// The name of the bucket.
    pub bucket: String,
    /// The key prefix, without leading or trailing slashes.
    pub prefix: String,
    options: BTreeMap<String, String>,
    known: Vec<&'static str>,
}

impl<'a> Address<'a> {
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the URL has no bucket, or if it contains a user name or
    /// password, which others could read in process lists and logs.
    pub fn new(uri: &'a StoreUri) -> Result<Self> {
        let wrong = |why: &'static str| Error::invalid(why).with("store", uri);
        let shape = "invalid bucket URL; expected, for example, s3://bucket/folder";
        let rest = uri.rest().strip_prefix("//").ok_or_else(|| wrong(shape))?;
        let (place, options) = rest.split_once('?').unwrap_or((rest, ""));
        if place.contains('@') {
            return Err(wrong(
                "a bucket URL must not contain a user name or password; pass credentials \
                 in environment variables",
            ));
        }
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        if bucket.is_empty() {
            return Err(wrong(shape));
        }
        let mut named = BTreeMap::new();
        for option in options.split('&').filter(|option| !option.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            if named.insert(decode(name), decode(value)).is_some() {
                return Err(wrong("an option appears twice in the store's URL")
                    .with("option", decode(name)));
            }
        }
        Ok(Self {
            uri,
            bucket: decode(bucket),
            prefix: decode(prefix.trim_matches('/')),
            options: named,
            known: Vec::new(),
        })
    }

    /// Removes the option `name` and parses its value.
    pub fn option<T: FromStr>(&mut self, name: &'static str) -> Result<Option<T>>
    where
        T::Err: fmt::Display,
    {
        self.known.push(name);
        let Some(value) = self.options.remove(name) else {
            return Ok(None);
        };
        value.parse().map(Some).map_err(|why: T::Err| {
            Error::invalid("an option in the store's URL has an invalid value")
                .with("option", name)
                .with("problem", why)
                .with("store", self.uri)
        })
    }

    /// Fails if the URL has an option that was not removed with [`option`](Self::option).
    pub fn end(self) -> Result<()> {
        match self.options.keys().next() {
            None => Ok(()),
            Some(option) => Err(Error::invalid("unknown option in the store's URL")
                .with("option", option)
                .with("options", self.known.join(", "))
                .with("store", self.uri)),
        }
    }
}

/// Returns the value of `name` in a credential, which consists of `NAME=VALUE` lines from a shell
/// script, an `.env` file or a single profile.
pub fn credential_value(text: &str, name: &'static str) -> Result<String> {
    let mut values = text.lines().filter_map(|line| {
        let (named, value) = line.trim().trim_start_matches("export ").split_once('=')?;
        named
            .trim()
            .eq_ignore_ascii_case(name)
            .then(|| value.trim().trim_matches(['"', '\'']))
    });
    match (values.next(), values.next()) {
        (Some(value), None) => Ok(value.to_owned()),
        _ => Err(Error::invalid(
            "the credential must contain exactly one NAME=VALUE line for this name; set the \
             credential again",
        )
        .with("name", name)),
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests;
