//! Evaluates caveat expressions with three-valued logic. A missing fact makes the result unknown,
//! unless the other operands decide it: `false && unknown` is false.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::expression::{Node, NodeKind, Sign};
use super::types::LOOPS;
use super::value::{Type, Value, read_duration};
use crate::text::read_moment;

mod time;

/// How many steps one evaluation may take.
const STEPS_MAX: usize = 100_000;

/// A value, or else the names of the missing facts and any other reasons why there is no value.
pub(super) type Outcome = Result<Value, BTreeSet<String>>;

fn unknown(why: impl Into<String>) -> Outcome {
    Err(BTreeSet::from([why.into()]))
}

#[derive(Default)]
pub(super) struct Evaluator<'a> {
    /// The variables in scope, innermost last.
    pub(super) scope: Vec<(&'a str, Outcome)>,
    steps: usize,
}

impl<'a> Evaluator<'a> {
    pub(super) fn value(&mut self, node: &'a Node) -> Outcome {
        self.steps += 1;
        if self.steps > STEPS_MAX {
            return unknown("the caveat takes too many steps to evaluate; pass shorter lists");
        }
        match &node.what {
            NodeKind::Literal(value) => Ok(value.clone()),
            NodeKind::Name(name) => {
                let known = self.scope.iter().rev().find(|(known, _)| known == name);
                known.map_or_else(|| unknown(name), |(_, value)| value.clone())
            }
            NodeKind::List(items) => {
                let items: Result<Vec<Value>, _> =
                    items.iter().map(|item| self.value(item)).collect();
                Ok(Value::List(items?.into()))
            }
            NodeKind::Map(items) => {
                let mut map = BTreeMap::new();
                for (key, value) in items {
                    if let Value::String(key) = self.value(key)? {
                        map.insert(key.to_string(), self.value(value)?);
                    }
                }
                Ok(Value::Map(Arc::new(map)))
            }
            NodeKind::Field(value, name) => self.field(value, name),
            NodeKind::Item(value, key) => {
                let (value, key) = (self.value(value)?, self.value(key)?);
                item(&value, &key)
            }
            NodeKind::Call {
                name, arguments, ..
            } => self.call(name, arguments),
            NodeKind::Not(value) => match self.value(value)? {
                Value::Bool(value) => Ok(Value::Bool(!value)),
                _ => unknown("`!` needs a bool"),
            },
            NodeKind::Minus(value) => minus(&self.value(value)?),
            NodeKind::Both(left, right) => self.joined([&**left, &**right], false),
            NodeKind::Either(left, right) => self.joined([&**left, &**right], true),
            NodeKind::Binary(sign, left, right) => self.binary(*sign, left, right),
            NodeKind::Choice(parts) => {
                let [test, then, otherwise] = &**parts;
                match self.value(test)? {
                    Value::Bool(true) => self.value(then),
                    Value::Bool(false) => self.value(otherwise),
                    _ => unknown("`?` needs a bool"),
                }
            }
        }
    }

