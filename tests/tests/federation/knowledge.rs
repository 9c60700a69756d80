//! Tests links, memories, skills and contexts below and above mounts.

use nexus_tests::{Cli, Home, Node};
use serde_json::json;

use super::{lines, mount_both};
use crate::sharing::{key, ok, refused};

fn link(node: &Node<'_>, cli: &Cli, path: &str) -> String {
    let url = ok(cli, &format!("links create {path}"));
    url.replace(node.url(), "").trim_end_matches('/').to_owned()
}

fn recalled(cli: &Cli) -> Vec<String> {
    let mut all = lines(cli, "recall --wait");
    all.sort();
    all
}

#[test]
fn a_link_crosses_subzones_and_only_the_borders_on_its_path() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    ok(&ann, "write -p /co/eng/web/a one");
    ok(&ann, "write -p /co/sold/b two");
    let [top, eng, file, sold] =
        ["/co", "/co/eng", "/co/eng/web/a", "/co/sold"].map(|it| link(&node, &ann, it));
    ok(&admin, "zones split /co/eng");
    ok(&admin, "zones split /co/eng/web");
    ok(&admin, "zones split /co/sold --independent");
    ok(&admin, "zones create hr --at /co/eng/hr");
    ok(&admin, "write /co/eng/hr/pay three");
    ok(&admin, "ln -s hr/pay /co/eng/pay");
    ok(&admin, "write -p /co/eng/closed/c four");
    ok(&admin, "restrict /co/eng/closed");
    let said = format!("{:?}", admin.run(["links", "create", "/co"]));
    for named in ["/co/eng/hr", "/co/sold", "/co/eng/closed is restricted"] {
        assert!(said.contains(named), "{said}");
    }
    let [all, hr] = ["/co", "/co/eng/hr"].map(|it| link(&node, &admin, it));
    node.stop();
    let node = home.start();
    let status = |link: &str, path: &str| {
        node.http()
            .without_key()
            .get(&format!("{link}{path}"))
            .status
    };
    for (link, path, expected) in [
        (&top, "/eng/web/", 200),
        (&top, "/eng/web/a", 200),
        (&eng, "/web/a", 200),
        (&file, "", 200),
        (&hr, "/pay", 200),
        (&all, "/eng/closed/c", 200),
        (&top, "/eng/closed/c", 404),
        (&top, "/sold/b", 404),
        (&sold, "/b", 404),
        (&all, "/eng/hr/pay", 404),
        (&all, "/eng/pay", 404),
        (&all, "/eng/__sys__/", 404),
    ] {
        assert_eq!(status(link, path), expected, "{path}");
    }
    ok(&node.cli(), "restrict /co");
    assert_eq!(status(&file, ""), 404);
}

#[test]
fn a_split_changes_nobodys_memories() {
    let home = Home::new();
    let node = home.start();
    let agent = ok(
        &node.cli(),
        "keys create coder --agent --rights read-write --prefix /co/eng",
    );
    let keys = [key(&node, "ann"), key(&node, "bob"), agent];
    let (admin, callers) = (node.cli(), keys.each_ref().map(|it| node.cli_with(it)));
    let [ann, _, coder] = &callers;
    ok(&admin, "mkdir -p /co/eng");
    ok(&admin, "memories register /co/lore");
    ok(ann, "remember tea --name drink");
    ok(ann, "remember history --in /co/lore");
    ok(ann, "remember lunch --scope zone");
    ok(ann, "remember cake --name food");
    ok(ann, "write /co/contract.md signed");
    ok(ann, "mv /co/contract.md /memories/users/ann/moved.md");
    ok(coder, "remember tabs --name style");
    ok(coder, "remember builds --scope global");
    let (before, revision) = (callers.each_ref().map(recalled), node.http().revision());
    for split in ["/co", "/co/eng", "/memories", "/memories/users"] {
        ok(&admin, &format!("zones split {split}"));
    }
    node.stop();
    let node = home.start();
    let callers = keys.each_ref().map(|it| node.cli_with(it));
    assert_eq!(callers.each_ref().map(recalled), before);
    let [ann, bob, coder] = &callers;
    for root in ["/memories", "/co/lore"] {
        refused(
            ann,
            &format!("mkdir {root}/users/bob"),
            "personal directory",
        );
        ok(bob, &format!("remember coffee --name drink --in {root}"));
        ok(bob, &format!("cat {root}/users/bob/drink.md"));
        refused(ann, &format!("cat {root}/users/bob/drink.md"), "no such");
    }
    for (cli, path) in [
        (ann, "/memories/users/ann/drink.md"),
        (coder, "/co/eng/memories/agents/coder/style.md"),
    ] {
        ok(cli, &format!("remember other --supersedes {path}"));
        ok(cli, &format!("forget {path}"));
        assert_eq!(ok(&node.cli(), &format!("cat {path} --at {revision}")), "");
    }
    refused(ann, "forget /memories/users/ann/moved.md", "administrator");
    ok(
        ann,
        "mv /memories/users/ann/food.md /memories/users/ann/b.md",
    );
    ok(ann, "forget /memories/users/ann/b.md");
    refused(bob, "recall --in /co", "not in a memory directory");
    ok(bob, "recall --in /memories");
    ok(bob, "forget /memories/users/bob/drink.md");
    ok(&node.cli(), "restrict /");
    let newcomer = node.cli_with(&key(&node, "cy"));
    ok(&newcomer, "remember juice --name drink");
    assert_eq!(recalled(&newcomer), ["juice [/memories/users/cy/drink.md]"]);
}

