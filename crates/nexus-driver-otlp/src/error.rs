//! Why an export cannot start.

use std::fmt::Display;

use nexus_kernel::Error;
use opentelemetry_otlp::ExporterBuildError;

pub(crate) fn invalid_url(cause: impl Display) -> Error {
    Error::invalid("`traces.endpoint` is no address; write one like http://localhost:4318")
        .with("cause", cause)
}

pub(crate) fn no_client(cause: reqwest::Error) -> Error {
    Error::unavailable("no client of HTTP can be made; install the system's certificates")
        .with("cause", cause)
}

pub(crate) fn no_exporter(cause: ExporterBuildError) -> Error {
    Error::invalid("traces cannot be sent; check `traces.endpoint` and the variables OTEL_*")
        .because(cause)
}
