//! Conditions in CEL. Whoever may write a file can bring one, so they are bounded.

use std::sync::{Arc, LazyLock};

use cel::IdedExpr;
use nexus_kernel::{Error, Result};
use serde::Deserialize;
use serde_json::Value;

use super::references::References;
use super::template::Scope;

const CONDITION_BYTES_MAX: usize = 500;
/// Evaluating recurses as deep. The parser counts brackets, and chains like `1 + 1 + 1`.
const CONDITION_DEPTH_MAX: u16 = 16;
/// Unoptimised, the parser takes hundreds of kilobytes of stack for a level, more than a task has.
const PARSER_STACK_BYTES: usize = 64 << 20;
/// The crate has no limit of cost, and each of these would multiply it.
const LOOPS: [&str; 6] = [
    ".all(",
    ".exists(",
    ".exists_one(",
    ".existsOne(",
    ".filter(",
    ".map(",
];

static CEL: LazyLock<Arc<cel::Env>> = LazyLock::new(|| Arc::new(cel::Env::stdlib()));

#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Condition {
    text: String,
    parsed: IdedExpr,
}

impl TryFrom<String> for Condition {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let packed = text.split_whitespace().collect::<String>();
        let has_comment = text.lines().rev().skip(1).any(|line| line.contains("//"));
        if text.len() > CONDITION_BYTES_MAX
            || has_comment
            || LOOPS.iter().any(|call| packed.contains(call))
        {
            return Err("a condition has at most 500 bytes, no comments, and none of all, exists, exists_one, filter and map".into());
        }
        if ["always()", "success()", "failure()"]
            .iter()
            .any(|call| packed.contains(call))
        {
            return Err("a run ends at a step that fails; give that one `continue_on_error: true`, and ask `has(steps.NAME.error)`".into());
        }
        let parsed = parse(&text)?;
        Ok(Self { text, parsed })
    }
}

fn parse(text: &str) -> Result<IdedExpr, String> {
    let parse = || {
        let parsed = CEL
            .parser()
            .max_recursion_depth(CONDITION_DEPTH_MAX)
            .parse(text);
        parsed.map_err(|why| {
            why.errors
                .first()
                .map(|first| first.msg.clone())
                .unwrap_or_default()
        })
    };
    let parsed = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .stack_size(PARSER_STACK_BYTES)
            .spawn_scoped(scope, parse);
        let thread = thread
            .map_err(|why| format!("no thread could be started to read a condition: {why}"))?;
        Ok::<_, String>(
            thread
                .join()
                .unwrap_or_else(|_| Err("its parser has failed".into())),
        )
    });
    parsed?.map_err(|why| format!("this is no condition of CEL, which is written without braces, like event.size > 0: {why}"))
}

impl Condition {
    pub(super) fn references(&self) -> References {
        References::of_condition(&self.parsed.expr)
    }

    pub(super) fn holds(&self, scope: &Scope) -> Result<bool> {
        let failed = |why: &dyn std::fmt::Display| {
            Error::invalid(format!("the condition `{}` fails: {why}", self.text))
        };
        let (mut context, used) = (
            cel::Context::with_env(Arc::clone(&CEL)),
            self.parsed.references(),
        );
        for (name, value) in scope
            .values()
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(name, _)| used.has_variable(name))
        {
            context.add_variable_from_value(name.as_str(), for_cel(value));
        }
        match context.resolve(&self.parsed).map_err(|why| failed(&why))? {
            cel::Value::Bool(holds) => Ok(holds),
            _ => Err(failed(&"it is neither true nor false")),
        }
    }
}

/// Whole numbers are `int`, as those in a condition are; through serde they would be `uint`, and not add to these.
fn for_cel(value: &Value) -> cel::Value {
    match value {
        Value::Null => cel::Value::Null,
        Value::Bool(value) => (*value).into(),
        Value::Number(number) => number
            .as_i64()
            .map_or_else(|| number.as_f64().unwrap_or(f64::NAN).into(), Into::into),
        Value::String(text) => text.clone().into(),
        Value::Array(items) => items.iter().map(for_cel).collect::<Vec<_>>().into(),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, field)| (name.clone(), for_cel(field)));
            fields.collect::<std::collections::HashMap<_, _>>().into()
        }
    }
}
