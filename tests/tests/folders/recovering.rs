//! The node or the folder loses what it knew, and editors leave their own files.

use super::*;

/// Others then write inside the directory or outside it, so that revision numbers are used again.
#[test]
fn an_older_copy_of_the_data_folder_is_noticed() {
    for others in ["/p/theirs", "/elsewhere"] {
        let home = Home::new();
        let node = home.start();
        put(&node, &[("a", "old")]);
        let local = Local::of(&node.cli());
        node.stop();
        sh(home.folder(), "cp -a data cold");
        let node = home.start();
        local.sh("printf only > mine");
        local.ok(&node.cli(), "sync");
        node.stop();
        sh(home.folder(), "rm -r data; mv cold data");

        let node = home.start();
        let (cli, http) = (node.cli(), node.http());
        for number in 0..8 {
            let path = format!("{others}{number}");
            let step = json!({"op": "write", "path": path, "content": "x"});
            http.post("/api/v2/batch", &json!({"steps": [step]})).ok();
        }
        let done = local.ok(&cli, "sync");
        assert!(done.report["warnings"].to_string().contains("backup"));
        assert_eq!(on_node(&http)["mine"], "only");
        assert_eq!(local.files(), on_node(&http));
        assert_eq!(local.ok(&cli, "sync").report["warnings"], json!([]));
    }
}

#[test]
fn a_clone_replaces_a_deleted_state() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    put(&node, &[("a", "old")]);
    let local = Local::of(&cli);
    local.sh("rm -r .nexus-folder; printf work > b");
    let refused = local.ends(&cli, "sync", 3);
    assert!(refused.said.contains("folder clone nx:DIRECTORY FOLDER"));
    local.ok(&cli, "clone /p");
    local.ok(&cli, "sync");
    assert_eq!(on_node(&node.http())["b"], "work");
}

#[test]
fn a_new_directory_with_only_the_download_of_a_killed_pass_is_sent_at_once() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    put(&node, &[("a", "old")]);
    let local = Local::of(&cli);
    local.sh("mkdir -p d/e; printf half > d/e/.nexus-folder-part-Yle4EG");
    assert_eq!(
        local.ok(&cli, "sync --dry-run").paths("pushed"),
        ["d", "d/e"]
    );
    local.ok(&cli, "sync");
    assert_eq!(local.files(), on_node(&node.http()));
}

#[test]
fn the_files_of_editors_are_sent_only_on_request() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    put(&node, &[("d/a", "1")]);
    let local = Local::of(&cli);
    local.sh(
        "touch d/.a.swp .a.swo 4913 '~$a' '.~lock.a#' .DS_Store; ln -s me@host '.#a'
         echo data > d/4913; echo film > film.swf",
    );
    assert_eq!(
        local.ok(&cli, "sync").paths("pushed"),
        ["d/4913", "film.swf"]
    );
    local.sh("echo '!.DS_Store' > .nexusignore");
    assert_eq!(
        local.ok(&cli, "sync").paths("pushed"),
        [".DS_Store", ".nexusignore"]
    );
}
