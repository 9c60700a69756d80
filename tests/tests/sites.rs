//! Tests of zones that span sites.

mod asynchronous;
mod members;
mod modes;
mod eventual;
mod replicas;
