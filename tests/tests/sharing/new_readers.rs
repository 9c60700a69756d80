//! Checks that an operation prints a warning if it makes restricted files readable by more users.

use nexus_tests::{Cli, Home};
use serde_json::json;

use super::{key, ok, refused};

#[track_caller]
fn warnings(cli: &Cli, line: &str) -> String {
    let output = cli.run(line.split(' '));
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn copies_forks_moves_and_links_warn_of_new_readers() {
    let home = Home::new();
    let node = home.start();
    let (admin, _) = (node.cli(), key(&node, "bob"));
    for line in [
        "write -p /firm/hr/pay high",
        "write /firm/menu soup",
        "mkdir /vault /team",
        "restrict /firm/hr",
        "restrict /vault",
        "restrict /team",
        "share /team --with bob",
    ] {
        ok(&admin, line);
    }
    for (line, path, readers) in [
        ("cp -r nx:/firm/hr nx:/a", "/a", "everyone with a key"),
        ("cp -r nx:/firm nx:/b", "/b/hr", "everyone with a key"),
        ("cp nx:/firm/hr/pay nx:/team/c", "/team/c", "user:bob"),
        ("fork /firm /d", "/d/hr", "everyone with a key"),
        ("fork /firm/hr /team/e", "/team/e", "user:bob"),
        ("ln /firm/hr/pay /f", "/f", "everyone with a key"),
        ("mv /team/c /g", "/g", "everyone with a key"),
    ] {
        let expected = format!(
            "warning: {path} can now be read by {readers}; to revert this, find the change with `nexus log` and undo it\n"
        );
        assert_eq!(warnings(&admin, line), expected, "{line}");
    }
    for line in [
        "cp nx:/firm/menu nx:/menu",
        "cp nx:/firm/hr/pay nx:/firm/hr/old",
        "cp -r nx:/firm nx:/vault/firm",
        "fork /firm/hr /vault/hr",
        "mv /firm/hr /hr",
        "mv /hr /firm/hr",
        "links create /menu",
    ] {
        assert_eq!(warnings(&admin, line), "", "{line}");
    }

    let http = node.http();
    let forked = http.post("/api/v2/forks", &json!({"from": "/firm/hr", "to": "/h"}));
    let copied = http.rpc(
        "copy",
        &json!({"src_path": "/firm/hr/pay", "dst_path": "/i"}),
    );
    for answer in [forked.ok().json(), copied] {
        assert!(answer.to_string().contains(r#""warnings":["/"#), "{answer}");
    }
    for (path, shown) in [("/firm", "/firm/hr"), ("/firm/hr/pay", "/firm/hr/pay")] {
        let said = warnings(&admin, &format!("links create {path}"));
        assert!(
            said.starts_with(&format!("warning: {shown} is restricted")),
            "{said}"
        );
    }
}

#[test]
fn who_shows_access_through_hard_links_and_names_no_hidden_path() {
    let home = Home::new();
    let node = home.start();
    let [hana, bob, eve] = ["hana", "bob", "eve"].map(|name| node.cli_with(&key(&node, name)));
    for line in [
        "write -p /hr/pay high",
        "restrict /hr",
        "share /hr --with eve --as editor",
        "share /hr --with bob",
    ] {
        ok(&hana, line);
    }
    for line in [
        "mkdir /den",
        "restrict /den",
        "ln /hr/pay /den/kept",
        "ln /hr/pay /open",
    ] {
        ok(&eve, line);
    }
    ok(&hana, "unshare /hr --with eve");
    let hidden = "it has a hard link at a path that is hidden from you, which is restricted";
    let (owner, viewer) = (ok(&hana, "who /hr/pay"), ok(&bob, "who /hr/pay"));
    assert!(
        owner.contains(&format!("{hidden}\n  owner   user:eve")),
        "{owner}"
    );
    assert!(
        viewer.contains(hidden) && !viewer.contains("user:eve"),
        "{viewer}"
    );
    for said in [owner, viewer] {
        assert!(
            said.contains("hard link at /open, which is open to every key"),
            "{said}"
        );
        assert!(!said.contains("/den"), "{said}");
    }
    assert!(ok(&node.cli(), "who /hr/pay").contains("hard link at /den/kept"));
}

#[test]
fn installing_or_publishing_a_restricted_skill_warns_and_names_no_hidden_directory() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    for directory in ["/hr/pay", "/open/plain"] {
        let name = directory.rsplit('/').next().unwrap_or_default();
        let text = format!("---\nname: {name}\ndescription: d\n---\nbody");
        let path = format!("{directory}/SKILL.md");
        admin.ok_with_input(["write", "-p", &path], text.as_bytes());
    }
    ok(&admin, "write -p /hr/pay/board/minutes merger");
    ok(&admin, "restrict /hr/pay/board");
    ok(&admin, "restrict /hr");
    ok(&admin, "share /hr --with ann");
    for (line, warns) in [
        ("skills install /hr/pay", true),
        ("skills install /hr/pay --name other", true),
        ("skills publish /hr/pay", true),
        ("skills install /open/plain", false),
        ("skills publish /open/plain", false),
    ] {
        let output = ann.run(line.split(' '));
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && !said.contains("board"), "{said}");
        let has_warned = said.contains("can now be read by everyone with a key");
        assert_eq!(has_warned, warns, "{line}: {said}");
    }
}

/// Returns what a command prints on both streams.
#[track_caller]
fn said(cli: &Cli, line: &str) -> String {
    let output = cli.run(line.split(' '));
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Fills `/p` with a restricted directory and two open files.
fn fill(admin: &Cli) {
    for name in ["hr/a", "hr/b", "hr/c", "hr/d", "hr/e", "menu", "over"] {
        ok(admin, &format!("write -p /p/{name} text-of-{name}"));
    }
    ok(admin, "restrict /p/hr");
}

/// Takes four files out of the restricted directory below `top`, and makes changes that open nothing.
fn work(cli: &Cli, top: &str) {
    for line in [
        "mv -p @/hr/a @/new/moved",
        "cp nx:@/hr/b nx:@/copied",
        "cp nx:@/hr/c nx:@/over",
        "ln @/hr/d @/linked",
        "mv @/hr/e @/hr/renamed",
        "cp nx:@/hr/b nx:@/hr/old",
        "cp nx:@/menu nx:@/menu2",
    ] {
        ok(cli, &line.replace('@', top));
    }
}

const OPENED: [&str; 4] = ["/p/copied", "/p/linked", "/p/new/moved", "/p/over"];

#[track_caller]
fn assert_warns(cli: &Cli, line: &str) {
    let said = said(cli, line);
    for path in OPENED {
        let warning = format!("makes {path} readable by everyone with a key");
        assert!(said.contains(&warning), "{line}: {said}");
    }
    let count = said.matches(" readable by ").count();
    assert_eq!(count, OPENED.len(), "{line}: {said}");
    let is_about_link = |it: &str| it.contains("/p/linked") && it.contains("a separate file");
    assert!(said.lines().any(is_about_link), "{line}: {said}");
}

#[test]
fn a_merge_and_its_dry_run_warn_of_new_readers() {
    let home = Home::new();
    let node = home.start();
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
    fill(&admin);
    ok(&admin, "fork /p /f");
    work(&admin, "/f");
    for options in [" --dry-run", " --dry-run --diff", ""] {
        assert_warns(&admin, &format!("merge /f{options}"));
    }
    for path in OPENED {
        assert!(ok(&bob, &format!("cat {path}")).starts_with("text-of-hr/"));
    }
    ok(&admin, "write /f/copied edited");
    assert!(!said(&admin, "merge /f").contains("readable"));
}

#[test]
fn a_merge_warns_if_its_origin_has_left_a_restricted_directory() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    fill(&admin);
    for line in [
        "write -p /p/hr/plans/pay/2027 flat",
        "fork /p/hr/plans/pay /p/hr/draft",
        "write /p/hr/draft/2027 cuts",
        "write -p /p/open/menu soup",
        "fork /p/open /p/hr/menus",
        "write /p/hr/menus/menu salad",
        "mv /p/open /open",
    ] {
        ok(&admin, line);
    }
    // This origin has the readers that it had when it was forked.
    assert!(!said(&admin, "merge /p/hr/menus").contains("readable"));
    ok(&admin, "mv /p/hr/plans /p/plans");
    ok(&admin, "write /p/plans/pay/2028 flat");
    ok(&admin, "update /p/hr/draft");
    for options in [" --dry-run", ""] {
        let said = said(&admin, &format!("merge /p/hr/draft{options}"));
        let warning = "makes /p/plans/pay readable by everyone with a key";
        assert!(said.contains(warning), "{said}");
    }
    assert!(!said(&admin, "merge /p/hr/draft").contains("readable"));
}

#[test]
fn the_review_and_the_acceptance_of_a_proposal_warn_of_new_readers_and_copied_links() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    fill(&admin);
    let agent = node.cli_with(&ok(&admin, "keys create ann --rights propose"));
    ok(&admin, "share /p/hr --with ann --as editor");
    work(&agent, "/p");
    // The proposal follows this change, which gives it another base.
    ok(&admin, "write /p/later x");
    ok(&agent, "cat /p/later");
    let listed = ok(&admin, "proposals");
    let id = listed.split(' ').next().unwrap_or_default();
    for action in ["show", "accept"] {
        assert_warns(&admin, &format!("proposals {action} {id}"));
    }
}

