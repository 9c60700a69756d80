//! Type-checks caveat expressions, so that mistakes are reported when the schema is parsed instead
//! of during a permission check.

use super::expression::{ExpressionError, Node, NodeKind, Sign, expression_error};
use super::value::{Type, Value};

/// The variables in scope, innermost last.
pub(super) type Scope = Vec<(String, Type)>;

/// The macros that iterate over the items of a list or the keys of a map, called as
/// `items.all(item, test)`.
pub(super) const LOOPS: [&str; 5] = ["all", "exists", "exists_one", "filter", "map"];
/// The functions that return a part of a timestamp, in UTC.
pub(super) const PARTS_OF_TIME: [&str; 10] = [
    "getFullYear",
    "getMonth",
    "getDate",
    "getDayOfMonth",
    "getDayOfWeek",
    "getDayOfYear",
    "getHours",
    "getMinutes",
    "getSeconds",
    "getMilliseconds",
];

type Found = Result<Type, ExpressionError>;

pub(super) fn type_of(node: &Node, scope: &mut Scope) -> Found {
    let at = node.at;
    match &node.what {
        NodeKind::Literal(value) => Ok(of_literal(value)),
        NodeKind::Name(name) => of_variable(at, name, scope),
        NodeKind::List(items) => Ok(Type::List(Box::new(common(items, scope)?))),
        NodeKind::Map(items) => {
            for (key, _) in items {
                expect(key, scope, &[Type::String])?;
            }
            let values: Result<Vec<Type>, ExpressionError> = items
                .iter()
                .map(|(_, value)| type_of(value, scope))
                .collect();
            Ok(Type::Map(Box::new(same(values?))))
        }
        NodeKind::Field(value, name) => match type_of(value, scope)? {
            Type::Map(of) => Ok(*of),
            Type::Any => Ok(Type::Any),
            other => Err(expression_error(
                at,
                format!("cannot read field `{name}` of {other}; only maps have fields"),
            )),
        },
        NodeKind::Item(value, key) => match type_of(value, scope)? {
            Type::Map(of) => expect(key, scope, &[Type::String]).map(|_| *of),
            Type::List(of) => expect(key, scope, &[Type::Int, Type::Uint]).map(|_| *of),
            Type::Any => type_of(key, scope).map(|_| Type::Any),
            other => Err(expression_error(
                at,
                format!("cannot index {other}; only lists and maps have items"),
            )),
        },
        NodeKind::Call {
            name,
            on_value,
            arguments,
        } => call(at, name, *on_value, arguments, scope),
        NodeKind::Not(value) => expect(value, scope, &[Type::Bool]),
        NodeKind::Minus(value) => expect(value, scope, &[Type::Int, Type::Double, Type::Duration]),
        NodeKind::Both(left, right) | NodeKind::Either(left, right) => {
            expect(left, scope, &[Type::Bool])?;
            expect(right, scope, &[Type::Bool]).map(|_| Type::Bool)
        }
        NodeKind::Binary(sign, left, right) => {
            let (left, right) = (type_of(left, scope)?, type_of(right, scope)?);
            binary(*sign, &left, &right).ok_or_else(|| {
                expression_error(
                    at,
                    format!(
                        "this operator cannot combine {left} and {right}; convert an operand, or \
                     correct the operator"
                    ),
                )
            })
        }
        NodeKind::Choice(parts) => {
            let [test, then, otherwise] = &**parts;
            expect(test, scope, &[Type::Bool])?;
            Ok(same(vec![
                type_of(then, scope)?,
                type_of(otherwise, scope)?,
            ]))
        }
    }
}

fn of_variable(at: usize, name: &str, scope: &Scope) -> Found {
    let known = scope.iter().rev().find(|(known, _)| known == name);
    known.map(|(_, of)| of.clone()).ok_or_else(|| {
        expression_error(
            at,
            format!("`{name}` is not defined; add it to the parameters of the caveat"),
        )
    })
}

fn of_literal(value: &Value) -> Type {
    match value {
        Value::Bool(_) => Type::Bool,
        Value::Int(_) => Type::Int,
        Value::Uint(_) => Type::Uint,
        Value::Double(_) => Type::Double,
        Value::String(_) => Type::String,
        _ => Type::Any,
    }
}

fn common(items: &[Node], scope: &mut Scope) -> Found {
    let types: Result<Vec<Type>, ExpressionError> =
        items.iter().map(|item| type_of(item, scope)).collect();
    types.map(same)
}

fn same(types: Vec<Type>) -> Type {
    let mut types = types.into_iter();
    let first = types.next().unwrap_or(Type::Any);
    if types.all(|other| other == first) {
        first
    } else {
        Type::Any
    }
}

/// Returns the type of `node`, which must be one of `wanted`, or `any`, which is checked at
/// evaluation.
fn expect(node: &Node, scope: &mut Scope, wanted: &[Type]) -> Found {
    let found = type_of(node, scope)?;
    if found == Type::Any || wanted.contains(&found) {
        return Ok(found);
    }
    let wanted: Vec<String> = wanted.iter().map(Type::to_string).collect();
    Err(expression_error(
        node.at,
        format!("expected {}, found {found}", wanted.join(" or ")),
    ))
}

fn is_number(of: &Type) -> bool {
    matches!(of, Type::Int | Type::Uint | Type::Double)
}

