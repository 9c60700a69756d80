//! Tests roots that an administrator composes for one user or agent.

use nexus_tests::Home;

use super::{lines, mount_both};
use crate::sharing::{ok, refused};

#[test]
fn a_composed_root_shows_its_mounts_and_nothing_else() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let admin = node.cli();
    mount_both(&node, &peer);
    let coder = ok(&admin, "keys create coder --agent --rights read-write");
    for path in ["/local/src/a", "/local/b", "/handbook/c", "/remote/d", "/e"] {
        ok(&admin, &format!("write -p {path} needle"));
    }
    ok(&admin, "ln -s /e /handbook/escape");
    ok(
        &peer.cli(),
        "share /team/specs --with agent:@peer.alice/coder",
    );
    ok(&admin, "zone mount local:/src /code --for agent:coder");
    ok(
        &admin,
        "zone mount /handbook /docs --for agent:coder --read-only",
    );
    ok(&admin, "zone mount /remote /specs --for agent:coder");
    node.kill();

    let node = home.start();
    let (admin, coder) = (node.cli(), node.cli_with(&coder));
    assert_eq!(lines(&coder, "ls /"), ["code/", "docs/", "specs/"]);
    assert_eq!(
        lines(&coder, "grep -l needle /"),
        ["/code/a", "/docs/c", "/specs/d"]
    );
    ok(&coder, "write /code/new x");
    assert_eq!(ok(&admin, "cat /local/src/new"), "x");
    for line in [
        "write /docs/c x",
        "write /top x",
        "cat /e",
        "cat /docs/escape",
        "rm /code",
    ] {
        coder.fails(line.split(' '));
    }
    assert_eq!(lines(&admin, "zone mounts --roots").len(), 3);
    ok(&admin, "zone unmount /code --for agent:coder");
    refused(&coder, "cat /code/a", "no such file");
    ok(&admin, "zone unmount / --for agent:coder");
    assert_eq!(ok(&coder, "cat /e"), "needle");
    coder.fails(["cat", "/local/src/a"]);
}
