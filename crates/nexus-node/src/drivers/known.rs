//! What is said of a driver that somebody names, also of one that is not in this build.

use std::fmt;

use nexus_kernel::{Error, Result};

use super::KNOWN;
use crate::config::StoreUri;

/// What a store is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pillar {
    Metastore,
    Objects,
    Records,
    Cache,
}

/// A driver that somebody may name.
pub(super) struct Known {
    pub(super) scheme: &'static str,
    pub(super) pillars: &'static [Pillar],
    /// None for a driver of a version to come.
    pub(super) feature: Option<Feature>,
}

pub(super) struct Feature {
    pub(super) name: &'static str,
    pub(super) built: bool,
}

pub(super) fn available(uri: &StoreUri, pillar: Pillar) -> Result<()> {
    match find(uri, pillar) {
        Some(Known {
            feature: Some(Feature { built: true, .. }),
            ..
        }) => Ok(()),
        _ => Err(missing(uri, pillar)),
    }
}

fn find(uri: &StoreUri, pillar: Pillar) -> Option<&'static Known> {
    KNOWN
        .iter()
        .find(|known| known.scheme == uri.scheme() && known.pillars.contains(&pillar))
}

/// Why there is no driver for `uri`.
pub(super) fn missing(uri: &StoreUri, pillar: Pillar) -> Error {
    explain(find(uri, pillar))
        .with("store", uri)
        .with("as", pillar)
        .with("available", Available(pillar))
}

pub(super) fn explain(known: Option<&Known>) -> Error {
    match known {
        Some(Known {
            feature: Some(feature),
            ..
        }) => Error::unsupported(format!(
            "this build was made without that driver; rebuild it with --features {}",
            feature.name
        )),
        Some(Known { feature: None, .. }) => {
            Error::unsupported("this version has no such driver yet; choose one of those it has")
        }
        None => Error::invalid("no driver of that name keeps such data; choose one that does"),
    }
}

impl fmt::Display for Pillar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Metastore => "metastore",
            Self::Objects => "object_store",
            Self::Records => "record_store",
            Self::Cache => "cache_store",
        })
    }
}

/// The schemes this build offers for a pillar.
struct Available(Pillar);

impl fmt::Display for Available {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let built = |known: &&Known| known.feature.as_ref().is_some_and(|feature| feature.built);
        let fits = |known: &&Known| known.pillars.contains(&self.0);
        let schemes: Vec<_> = KNOWN
            .iter()
            .filter(built)
            .filter(fits)
            .map(|known| known.scheme)
            .collect();
        f.write_str(&schemes.join(", "))
    }
}
