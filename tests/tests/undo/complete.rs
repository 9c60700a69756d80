//! Checks that an undo takes all of the selected work or names what is left, and takes no other work.

use nexus_tests::Home;

use super::team::{INCOMPLETE, Team, ok, paste_redo, report};

#[test]
fn a_redone_session_is_undone_again_and_a_moved_line_is_named() {
    let home = Home::new();
    let node = home.start();
    let Team {
        lead, coder, ann, ..
    } = Team::of(&node);
    ok(&lead, "write /f a\nb\nc\nd\ne\n");
    ok(&coder, "--session edit edit /f --old a --new AGENT");
    let printed = ok(&lead, "undo --session edit");
    ok(&ann, "edit /f --old e --new ANN");
    paste_redo(&lead, &printed);
    assert_eq!(ok(&lead, "cat /f"), "AGENT\nb\nc\nd\nANN");
    ok(&lead, "undo --session edit");
    assert_eq!(ok(&lead, "cat /f"), "a\nb\nc\nd\nANN");

    let names = "ann\ncat\ndan\neve\nfay";
    for path in ["/users", "/admins"] {
        ok(&lead, &format!("write {path} {names}\n"));
        ok(
            &coder,
            &format!("--session add write {path} {names}\nbot\n"),
        );
    }
    ok(&ann, "write /admins ann\nbot\ncat\ndan\neve\nfay\n");
    let undone = report(&lead, "undo --session add", INCOMPLETE);
    assert_eq!(undone["remaining"][0]["path"], "/admins", "{undone}");
    assert_eq!(undone["remaining"][0]["cause"], "moved_lines");
    assert_eq!(ok(&lead, "cat /users"), names);
}

#[test]
fn an_agent_is_undone_with_its_merged_work_and_its_sub_agents() {
    let home = Home::new();
    let node = home.start();
    let Team {
        lead, coder, ann, ..
    } = Team::of(&node);
    let http = node.http();
    let paths = ["/p/a", "/p/b", "/p/c", "/p/d"];
    let texts = || paths.map(|path| http.read(path).text());
    for path in paths {
        http.write(path, "old").ok();
    }
    ok(&lead, "fork /p /try");
    ok(&coder, "write /try/a bad");
    ok(&ann, "write /try/d ann");
    ok(&lead, "merge /try");
    let sub = node.cli_with(&ok(&coder, "delegate agent:sub write /p"));
    ok(&coder, "write /p/b bad");
    ok(&sub, "write /p/c bad");
    ok(&lead, "undo --actor agent:coder");
    assert_eq!(texts(), ["old", "old", "old", "ann"]);

    // The log records all three agents as working for Ann, but only one was started by the fixer.
    let key = ok(&ann, "delegate agent:fixer write /p");
    let fixer = node.cli_with(&key);
    let helper = node.cli_with(&ok(&fixer, "delegate agent:helper write /p"));
    let other = node.cli_with(&ok(&ann, "delegate agent:other write /p"));
    ok(&fixer, "write /p/a bad");
    ok(&helper, "write /p/b bad");
    ok(&other, "write /p/c other");
    ok(&ann, &format!("undo --delegation {key}"));
    assert_eq!(texts(), ["old", "old", "other", "ann"]);
}

#[test]
fn an_undo_and_its_printed_redo_reach_the_right_zones() {
    let home = Home::new();
    let node = home.start();
    let Team {
        lead,
        coder,
        ann_key,
        ..
    } = Team::of(&node);
    let http = node.http();
    ok(&lead, "zones create team --at /team");
    ok(&lead, "share /team --with agent:coder --as editor");

    // The revision of the undo in the mounted zone is one of Ann's writes in the root zone.
    let ann = http.with_key(&ann_key);
    for number in 0..30 {
        ann.write(&format!("/reports/{number}"), "text").ok();
    }
    for number in 1..=15 {
        http.write("/team/a", format!("v{number}")).ok();
    }
    for line in ["undo --last", "undo --last --path /team"] {
        http.write("/team/a", "earlier").ok();
        http.write("/team/a", "good").ok();
        let printed = ok(&lead, line);
        assert_eq!(http.read("/team/a").text(), "earlier");
        paste_redo(&lead, &printed);
        assert_eq!(http.read("/team/a").text(), "good");
        assert_eq!(report(&lead, "du /reports", 0)["files"], 30);
    }

    // A second, read-only mount of the zone does not block the undo.
    ok(&lead, "zones mount team /archive --read-only");
    ok(&coder, "write /team/a bad");
    ok(&lead, "undo --actor agent:coder");
    assert_eq!(http.read("/team/a").text(), "good");
}

