//! Integration tests of every protocol, against a real server on a free port with in-memory stores.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

mod actors;
mod archive;
mod auth;
mod below_mounts;
mod cancelled;
mod conditions;
mod connections;
mod error_table;
mod fair_writes;
mod feed;
mod forwarded;
mod grpc;
mod handshake;
mod inodes;
mod json_rpc;
mod json_rpc_files;
mod json_rpc_keys;
mod locks;
mod mcp;
mod messages;
mod observing;
mod on_behalf_of;
mod parameters;
mod parsing;
mod parts;
mod points;
mod rates;
mod repolling;
mod resets;
mod rest;
mod rest_content;
mod shared_encoding;
mod silence;
mod skipped_documents;
mod slow_socket;
mod support;
mod system_files;
mod uploads;
mod wrong_json;

// `mcp` uses the `Server` of the module that includes it; `forwarded` defines a different one.
use support::Server;
