//! Locks and work queues in eventual zones.

use std::process::Stdio;

use nexus_tests::{Cli, Polling, Sites};

#[track_caller]
fn ok(cli: &Cli, line: &str) -> String {
    cli.ok(line.split(' ')).trim().to_owned()
}

#[track_caller]
fn refused(cli: &Cli, line: &str, reason: &str) {
    let refusal = cli.fails(line.split(' '));
    assert!(refusal.contains(reason), "{refusal}");
}

fn token_of(fence: &str) -> u64 {
    let (token, _) = fence.split_once(' ').expect("a fence has two parts");
    token.parse().expect("a token is a number")
}

#[test]
fn all_sites_share_the_locks_and_queues_of_the_home_and_then_of_its_successor() {
    let mut sites = Sites::start(3);
    sites.share("team", "eventual");
    let [a, b, c] = [0, 1, 2].map(|at| sites.cli(at));

    // A waiter at a third site sees what the holder wrote, and the former holder is fenced off.
    ok(&b, "write /team/count 0");
    let fence = ok(&b, "locks acquire /team/count --ttl 5m");
    refused(&a, "locks acquire /team/count", "held by someone else");
    let mut waiter = c.command("locks acquire /team/count --ttl 5m --wait 60s".split(' '));
    let waiter = waiter.stdout(Stdio::piped()).spawn().unwrap();
    b.ok(["--fence", &fence, "write", "/team/count", "1"]);
    let (token, resource) = fence.split_once(' ').unwrap();
    ok(&b, &format!("locks release {resource} {token}"));
    let next = String::from_utf8(waiter.wait_with_output().unwrap().stdout).unwrap();
    assert!(token_of(&next) > token_of(&fence));
    assert_eq!(ok(&c, "cat /team/count"), "1");
    let late = b.fails(["--fence", &fence, "write", "/team/count", "2"]);
    assert!(late.contains("is not held"), "{late}");

    // The home knows neither the keys nor the delegations of the other sites.
    ok(&b, "--zone team mkdir /jobs");
    let id = ok(&b, "--zone team tasks submit /jobs 7");
    let key = ok(&b, "--zone team keys create ann --rights read-write");
    let ann = sites.node(1).cli_with(&key);
    refused(&ann, "tasks next /jobs", "not a worker");
    ok(&ann, "mkdir /own");
    ok(&b, "--zone team share /own --with ann --as editor");
    ok(&b, "--zone team restrict /own");
    let key = ok(&ann, "delegate agent:helper write /own");
    ok(&sites.node(1).cli_with(&key), "locks acquire /own --ttl 1s");
    let taken = ok(&c, "--zone team tasks next /jobs");
    let token = taken.split_whitespace().nth(1).unwrap();
    a.fails("--zone team tasks next /jobs".split(' '));
    std::fs::write(c.folder().join("result"), "49").unwrap();
    let line = format!("--zone team tasks complete /jobs {id} {token} --write /out=result");
    ok(&c, &line);
    assert_eq!(ok(&c, "cat /team/out"), "49");
    refused(&a, "zones leave team", "held locks");

    // The successor has no time to copy the last task, but the site that submitted it has it.
    let last = ok(&c, "--zone team tasks submit /jobs 8");
    sites.kill(0);
    refused(
        &b,
        "locks acquire /team/count",
        "home site a is unreachable",
    );
    Polling::by_request().until("the problem is listed", || {
        let problems = sites.status("team", 2)["problems"].to_string();
        problems.contains("remove-site team a")
    });
    ok(&c, "zones remove-site team a");
    let renewed = ok(&c, "locks acquire /team/count --ttl 5m");
    assert!(token_of(&renewed) > token_of(&next));
    refused(&b, "locks acquire /team/count", "held by someone else");
    c.fails(["--fence", next.trim(), "write", "/team/count", "3"]);
    c.ok(["--fence", &renewed, "write", "/team/count", "3"]);

    // No task is lost, and none runs until somebody retries it.
    b.fails("--zone team tasks next /jobs".split(' '));
    Polling::by_request().until("the successor has the task", || {
        ok(&b, "--zone team tasks list /jobs").contains(&last)
    });
    ok(&b, &format!("--zone team tasks retry /jobs {last}"));
    let taken = ok(&c, "--zone team tasks next /jobs");
    assert!(taken.starts_with(&last) && taken.ends_with('8'), "{taken}");
}

#[test]
fn a_change_of_mode_neither_loses_a_task_nor_repeats_it() {
    let sites = Sites::start(2);
    sites.share("team", "strong");
    let [a, b] = [0, 1].map(|at| sites.cli(at));
    let id = ok(&a, "--zone team tasks submit / 7");
    ok(&b, "zones consistency team eventual");
    let cancelled = ok(&b, "--zone team tasks submit / 8");
    let late = ok(&a, "--zone team tasks submit / 9");
    ok(&a, "zones wait /team");
    ok(&b, &format!("--zone team tasks cancel / {cancelled}"));
    let show = format!("--zone team tasks show / {id}");
    assert!(ok(&b, &show).contains("waiting"));
    refused(&b, "zones consistency team strong", "unfinished tasks");

    // The other site's copy of the task dates from strong mode, and must not run by itself.
    let status = b.ok("zones remove-site team a --json".split(' '));
    assert!(
        status.contains("`nexus --zone team tasks queues`"),
        "{status}"
    );
    let tasks = ok(&b, "--zone team tasks list /");
    assert!(
        tasks.contains(&late) && !tasks.contains(&cancelled),
        "{tasks}"
    );
    b.fails("--zone team tasks next /".split(' '));
    ok(&b, &format!("--zone team tasks retry / {id}"));
    assert!(ok(&b, "--zone team tasks next /").starts_with(&id));
}
