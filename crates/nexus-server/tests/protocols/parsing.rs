//! Tests the parsers for headers, parameters and messages, without starting a server.

mod conditions;
mod halves;
mod headers;
mod range;
mod wait;
