//! Tests of zones that span sites.

mod replicas;
