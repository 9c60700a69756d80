//! Tests of zones that span sites.

mod asynchronous;
mod clusters;
mod eventual;
mod members;
mod modes;
mod replicas;
mod reports;
mod restored;
mod subzones;
