//! Tests a node and a client on different machines, simulated by two network namespaces that a
//! virtual Ethernet pair connects.

use std::process::Command;

use nexus_tests::{binary, run};
use tempfile::TempDir;

/// The script uses the commands of `docs/operations/network.md`.
const LAPTOP: &str = r#"
mkfifo said ready; mkdir work
unshare --net sh -euc '
    echo > ready; read wired < ready
    ip address add 192.0.2.1/24 dev server; ip link set server up
    exec nexus-node --listen 0.0.0.0:2026 --tls > said' &
read unshared < ready
ip link add laptop type veth peer name server netns $!
ip address add 192.0.2.2/24 dev laptop; ip link set laptop up
echo > ready
exec 3< said
while read -r what one other <&3; do
    case $what in fingerprint:) fingerprint=$one ;; admin) echo "$other" > key.txt; break ;; esac
done

nexus profile save --url https://192.0.2.1:2026 --fingerprint "$fingerprint" --key-file key.txt
nexus status
nexus mount --daemon work
echo "from afar" > work/a.txt
nexus umount work
nexus cat /a.txt
"#;

#[test]
fn two_machines_talk_over_tls() {
    let folder = TempDir::with_prefix("nexus-laptop-").expect("it is writable");
    let nexus = binary("nexus");
    let programs = nexus.parent().expect("it is in a folder").display();
    let mut laptop = Command::new("unshare");
    // The PID namespace ends every process that the script starts when the script exits.
    laptop.args([
        "--net",
        "--pid",
        "--kill-child",
        "--mount-proc",
        "sh",
        "-euc",
        LAPTOP,
    ]);
    laptop.current_dir(folder.path()).env_clear();
    laptop.env("HOME", folder.path());
    laptop.env("PATH", format!("{programs}:/usr/sbin:/usr/bin:/sbin:/bin"));
    let said = run(&mut laptop);
    assert!(said.contains("node  https://192.0.2.1:2026"), "{said}");
    assert!(said.trim_end().ends_with("from afar"), "{said}");
}
