//! Tests that Nexus copes with users' habits: options from familiar Unix tools, saved profiles,
//! exported variables, and configuration files saved on Windows.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use nexus_tests::{Home, WAIT_MAX};

/// The usual options of `ls`, `grep`, `find`, `git log`, `chmod` and `cp` are accepted.
#[test]
fn what_is_typed_by_reflex_works() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let ok = |line: &str| cli.ok(line.split(' '));
    let fails = |line: &str| cli.fails(line.split(' '));
    fs::create_dir(cli.folder().join("src")).unwrap();
    for name in ["a", ".b", "src/c.rs"] {
        fs::write(cli.folder().join(name), "one\ntwo\n").unwrap();
    }
    assert!(fails("cp a .b nx:/dir/").contains("create it first"));
    assert!(ok("mkdir -v /dir").starts_with("/dir: revision "));
    assert!(fails("cp a ./a nx:/dir/").contains("a distinct UTF-8 name"));
    assert_eq!(ok("cp -q a .b src -r nx:/dir/"), "");
    assert_eq!(ok("ls -a /dir"), ".b\na\nsrc/\n");
    ok("zone export -q zone.nxz");
    ok("cp nx:/dir/a nx:/dir/.b src");
    assert!(cli.folder().join("src/.b").is_file());

    for flags in ["-la", "-lh", "-lah", "-l -h"] {
        assert_eq!(ok(&format!("ls {flags} /dir")), ok("ls -l /dir"));
    }
    assert!(ok("ls -h").contains("Usage"));
    assert_eq!(ok("grep -rnE tw(o|x) /dir/src"), "/dir/src/c.rs:2:two\n");
    assert_eq!(ok("grep -q two"), "");
    // In grep, `-v` inverts the match, so it must not be accepted here as `--verbose`.
    fails("grep -v two");
    assert_eq!(ok("find /dir -name *.rs"), "/dir/src/c.rs\n");
    assert_eq!(ok("find /dir -type d"), "/dir/src\n");
    assert_eq!(ok("log -2"), ok("log -n 2"));
    assert_eq!(ok("log --since yesterday"), ok("log"));

    for (change, shown) in [
        ("640", "-rw-r-----"),
        ("+x", "-rwxr-x--x"),
        ("-x", "-rw-r-----"),
        ("u=r,go+w", "-r--rw--w-"),
    ] {
        ok(&format!("chmod {change} /dir/a"));
        assert!(ok("ls -l /dir/a").starts_with(shown), "{change}");
    }
    assert!(fails("chmod +z /dir/a").contains("octal"));

    let key = ok("keys create ci --rights read-only");
    let bearer = node.cli_with(key.strip_suffix('\n').unwrap());
    assert!(bearer.ok(["status"]).contains("user:ci"));
    ok("keys revoke ci");
    bearer.fails(["status"]);
    ok("keys create ci --rights read-only");
    ok("keys create ci --rights read-only");
    assert!(fails("keys revoke ci").contains("several keys"));
}

/// A profile stands in for URL and key, is its owner's alone, and its key goes to its node only.
#[test]
fn a_profile_keeps_url_and_key() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let bare = |words: &[&str]| {
        let mut command = cli.command(words);
        command.env_remove("NEXUS_URL").env_remove("NEXUS_API_KEY");
        let output = command.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let file = cli.folder().join(".config/nexus/profile.toml");
    cli.fails(["profile", "save", "--key", "sk-wrong"]);
    assert!(!file.exists());
    cli.ok(["profile", "save"]);
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let said = bare(&["status"]);
    assert!(
        said.contains(node.url()) && said.contains("from the profile"),
        "{said}"
    );

    let elsewhere = node.url().replace("127.0.0.1", "localhost");
    let said = bare(&["-v", "status", "--url", &elsewhere]);
    assert!(
        said.contains("key from nowhere") && said.contains("no API key was sent"),
        "{said}"
    );

    fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    assert!(bare(&["status"]).contains("chmod 600"));
    assert_eq!(bare(&["profile", "remove"]), "");
    assert!(!file.exists());
}

/// A node starts beside the variables of clients, and with a file as Windows saves it.
#[test]
fn a_node_starts_in_a_users_shell() {
    let home = Home::new();
    let file = home.folder().join("nexus.toml");
    let text = "\u{feff}# für alle\r\ntls.self_made = true\r\n";
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(&file, wide).unwrap();
    let environment = [
        ("NEXUS_CONFIG", file.to_str().unwrap()),
        ("NEXUS_FENCE", "4711 name:deploy"),
        ("NEXUS_FINGERPRINT", "sha256:ab"),
    ];
    assert!(home.start_with(&environment).url().starts_with("https://"));

    fs::write(&file, b"# f\xfcr alle\n").unwrap();
    let said = home.launch(&environment).wait_for_last_words(WAIT_MAX);
    assert!(
        said.contains("code page") && said.contains("UTF-8"),
        "{said}"
    );
}
