//! Tests the arguments of `nexus zones move` and the text of `nexus zones placement`.

use clap::FromArgMatches;
use nexus_api::{NodePlacement, ZonePlacement};

use super::*;

fn parsed(options: &str) -> Option<Move> {
    let line = format!("nexus zone move acme {options}");
    let all = crate::invocation::command().try_get_matches_from(line.split_whitespace());
    Move::from_arg_matches(all.ok()?.subcommand()?.1.subcommand()?.1).ok()
}

#[test]
fn a_move_names_either_nodes_or_the_balancer() {
    let request = |options| parsed(options).unwrap().request().unwrap();
    assert_eq!(request("--to b:1,a:1").to, ["b:1", "a:1"]);
    assert!(request("--auto").to.is_empty());
    for wrong in [
        "",
        "--to=",
        "--to a,,b",
        "--to a --auto",
        "--auto --recover",
        "--auto --confirm acme",
        "--to a --confirm acme",
    ] {
        assert!(parsed(wrong).is_none(), "{wrong}");
    }
}

#[test]
fn recovery_needs_the_name_of_the_zone_again() {
    let request = |options| parsed(options).unwrap().request();
    assert!(request("--to a --recover").is_err());
    assert!(request("--to a --recover --confirm other").is_err());
    assert!(request("--to a --recover --confirm acme").unwrap().recover);
}

#[test]
fn zones_show_their_nodes_by_address() {
    let node = ask!(NodePlacement {
        id: "1f".to_owned(),
        address: "one:2027".to_owned(),
        state: "up".to_owned()
    });
    let zone = ask!(ZonePlacement {
        name: "acme".to_owned(),
        leader: "1f".to_owned(),
        replicas: vec!["1f".to_owned(), "2e".to_owned()]
    });
    let placement = ask!(Placement {
        nodes: vec![node],
        zones: vec![zone],
        warnings: vec!["acme lacks a replica".to_owned()]
    });
    let expected = "\
NODE  ADDRESS   DOMAIN  VERSION  STATE  LEADS  REPLICAS  SIZE  REQ/S
1f    one:2027  -       -        up     0      0         0 B   0

ZONE  LEADER    REPLICAS     SIZE  REQ/S  MOVING TO  PINNED TO
acme  one:2027  one:2027,2e  0 B   0      -          -

warning: acme lacks a replica";
    assert_eq!(text(&placement), expected);
}