fn binary(sign: Sign, left: &Type, right: &Type) -> Option<Type> {
    let is_open = *left == Type::Any || *right == Type::Any;
    let known = if *left == Type::Any { right } else { left };
    let fits = match sign {
        Sign::Equal | Sign::Unequal => {
            is_open
                || left == right
                || is_number(left) && is_number(right)
                || are_nested(left, right)
        }
        Sign::Less | Sign::LessOrEqual | Sign::Greater | Sign::GreaterOrEqual => {
            let is_ordered =
                |of: &Type| !matches!(of, Type::List(_) | Type::Map(_) | Type::IpAddress);
            is_ordered(left)
                && is_ordered(right)
                && (is_open || left == right || is_number(left) && is_number(right))
        }
        Sign::In => match right {
            Type::List(of) => {
                **of == Type::Any
                    || *left == Type::Any
                    || **of == *left
                    || is_number(of) && is_number(left)
            }
            Type::Map(_) => matches!(left, Type::String | Type::Any),
            other => *other == Type::Any,
        },
        Sign::Add | Sign::Subtract => match (left, right) {
            (Type::Timestamp, Type::Duration) => return Some(Type::Timestamp),
            (Type::Duration, Type::Timestamp) if sign == Sign::Add => return Some(Type::Timestamp),
            (Type::Timestamp, Type::Timestamp) if sign == Sign::Subtract => {
                return Some(Type::Duration);
            }
            _ if is_open => return Some(Type::Any),
            (Type::String | Type::List(_), _) => {
                return (sign == Sign::Add && left == right).then(|| left.clone());
            }
            _ => {
                return (left == right && (is_number(left) || *left == Type::Duration))
                    .then(|| left.clone());
            }
        },
        Sign::Multiply | Sign::Divide | Sign::Remainder => {
            let fits = is_number(known) && (is_open || left == right);
            return fits.then(|| if is_open { Type::Any } else { left.clone() });
        }
    };
    fits.then_some(Type::Bool)
}

/// Returns whether both types are lists or both are maps. These can be compared whatever their item
/// types are.
fn are_nested(left: &Type, right: &Type) -> bool {
    matches!(
        (left, right),
        (Type::List(_), Type::List(_)) | (Type::Map(_), Type::Map(_))
    )
}

fn call(at: usize, name: &str, on_value: bool, arguments: &[Node], scope: &mut Scope) -> Found {
    if on_value && LOOPS.contains(&name) {
        return loop_over(at, name, arguments, scope);
    }
    if name == "has" && !on_value {
        return match arguments {
            [
                node @ Node {
                    what: NodeKind::Field(..),
                    ..
                },
            ] => type_of(node, scope).map(|_| Type::Bool),
            _ => Err(expression_error(
                at,
                "`has` takes a field, as in has(map.field)",
            )),
        };
    }
    let text = vec![Type::String];
    let (wanted, result): (Vec<Vec<Type>>, Type) = match (on_value, name) {
        (_, "size") => {
            let [value] = arguments else {
                return Err(expression_error(at, "`size` takes one argument"));
            };
            return match type_of(value, scope)? {
                Type::String | Type::List(_) | Type::Map(_) | Type::Any => Ok(Type::Int),
                other => Err(expression_error(
                    value.at,
                    format!("{other} has no size; only strings, lists and maps have one"),
                )),
            };
        }
        (true, "startsWith" | "endsWith" | "contains") => (vec![text.clone(), text], Type::Bool),
        (true, "in_cidr") => (vec![vec![Type::IpAddress], text], Type::Bool),
        (true, part) if PARTS_OF_TIME.contains(&part) => (vec![vec![Type::Timestamp]], Type::Int),
        (false, "timestamp") => (vec![vec![Type::String, Type::Timestamp]], Type::Timestamp),
        (false, "duration") => (vec![vec![Type::String, Type::Duration]], Type::Duration),
        (false, "ipaddress") => (vec![text], Type::IpAddress),
        (false, "int" | "uint" | "double" | "string") => {
            let basic = vec![Type::Int, Type::Uint, Type::Double, Type::String];
            (
                vec![basic],
                Type::read(name).expect("these are names of types"),
            )
        }
        _ => {
            return Err(expression_error(
                at,
                format!("unknown function `{name}`; see the documentation of caveats"),
            ));
        }
    };
    if wanted.len() != arguments.len() {
        return Err(expression_error(
            at,
            format!(
                "`{name}` takes {} arguments, counting any value before the dot",
                wanted.len()
            ),
        ));
    }
    for (argument, wanted) in arguments.iter().zip(&wanted) {
        expect(argument, scope, wanted)?;
    }
    Ok(result)
}

fn loop_over(at: usize, name: &str, arguments: &[Node], scope: &mut Scope) -> Found {
    let [
        items,
        Node {
            what: NodeKind::Name(item),
            ..
        },
        body,
    ] = arguments
    else {
        return Err(expression_error(
            at,
            format!("`{name}` takes a name and an expression, as in items.{name}(item, item > 3)"),
        ));
    };
    let items = type_of(items, scope)?;
    let of = match &items {
        Type::List(of) => (**of).clone(),
        Type::Map(_) => Type::String,
        Type::Any => Type::Any,
        other => {
            return Err(expression_error(
                at,
                format!("cannot iterate over {other}; only lists and maps have items"),
            ));
        }
    };
    scope.push((item.clone(), of.clone()));
    let result = if name == "map" {
        type_of(body, scope)
    } else {
        expect(body, scope, &[Type::Bool])
    };
    scope.pop();
    Ok(match name {
        "map" => Type::List(Box::new(result?)),
        "filter" => result.map(|_| Type::List(Box::new(of)))?,
        _ => result.map(|_| Type::Bool)?,
    })
}
