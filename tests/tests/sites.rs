//! Tests of zones that span sites.

mod asynchronous;
mod replicas;