#[test]
fn work_in_a_composed_root_is_named_with_the_command_that_undoes_it() {
    let home = Home::new();
    let node = home.start();
    let Team { lead, coder, .. } = Team::of(&node);
    ok(&lead, "zones create eng");
    ok(&lead, "--zone eng write /main.py good");
    ok(&lead, "write -p /docs/a.md good");
    ok(&lead, "zones mount eng /code --for agent:coder");
    ok(&lead, "zones mount root:/docs /docs --for agent:coder");
    ok(&coder, "write /code/main.py bad");
    ok(&coder, "write /docs/a.md bad");
    let output = lead.run(["undo", "--actor", "agent:coder"]);
    assert_eq!(ok(&coder, "cat /docs/a.md"), "good", "{output:?}");
    assert_eq!(output.status.code(), Some(INCOMPLETE), "{output:?}");
    let printed = String::from_utf8_lossy(&output.stdout);
    let advice = printed.split('`').nth(1).unwrap().replace('\'', "");
    ok(&lead, advice.strip_prefix("nexus ").unwrap());
    assert_eq!(ok(&coder, "cat /code/main.py"), "good");
}

#[test]
fn a_mount_session_of_several_actors_is_undone_for_one_of_them() {
    let home = Home::new();
    let node = home.start();
    let Team {
        lead, coder, ann, ..
    } = Team::of(&node);
    ok(&coder, "--session mount:/work write /junk junk");
    ok(&ann, "--session mount:/work write /report report");
    let refused = lead.fails(["undo", "--session", "mount:/work"]);
    for part in ["--actor", "agent:coder", "user:ann"] {
        assert!(refused.contains(part), "{refused}");
    }
    assert_eq!(ok(&lead, "cat /junk"), "junk");
    ok(&lead, "undo --session mount:/work --actor agent:coder");
    assert_eq!(node.http().read("/junk").status, 404);
    assert_eq!(ok(&lead, "cat /report"), "report");
}

#[test]
fn work_that_has_moved_to_another_zone_is_named() {
    let home = Home::new();
    let node = home.start();
    let Team { lead, coder, .. } = Team::of(&node);
    ok(&lead, "mkdir /eng");
    ok(&coder, "write /eng/split text");
    ok(&coder, "write /moved text");
    ok(&lead, "zones split /eng");
    ok(&lead, "mv /moved /eng/moved");
    let left = &report(&lead, "undo --actor agent:coder", INCOMPLETE)["remaining"];
    assert_eq!(left[0]["path"], "/moved");
    assert!(left[1].is_null(), "{left}");
    assert_eq!(node.http().read("/eng/split").status, 404);
    assert_eq!(ok(&lead, "cat /eng/moved"), "text");
}

#[test]
fn both_files_that_were_joined_come_back_although_the_result_has_changed() {
    let home = Home::new();
    let node = home.start();
    let Team {
        lead, coder, ann, ..
    } = Team::of(&node);
    let [a, b] =
        [10, 30].map(|from| String::from_iter((from..from + 12).map(|n| format!("{n}\n"))));
    ok(&lead, &format!("write -p /src/a {a}"));
    ok(&lead, &format!("write /src/b {b}"));
    for line in [&format!("write /all {a}{b}"), "rm /src/a", "rm /src/b"] {
        ok(&coder, line);
    }
    ok(&ann, &format!("write /all {a}{b}ANN\n"));
    ok(&lead, "undo --actor agent:coder --on-conflict skip");
    let read = |path| node.http().read(path).text();
    assert_eq!(["/src/a", "/src/b", "/all"].map(read), [&a, &b, "ANN\n"]);
}

#[test]
fn an_undo_that_would_give_a_document_a_key_twice_is_a_conflict() {
    let home = Home::new();
    let node = home.start();
    let Team {
        lead, coder, ann, ..
    } = Team::of(&node);
    ok(&lead, "write /c.toml port=80\na=1\nb=2\n");
    ok(&coder, "write /c.toml a=1\nb=2\n");
    ok(&ann, "write /c.toml a=1\nb=2\nport=81\n");
    let said = lead.fails(["undo", "--actor", "agent:coder"]);
    assert!(said.contains("/c.toml"), "{said}");
    ok(&ann, "write /c.toml a=1\nb=2\nc=3\n");
    ok(&lead, "undo --actor agent:coder");
    assert_eq!(ok(&lead, "cat /c.toml"), "port=80\na=1\nb=2\nc=3");
}
