//! Tries each feature in each kind of tree, and makes the table of the results. Only a peer may refuse
//! a feature, and a wrong result fails the test.

use nexus_tests::{Cli, Cluster, Home, Polling};

use crate::automation::Receiver;
use crate::sharing::ok;

const LOOPBACK: [(&str, &str); 1] = [("NEXUS_OUTBOUND_HOSTS", "127.0.0.1")];

/// The reason why a command was refused.
type Tried<T = ()> = Result<T, String>;
type Feature = fn(&Place<'_>) -> Tried;

const FEATURES: [(&str, Feature); 15] = [
    ("Undo of a session", undo),
    ("Snapshots", snapshots),
    ("Forks and merges", forks),
    ("Locks", locks),
    ("Search", search),
    ("Work queues", queues),
    ("Share links", links),
    ("Memories", memories),
    ("Webhooks", webhooks),
    ("Workflows", workflows),
    ("Hooks", hooks),
    ("SQL", sql),
    ("Quotas", quotas),
    ("Roles", roles),
    ("Erasure", erasure),
];

/// Commands name `/team/top`, and the files are in `/team/top/in`.
struct Place<'a> {
    admin: &'a Cli,
    url: &'a str,
}

fn attempt(cli: &Cli, line: &str) -> Tried<String> {
    let line = line
        .replace("TOP", "/team/top")
        .replace("FILE", "/team/top/in/a");
    let output = cli.run_patiently(line.split(' '));
    let said = String::from_utf8_lossy(&output.stderr);
    match output.status.success() && !said.contains("not included") {
        true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
        false => Err(format!("{line}: {said}")),
    }
}

impl Place<'_> {
    fn run(&self, line: &str) -> Tried<String> {
        attempt(self.admin, line)
    }

    #[track_caller]
    fn shows(&self, line: &str, text: &str) -> Tried {
        self.run(line)
            .map(|said| assert!(said.contains(text), "{line}: {said}"))
    }

    #[track_caller]
    fn refuses(&self, line: &str) {
        assert!(self.run(line).is_err(), "{line}");
    }

    fn key(&self, options: &str) -> Tried<Cli> {
        Ok(Cli::new(
            self.url,
            &self.run(&format!("keys create {options} --rights read-write"))?,
        ))
    }

    fn column(&self) -> Vec<Tried> {
        let cell = |(_, feature): (&str, Feature)| {
            self.admin
                .ok_patiently("write -p /team/top/in/a good".split(' '));
            feature(self)
        };
        FEATURES.map(cell).into()
    }
}

fn undo(it: &Place<'_>) -> Tried {
    it.run("--session s write FILE bad")?;
    it.run("undo --session s")?;
    it.shows("cat FILE", "good")
}

fn snapshots(it: &Place<'_>) -> Tried {
    it.run("snapshots create TOP before")?;
    it.run("write FILE bad")?;
    it.run("snapshots restore before")?;
    it.run("snapshots delete before")?;
    it.shows("cat FILE", "good")
}

fn forks(it: &Place<'_>) -> Tried {
    it.run("fork TOP /team/try")?;
    it.run("write /team/try/in/a better")?;
    it.shows("cat FILE", "good")?;
    it.run("merge /team/try")?;
    it.run("rm -r /team/try")?;
    it.shows("cat FILE", "better")
}

fn locks(it: &Place<'_>) -> Tried {
    let lease = it.run("locks acquire FILE --ttl 5m")?;
    let token = lease.split(' ').next().unwrap_or_default();
    it.refuses("locks acquire FILE");
    it.run(&format!("locks release FILE {token}")).map(drop)
}

fn search(it: &Place<'_>) -> Tried {
    it.shows("grep -l good TOP", "in/a")?;
    it.shows("search --wait good", "in/a")
}

fn queues(it: &Place<'_>) -> Tried {
    it.run("mkdir TOP/in/jobs")?;
    it.run("tasks submit TOP/in/jobs 4711")?;
    it.shows("tasks next TOP/in/jobs", "4711")
}

fn links(it: &Place<'_>) -> Tried {
    let link = it.run("links create TOP")?;
    let url = format!("{}/in/a", link.trim_end_matches('/'));
    assert_eq!(
        nexus_tests::sh(it.admin.folder(), &format!("curl -sS '{url}'")),
        "good"
    );
    Ok(())
}

fn memories(it: &Place<'_>) -> Tried {
    let agent = it.key("coder --agent --prefix TOP/in")?;
    attempt(&agent, "remember billing:8443")?;
    attempt(&agent, "recall --wait billing").map(|said| assert!(said.contains("8443"), "{said}"))
}

fn webhooks(it: &Place<'_>) -> Tried {
    let receiver = Receiver::start();
    it.run(&format!("webhooks add tell {} --path TOP", receiver.url))?;
    it.run("write FILE news")?;
    // The lease of an earlier task may end first.
    while !receiver.next().1.contains("/team/top/in/a") {}
    it.run("webhooks remove tell").map(drop)
}

