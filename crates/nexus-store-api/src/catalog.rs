//! The catalog of store drivers that a setting may name, and the errors for drivers that are not in
//! this build.

use nexus_kernel::{Error, Result};

use crate::store_uri::StoreUri;

/// The role of a store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StoreRole {
    /// Stores names, attributes and history.
    Metastore,
    /// Stores file contents.
    Objects,
    /// Stores the SQL tables.
    Records,
    /// Stores temporary data that may be lost at any time.
    Cache,
}

impl StoreRole {
    /// Explains why there is no driver for `uri` in this role, and lists the schemes that there are.
    #[must_use]
    pub fn missing(self, uri: &StoreUri, support: Option<Support>, available: &[&str]) -> Error {
        let error = match support {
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
        let setting = match self {
            StoreRole::Metastore => "metastore",
            StoreRole::Objects => "object_store",
            StoreRole::Records => "record_store",
            StoreRole::Cache => "cache_store",
        };
        let error = error.with("store", uri).with("as", setting);
        error.with("available", available.join(", "))
    }
}

#[doc(hidden)]
pub use StoreRole as Pillar;

/// Whether this build has a driver.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// The driver is in this build.
    Built,
    /// The driver needs this Cargo feature.
    Needs(&'static str),
}

/// A catalog entry: a driver's URI schemes, the roles that it supports, and whether it is in this
/// build.
pub type Known = (&'static [&'static str], &'static [StoreRole], Support);

/// A fixed list of drivers, for programs that were written before the node had a registry.
pub struct Catalog(pub &'static [Known]);

impl Catalog {
    /// Fails unless this build has a driver for `uri`.
    pub fn check(&self, uri: &StoreUri, role: StoreRole) -> Result<()> {
        match self.support(uri, role) {
            Some(Support::Built) => Ok(()),
            _ => Err(self.missing(uri, role)),
        }
    }

    /// Explains why there is no driver for `uri`, and lists the schemes that this build offers instead.
    pub fn missing(&self, uri: &StoreUri, role: StoreRole) -> Error {
        let built = self.of(role).filter(|known| known.2 == Support::Built);
        let available: Vec<_> = built.flat_map(|known| known.0).copied().collect();
        role.missing(uri, self.support(uri, role), &available)
    }

    fn of(&self, role: StoreRole) -> impl Iterator<Item = &Known> {
        let all = self.0.iter();
        all.filter(move |(_, roles, _)| roles.contains(&role))
    }

    fn support(&self, uri: &StoreUri, role: StoreRole) -> Option<Support> {
        let is_named = |(schemes, ..): &&Known| schemes.contains(&uri.scheme());
        self.of(role).find(is_named).map(|(.., support)| *support)
    }
}

#[cfg(test)]
mod tests {
    use nexus_kernel::Kind;

    use super::*;

    #[test]
    fn a_driver_left_out_of_the_build_names_its_feature() {
        let catalog = Catalog(&[(
            &["tape"],
            &[StoreRole::Objects],
            Support::Needs("driver-tape"),
        )]);
        let uri = "tape:".parse().unwrap();
        let refused = catalog.check(&uri, StoreRole::Objects).unwrap_err();
        assert_eq!(refused.kind(), Kind::Unsupported);
        assert!(
            refused.message().contains("--features driver-tape"),
            "{refused}"
        );
    }
}
