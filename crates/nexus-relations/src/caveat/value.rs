//! The values that caveats compute with, and their types.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use serde_json::Value as Json;

use crate::text::read_moment;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Any,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Timestamp,
    Duration,
    IpAddress,
    List(Box<Type>),
    Map(Box<Type>),
}

impl Type {
    /// Parses a type name such as `list<int>`.
    pub(super) fn read(text: &str) -> Option<Self> {
        if let Some((outer, inner)) = text.split_once('<') {
            let inner = Box::new(Self::read(inner.strip_suffix('>')?)?);
            return match outer {
                "list" => Some(Self::List(inner)),
                "map" => Some(Self::Map(inner)),
                _ => None,
            };
        }
        Some(match text {
            "any" => Self::Any,
            "bool" => Self::Bool,
            "int" => Self::Int,
            "uint" => Self::Uint,
            "double" => Self::Double,
            "string" => Self::String,
            "timestamp" => Self::Timestamp,
            "duration" => Self::Duration,
            "ipaddress" => Self::IpAddress,
            "list" => Self::List(Box::new(Self::Any)),
            "map" => Self::Map(Box::new(Self::Any)),
            _ => return None,
        })
    }

    /// Converts a JSON fact to a value of this type. As in SpiceDB, numbers may also be given as
    /// strings.
    pub(super) fn value(&self, json: &Json) -> Option<Value> {
        Some(match (self, json) {
            (Self::Any, json) => Value::of_any(json),
            (Self::Bool, Json::Bool(value)) => Value::Bool(*value),
            (Self::Int, Json::Number(number)) => {
                Value::Int(number.as_i64().or_else(|| whole(number.as_f64()?))?)
            }
            (Self::Int, Json::String(text)) => Value::Int(text.parse().ok()?),
            (Self::Uint, Json::Number(number)) => {
                let value = number.as_u64();
                Value::Uint(value.or_else(|| u64::try_from(whole(number.as_f64()?)?).ok())?)
            }
            (Self::Uint, Json::String(text)) => Value::Uint(text.parse().ok()?),
            (Self::Double, Json::Number(number)) => Value::Double(number.as_f64()?),
            (Self::Double, Json::String(text)) => {
                Value::Double(text.parse().ok().filter(|value: &f64| value.is_finite())?)
            }
            (Self::String, Json::String(text)) => Value::String(text.as_str().into()),
            (Self::Timestamp, Json::String(text)) => Value::Timestamp(read_moment(text).ok()?.0),
            (Self::Duration, Json::String(text)) => Value::Duration(read_duration(text)?),
            (Self::IpAddress, Json::String(text)) => Value::IpAddress(text.parse().ok()?),
            (Self::List(of), Json::Array(items)) => Value::List(
                items
                    .iter()
                    .map(|item| of.value(item))
                    .collect::<Option<_>>()?,
            ),
            (Self::Map(of), Json::Object(items)) => {
                let items = items
                    .iter()
                    .map(|(key, item)| Some((key.clone(), of.value(item)?)));
                Value::Map(Arc::new(items.collect::<Option<_>>()?))
            }
            _ => return None,
        })
    }
}

/// Converts a JSON number such as `42.0` to an integer, if that is exact.
fn whole(number: f64) -> Option<i64> {
    // `f64` represents every integer up to this value exactly.
    const EXACT_MAX: f64 = 9_007_199_254_740_992.0;
    (number.fract() == 0.0 && number.abs() <= EXACT_MAX).then_some(number as i64)
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("any"),
            Self::Bool => f.write_str("bool"),
            Self::Int => f.write_str("int"),
            Self::Uint => f.write_str("uint"),
            Self::Double => f.write_str("double"),
            Self::String => f.write_str("string"),
            Self::Timestamp => f.write_str("timestamp"),
            Self::Duration => f.write_str("duration"),
            Self::IpAddress => f.write_str("ipaddress"),
            Self::List(of) => write!(f, "list<{of}>"),
            Self::Map(of) => write!(f, "map<{of}>"),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Value {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Arc<str>),
    /// Nanoseconds since 1970.
    Timestamp(i64),
    /// Nanoseconds.
    Duration(i64),
    IpAddress(IpAddr),
    List(Arc<[Value]>),
    Map(Arc<BTreeMap<String, Value>>),
}

impl Value {
    fn of_any(json: &Json) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => match (number.as_i64(), number.as_u64()) {
                (Some(value), _) => Self::Int(value),
                (None, Some(value)) => Self::Uint(value),
                (None, None) => Self::Double(number.as_f64().unwrap_or(f64::NAN)),
            },
            Json::String(text) => Self::String(text.as_str().into()),
            Json::Array(items) => Self::List(items.iter().map(Self::of_any).collect()),
            Json::Object(items) => Self::Map(Arc::new(
                items
                    .iter()
                    .map(|(key, item)| (key.clone(), Self::of_any(item)))
                    .collect(),
            )),
        }
    }

    /// Compares two values, or returns `None` if they have no order. Numbers compare by value,
    /// whatever their types.
    pub(super) fn compare(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Bool(one), Self::Bool(other)) => Some(one.cmp(other)),
            (Self::String(one), Self::String(other)) => Some(one.cmp(other)),
            (Self::Timestamp(one), Self::Timestamp(other))
            | (Self::Duration(one), Self::Duration(other)) => Some(one.cmp(other)),
            (Self::Double(one), other) => one.partial_cmp(&other.as_double()?),
            (one, Self::Double(other)) => one.as_double()?.partial_cmp(other),
            (one, other) => Some(one.as_whole()?.cmp(&other.as_whole()?)),
        }
    }

    pub(super) fn equals(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::IpAddress(one), Self::IpAddress(other)) => one == other,
            (Self::List(one), Self::List(other)) => {
                one.len() == other.len()
                    && one
                        .iter()
                        .zip(&**other)
                        .all(|(one, other)| one.equals(other))
            }
            (Self::Map(one), Self::Map(other)) => {
                let same =
                    |((key, one), (other_key, other)): ((&String, &Self), (&String, &Self))| {
                        key == other_key && one.equals(other)
                    };
                one.len() == other.len() && one.iter().zip(&**other).all(same)
            }
            _ => self.compare(other) == Some(Ordering::Equal),
        }
    }

    fn as_whole(&self) -> Option<i128> {
        match self {
            Self::Int(value) => Some((*value).into()),
            Self::Uint(value) => Some((*value).into()),
            _ => None,
        }
    }

    fn as_double(&self) -> Option<f64> {
        match self {
            Self::Double(value) => Some(*value),
            _ => self.as_whole().map(|value| value as f64),
        }
    }
}

/// Parses a duration in the syntax of Go and CEL, such as `1h30m`, `-1.5s` or `300ms`, into
/// nanoseconds.
pub(super) fn read_duration(text: &str) -> Option<i64> {
    let (sign, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (-1.0, rest),
        None => (1.0, text),
    };
    let mut nanos = 0.0;
    loop {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, unit) = rest.split_at(digits);
        let end = unit
            .find(|c: char| c.is_ascii_digit())
            .unwrap_or(unit.len());
        let scale = match &unit[..end] {
            "h" => 3.6e12,
            "m" => 6e10,
            "s" => 1e9,
            "ms" => 1e6,
            "us" => 1e3,
            "ns" => 1.0,
            _ => return None,
        };
        nanos += number.parse::<f64>().ok()? * scale;
        rest = &unit[end..];
        if rest.is_empty() {
            let total = sign * nanos;
            return (total.abs() < i64::MAX as f64).then_some(total as i64);
        }
    }
}
