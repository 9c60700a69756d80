//! The management interface of a driver, through which a node reads its metrics and closes it.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::Result;

/// A store or service that a node monitors and closes.
#[async_trait]
pub trait Managed: Send + Sync + 'static {
    /// Returns the current metrics.
    fn metrics(&self) -> Vec<Metric>;

    /// Returns whether the driver is still migrating contents from one store to another.
    fn is_moving(&self) -> bool {
        false
    }

    /// Returns whether the store is a bucket to which the latest upload has failed.
    fn has_failing_uploads(&self) -> bool {
        false
    }

    /// Fails if the store is a bucket prefix that another node has taken over.
    async fn check_owner(&self) -> Result<()> {
        Ok(())
    }

    /// Works like `check_owner`, but contacts the bucket only if the last check failed.
    async fn check_not_superseded(&self) -> Result<()> {
        Ok(())
    }

    /// Returns whether the store is a bucket prefix, which another node could take over.
    fn is_bucket(&self) -> bool {
        false
    }

    /// If the store is a bucket, waits until every content has been uploaded to it.
    async fn upload_all(&self) -> Result<()> {
        Ok(())
    }

    /// Makes everything durable and closes the driver's files.
    async fn close(self: Arc<Self>) -> Result<()>;
}

/// The name of a metric without the `nexus_` prefix, its description and its value.
pub type Metric = (&'static str, &'static str, MetricValue);

/// The value of a [`Metric`].
pub enum MetricValue {
    /// A counter, which only grows.
    Total(u64),
    /// A gauge, which goes up and down.
    Now(u64),
}

/// Creates a list of [`Metric`]s from lines like `"name" = Total(value), "Description";`.
#[doc(hidden)]
#[macro_export]
macro_rules! metrics {
    ($($name:literal = $kind:ident($value:expr), $help:literal;)*) => {
        vec![$(($name, $help, $crate::MetricValue::$kind($value))),*]
    };
}
