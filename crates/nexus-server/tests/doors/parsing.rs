//! The parsers of headers and parameters, without a server.

mod conditions;
mod headers;
mod range;
mod wait;
