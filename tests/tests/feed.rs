//! Tests for the change feed of a real node: through each protocol, across broken connections, and
//! across crashes of the node.

mod broken;
mod commands;
mod exec;
mod kills;
