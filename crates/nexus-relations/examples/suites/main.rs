//! Runs the test suites of SpiceDB and OpenFGA against Nexus. `cargo xtask relations FOLDER`
//! converts them to one JSON file and passes it in.

#![expect(clippy::print_stdout, reason = "it reports on its output")]

mod openfga;
mod spicedb;

use std::collections::BTreeMap;
use std::error::Error;

use nexus_kernel::Timestamp;
use serde_json::Value;

/// The start of 2026, which is after the times that the suites treat as past and before those that
/// they treat as future.
const NOW: Timestamp = Timestamp(1_767_225_600_000_000_000);

/// The outcome of one assertion.
enum Outcome {
    Same,
    /// A different result, for a reason that docs/concepts/relations.md lists.
    Dialect(&'static str),
    Wrong(String),
}

type Runner = fn(&Value) -> nexus_kernel::Result<Vec<Outcome>>;

fn main() -> Result<(), Box<dyn Error>> {
    let file = std::env::args()
        .nth(1)
        .ok_or("run `cargo xtask relations FOLDER`")?;
    let suites: Value = serde_json::from_slice(&std::fs::read(file)?)?;
    let mut wrong = 0;
    for (suite, run) in [
        ("spicedb", spicedb::run as Runner),
        ("openfga", openfga::run),
    ] {
        let files = suites[suite].as_object().filter(|files| !files.is_empty());
        let mut counts = BTreeMap::<_, usize>::new();
        for (name, file) in files.ok_or(format!("the folder has no {suite}/*.yaml"))? {
            for outcome in run(file).unwrap_or_else(|error| vec![Outcome::Wrong(error.to_string())])
            {
                let heading = match outcome {
                    Outcome::Same => "as expected".to_owned(),
                    Outcome::Dialect(reason) => format!("dialect: {reason}"),
                    Outcome::Wrong(what) => {
                        println!("{name}: {what}");
                        wrong += 1;
                        "wrong".to_owned()
                    }
                };
                *counts.entry(heading).or_default() += 1;
            }
        }
        println!("{suite}: {} assertions", counts.values().sum::<usize>());
        for (heading, count) in counts {
            println!("{count:6} {heading}");
        }
    }
    if wrong > 0 {
        return Err(format!("{wrong} results differ for no known reason").into());
    }
    Ok(())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
