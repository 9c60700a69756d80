//! The parsers of headers, parameters and messages, without a server.

mod conditions;
mod halves;
mod headers;
mod range;
mod wait;
