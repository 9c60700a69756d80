//! Parses `operations.txt`, the table of API operations that the marker test calls.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::Value;

/// The values to substitute for each placeholder.
pub(super) type Values = BTreeMap<&'static str, Vec<Value>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Reads,
    Looks,
    Changes,
    Admin,
    /// The operation is not called from the table.
    Other,
}

pub(super) struct Row {
    pub kind: Kind,
    /// The operation's name, as `PROTOCOL:NAME`.
    pub operation: String,
    parameters: &'static str,
}

/// Returns one row for each operation on each line of the table.
pub(super) fn rows() -> impl Iterator<Item = Row> {
    let lines = include_str!("operations.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.flat_map(|line| {
        let (words, parameters) = line.split_at(line.find('{').unwrap_or(line.len()));
        let mut words = words.split_whitespace();
        let kind = match words.next().unwrap() {
            "reads" => Kind::Reads,
            "looks" => Kind::Looks,
            "changes" => Kind::Changes,
            "admin" => Kind::Admin,
            "scripted" | "unrelated" => Kind::Other,
            other => panic!("operations.txt has no kind {other}"),
        };
        words.map(move |operation| Row {
            kind,
            operation: operation.to_owned(),
            parameters,
        })
    })
}

impl Row {
    /// The parameters, with every combination of the values of their placeholders.
    pub(super) fn requests(&self, values: &Values) -> impl Iterator<Item = Value> + use<> {
        static NAMES: AtomicU32 = AtomicU32::new(0);
        let mut texts = vec![self.parameters.to_owned()];
        for (name, values) in values {
            if self.parameters.contains(name) {
                let filled = |text: &String| -> Vec<_> {
                    values.iter().map(|value| fill(text, name, value)).collect()
                };
                texts = texts.iter().flat_map(filled).collect();
            }
        }
        texts.into_iter().map(|text| {
            let name = format!("n{}", NAMES.fetch_add(1, Ordering::Relaxed));
            serde_json::from_str(&text.replace("$new", &name)).unwrap()
        })
    }
}

/// A number takes the place of the quotes, too.
fn fill(text: &str, name: &str, value: &Value) -> String {
    match value {
        Value::String(value) => text.replace(name, value),
        number => text.replace(&format!("\"{name}\""), &number.to_string()),
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.operation, self.parameters)
    }
}