    /// Evaluates `&&` or `||`. An operand equal to `decides` determines the result.
    fn joined(&mut self, parts: [&'a Node; 2], decides: bool) -> Outcome {
        let mut joined = Joined::new(decides);
        for part in parts {
            let part = self.value(part);
            if joined.add(part) {
                break;
            }
        }
        joined.outcome()
    }

    fn binary(&mut self, sign: Sign, left: &'a Node, right: &'a Node) -> Outcome {
        let (left, right) = match (self.value(left), self.value(right)) {
            (Ok(left), Ok(right)) => (left, right),
            (Err(one), Err(other)) => return Err(&one | &other),
            (Err(missing), _) | (_, Err(missing)) => return Err(missing),
        };
        let is = |wanted: fn(Ordering) -> bool| match left.compare(&right) {
            Some(order) => Ok(Value::Bool(wanted(order))),
            None => unknown("values of different types cannot be ordered"),
        };
        match sign {
            Sign::Equal => Ok(Value::Bool(left.equals(&right))),
            Sign::Unequal => Ok(Value::Bool(!left.equals(&right))),
            Sign::Less => is(Ordering::is_lt),
            Sign::LessOrEqual => is(Ordering::is_le),
            Sign::Greater => is(Ordering::is_gt),
            Sign::GreaterOrEqual => is(Ordering::is_ge),
            Sign::In => match &right {
                Value::List(items) => {
                    self.steps += items.len();
                    Ok(Value::Bool(items.iter().any(|item| item.equals(&left))))
                }
                Value::Map(items) => Ok(Value::Bool(
                    matches!(&left, Value::String(key) if items.contains_key(&**key)),
                )),
                _ => unknown("`in` needs a list or a map"),
            },
            _ => compute(sign, &left, &right),
        }
    }

    fn field(&mut self, value: &'a Node, name: &str) -> Outcome {
        let Value::Map(items) = self.value(value)? else {
            return unknown(format!(
                "cannot read field `{name}` of a value that has no fields"
            ));
        };
        items
            .get(name)
            .cloned()
            .map_or_else(|| unknown(path(value, name)), Ok)
    }

    fn call(&mut self, name: &str, arguments: &'a [Node]) -> Outcome {
        if let (
            true,
            [
                items,
                Node {
                    what: NodeKind::Name(item),
                    ..
                },
                body,
            ],
        ) = (LOOPS.contains(&name), arguments)
        {
            return self.loop_over(name, items, item, body);
        }
        if let (
            "has",
            [
                Node {
                    what: NodeKind::Field(value, field),
                    ..
                },
            ],
        ) = (name, arguments)
        {
            let value = self.value(value)?;
            return Ok(Value::Bool(
                matches!(&value, Value::Map(items) if items.contains_key(field)),
            ));
        }
        let values: Result<Vec<Value>, _> = arguments
            .iter()
            .map(|argument| self.value(argument))
            .collect();
        let values = values?;
        let result = match (name, &values[..]) {
            ("size", [Value::String(text)]) => whole(text.chars().count()),
            ("size", [Value::List(items)]) => whole(items.len()),
            ("size", [Value::Map(items)]) => whole(items.len()),
            ("startsWith", [Value::String(text), Value::String(part)]) => {
                Some(Value::Bool(text.starts_with(&**part)))
            }
            ("endsWith", [Value::String(text), Value::String(part)]) => {
                Some(Value::Bool(text.ends_with(&**part)))
            }
            ("contains", [Value::String(text), Value::String(part)]) => {
                Some(Value::Bool(text.contains(&**part)))
            }
            ("in_cidr", [Value::IpAddress(address), Value::String(range)]) => {
                in_cidr(*address, range).map(Value::Bool)
            }
            (_, [Value::Timestamp(nanos)]) if name.starts_with("get") => {
                time::part(name, *nanos).map(Value::Int)
            }
            (_, [value]) => convert(name, value),
            _ => None,
        };
        result.map_or_else(
            || unknown(format!("cannot evaluate `{name}` with these arguments")),
            Ok,
        )
    }

    fn loop_over(&mut self, name: &str, items: &'a Node, item: &'a str, body: &'a Node) -> Outcome {
        let items: Vec<Value> = match self.value(items)? {
            Value::List(items) => items.to_vec(),
            Value::Map(items) => items
                .keys()
                .map(|key| Value::String(key.as_str().into()))
                .collect(),
            _ => return unknown(format!("`{name}` needs a list or a map")),
        };
        let mut joined = Joined::new(name == "exists");
        let mut kept = Vec::new();
        for value in items {
            self.scope.push((item, Ok(value.clone())));
            let found = self.value(body);
            self.scope.pop();
            match name {
                "all" | "exists" if joined.add(found.clone()) => break,
                "all" | "exists" => {}
                "map" => kept.push(found?),
                _ => kept.extend(matches!(found?, Value::Bool(true)).then_some(value)),
            }
            if self.steps > STEPS_MAX {
                return unknown("the caveat takes too many steps to evaluate; pass shorter lists");
            }
        }
        match name {
            "all" | "exists" => joined.outcome(),
            "exists_one" => Ok(Value::Bool(kept.len() == 1)),
            _ => Ok(Value::List(kept.into())),
        }
    }
}

/// A conjunction or disjunction in progress. One operand equal to `decides` determines the result.
struct Joined {
    decides: bool,
    is_decided: bool,
    missing: BTreeSet<String>,
}

impl Joined {
    fn new(decides: bool) -> Self {
        Self {
            decides,
            is_decided: false,
            missing: BTreeSet::new(),
        }
    }

