//! Tests the symbolic links that lead out of a subzone, in forks and proposals.

use nexus_tests::Home;

use crate::proposing::proposing_key;
use crate::sharing::{ok, refused};

#[test]
fn a_relative_link_out_of_a_subzone_stays_in_its_fork_or_proposal() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    let start = "write -p /t/z/d/f one; write /t/a shared; zones split /t/z; ln -s ../a /t/z/up; \
        ln -s ../../a /t/z/d/up; ln -s ../d/f /t/z/d/near; fork /t /f";
    for line in start.split("; ") {
        ok(&admin, line);
    }
    for (cli, top) in [(&admin, "/f"), (&agent, "/t")] {
        ok(cli, &format!("write {top}/z/up mine"));
        for path in ["a", "z/up", "z/d/up"] {
            assert_eq!(ok(cli, &format!("cat {top}/{path}")), "mine");
        }
        assert_eq!(ok(cli, &format!("cat {top}/z/d/near")), "one");
        assert_eq!(ok(&admin, "cat /t/z/up"), "shared");
    }
}

#[test]
fn a_link_does_not_show_an_agent_the_shared_file_at_a_revision_of_its_proposal() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    let start = "write -p /t/z/a one; write /t/a shared; zones split /t/z; ln -s /t/a /t/z/up";
    for line in start.split("; ") {
        ok(&admin, line);
    }
    // In the subzone, the number of the agent's revision is after the link and before the proposal.
    for (path, writes) in [("/t/z/a", 30), ("/t/a", 15)] {
        for _ in 0..writes {
            ok(&admin, &format!("write {path} shared"));
        }
    }
    let written = ok(&agent, "write /t/a mine");
    let at = written.rsplit(' ').next().expect("a revision is printed");
    assert_eq!(ok(&agent, &format!("cat /t/a --at {at}")), "mine");
    let through_link = format!("cat /t/z/up --at {at}");
    refused(&agent, &through_link, "use the path of its target");
    assert_eq!(ok(&admin, &through_link), "shared");
}