#[test]
fn a_fork_or_a_proposal_takes_nothing_from_a_restricted_directory_to_another_zone() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    for name in ["hr/a", "hr/b", "hr/d/c", "sub/in/pay/z", "menu", "dir/f"] {
        ok(&admin, &format!("write -p /x/{name} text-of-{name}"));
    }
    let agent = node.cli_with(&ok(&admin, "keys create ann --rights propose"));
    // The restriction of `/x` holds at both ends of every move.
    for directory in ["/x", "/x/hr", "/x/sub/in/pay"] {
        ok(&admin, &format!("restrict {directory}"));
        ok(&admin, &format!("share {directory} --with ann --as editor"));
    }
    ok(&admin, "zones split /x/sub");
    ok(&admin, "fork /x /f");
    for (cli, top) in [(&admin, "/f"), (&agent, "/x")] {
        ok(cli, &"mv @/hr/b @/b".replace('@', top));
        for line in [
            "mv @/hr/a @/sub/a",
            "cp nx:@/hr/a nx:@/sub/a",
            "mv @/hr/d @/sub/d",
            "mv @/b @/sub/b",
            "mv @/sub/in/pay/z @/z",
            "cp -r nx:@/sub/in nx:@/in",
        ] {
            refused(cli, &line.replace('@', top), "who gains read access");
        }
        assert_eq!(ok(cli, &format!("ls {top}/sub")), "in/");
        assert_eq!(ok(cli, &format!("cat {top}/hr/a")), "text-of-hr/a");
        for line in [
            "cp nx:@/menu nx:@/sub/copy",
            "mv @/menu @/sub/menu",
            "mv @/dir @/renamed",
            "mv @/renamed @/sub/dir",
        ] {
            ok(cli, &line.replace('@', top));
        }
        assert_eq!(ok(cli, &format!("cat {top}/sub/dir/f")), "text-of-dir/f");
    }
}

