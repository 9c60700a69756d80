//! Tests named pipes and Unix sockets in mounts. Python and `find` judge what the kernel reports.

use std::path::Path;

use nexus_tests::{Home, sh};

use super::remote::{Remote, eventually};
use crate::sharing::{ok, refused};

/// Sends bytes through a new pipe and a new socket, and changes their names and attributes.
const USE: &str = "mkdir d; cd d; python3 - <<'END'
import os, socket, stat
os.mkfifo('first')
reader = os.open('first', os.O_RDONLY | os.O_NONBLOCK)
os.rename('first', 'pipe'); os.link('pipe', 'second')
writer = os.open('second', os.O_WRONLY | os.O_TRUNC)
os.write(writer, b'piped')
assert os.read(reader, 9) == b'piped'
os.unlink('second')
server, client = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
server.bind('socket'); server.listen()
for name, kind in ('pipe', stat.S_IFIFO), ('socket', stat.S_IFSOCK):
    os.chown(name, 1, 2); os.chmod(name, 0o640); os.utime(name, (5, 7))
    it = os.stat(name)
    found = (it.st_mode, it.st_uid, it.st_gid, it.st_mtime, it.st_size, it.st_nlink)
    assert found == (kind | 0o640, 1, 2, 7, 0, 1), it
client.connect('socket'); client.send(b'sent')
assert server.accept()[0].recv(9) == b'sent'
END";
const BOTH: &str = "p pipe s socket";

/// Returns the type and the name of each entry of a directory.
fn types(directory: &Path) -> String {
    let list = "find . -mindepth 1 -printf '%y %P\\n' | sort -k 2 | xargs";
    sh(directory, list).trim().to_owned()
}

/// Adds a hard link and many files, and returns the names whose `d_type` is not that of a regular
/// file. So many names come first that the kernel lists the last ones without their attributes.
fn listed_as_special(directory: &Path) -> String {
    let list = "ln pipe link; touch $(seq -f %0200g 200)
        python3 -c 'import os; print(*(it.name for it in os.scandir() if not it.is_file()))'";
    sh(directory, list).trim().to_owned()
}

#[test]
fn pipes_and_sockets_work_in_the_nodes_own_mount() {
    let home = Home::new();
    let mounted = home.mount();
    sh(mounted.root(), USE);
    assert_eq!(listed_as_special(&mounted.path("d")), "link pipe socket");
    mounted.unmount();
}

#[test]
fn pipes_and_sockets_work_in_a_remote_mount() {
    for options in [&[][..], &["--relaxed"]] {
        let home = Home::new();
        let node = home.start();
        let remote = Remote::mount_with(node.cli(), options);
        sh(remote.root(), USE);
        assert_eq!(types(&remote.path("d")), BOTH, "{options:?}");
        assert_eq!(listed_as_special(&remote.path("d")), "link pipe socket");
        remote.unmount();
    }
}

#[test]
fn history_copies_and_merges_keep_pipes_and_sockets() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let remote = Remote::mount(node.cli());
    sh(remote.root(), USE);
    refused(&cli, "write /d/pipe text", "cannot hold content");
    assert_eq!(ok(&cli, "cat /d/pipe"), "");
    for line in [
        "snapshots create / before",
        "rm /d/socket",
        "undo --last",
        "cp -r nx:/d nx:/copy",
        "write /d/text words",
        "fork /d /fork",
    ] {
        ok(&cli, line);
    }
    eventually("the fork appears", || remote.path("fork").exists());
    let work = "rm text pipe; mkfifo new text; echo plain > pipe";
    sh(&remote.path("fork"), work);
    remote.unmount();
    ok(&cli, "merge /fork");

    let remote = Remote::mount(node.cli());
    assert_eq!(types(&remote.path(".nexus/at/before/d")), BOTH);
    assert_eq!(types(&remote.path("copy")), BOTH);
    assert_eq!(types(&remote.path("d")), "p new f pipe s socket p text");
    assert_eq!(ok(&cli, "cat /d/pipe"), "plain");
    remote.unmount();
}

#[test]
fn commands_show_and_keep_the_type_or_report_its_loss() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let remote = Remote::mount(node.cli());
    sh(remote.root(), USE);
    remote.unmount();
    assert!(ok(&cli, "ls -l /d").starts_with("prw-r----- "));
    assert!(ok(&cli, "stat /d/socket").contains("kind      socket"));

    ok(&cli, "cp -r nx:/d down");
    assert_eq!(types(&cli.folder().join("down")), BOTH);
    let attributes = sh(cli.folder(), "stat -c '%a %Y' down/pipe");
    assert_eq!(attributes.trim(), "640 7");

    refused(&cli, "export /d d.tar", "left out /d/pipe: it is a pipe");
    assert_eq!(sh(cli.folder(), "tar tf d.tar").lines().count(), 1);

    let zip = node.http().get("/api/v2/zip?path=/d").ok();
    std::fs::write(cli.folder().join("d.zip"), &zip.body).expect("the folder is ours");
    let list = "python3 -c 'import zipfile; z = zipfile.ZipFile(\"d.zip\")
print(*(oct(it.external_attr >> 16) for it in z.infolist()), z.comment.decode())'";
    let said = sh(cli.folder(), list);
    let expected = "0o10640 0o140640 Named pipes and sockets in this archive: 2.";
    assert!(said.starts_with(expected), "{said}");

    let skill = "---\nname: d\ndescription: Has a pipe.\n---\nUse it.\n";
    node.http().write("/d/SKILL.md", skill).ok();
    for line in ["skills export /d skill.zip", "skills install /d"] {
        refused(&cli, line, "named pipe or socket");
    }

    ok(&cli, "zones create other --at /other");
    let copied = cli.run(["cp", "-r", "nx:/d", "nx:/other/d"]);
    let said = String::from_utf8_lossy(&copied.stderr);
    assert!(said.contains("pipe and 1 more became empty"), "{said}");
}

#[test]
fn an_attached_store_refuses_a_pipe() {
    let (home, store) = (Home::new(), tempfile::tempdir().expect("it is writable"));
    let node = home.start_with(&[("NEXUS_MOUNTABLE", "file:")]);
    let attach = format!("stores attach file:{} /store", store.path().display());
    ok(&node.cli(), &attach);
    let remote = Remote::mount(node.cli());
    let work = "mkfifo pipe; for try in 'mkfifo store/new' 'mv pipe store/moved'; do
        LC_ALL=C $try 2>&1 | grep -c 'Operation not supported'; done; test -p pipe";
    sh(remote.root(), work);
    assert_eq!(types(store.path()), "");
    remote.unmount();
}
