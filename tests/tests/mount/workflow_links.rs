//! Checks that a workflow's command cannot be tricked by a symbolic link into accessing files that
//! are hidden from the link's creator.

use nexus_tests::Home;

use crate::automation::enable;
use crate::sharing::{key, ok};

#[test]
fn a_command_follows_no_link_that_leads_to_a_file_of_another() {
    const WORKFLOW: &str = "
on: {manual: true}
steps:
  - run: |
      ln -s hr/pay own
      cat own bin/tool > allowed
      cat in/file in/directory/pay in/absolute in/winding > stolen || true
      echo changed > in/file || true";
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_SANDBOXES_FOR", "admins")]);
    let (cli, eve) = (node.cli(), node.cli_with(&key(&node, "eve")));
    ok(&cli, "write -p /p/hr/pay 90000");
    ok(&cli, "restrict /p/hr");
    ok(&cli, "write -p /p/lib/tool +tool");
    ok(&cli, "mkdir /p/bin");
    ok(&cli, "ln -s ../lib/tool /p/bin/tool");
    ok(&eve, "write -p /p/in/hr/pay decoy");
    ok(&eve, "ln -s ../hr/pay /p/in/file");
    ok(&eve, "ln -s ../hr /p/in/directory");
    ok(&eve, "ln -s /proc/self/cwd/hr/pay /p/in/absolute");
    // Resolved as text, the link `winding` points to the decoy. The kernel resolves it to
    // `/p/hr/pay`.
    ok(&eve, "ln -s . /p/in/here");
    ok(&eve, "ln -s here/../hr/pay /p/in/winding");
    ok(&cli, "workflow commands /p");
    enable(&cli, "/p/.nexus/workflows/w.yaml", WORKFLOW);
    ok(&cli, "workflow run w");
    assert_eq!(ok(&cli, "cat /p/allowed"), "90000+tool");
    assert_eq!(ok(&cli, "cat /p/stolen"), "");
    assert_eq!(ok(&cli, "cat /p/hr/pay"), "90000");
}

#[test]
fn a_command_follows_no_link_to_what_its_maker_created_and_may_no_longer_read() {
    const WORKFLOW: &str = "
on: {manual: true}
steps:
  - run: |
      cat harmless > allowed
      cat into/pay above/hr/pay drop/out > stolen || true
      echo changed > into/pay || true";
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_SANDBOXES_FOR", "admins")]);
    let (cli, eve) = (node.cli(), node.cli_with(&key(&node, "eve")));
    for line in [
        "write -p /p/d/hr/pay 90000",
        "write -p /p/open/note plain",
        "mkdir /p/drop",
        "ln -s open/note /p/harmless",
        "ln -s d/hr /p/into",
        "ln -s d /p/above",
        "ln -s ../open/note /p/drop/out",
    ] {
        ok(&eve, line);
    }
    ok(&cli, "restrict /p/d/hr");
    ok(&cli, "restrict /p");
    ok(&cli, "share /p/drop --with eve --as editor");
    ok(&cli, "workflow commands /p");
    enable(&cli, "/p/.nexus/workflows/w.yaml", WORKFLOW);
    ok(&cli, "workflow run w");
    assert_eq!(ok(&cli, "cat /p/allowed"), "plain");
    assert_eq!(ok(&cli, "cat /p/stolen"), "");
    assert_eq!(ok(&cli, "cat /p/d/hr/pay"), "90000");
}
