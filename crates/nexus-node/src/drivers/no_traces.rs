//! Replaces the `traces` module in a build without trace export. Configuring a collector is an
//! error.

use std::sync::Arc;

use nexus_config::Config;
use nexus_kernel::{Error, Result};
use nexus_platform::logging::SpanLayer;
use nexus_server::Tracer;

use crate::traces::Traces;

pub(crate) fn tracer(config: &Config) -> Result<Option<Arc<dyn Tracer>>> {
    refuse(config)
}

pub(crate) fn export(config: &Config) -> Result<Option<(SpanLayer, Traces)>> {
    refuse(config)
}

fn refuse<T>(config: &Config) -> Result<Option<T>> {
    match &config.observing.traces {
        Some(traces) => Err(Error::unsupported(
            "this build cannot export traces; rebuild it with --features driver-otlp",
        )
        .with("traces", format_args!("{traces:?}"))),
        None => Ok(None),
    }
}
