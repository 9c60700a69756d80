//! What a node needs from a driver besides its store: metrics, and an orderly close.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::Result;

/// A store or service that a node monitors and closes.
#[async_trait]
pub trait Managed: Send + Sync + 'static {
    /// Its current metrics.
    fn metrics(&self) -> Vec<Metric>;

    /// Whether it still moves contents from one store to another.
    fn is_moving(&self) -> bool {
        false
    }

    /// Fails if it is a bucket prefix that another node has taken over.
    async fn check_owner(&self) -> Result<()> {
        Ok(())
    }

    /// The same, but it asks the bucket only if the last check failed.
    async fn check_not_superseded(&self) -> Result<()> {
        Ok(())
    }

    /// Whether it is a bucket prefix, which another node could take over.
    fn is_bucket(&self) -> bool {
        false
    }

    /// If it is a bucket, waits until that has every content.
    async fn upload_all(&self) -> Result<()> {
        Ok(())
    }

    /// Makes everything durable and lets go of its files.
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

/// Makes a list of [`Metric`]s from rows like `"name" = Total(value), "Description";`.
#[doc(hidden)]
#[macro_export]
macro_rules! metrics {
    ($($name:literal = $kind:ident($value:expr), $help:literal;)*) => {
        vec![$(($name, $help, $crate::MetricValue::$kind($value))),*]
    };
}
