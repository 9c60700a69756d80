//! The catalog of store drivers that a setting may name, and the errors for drivers that are not in
//! this build.

use nexus_kernel::{Error, Result};

use crate::store_uri::StoreUri;

/// The role of a store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pillar {
    /// Stores names, attributes and history.
    Metastore,
    /// Stores file contents.
    Objects,
    /// Stores the SQL tables.
    Records,
    /// Stores temporary data that may be lost at any time.
    Cache,
}

/// Whether this build has a driver.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// The driver is in this build.
    Built,
    /// The driver needs this Cargo feature.
    Needs(&'static str),
    /// The driver is not implemented in this version.
    Planned,
}

/// A catalog entry: a driver's URI schemes, the roles that it supports, and whether it is in this
/// build.
pub type Known = (&'static [&'static str], &'static [Pillar], Support);

/// All drivers that a setting may name.
pub struct Catalog(pub &'static [Known]);

impl Catalog {
    /// Fails unless this build has a driver for `uri`.
    pub fn check(&self, uri: &StoreUri, pillar: Pillar) -> Result<()> {
        match self.support(uri, pillar) {
            Some(Support::Built) => Ok(()),
            _ => Err(self.missing(uri, pillar)),
        }
    }

    /// Explains why there is no driver for `uri`, and lists the schemes that this build offers instead.
    pub fn missing(&self, uri: &StoreUri, pillar: Pillar) -> Error {
        let error = match self.support(uri, pillar) {
            Some(Support::Needs(feature)) => Error::unsupported(format!(
                "this build does not include the driver for this store; rebuild it with \
                 --features {feature}"
            )),
            Some(_) => Error::unsupported(
                "this version has no driver for this store; choose one of the available \
                 schemes",
            ),
            None => Error::invalid(
                "no driver with this scheme can be used for this setting; choose one of the \
                 available schemes",
            ),
        };
        let setting = match pillar {
            Pillar::Metastore => "metastore",
            Pillar::Objects => "object_store",
            Pillar::Records => "record_store",
            Pillar::Cache => "cache_store",
        };
        let built = self.of(pillar).filter(|known| known.2 == Support::Built);
        let available: Vec<_> = built.flat_map(|known| known.0).copied().collect();
        let error = error.with("store", uri).with("as", setting);
        error.with("available", available.join(", "))
    }

    fn of(&self, pillar: Pillar) -> impl Iterator<Item = &Known> {
        let all = self.0.iter();
        all.filter(move |(_, pillars, _)| pillars.contains(&pillar))
    }

    fn support(&self, uri: &StoreUri, pillar: Pillar) -> Option<Support> {
        let is_named = |(schemes, ..): &&Known| schemes.contains(&uri.scheme());
        self.of(pillar).find(is_named).map(|(.., support)| *support)
    }
}

#[cfg(test)]
mod tests {
    use nexus_kernel::Kind;

    use super::*;

    #[test]
    fn a_driver_left_out_of_the_build_names_its_feature() {
        let catalog = Catalog(&[(&["tape"], &[Pillar::Objects], Support::Needs("driver-tape"))]);
        let uri = "tape:".parse().unwrap();
        let refused = catalog.check(&uri, Pillar::Objects).unwrap_err();
        assert_eq!(refused.kind(), Kind::Unsupported);
        assert!(
            refused.message().contains("--features driver-tape"),
            "{refused}"
        );
    }
}
