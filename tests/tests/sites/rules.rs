//! Revocations, erasures, quotas and hooks reach all sites of an eventual zone.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nexus_tests::{Cli, Polling, Sites};

use super::replicas::{assert_has, ok, patiently};

/// Runs a command that must succeed, and returns all that it printed.
#[track_caller]
fn said(cli: &Cli, line: &str) -> String {
    let output = cli.run(line.split(' '));
    let bytes = [&output.stdout[..], &output.stderr[..]].concat();
    let text = String::from_utf8_lossy(&bytes).into_owned();
    assert!(output.status.success(), "{line}: {text}");
    text
}

fn revision(sites: &Sites, at: usize) -> String {
    let said = said(&sites.cli(at), "--zone team sync");
    let mut numbers = said.rsplit(|it: char| !it.is_ascii_digit());
    numbers
        .find(|it| !it.is_empty())
        .expect("there is a number")
        .to_owned()
}

/// Returns what a site has of a file at a revision.
fn past(sites: &Sites, at: usize, path: &str, revision: &str) -> String {
    let output = sites
        .cli(at)
        .run(["--zone", "team", "cat", path, "--at", revision]);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn credentials_from_strong_mode_end_at_every_site() {
    let mut sites = Sites::start(2);
    sites.create("team", "strong");
    let new_key = |name: &str| {
        ok(
            &sites.cli(0),
            &format!("--zone team keys create {name} --rights admin"),
        )
    };
    let [boss, revoked, disabled] = ["boss", "ann", "bob"].map(new_key);
    let admin = sites.node(0).cli_with(&boss);
    ok(&admin, "write /f text");
    let link = ok(&admin, "links create /f");
    ok(&admin, "groups add staff bob");
    sites.join("team", 1, &[]);
    ok(&sites.cli(0), "zones consistency team eventual");
    assert_has(&ok(&sites.node(1).cli_with(&boss), "links list"), "/f");

    let answer = said(&admin, &format!("keys revoke {revoked}"));
    assert!(!answer.contains("confirmed"), "{answer}");
    sites.node(1).cli_with(&revoked).fails(["whoami"]);

    // A name means the same at both sites, also if each has added it by itself.
    let other = sites.node(1).cli_with(&boss);
    let [_, eve] = [&admin, &other].map(|cli| ok(cli, "keys create eve --rights read-only"));
    for cli in [&other, &admin] {
        ok(cli, "groups add guests eve");
    }
    ok(&admin, "relations delete group:guests#member@user:eve");
    assert!(!ok(&other, "groups").contains("eve"));
    for cli in [&other, &admin] {
        ok(cli, "groups add guests eve");
    }
    ok(&admin, "users disable eve");
    sites.node(1).cli_with(&eve).fails(["whoami"]);

    sites.cut(1);
    let answer = said(&admin, "groups remove staff bob");
    assert_has(&answer, "zone team (b) have not confirmed");
    assert_has(&ok(&other, "groups"), "bob");
    let link = link.lines().next().unwrap();
    let answer = said(&admin, &format!("links revoke {link}"));
    assert_has(&answer, "zone team (b) have not confirmed");
    ok(&admin, "users disable bob");
    let status = sites.status("team", 0).to_string();
    assert_has(&status, "b has not confirmed all revocations");
    ok(&sites.node(1).cli_with(&disabled), "whoami");
    sites.restart(0);
    sites.heal(1);
    sites.settle("team");
    sites.node(1).cli_with(&disabled).fails(["whoami"]);
    assert!(!ok(&sites.node(1).cli_with(&boss), "links list").contains("/f"));
    // Neither later rules nor a restart remove the member who was added again.
    for site in 0..2 {
        let groups = ok(&sites.node(site).cli_with(&boss), "groups");
        assert!(
            groups.contains("eve") && !groups.contains("bob"),
            "{groups}"
        );
    }
}

#[test]
fn what_only_one_site_has_in_a_group_is_never_lost_or_kept_silently() {
    let sites = Sites::start(2);
    sites.create("team", "eventual");
    sites.join("team", 1, &[]);
    let run = |at: usize, line: &str| said(&sites.cli(at), &format!("--zone team {line}"));
    let refuses = |line: &str| sites.cli(0).fails(line.split(' '));
    let ann = ok(&sites.cli(1), "keys create ann --rights read-write");
    let http = sites.node(1).http().with_key(&ann);
    let status = || patiently(|| http.read("/team/hr/pay")).status;
    let denying = "group:contractors#member@group:temps#member group:temps#member@user:@site.b/ann";
    let harmless = "group:staff#member@user:bob";
    run(0, "write -p /hr/pay secret");
    run(0, "share /hr --with @site.b/ann");
    run(0, "relations write group:contractors#member@user:joe");
    run(0, "share /hr --with contractors --as denied");
    sites.settle("team");
    Polling::by_process().until("ann reads the file", || status() == 200);
    run(1, &format!("relations write {denying} {harmless}"));

    let answer = refuses("--zone team groups remove staff bob");
    assert_has(&answer, "may still have this member");
    let answer = run(0, &format!("relations delete {harmless}"));
    assert_has(&answer, "(b) may still have");

    let answer = refuses("zones consistency team strong");
    for relationship in denying.split(' ') {
        assert_has(&answer, relationship);
    }
    assert!(!answer.contains(harmless), "{answer}");
    assert!(matches!(status(), 403 | 404));

    run(0, &format!("relations write {denying}"));
    let answer = said(&sites.cli(0), "zones consistency team strong");
    assert_has(&answer, &format!("were dropped: {harmless};"));
    assert_has(&answer, "Only this site's history, snapshots, keys");
    assert!(matches!(status(), 403 | 404));
}

#[test]
fn a_change_of_roles_says_that_other_sites_still_apply_the_former_ones() {
    let sites = Sites::start(2);
    sites.create("team", "eventual");
    let run = |line: &str| said(&sites.cli(0), line);
    run("--zone team mkdir /hr");
    run("--zone team keys create ann --rights read-write");
    assert!(!run("--zone team share /hr --with user:ann").contains("former roles"));
    sites.join("team", 1, &[]);
    sites.settle("team");
    sites.cut(1);
    for line in [
        "restrict /team/hr",
        "--zone team unshare /hr --with user:ann",
        "--zone team share /hr --with user:ann --as denied",
    ] {
        assert_has(&run(line), "zone team (b) apply the former roles");
    }
}

#[test]
fn an_erasure_in_an_async_zone_names_the_other_sites_and_the_failover() {
    let sites = Sites::start(2);
    sites.share("team", "async");
    ok(&sites.cli(0), "--zone team write /f secret");
    let answer = said(&sites.cli(0), "--zone team erase --yes /f");
    assert_has(&answer, "stays on their disks");
    assert_has(&answer, "can bring the files back");
}

#[test]
fn an_erasure_finds_the_file_at_a_site_that_was_away_and_spares_others() {
    let sites = Sites::start(3);
    sites.create("team", "eventual");
    sites.join("team", 1, &[]);
    let run = |at: usize, line: &str| said(&sites.cli(at), &format!("--zone team {line}"));
    run(0, "write -p /d/old secret");
    run(0, "write /d/moved stays");
    run(0, "write /draft secret");
    let memory = ok(&sites.cli(0), "--zone team remember secret --scope zone");
    sites.settle("team");
    let before = revision(&sites, 1);
    assert_has(&past(&sites, 1, &memory, &before), "secret");
    assert!(!run(0, &format!("forget {memory}")).contains("confirmed"));
    assert_eq!(past(&sites, 1, &memory, &before), "");

    sites.cut(1);
    run(1, "write /d/old secret-edited");
    run(1, "write /d/own never-sent");
    let edited = revision(&sites, 1);
    run(0, "mv /d/moved /moved");
    run(0, "mv /draft /d/draft");
    run(0, "write /draft another");
    assert_has(&run(0, "erase --yes /d"), "(b) have not confirmed");
    run(0, "write -p /d/old later");
    sites.heal(1);
    sites.settle("team");
    assert_eq!(past(&sites, 1, "/d/old", &before), "");
    assert_eq!(past(&sites, 1, "/d/old", &edited), "");
    assert_eq!(past(&sites, 1, "/draft", &before), "");
    assert_eq!(past(&sites, 1, "/d/moved", &before), "stays");

    sites.join("team", 2, &[]);
    sites.settle("team");
    for at in 0..3 {
        for (path, text) in [
            ("/d/old", "later"),
            ("/d/own", "never-sent"),
            ("/draft", "another"),
            ("/moved", "stays"),
        ] {
            assert_eq!(ok(&sites.cli(at), &format!("cat /team{path}")), text);
        }
    }
}

#[test]
fn new_quotas_and_approved_hooks_hold_wherever_a_write_is_made() {
    let programs = tempfile::tempdir().unwrap();
    let program = programs.path().join("guard");
    fs::write(&program, "#!/bin/sh\n! grep -q password || exit 2\n").unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let folder = programs.path().to_str().unwrap();
    let sites = Sites::start_with(2, &[("NEXUS_HOOKS_PROGRAMS", folder)]);
    let run = |at: usize, line: &str| said(&sites.cli(at), &format!("--zone team {line}"));
    let refuses = |line: &str| sites.cli(1).fails(format!("--zone team {line}").split(' '));
    ok(&sites.cli(0), "zones create team --at /team");
    run(0, "mkdir /local");
    run(0, "quotas set /local --bytes 4");
    run(0, "hooks add taken guard --before write --timeout 20s");
    ok(&sites.cli(0), "zones consistency team eventual");
    run(0, "mkdir /early");
    run(0, "quotas set /early --bytes 4");
    run(0, "mv /early /renamed");
    sites.join("team", 1, &[]);
    sites.settle("team");
    run(1, "write /local/f too-long");
    assert_has(&refuses("write /renamed/f too-long"), "quota");
    run(0, "quotas remove /renamed");
    sites.settle("team");
    run(1, "write /renamed/f too-long");

    let added = run(0, "hooks add guard guard --before write --timeout 20s");
    assert_has(&added, "(b) do not enforce");
    assert_has(&added, "'nexus --zone team hooks approve guard'");
    sites.settle("team");
    run(1, "write /f password");
    assert_has(&run(1, "hooks list"), " 0 calls");
    run(1, "hooks approve guard");
    refuses("write /g password");
    run(0, "hooks remove guard");
    sites.settle("team");
    run(1, "write /g password");

    run(1, "hooks add taken guard --before write");
    Polling::by_process().until("the clash is reported", || {
        let status = sites.status("team", 1).to_string();
        status.contains("local hook named taken")
    });
    run(1, "hooks remove taken");
    sites.settle("team");
    assert_has(&run(0, "hooks list"), "taken");
}
