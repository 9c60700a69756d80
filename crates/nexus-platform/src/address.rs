//! Parses the URLs of buckets, like `s3://BUCKET/PREFIX?region=eu-central-1`, and their credentials.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use nexus_kernel::{Error, Result};
use percent_encoding::percent_decode_str;

use crate::store_uri::StoreUri;

/// The parts of an address. Its options are taken one by one; what is left over is a slip.
pub struct Address<'a> {
    uri: &'a StoreUri,
    /// The name of the bucket.
    pub bucket: String,
    /// Without a slash at its ends.
    pub prefix: String,
    options: BTreeMap<String, String>,
    known: Vec<&'static str>,
}

impl<'a> Address<'a> {
    /// # Errors
    ///
    /// `InvalidArgument` without a bucket, and with a name or password: those stand where others
    /// can read them, in process lists and logs.
    pub fn new(uri: &'a StoreUri) -> Result<Self> {
        let wrong = |why: &'static str| Error::invalid(why).with("store", uri);
        let shape = "write the address of a bucket like s3://bucket/folder";
        let rest = uri.rest().strip_prefix("//").ok_or_else(|| wrong(shape))?;
        let (place, options) = rest.split_once('?').unwrap_or((rest, ""));
        if place.contains('@') {
            return Err(wrong(
                "an address holds no name or password; give credentials by the environment",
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
                return Err(wrong("an option stands there twice").with("option", decode(name)));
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

    /// Takes an option out.
    pub fn option<T: FromStr>(&mut self, name: &'static str) -> Result<Option<T>>
    where
        T::Err: fmt::Display,
    {
        self.known.push(name);
        let Some(value) = self.options.remove(name) else {
            return Ok(None);
        };
        value.parse().map(Some).map_err(|why: T::Err| {
            Error::invalid("an option of the store's address has a value that it can't have")
                .with("option", name)
                .with("problem", why)
                .with("store", self.uri)
        })
    }

    /// Refuses what nobody took.
    pub fn end(self) -> Result<()> {
        match self.options.keys().next() {
            None => Ok(()),
            Some(option) => Err(Error::invalid("the store's address has no such option")
                .with("option", option)
                .with("options", self.known.join(", "))
                .with("store", self.uri)),
        }
    }
}

/// Finds `name` in a credential, which is lines of a shell script, an `.env` file or one profile.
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
        _ => Err(Error::invalid("the credential lacks a line NAME=VALUE that this store needs, or has it twice; set it again").with("name", name)),
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests;