#[test]
fn the_administrators_above_a_subzone_are_not_new_readers() {
    let home = Home::new();
    let node = home.start();
    let (admin, _) = (node.cli(), key(&node, "bob"));
    for line in [
        "write -p /firm/eng/hr/pay high",
        "zones split /firm/eng",
        "restrict /firm/eng/hr",
        "restrict /firm",
    ] {
        ok(&admin, line);
    }
    let copy = |to: &str| warnings(&admin, &format!("cp -r nx:/firm/eng/hr nx:/firm/eng/{to}"));
    assert_eq!(copy("a"), "");
    ok(&admin, "share /firm --with bob");
    let said = copy("b");
    assert!(said.contains("bob") && !said.contains("admins"), "{said}");
}

#[test]
fn an_earlier_directory_does_not_take_the_place_of_a_restricted_one() {
    for (restricted, rule) in [
        ("/p/hr", "restrict"),
        ("/p/hr/pay", "restrict"),
        ("/p/hr", "share --with bob --as denied"),
    ] {
        let home = Home::new();
        let node = home.start();
        let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
        ok(&admin, "write -p /p/hr/pay/ann high");
        let before = node.http().revision();
        for line in ["rm -r /p/hr", "write -p /p/hr/pay/ann higher"] {
            ok(&admin, &format!("--session agent {line}"));
        }
        ok(&admin, &format!("{rule} {restricted}"));
        let restore = format!("restore /p --to {before}");
        for line in ["undo --session agent", &restore] {
            let said = format!("{:?}", admin.run(line.split(' ')));
            assert!(said.contains("place of a restricted one"), "{line}: {said}");
            assert_eq!(ok(&admin, "cat /p/hr/pay/ann"), "higher");
            refused(&bob, "cat /p/hr/pay/ann", "no such");
        }
        ok(&admin, "undo --session agent --on-conflict force");
        assert_eq!(ok(&admin, "cat /p/hr/pay/ann"), "high");
    }
}

