//! Errors that prevent trace export from starting.

use std::fmt::Display;

use nexus_kernel::Error;
use opentelemetry_otlp::ExporterBuildError;

pub(crate) fn invalid_url(cause: impl Display) -> Error {
    Error::invalid(
        "`traces.endpoint` is not a valid URL; expected, for example, http://localhost:4318",
    )
    .with("cause", cause)
}

pub(crate) fn no_exporter(cause: ExporterBuildError) -> Error {
    Error::invalid(
        "cannot start trace export; check `traces.endpoint` and the OTEL_* environment \
         variables",
    )
    .because(cause)
}
