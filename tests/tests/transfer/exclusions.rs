//! Tests what an upload leaves out, with git as the judge of what it ignores.

use nexus_tests::{Home, binary, sh};

#[test]
fn an_upload_leaves_out_data_folders_and_what_the_user_excludes() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let (nexus, url, key) = (binary("nexus"), node.url(), node.key());
    let said = sh(
        cli.folder(),
        &format!(
            r#"exec 2>&1; export HOME=$PWD; nexus() {{ '{}' --url {url} --key {key} "$@"; }}
        copied() {{ nexus cp -r nx:$1 ..$1 > /dev/null; (cd ..$1; find . -name .git -prune -o -type f -printf '%P\n' | sort | xargs); }}
        mkdir -p p/src/logs p/logs p/store p/.nexus-folder/trash; cd p; git init -q; cp '{}/FORMAT' store
        printf '\357\273\277.env\r\nlogs/\r\n*.o\r\n' > .gitignore; echo '!kept.o' > src/.gitignore
        touch .env a.o logs/a logs/tracked src/a src/a.o src/kept.o src/logs/a; git add -f logs/tracked
        nexus import . /all; nexus ls /all/.env; if nexus ls /all/store || nexus ls /all/.nexus-folder; then exit 1; fi
        nexus import . /git --gitignore; test "$(copied /git)" = "$(git ls-files -co --exclude-standard -x store | sort | xargs)"
        nexus import src /below --gitignore; test "$(copied /below)" = ".gitignore a kept.o"
        nexus mkdir /star; nexus cp -r * nx:/star/ --exclude '*.o' --exclude logs; test "$(copied /star)" = "src/.gitignore src/a"
        nexus cp -r store nx:/asked; test "$(copied /asked)" = FORMAT
        ! nexus cp -r nx:/all ../back --gitignore"#,
            nexus.display(),
            home.data().display()
        ),
    );
    for expected in [
        "git ignores: .env, a.o, logs/a, src/a.o, src/logs;",
        "store: it is a node's data folder",
        ".nexus-folder: it is a synchronised folder's state",
        "apply only when",
    ] {
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn git_neither_adds_nor_cleans_a_data_folder() {
    let home = Home::new();
    let _node = home.start();
    let script = "git init -q; git add -A; git ls-files data; git clean -nd data";
    assert_eq!(sh(home.folder(), script), "");
}
