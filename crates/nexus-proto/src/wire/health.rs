//! Protobuf conversions for the problems that a node reports.

use super::{nested, requests};

nested!(nexus_api::HealthProblem);

// A problem is part of a response, but may gain fields as requests do.
requests! {
    HealthProblem = HealthProblem { component, problem, fix, zone, node, }
    ListProblems = ListProblemsRequest { check, }
}
