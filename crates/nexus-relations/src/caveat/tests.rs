//! Tests the evaluation of caveat expressions.

use serde_json::json;

use super::*;
use crate::schema::{read, written::SchemaAst};

fn caveat(parameters: &str, test: &str) -> Caveat {
    let source = format!("caveat c({parameters}) {{ {test} }}");
    let SchemaAst { caveats, .. } = read(&source).unwrap_or_else(|error| panic!("{test}: {error}"));
    Caveat::new(&source, &caveats[0]).unwrap_or_else(|error| panic!("{test}: {error}"))
}

fn decide(parameters: &str, test: &str, facts: serde_json::Value) -> Verdict {
    let serde_json::Value::Object(facts) = facts else {
        panic!("facts are an object");
    };
    caveat(parameters, test).decide(&Facts::new(), &facts)
}

#[test]
fn expressions_mean_what_cel_says() {
    for test in [
        "1 + 2 * 3 == 7 && 7 % 4 == 3 && -2 < 1u && 1 == 1.0",
        "n in [1, 2, 42] && !(n in [1]) && 'a' in {'a': 1}",
        "l.all(i, i >= 42) && l.exists(i, i == 43) && l.exists_one(i, i == 42) && l.filter(i, i > 42) == [43]",
        "l.map(i, i - 42)[1] == 1 && size(l) == 2 && l.size() == 2",
        "m.a.b == 'c' && m['a'].b == \"c\" && has(m.a) && !has(m.x)",
        "ip.in_cidr('10.0.0.0/8') && !ip.in_cidr('11.0.0.0/8') && !ip.in_cidr('::/0') && ip.in_cidr('0.0.0.0/0')",
        "t < timestamp('2030-01-01T00:00:00Z') && t + duration('1h30m') == timestamp('2026-01-02T01:30:00Z')",
        "t.getDayOfWeek() == 5 && t.getHours() == 0 && t.getMonth() == 0 && t.getFullYear() == 2026",
        "'ab'.startsWith('a') && 'ab'.endsWith('b') && 'abc'.contains('b') && 'a' + 'b' == 'ab'",
        "int('42') == n && double(n) == 42.0 && string(n) == '42' && uint(n) == 42u",
        "n > 100 ? false : true",
        "n / 0 == 1 || true",
    ] {
        let parameters = "n int, l list<int>, m map<any>, ip ipaddress, t timestamp";
        let facts = json!({
            "n": 42, "l": [42, "43"], "m": {"a": {"b": "c"}}, "ip": "10.1.2.3", "t": "2026-01-02T00:00:00Z",
        });
        assert_eq!(decide(parameters, test, facts), Verdict::Holds, "{test}");
    }
}

/// A missing fact matters only if the other facts do not decide the result. The verdict then names
/// the missing fact.
#[test]
fn missing_facts_are_named_where_they_matter() {
    for (test, facts, expected) in [
        ("a > 1 || b > 1", json!({"a": 2}), Ok(true)),
        ("a > 1 || b > 1", json!({"b": 2}), Ok(true)),
        ("a > 1 && b > 1", json!({"b": 1}), Ok(false)),
        ("a > 1 && b > 1", json!({"b": 2}), Err("a")),
        ("a > 1 && b > 1", json!({}), Err("a, b")),
        ("a > b", json!({}), Err("a, b")),
        ("m.x.y > 1", json!({"m": {"x": {}}}), Err("m.x.y")),
        ("a > 1", json!({"a": "many"}), Err("a (it has to be: int)")),
        ("[1, 2].all(i, i > a)", json!({"a": 1}), Ok(false)),
    ] {
        let expected = match expected {
            Ok(true) => Verdict::Holds,
            Ok(false) => Verdict::Fails,
            Err(names) => Verdict::Depends(names.split(", ").map(str::to_owned).collect()),
        };
        assert_eq!(
            decide("a int, b int, m map<any>", test, facts.clone()),
            expected,
            "{test} with {facts}"
        );
    }
}

/// A caveat that would run for long is given up, and does not allow.
#[test]
fn loops_in_loops_have_an_end() {
    let items: Vec<u32> = (0..5_000).collect();
    let verdict = decide(
        "l list<int>",
        "l.all(i, l.all(j, l.all(k, i + j + k >= 0)))",
        json!({ "l": items }),
    );
    assert!(matches!(verdict, Verdict::Depends(_)), "{verdict:?}");
}