    /// Adds an operand, and returns whether the result is now decided.
    fn add(&mut self, part: Outcome) -> bool {
        match part {
            Ok(Value::Bool(value)) => self.is_decided = value == self.decides,
            Ok(_) => drop(self.missing.insert("a bool is needed".to_owned())),
            Err(mut missing) => self.missing.append(&mut missing),
        }
        self.is_decided
    }

    fn outcome(self) -> Outcome {
        if self.is_decided || self.missing.is_empty() {
            return Ok(Value::Bool(self.is_decided == self.decides));
        }
        Err(self.missing)
    }
}

/// Returns the dotted name of a field, such as `request.country`.
fn path(value: &Node, name: &str) -> String {
    match &value.what {
        NodeKind::Name(outer) => format!("{outer}.{name}"),
        NodeKind::Field(outer, inner) => format!("{}.{name}", path(outer, inner)),
        _ => name.to_owned(),
    }
}

fn item(value: &Value, key: &Value) -> Outcome {
    let found = match (value, key) {
        (Value::List(items), Value::Int(at)) => {
            usize::try_from(*at).ok().and_then(|at| items.get(at))
        }
        (Value::List(items), Value::Uint(at)) => {
            usize::try_from(*at).ok().and_then(|at| items.get(at))
        }
        (Value::Map(items), Value::String(key)) => items.get(&**key),
        _ => None,
    };
    found
        .cloned()
        .map_or_else(|| unknown("the list or map has no such item"), Ok)
}

fn minus(value: &Value) -> Outcome {
    let result = match value {
        Value::Int(value) => value.checked_neg().map(Value::Int),
        Value::Duration(value) => value.checked_neg().map(Value::Duration),
        Value::Double(value) => Some(Value::Double(-value)),
        _ => None,
    };
    result.map_or_else(|| unknown("`-` needs a signed number"), Ok)
}

fn compute(sign: Sign, left: &Value, right: &Value) -> Outcome {
    let result = match (left, right) {
        (Value::Int(left), Value::Int(right)) => match sign {
            Sign::Add => left.checked_add(*right),
            Sign::Subtract => left.checked_sub(*right),
            Sign::Multiply => left.checked_mul(*right),
            Sign::Divide => left.checked_div(*right),
            _ => left.checked_rem(*right),
        }
        .map(Value::Int),
        (Value::Uint(left), Value::Uint(right)) => match sign {
            Sign::Add => left.checked_add(*right),
            Sign::Subtract => left.checked_sub(*right),
            Sign::Multiply => left.checked_mul(*right),
            Sign::Divide => left.checked_div(*right),
            _ => left.checked_rem(*right),
        }
        .map(Value::Uint),
        (Value::Double(left), Value::Double(right)) => Some(Value::Double(match sign {
            Sign::Add => left + right,
            Sign::Subtract => left - right,
            Sign::Multiply => left * right,
            Sign::Divide => left / right,
            _ => left % right,
        })),
        _ => compute_others(sign, left, right),
    };
    result.map_or_else(
        || unknown("the result is out of range, or the operand types are incompatible"),
        Ok,
    )
}

fn compute_others(sign: Sign, left: &Value, right: &Value) -> Option<Value> {
    match (sign, left, right) {
        (Sign::Add, Value::String(left), Value::String(right)) => {
            Some(Value::String(format!("{left}{right}").into()))
        }
        (Sign::Add, Value::List(left), Value::List(right)) => {
            Some(Value::List([&**left, &**right].concat().into()))
        }
        (Sign::Add, Value::Timestamp(left), Value::Duration(right))
        | (Sign::Add, Value::Duration(left), Value::Timestamp(right)) => {
            left.checked_add(*right).map(Value::Timestamp)
        }
        (Sign::Subtract, Value::Timestamp(left), Value::Duration(right)) => {
            left.checked_sub(*right).map(Value::Timestamp)
        }
        (Sign::Add, Value::Duration(left), Value::Duration(right)) => {
            left.checked_add(*right).map(Value::Duration)
        }
        (Sign::Subtract, Value::Timestamp(left), Value::Timestamp(right))
        | (Sign::Subtract, Value::Duration(left), Value::Duration(right)) => {
            left.checked_sub(*right).map(Value::Duration)
        }
        _ => None,
    }
}

fn whole(count: usize) -> Option<Value> {
    i64::try_from(count).ok().map(Value::Int)
}

/// Evaluates a conversion function, which is named after its result type.
fn convert(name: &str, value: &Value) -> Option<Value> {
    if let Value::String(text) = value {
        return match name {
            "string" => Some(value.clone()),
            "timestamp" => read_moment(text)
                .ok()
                .map(|moment| Value::Timestamp(moment.0)),
            "duration" => read_duration(text).map(Value::Duration),
            _ => Type::read(name)?.value(&serde_json::Value::String(text.to_string())),
        };
    }
    match (name, value) {
        ("timestamp", Value::Timestamp(_)) | ("duration", Value::Duration(_)) => {
            Some(value.clone())
        }
        ("int", Value::Int(_)) | ("uint", Value::Uint(_)) | ("double", Value::Double(_)) => {
            Some(value.clone())
        }
        ("int", Value::Uint(value)) => i64::try_from(*value).ok().map(Value::Int),
        ("uint", Value::Int(value)) => u64::try_from(*value).ok().map(Value::Uint),
        ("int", Value::Double(value)) => {
            (value.abs() < i64::MAX as f64).then_some(Value::Int(*value as i64))
        }
        ("uint", Value::Double(value)) => (0.0..u64::MAX as f64)
            .contains(value)
            .then_some(Value::Uint(*value as u64)),
        ("double", Value::Int(value)) => Some(Value::Double(*value as f64)),
        ("double", Value::Uint(value)) => Some(Value::Double(*value as f64)),
        ("string", Value::Int(value)) => Some(Value::String(value.to_string().into())),
        ("string", Value::Uint(value)) => Some(Value::String(value.to_string().into())),
        ("string", Value::Double(value)) => Some(Value::String(value.to_string().into())),
        _ => None,
    }
}

/// Whether `address` is in a range such as `10.0.0.0/8`. An address of one family is in no range of the other.
fn in_cidr(address: IpAddr, range: &str) -> Option<bool> {
    let (first, bits) = range.split_once('/')?;
    let (first, bits): (IpAddr, u32) = (first.parse().ok()?, bits.parse().ok()?);
    match (address, first) {
        (IpAddr::V4(address), IpAddr::V4(first)) if bits <= 32 => {
            let differing = u32::from(address) ^ u32::from(first);
            Some(differing.checked_shr(32 - bits).unwrap_or(0) == 0)
        }
        (IpAddr::V6(address), IpAddr::V6(first)) if bits <= 128 => {
            let differing = u128::from(address) ^ u128::from(first);
            Some(differing.checked_shr(128 - bits).unwrap_or(0) == 0)
        }
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => Some(false),
        _ => None,
    }
}
