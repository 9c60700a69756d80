//! Tests for how the backup and restore commands interpret folder paths, and for their advice after
//! common mistakes.

use nexus_tests::{Home, run};

use super::{Folder, fill, node_command, node_fails, said};

#[test]
fn a_tilde_is_expanded_and_a_path_on_the_node_is_refused() {
    let (home, new) = (Home::new(), Home::new());
    let node = home.start();
    let cli = node.cli();
    fill(&cli);
    for line in [
        "backup nx:/bk",
        "backup list nx:/bk",
        "zone restore acme --replace --from nx:/bk",
    ] {
        assert!(cli.fails(line.split(' ')).contains("without nx:"), "{line}");
    }
    assert!(node_fails(&new, &[], &["restore", "nx:/bk"]).contains("without nx:"));

    for line in ["backup ~/bk", "zone restore acme --replace --from ~/bk"] {
        run(cli.command(line.split(' ')).env("HOME", new.folder()));
    }
    assert!(new.folder().join("bk/backups").is_dir());
    assert!(!cli.folder().join("~").exists() && !cli.folder().join("nx:").exists());
    run(&mut node_command(&new, &[], &["restore", "~/bk"]));
}

#[test]
fn likely_mistakes_in_a_restore_get_the_right_command() {
    let (home, folder) = (Home::new(), Folder::new());
    let node = home.start();
    node.cli().ok(["backup", folder.name()]);
    for line in ["backup restore", "backup restore ./bk --data new"] {
        let refusal = node.cli().fails(line.split(' '));
        assert!(refusal.contains("nexus-node restore"), "{refusal}");
        assert!(refusal.contains("nexus zones restore"), "{refusal}");
    }
    let inside = format!("{}/backups", folder.name());
    let refusal = node_fails(&Home::new(), &[], &["restore", &inside]);
    assert!(refusal.contains("parent folder"), "{refusal}");
}

#[test]
fn a_data_folder_may_be_a_bare_name() {
    let (home, folder, new) = (Home::new(), Folder::new(), Home::new());
    let node = home.start();
    fill(&node.cli());
    node.cli().ok(["backup", folder.name()]);
    let mut restore = std::process::Command::new(nexus_tests::binary("nexus-node"));
    restore.env_clear().env("HOME", new.folder());
    restore.args(["--data", "bare", "restore", folder.name()]);
    let output = restore.current_dir(new.folder()).output().unwrap();
    assert!(output.status.success(), "{}", said(&output));
}
