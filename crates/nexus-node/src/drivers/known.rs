//! The drivers that somebody may name, also those that are not in this build.

use std::fmt;

use nexus_kernel::{Error, Result};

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

/// One of the ways to a server of Redis.
const fn redis(scheme: &'static str) -> Known {
    Known {
        scheme,
        pillars: &[Pillar::Cache],
        feature: Some(Feature {
            name: "driver-redis",
            built: cfg!(feature = "driver-redis"),
        }),
    }
}

/// One of the names of PostgreSQL.
const fn postgres(scheme: &'static str) -> Known {
    Known {
        scheme,
        pillars: &[Pillar::Metastore, Pillar::Objects, Pillar::Records],
        feature: Some(Feature {
            name: "driver-postgres",
            built: cfg!(feature = "driver-postgres"),
        }),
    }
}

const KNOWN: &[Known] = &[
    Known {
        scheme: "memory",
        pillars: &[Pillar::Metastore, Pillar::Objects, Pillar::Cache],
        feature: Some(Feature {
            name: "driver-memory",
            built: true,
        }),
    },
    Known {
        scheme: "none",
        pillars: &[Pillar::Records, Pillar::Cache],
        feature: Some(Feature {
            name: "driver-memory",
            built: true,
        }),
    },
    Known {
        scheme: "redb",
        pillars: &[Pillar::Metastore],
        feature: Some(Feature {
            name: "driver-redb",
            built: cfg!(feature = "driver-redb"),
        }),
    },
    Known {
        scheme: "local",
        pillars: &[Pillar::Objects],
        feature: Some(Feature {
            name: "driver-local",
            built: cfg!(feature = "driver-local"),
        }),
    },
    Known {
        scheme: "sqlite",
        pillars: &[Pillar::Metastore],
        feature: None,
    },
    Known {
        scheme: "s3",
        pillars: &[Pillar::Objects],
        feature: Some(Feature {
            name: "driver-s3",
            built: cfg!(feature = "driver-s3"),
        }),
    },
    Known {
        scheme: "az",
        pillars: &[Pillar::Objects],
        feature: Some(Feature {
            name: "driver-azure",
            built: cfg!(feature = "driver-azure"),
        }),
    },
    Known {
        scheme: "gs",
        pillars: &[Pillar::Objects],
        feature: Some(Feature {
            name: "driver-gcs",
            built: cfg!(feature = "driver-gcs"),
        }),
    },
    Known {
        scheme: "sqlite",
        pillars: &[Pillar::Records],
        feature: Some(Feature {
            name: "driver-sqlite",
            built: cfg!(feature = "driver-sqlite"),
        }),
    },
    postgres("postgresql"),
    postgres("postgres"),
    redis("redis"),
    redis("rediss"),
    redis("redis-cluster"),
    redis("rediss-cluster"),
    redis("redis-sentinel"),
    redis("rediss-sentinel"),
];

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
