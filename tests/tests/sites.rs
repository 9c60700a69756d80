//! Tests of zones that span sites.

mod asynchronous;
mod automation;
mod buckets;
mod clusters;
mod eventual;
mod holders;
mod homes;
mod members;
mod modes;
mod mounts;
mod replicas;
mod reports;
mod restored;
mod rules;
mod subzones;
