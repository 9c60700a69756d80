//! The [`Settings`] trait, which stores small named values in a zone.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Result, Revision};

use crate::{Service, ServiceRows};

/// A durable map of names to small values, in the zone's own metastore.
#[async_trait]
pub trait Settings: Send + Sync + 'static {
    /// Returns the setting with this name.
    async fn get(&self, name: &str) -> Result<Option<Setting>>;

    /// Returns up to `limit` settings whose names begin with `prefix` and sort after `after`.
    async fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Vec<Setting>>;

    /// Stores a setting durably, or removes it if `value` is `None`.
    ///
    /// # Errors
    ///
    /// `Conflict` if the current value does not match `expect`.
    async fn put(&self, name: &str, value: Option<Bytes>, expect: Expect) -> Result<Revision>;

    /// Returns the rows of a service in the same store. A zone supports service rows; other
    /// implementations may return `None`.
    fn rows(&self, service: Service) -> Option<Arc<dyn ServiceRows>> {
        let _ = service;
        None
    }
}

/// One setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The name of the setting.
    pub name: String,
    /// The value of the setting.
    pub value: Bytes,
    /// The revision that wrote the value.
    pub revision: Revision,
}

/// The precondition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// There is no precondition.
    Any,
    /// The name must have no value.
    Absent,
    /// The current value must have been written at this revision.
    Revision(Revision),
}
