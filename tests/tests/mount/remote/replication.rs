//! Mounts of an eventual zone: open files, and the extended attributes that report replication.

use std::fs::File;
use std::io::{Read, Write};
use std::{fs, thread};

use nexus_tests::{Polling, Sites};
use rustix::io::Errno;

use super::Remote;

#[test]
fn attributes_report_replication_and_wait_for_it() {
    let sites = Sites::start(2);
    sites.share("team", "eventual");
    let mount = Remote::mount_with(sites.cli(0), &["--relaxed"]);
    let root = mount.root();
    let level = |path: &str, suffix: &str| {
        let (name, mut value) = (format!("user.nexus.replication{suffix}"), [0_u8; 16]);
        let polling = Polling::by_process();
        loop {
            match rustix::fs::getxattr(root.join(path), &name, &mut value[..]) {
                Err(Errno::TIMEDOUT) if polling.pause() => {}
                length => return String::from_utf8_lossy(&value[..length.unwrap()]).into_owned(),
            }
        }
    };
    fs::write(root.join("team/old"), "old").unwrap();
    assert_eq!(level("team/old", ".quorum"), "all");
    sites.cut(1);
    fs::create_dir(root.join("team/d")).unwrap();
    fs::write(root.join("team/d/new"), "new").unwrap();
    assert_eq!(
        ["team", "team/d/new", "team/old"].map(|path| level(path, "")),
        ["local", "local", "all"]
    );
    fs::rename(root.join("team/old"), root.join("team/moved")).unwrap();
    assert_eq!(level("team/moved", ""), "local");
    thread::scope(|scope| {
        let waiting = scope.spawn(|| level("team", ".all"));
        sites.heal(1);
        assert_eq!(waiting.join().unwrap(), "all");
    });
    assert_eq!(sites.node(1).http().read("/team/d/new").text(), "new");
    mount.unmount();
}

#[test]
fn open_files_outlast_the_renames_of_another_site() {
    let sites = Sites::start(2);
    sites.share("team", "eventual");
    let (office, laptop) = (sites.cli(0), sites.node(1).http());
    let (old, new) = ("old ".repeat(500_000), "new ".repeat(500_000));
    laptop.write("/team/model", old.clone()).ok();
    let mount = Remote::mount(sites.cli(1));
    fs::create_dir(mount.path("team/job")).unwrap();
    let mut results = File::create(mount.path("team/job/results")).unwrap();
    results.write_all(b"before\n").unwrap();
    results.sync_all().unwrap();
    let (mut model, mut read) = (File::open(mount.path("team/model")).unwrap(), vec![0; 4]);
    model.read_exact(&mut read).unwrap();
    sites.settle("team");

    office.ok(["mv", "/team/job", "/team/done"]);
    sites.node(0).http().write("/team/next", new.clone()).ok();
    office.ok(["mv", "/team/next", "/team/model"]);
    sites.settle("team");
    results.write_all(b"after\n").unwrap();
    results.sync_all().unwrap();
    model.read_to_end(&mut read).unwrap();
    drop((results, model));
    sites.settle("team");

    assert!(read == old.as_bytes() && laptop.read("/team/model").text() == new);
    assert_eq!(office.ok(["cat", "/team/done/results"]), "before\nafter\n");
    mount.unmount();
}