fn workflows(it: &Place<'_>) -> Tried {
    let path = "/team/top/.nexus/workflows/index.yaml";
    let text = "on: { files: { paths: 'in/*.md' } }\nsteps: [{ write: { path: in/index, content: done } }]";
    it.admin.ok_patiently(["write", "-p", path, text]);
    it.run(&format!("workflows enable {path}"))?;
    it.run("write TOP/in/new.md x")?;
    Polling::by_process().until("the workflow has run", || {
        it.run("cat TOP/in/index").is_ok()
    });
    Ok(())
}

fn hooks(it: &Place<'_>) -> Tried {
    let receiver = Receiver::start();
    it.run(&format!(
        "hooks add ask {} --before write --path TOP --timeout 20s",
        receiver.url
    ))?;
    it.run("write FILE checked")?;
    assert!(receiver.next().1.contains("/top/in/a"));
    it.run("hooks remove ask").map(drop)
}

fn sql(it: &Place<'_>) -> Tried {
    it.shows(
        "sql --cross-mounts --timeout 60s select\tpath\tfrom\tfiles",
        "/team/top/in/a",
    )
}

fn quotas(it: &Place<'_>) -> Tried {
    it.run("quotas set TOP --bytes 10KiB")?;
    it.run("write FILE small")?;
    it.refuses(&format!("write FILE {}", "x".repeat(20_000)));
    it.run("quotas remove TOP").map(drop)
}

fn roles(it: &Place<'_>) -> Tried {
    let ann = it.key("ann")?;
    it.run("restrict TOP")?;
    assert!(attempt(&ann, "cat FILE").is_err());
    it.run("share TOP --with ann")?;
    assert!(attempt(&ann, "cat FILE").is_ok() && attempt(&ann, "rm FILE").is_err());
    Ok(())
}

fn erasure(it: &Place<'_>) -> Tried {
    it.run("erase --yes TOP")?;
    it.refuses("cat FILE");
    Ok(())
}

fn on_one_node(prepare: impl FnOnce(&Cli)) -> Vec<Tried> {
    let home = Home::new();
    let node = home.start_with(&LOOPBACK);
    let (admin, url) = (&node.cli(), node.url());
    prepare(admin);
    Place { admin, url }.column()
}

fn split(admin: &Cli) {
    admin.ok_patiently(["mkdir", "-p", "/team/top/in"]);
    admin.ok_patiently(["zones", "split", "/team/top/in"]);
}

fn mount(admin: &Cli) {
    ok(admin, "zones create team --at /team");
    ok(admin, "share /team --with everyone --as editor");
}

fn below_a_peer() -> Vec<Tried> {
    let home = Home::new();
    let peer = home.start();
    ok(&peer.cli(), "mkdir /shared");
    let invitation = ok(
        &peer.cli(),
        "zones share /shared --peer us --role editor --everyone",
    );
    on_one_node(|admin| _ = ok(admin, &format!("zones join {invitation} /team --peer them")))
}

fn on_another_member() -> Vec<Tried> {
    let mut cluster = Cluster::of(2);
    (0..2).for_each(|node| cluster.take(node).kill());
    (0..2).for_each(|node| cluster.start_with(node, &LOOPBACK));
    cluster.wait_until_up_to_date(0, 1);
    let leader = cluster.leader(0);
    let (admin, url) = (&cluster.cli(leader), &cluster.url());
    split(admin);
    cluster.move_zone("in", &[1 - leader]);
    Place { admin, url }.column()
}

pub(super) fn blocks() -> Vec<String> {
    let columns = [
        ("One zone", on_one_node(|_| {})),
        ("Above a subzone", on_one_node(split)),
        ("Above a subzone on another member", on_another_member()),
        ("Below a mount", on_one_node(mount)),
        ("Below a peer's mount", below_a_peer()),
    ];
    let row = |name: &str, cells: [&str; 5]| format!("| {name} | {} |", cells.join(" | "));
    let mut rows = vec![
        row("Feature", columns.each_ref().map(|it| it.0)),
        row("---", ["---"; 5]),
    ];
    for (number, (name, _)) in FEATURES.iter().enumerate() {
        let cells = columns
            .each_ref()
            .map(|(place, tried)| match &tried[number] {
                Ok(()) => "yes",
                Err(_) if place.contains("peer") => "no",
                Err(why) => panic!("{place}: {why}"),
            });
        rows.push(row(name, cells));
    }
    let introduction = "A test tries each feature in each kind of [tree](../concepts/federation.md), with an admin \
        key of the root zone.\nWhere it says no, the command is refused or names the mount that it leaves out.";
    vec![introduction.to_owned(), rows.join("\n")]
}
