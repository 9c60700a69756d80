//! Caveats, which are conditions attached to relationships. A caveat is evaluated on facts that are
//! stored with the relationship or supplied with the check.

use std::collections::BTreeSet;

use nexus_kernel::{Error, Result};

use crate::schema::written::{self, error_at};
use crate::tuple::Facts;

mod evaluate;
mod expression;
mod types;
mod value;

use evaluate::Evaluator;
use expression::{ExpressionError, Node};
use value::{Type, Value};

#[derive(Debug)]
pub(crate) struct Caveat {
    pub(crate) name: String,
    parameters: Vec<(String, Type)>,
    test: Node,
}

/// The result of evaluating a caveat.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Holds,
    Fails,
    /// The caveat is undecided. Each item names a missing fact or gives a reason why evaluation
    /// failed.
    Depends(BTreeSet<String>),
}

impl Caveat {
    /// Parses a caveat and type-checks its expression.
    pub(crate) fn new(source: &str, caveat: &written::Caveat) -> Result<Self> {
        let mut parameters: Vec<(String, Type)> = Vec::new();
        for (name, of) in &caveat.parameters {
            let known = Type::read(&of.text).ok_or_else(|| {
                let message = format!(
                    "unknown parameter type `{}`; use any, bool, int, uint, double, \
                     string, timestamp, duration, ipaddress, list<..> or map<..>",
                    of.text
                );
                error_at(source, of.at, message)
            })?;
            if parameters.iter().any(|(other, _)| *other == name.text) {
                return Err(error_at(
                    source,
                    name.at,
                    format!("parameter `{}` is declared twice; rename one", name.text),
                ));
            }
            parameters.push((name.text.clone(), known));
        }
        let refused = |expression_error: ExpressionError| {
            error_at(
                source,
                caveat.body.at + expression_error.at,
                expression_error.message,
            )
        };
        let test = expression::parse(&caveat.body.text).map_err(refused)?;
        let result = types::type_of(&test, &mut parameters.clone()).map_err(refused)?;
        if !matches!(result, Type::Bool | Type::Any) {
            let message = format!(
                "a caveat must evaluate to bool, but this expression is {result}; add a \
                     comparison"
            );
            return Err(error_at(source, caveat.body.at + test.at, message));
        }
        let name = caveat.name.text.clone();
        Ok(Self {
            name,
            parameters,
            test,
        })
    }

    /// Rejects facts that are not parameters of the caveat or that have the wrong type.
    pub(crate) fn check(&self, facts: &Facts) -> Result<()> {
        for (name, fact) in facts {
            let parameter = self
                .parameters
                .iter()
                .find(|(parameter, _)| parameter == name);
            let message = match parameter {
                None => "the caveat has no such parameter; remove the fact, or correct its name"
                    .to_owned(),
                Some((_, of)) if of.value(fact).is_none() => {
                    format!("the fact has the wrong type; expected {of}")
                }
                Some(_) => continue,
            };
            return Err(Error::invalid(message)
                .with("caveat", &self.name)
                .with("fact", name));
        }
        Ok(())
    }

    /// Evaluates the caveat. Facts `written` with the relationship take precedence over those
    /// `asked` with the check.
    pub(crate) fn decide(&self, written: &Facts, asked: &Facts) -> Verdict {
        let mut evaluator = Evaluator::default();
        for (name, of) in &self.parameters {
            let fact = written.get(name).or_else(|| asked.get(name));
            let value = match fact {
                Some(fact) => of
                    .value(fact)
                    .ok_or_else(|| format!("{name} (it has to be: {of})")),
                None => Err(name.clone()),
            };
            evaluator
                .scope
                .push((name, value.map_err(|missing| BTreeSet::from([missing]))));
        }
        match evaluator.value(&self.test) {
            Ok(Value::Bool(true)) => Verdict::Holds,
            Ok(Value::Bool(false)) => Verdict::Fails,
            Ok(_) => Verdict::Depends(BTreeSet::from([format!(
                "{} (it has to be: bool)",
                self.name
            )])),
            Err(missing) => Verdict::Depends(missing),
        }
    }
}

#[cfg(test)]
mod tests;
