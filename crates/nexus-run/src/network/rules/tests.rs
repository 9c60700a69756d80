use super::Permission::{Allow, Ask, Deny};
use super::*;

fn source(mode: Option<NetworkMode>, rules: &[(Permission, &str)]) -> HostRules {
    let parsed = rules
        .iter()
        .flat_map(|(access, text)| HostRule::parse(*access, text).unwrap());
    let is_complete = rules.iter().any(|(access, _)| *access == Allow);
    HostRules {
        mode,
        rules: parsed.collect(),
        is_complete,
    }
}

fn of(rules: &NetworkRules, host: &str, port: u16) -> Permission {
    let host = host
        .parse()
        .map_or_else(|_| Host::Name(host.to_owned()), Host::Address);
    rules.permission(&host, port)
}

#[test]
fn the_most_specific_rule_applies() {
    let user = [
        (Allow, "*.a.test, b.test:443, 10.0.0.0/8"),
        (Deny, "bad.a.test,10.1.0.0/16"),
        (Ask, "*.a.test:22"),
    ];
    let rules = NetworkRules::new(
        source(None, &user),
        HostRules::default(),
        HostRules::default(),
    );
    for (host, port, expected) in [
        ("x.y.a.test", 80, Allow),
        ("a.test", 80, Deny),
        ("xa.test", 80, Deny),
        ("bad.a.test", 22, Deny),
        ("x.a.test", 22, Ask),
        ("b.test", 443, Allow),
        ("b.test", 80, Deny),
        ("10.2.0.1", 1, Allow),
        ("10.1.0.1", 1, Deny),
    ] {
        assert_eq!(of(&rules, host, port), expected, "{host}:{port}");
    }
}

#[test]
fn a_project_only_restricts_and_flags_override() {
    let user = || source(None, &[(Allow, "a.test, b.test")]);
    let project = || {
        source(
            Some(NetworkMode::Open),
            &[(Allow, "c.test, localhost:80, 10.0.0.1"), (Deny, "b.test")],
        )
    };
    let rules = NetworkRules::new(user(), project(), HostRules::default());
    assert_eq!(
        ["a.test", "b.test", "c.test"].map(|host| of(&rules, host, 80)),
        [Allow, Deny, Deny]
    );
    assert!(rules.local_ports().is_empty() && !rules.opens([10, 0, 0, 1].into(), 80, Ask));
    let rules = NetworkRules::new(
        user(),
        project(),
        source(Some(NetworkMode::None), &[(Allow, "b.test")]),
    );
    assert_eq!(
        ["a.test", "b.test"].map(|host| of(&rules, host, 80)),
        [Deny, Allow]
    );
}

#[test]
fn hosts_are_read_as_people_type_them_or_refused() {
    for (typed, meant) in [
        (" GitHub.com. ", "github.com"),
        ("https://a.test/", "a.test:443"),
        ("[fd00::1]:80", "[fd00::1]:80"),
        ("fd00::/8", "fd00::/8"),
        ("*:22", "*:22"),
    ] {
        assert_eq!(typed.parse::<HostPattern>().unwrap().to_string(), meant);
    }
    for typed in [
        "a\0.b.test",
        "a b",
        "a.*.test",
        "a.test/path",
        "a.test:0",
        "bücher.test",
        "0x7f.1",
        ".",
        "*a.test",
    ] {
        assert!(typed.parse::<HostPattern>().is_err(), "{typed:?}");
    }
    assert!(
        HostRule::parse(Allow, "@models,@packages,@code")
            .unwrap()
            .len()
            > 40
    );
}

#[test]
fn a_written_rule_outranks_a_preset_and_asking_opens_no_private_address() {
    let run = source(
        None,
        &[
            (Allow, "@packages"),
            (Deny, "pypi.org, *.npmjs.org, *"),
            (Ask, "10.0.0.0/8"),
        ],
    );
    let rules = NetworkRules::new(HostRules::default(), HostRules::default(), run);
    let hosts = ["pypi.org", "registry.npmjs.org", "crates.io"];
    assert_eq!(hosts.map(|host| of(&rules, host, 443)), [Deny, Deny, Allow]);
    assert!(!rules.opens([10, 0, 0, 1].into(), 443, Allow));
}
