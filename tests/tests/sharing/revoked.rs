//! Checks that the records of workflow executions and webhook deliveries hide a file's data from a
//! user who has lost access to that file.

use nexus_tests::Home;

use super::{key, ok, refused};
use crate::automation::{Receiver, enable, until};

const SECRET: &str = "ninety-thousand";

#[test]
fn the_records_of_runs_and_deliveries_follow_todays_roles() {
    const BY_EVENT: &str = "
on: {files: 'hr/**'}
steps: [{name: read, parse: {}}]
outputs: {text: '{{ steps.read.text }}'}";
    const BY_HAND: &str = "
on: {manual: true}
steps: [{parse: {path: /hr/salaries}}, {parse: {path: /missing}}]";
    let (home, receiver) = (Home::new(), Receiver::start());
    let node = home.start_with(&[("NEXUS_OUTBOUND_HOSTS", "127.0.0.1")]);
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    for line in ["mkdir /hr", "restrict /hr", "share /hr --with ann"] {
        ok(&admin, line);
    }
    enable(&ann, "/.nexus/workflows/event.yaml", BY_EVENT);
    enable(&ann, "/.nexus/workflows/hand.yaml", BY_HAND);
    ok(&ann, &format!("webhooks add w {}", receiver.url));
    ok(&admin, &format!("write /hr/salaries {SECRET}"));
    until(&ann, "workflow runs", |said| said.contains("succeeded"));
    until(&ann, "webhooks deliveries w", |said| {
        said.contains("salaries")
    });
    ann.fails(["workflow", "run", "hand"]);
    let views = [
        "--json workflow show 1",
        "--json workflow show 2",
        "--json workflow runs",
        "workflow logs 1",
    ];
    let said = |cli: &nexus_tests::Cli, line: &str| {
        String::from_utf8_lossy(&cli.run(line.split(' ')).stdout).into_owned()
    };
    for line in views {
        assert!(said(&ann, line).contains(SECRET), "{line}");
    }

    ok(&admin, "unshare /hr --with ann");
    // The path alone no longer says that the file was restricted.
    ok(&admin, "rm -r /hr");
    for line in views {
        let seen = said(&ann, line);
        assert!(
            !seen.contains(SECRET) && !seen.contains("salaries"),
            "{line}: {seen}"
        );
        assert!(said(&admin, line).contains(SECRET), "{line}");
    }
    assert!(said(&ann, views[0]).contains("may no longer read"));
    assert!(!ok(&ann, "webhooks deliveries w").contains("salaries"));
    assert!(ok(&admin, "webhooks deliveries w").contains("salaries"));
    refused(&ann, "workflow retry 2", "may no longer read");
    assert!(!ok(&ann, "--json workflow delete 1").contains(SECRET));
}
