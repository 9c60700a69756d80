//! Runs permission checks on the real SpiceDB and OpenFGA, through a Python script.

use std::io::{BufRead, BufReader, Write};
use std::ops::Range;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::Result;
use crate::schema::Dialect;
use crate::world::World;

/// Returns one line for each seed's world, with one letter for the result of each check.
pub(crate) fn answers(dialect: Dialect, seeds: Range<u64>) -> Result<String> {
    let mut script = Command::new("python3")
        .args(["tests/rivals/python/answer.py", dialect.name()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let input = script.stdin.as_mut().expect("it is piped");
    let mut output = BufReader::new(script.stdout.take().expect("it is piped"));
    let mut lines = String::new();
    for seed in seeds {
        let world = World::new(dialect, seed);
        let world = json!({
            "schema": world.engine.schema().source(),
            "tuples": Vec::from_iter(world.tuples.iter().map(ToString::to_string)),
            "facts": world.facts,
            "questions": Vec::from_iter(world.questions.iter().map(ToString::to_string)),
        });
        input.write_all(format!("{world}\n").as_bytes())?;
        if output.read_line(&mut lines)? == 0 {
            return Err(format!("{} exited at seed {seed}", dialect.name()).into());
        }
    }
    script.wait()?;
    Ok(lines)
}
