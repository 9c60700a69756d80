//! Tests a subzone that is shared with another site.

use nexus_tests::Sites;

use super::replicas::{assert_has, ok, read};

#[test]
fn a_shared_subzone_is_named_by_the_rules_that_it_does_not_follow() {
    let sites = Sites::start(2);
    let cli = sites.cli(0);
    let said = |line: &str| {
        let output = cli.run_patiently(line.split(' '));
        assert!(output.status.success(), "{line}: {output:?}");
        [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).trim().to_owned())
    };
    ok(&cli, "write -p /co/team/f text");
    ok(&cli, "zones split /co/team");
    let [invitation, notes] = said("zones share /co/team --replica --known-as a");
    assert_has(&notes, "follows only the roles above it");
    ok(
        &sites.cli(1),
        &format!("zones join {invitation} /team --replica --known-as b"),
    );
    assert_eq!(read(&sites, 0, "/co/team/f"), "text");

    for line in [
        "retention set /co/** --max-age 90d",
        "retention set /co/team/logs/** --max-age 30d",
        "audit start /co --keep 90d",
    ] {
        assert_has(&said(line)[1], "not included (/co/team)");
    }
    let [_, beside] = said("retention set /other/** --max-age 90d");
    assert!(!beside.contains("not included"), "{beside}");
}
