//! Tests a FUSE mount whose key can only propose.

use nexus_tests::{Home, Polling, sh};

use super::remote::Remote;
use crate::proposing::proposing_key;
use crate::sharing::ok;

#[test]
fn a_mount_shows_its_proposal_and_follows_the_shared_tree() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    ok(&admin, "write -p /p/ours one");
    ok(&admin, "write /p/theirs one");
    let mounted = Remote::mount(node.cli_with(&secret));
    let work = "echo two > p/ours && mkdir d && echo new > d/f && cat p/theirs && ls";
    assert_eq!(sh(mounted.root(), work), "oned\np");
    assert_eq!(ok(&node.cli_with(&secret), "cat /d/f"), "new");
    assert_eq!(ok(&admin, "cat /p/ours"), "one");
    assert_eq!(ok(&admin, "ls /"), "p/");

    ok(&admin, "write /p/theirs longer");
    Polling::by_process().until("the mount shows the new size", || {
        sh(mounted.root(), "stat -c %s p/theirs") == "6"
    });
    assert_eq!(sh(mounted.root(), "cat p/ours p/theirs"), "two\nlonger");
}

#[test]
fn a_mount_keeps_working_across_an_acceptance_and_a_rejection() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    ok(&admin, "write -p /p/f one");
    let mounted = Remote::mount(node.cli_with(&secret));
    let shows = |expected: &str| {
        Polling::by_process().until(expected, || {
            sh(mounted.root(), "grep -rs . p | sort") == expected
        });
    };

    let work = "printf two > p/f && mkdir p/d && printf new > p/d/g";
    sh(mounted.root(), work);
    let listed = ok(&admin, "proposals");
    let id = listed.split(' ').next().expect("a proposal is listed");
    let accept = || {
        ok(&admin, &format!("proposals show {id}"));
        ok(&admin, &format!("proposals accept {id}"));
    };
    accept();
    assert_eq!(ok(&admin, "cat /p/d/g"), "new");
    shows("p/d/g:new\np/f:two");

    let work = "printf unwanted > p/f && rm p/d/g && printf spam > p/d/h";
    sh(mounted.root(), work);
    shows("p/d/h:spam\np/f:unwanted");
    ok(&admin, &format!("proposals reject {id} --force"));
    shows("p/d/g:new\np/f:two");

    sh(mounted.root(), "printf +three >> p/f && printf ham > p/d/h");
    assert_eq!(ok(&admin, "cat /p/f"), "two");
    accept();
    assert_eq!(ok(&admin, "cat /p/f"), "two+three");
    assert_eq!(ok(&admin, "cat /p/d/h"), "ham");
}