#[test]
fn a_guest_has_its_own_memories_beyond_a_border() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let agent = |node: &Node<'_>, prefix: &str| {
        let create = format!("keys create coder --agent --rights read-write --prefix {prefix}");
        node.cli_with(&ok(&node.cli(), &create))
    };
    let agents = mount_both(&node, &peer).map(|top| (top, agent(&node, top)));
    ok(&agent(&peer, "/team/specs"), "remember secret");
    refused(&agents[1].1, "recall", "no role");
    ok(
        &peer.cli(),
        "share /team/specs --with agent:@peer.alice/coder --as editor",
    );
    ok(&node.cli(), "share /local --with agent:coder --as editor");
    for (top, coder) in &agents {
        ok(coder, "remember tabs");
        let found = recalled(coder).concat();
        let path = found
            .strip_prefix("tabs [")
            .expect(&found)
            .trim_end_matches(']');
        assert!(
            path.starts_with(&format!("{top}/memories/agents/@")),
            "{found}"
        );
        ok(coder, &format!("forget {path}"));
        assert!(
            coder
                .run(["recall", "--wait", "--scope", "all"])
                .stdout
                .is_empty()
        );
    }
    refused(&node.cli(), "links create /remote", "another cluster");
}

#[test]
fn skills_playbooks_and_contexts_follow_mounts() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let skill = b"---\nname: tidy\ndescription: Tidies up\n---\nTidy.";
    admin.ok_with_input(["write", "-p", "/skills/shared/tidy/SKILL.md"], skill);
    ok(&admin, "write -p /co/eng/a.txt aardvark");
    ok(&admin, "zones split /co/eng");
    ok(&admin, "zones split /skills");
    ok(&admin, "zones create hr --at /co/hr");
    ok(&admin, "write /co/hr/b.txt aardvark");
    for top in ["/co/eng", "/co/hr"] {
        let key = ok(
            &admin,
            &format!("keys create ann --rights read-write --prefix {top} --prefix /skills"),
        );
        ok(&admin, &format!("share {top} --with ann --as editor"));
        let http = node.http().with_key(&key);
        for (route, list, body, directory) in [
            (
                "skills/install",
                "skills",
                json!({"name": "tidy"}),
                ".agents/skills/tidy",
            ),
            (
                "playbooks/p",
                "playbooks",
                json!({"description": "d"}),
                "playbooks/p.md",
            ),
            (
                "trajectories",
                "trajectories",
                json!({"task": "t"}),
                "trajectories/users/",
            ),
        ] {
            http.post(&format!("/api/v2/{route}"), &body).ok();
            let listed = http.get(&format!("/api/v2/{list}")).ok().text();
            assert!(listed.contains(&format!("\"{top}/{directory}")), "{listed}");
        }
        refused(
            &node.cli_with(&key),
            "mkdir /skills/system",
            "only administrators",
        );
    }
    let context = |source| {
        node.http()
            .post("/api/v2/context", &json!({"sources": [source]}))
            .ok()
            .json()
    };
    for source in [
        json!({"glob": "/co/**/*.txt"}),
        json!({"search": "aardvark"}),
    ] {
        let built = context(source);
        let text = built["text"].to_string();
        assert!(
            text.contains("/co/eng/a.txt") && !text.contains("/co/hr"),
            "{built}"
        );
        assert_eq!(built["left_out"][0]["path"], "/co/hr");
    }
    assert_eq!(
        context(json!({"glob": "/co/hr/*.txt"}))["included"][0]["path"],
        "/co/hr/b.txt"
    );
}