#[test]
fn the_former_path_of_a_restricted_directory_is_opened_only_on_purpose() {
    for (away, is_split) in [
        ("mv /p/hr /p/people", false),
        ("rm -r /p/hr", false),
        ("mv /p /q", false),
        ("rm -r /p; mkdir /p", false),
        ("mv /p/hr /p/people", true),
    ] {
        let home = Home::new();
        let node = home.start();
        let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
        ok(&admin, "write -p /p/hr/pay high");
        ok(&admin, "restrict /p/hr");
        if is_split {
            ok(&admin, "zones split /p");
        }
        away.split("; ").for_each(|line| _ = ok(&admin, line));
        for line in ["write -p /p/hr/pay higher", "mkdir -p /p/hr/2027"] {
            refused(&admin, line, "take the path of a restricted one");
        }
        let said = warnings(&admin, "mkdir -p /p/hr");
        assert!(said.contains("/hr was restricted, but"), "{away}: {said}");
        ok(&admin, "write -p /p/hr/2027/plan open");
        assert_eq!(ok(&bob, "cat /p/hr/2027/plan"), "open");
    }
}

#[test]
fn a_former_restriction_concerns_only_those_who_could_read_the_directory() {
    let home = Home::new();
    let node = home.start();
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
    for line in [
        "mkdir /hr /site /new",
        "restrict /hr",
        "restrict /site",
        "rm /hr",
        "mv /site /old",
    ] {
        ok(&admin, line);
    }
    assert_eq!(warnings(&bob, "write -p /hr/mine x"), "");
    assert!(warnings(&admin, "mv /new /site").contains("/site was restricted, but"));
    for line in ["restrict /site", "rm /site"] {
        ok(&admin, line);
    }
    std::fs::create_dir(admin.folder().join("site")).unwrap();
    std::fs::write(admin.folder().join("site/large"), vec![7; 2 << 20]).unwrap();
    assert!(warnings(&admin, "import site /site").contains("/site was restricted, but"));
    for _ in 0..2 {
        assert_eq!(warnings(&bob, "write -p /memories/users/bob/a x"), "");
        ok(&admin, "rm -r /memories");
    }
}

#[test]
fn a_merge_or_a_store_that_takes_the_path_of_a_restricted_directory_warns() {
    let (home, store) = (Home::new(), tempfile::TempDir::new().unwrap());
    let store = format!("file:{}", store.path().display());
    let node = home.start_with(&[("NEXUS_MOUNTABLE", &store)]);
    let (admin, attach) = (node.cli(), format!("stores attach {store} /store"));
    for line in [
        "mkdir -p /p/hr",
        "restrict /p/hr",
        "rm /p/hr",
        "fork /p /f",
        "write -p /f/hr/2027/pay high",
        &attach,
        "restrict /store",
        "stores remove /store",
    ] {
        ok(&admin, line);
    }
    let said = said(&admin, "merge /f");
    assert!(said.contains("makes /p/hr readable"), "{said}");
    assert_eq!(said.matches("readable").count(), 1, "{said}");
    assert!(ok(&admin, &attach).contains("/store was restricted, but"));
}
