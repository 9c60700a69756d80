//! Tests sandboxes and `run` steps in containers, with a strict stand-in for Docker's command line.
//! `cargo xtask containers` checks the isolation and the limits on the real Podman.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use nexus_tests::{Home, Node, Polling, WAIT_MAX, sh};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::automation::enable;

const TINY: &str = "container:tiny:1";

struct Docker(TempDir);

impl Docker {
    fn new() -> Self {
        let docker = Self(TempDir::new().expect("it is writable"));
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("containers/docker.py");
        symlink(script, docker.place("docker")).expect("it is writable");
        docker.sh(r#"mkdir images registry containers; touch calls images/tiny:1 images/other registry/absent
            echo '{"ServerVersion": "28.2.2", "MemoryLimit": true, "PidsLimit": false}' > info.json"#);
        docker
    }

    fn place(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn sh(&self, script: &str) -> String {
        sh(self.0.path(), script)
    }

    fn calls(&self) -> String {
        self.sh("cat calls")
    }

    fn containers(&self) -> usize {
        self.sh("ls containers").lines().count()
    }

    fn node<'home>(&self, home: &'home Home, more: &[(&str, &str)]) -> Node<'home> {
        let path = std::env::var_os("PATH").expect("tests have a PATH");
        let program = self.place("docker").display().to_string();
        let mut settings = vec![
            ("PATH", path.to_str().expect("it is UTF-8")),
            ("NEXUS_SANDBOXES_FOR", "writers"),
            ("NEXUS_SANDBOXES_ENGINE", program.as_str()),
            ("NEXUS_SANDBOXES_IMAGES", "tiny:1, absent, nowhere"),
            ("OF_THE_NODE", "its own"),
        ];
        settings.extend_from_slice(more);
        let node = home.start_with(&settings);
        node.cli().ok(["write", "-p", "/p/a", "old"]);
        node.cli().ok(["workflow", "commands", "/p"]);
        node
    }
}

fn create(node: &Node<'_>, provider: &str) -> Value {
    let new = json!({"name": "s", "provider": provider, "template_id": "/p"});
    node.http().rpc("sandbox_create", &new)
}

fn run(node: &Node<'_>, made: &Value, code: &str) -> Value {
    let id = &made["result"]["sandbox_id"];
    let program = json!({"sandbox_id": id, "language": "bash", "code": code});
    node.http().rpc("sandbox_run", &program)
}

#[track_caller]
fn says(answer: &Value, words: &str) {
    assert!(answer.to_string().contains(words), "{answer}");
}

#[test]
fn a_container_works_on_the_fork_and_reaches_nothing_else() {
    let (home, docker) = (Home::new(), Docker::new());
    let node = docker.node(&home, &[("NEXUS_SANDBOXES_MAX_MEMORY", "64MiB")]);
    let (cli, made) = (node.cli(), create(&node, TINY));
    let fork = made["result"]["fork"].as_str().expect("it was created");
    let read = |name: &str| cli.ok(["cat", &format!("{fork}/{name}")]);

    docker.sh("echo '*' > outside");
    let script = format!(
        "ls -A; printf new > a; printf kept > ~/own; printf log > .DS_Store; printf b > b
        ln -s {0}/outside .gitignore; ln -s {0} out; ln -s {0} .nexus-folder; mkdir .git; exit 3",
        docker.0.path().display()
    );
    let ran = run(&node, &made, &script);
    assert_eq!(ran["result"]["exit_code"], 3, "{ran}");
    assert_eq!(ran["result"]["stdout"], "a\n");
    for skipped in ["skipped .gitignore:", "skipped out:", "skipped .git:"] {
        says(&ran, skipped);
    }
    assert_eq!(["a", "b", ".DS_Store"].map(read), ["new", "b", "log"]);
    assert!(!cli.ok(["ls", "-a", "-R", fork]).contains("outside"));
    assert!(docker.place("outside").exists());
    assert_eq!(cli.ok(["cat", "/p/a"]), "old");

    let id = made["result"]["sandbox_id"].as_str().expect("it has an id");
    cli.ok(["undo", "--session", &format!("run:{id}")]);
    let ran = run(&node, &made, "cat a ~/own");
    assert_eq!(ran["result"]["stdout"], "oldkept", "{ran}");

    let calls = docker.calls();
    let user = docker.sh("echo --user=$(id -u):$(id -g)");
    for option in ["--network=none", "--memory=67108864", user.trim()] {
        assert!(calls.contains(option), "{calls}");
    }
    for secret in [node.key(), "its own", "printf"] {
        assert!(!calls.contains(secret), "{calls}");
    }
    assert_eq!(docker.containers(), 0);
    assert!(node.stop().success());
    assert_eq!(sh(&home.data(), "ls containers"), "");
}

#[test]
fn only_an_allowed_image_is_used_and_only_the_operator_allows_a_download() {
    let (home, docker) = (Home::new(), Docker::new());
    let node = docker.node(&home, &[]);
    for image in ["other", "tiny", "--privileged", "tiny:1 --privileged", ""] {
        says(&create(&node, &format!("container:{image}")), "not allowed");
    }
    says(&create(&node, "container"), "needs an image");
    says(&create(&node, "local:tiny:1"), "has no image");
    assert_eq!(docker.calls(), "");
    says(&create(&node, "container:absent"), "sandboxes.pull");
    assert!(!docker.place("images/absent").exists());
    assert!(node.stop().success());

    let open = ("NEXUS_SANDBOXES_NETWORK", "open");
    let node = docker.node(&home, &[("NEXUS_SANDBOXES_PULL", "true"), open]);
    says(&create(&node, "container:nowhere"), "manifest unknown");
    let ran = run(&node, &create(&node, "container:absent"), "cat a");
    assert_eq!(ran["result"]["stdout"], "old", "{ran}");
    assert!(!docker.calls().contains("--network"));
}

#[test]
fn a_rule_that_a_container_cannot_enforce_is_refused() {
    let (home, docker) = (Home::new(), Docker::new());
    for setting in [
        ("NEXUS_SANDBOXES_ALLOW_HOSTS", "example.org"),
        ("NEXUS_SANDBOXES_MAX_STAGED", "1GiB"),
        ("NEXUS_SANDBOXES_IMAGES", "--privileged"),
    ] {
        let (on, images) = (
            ("NEXUS_SANDBOXES_FOR", "admins"),
            ("NEXUS_SANDBOXES_IMAGES", "tiny:1"),
        );
        let said = home
            .launch(&[on, images, setting])
            .wait_for_last_words(WAIT_MAX);
        assert!(said.contains("sandboxes.images"), "{said}");
    }
    let home = Home::new();
    let node = docker.node(&home, &[("NEXUS_SANDBOXES_MAX_PROCESSES", "20")]);
    says(&create(&node, TINY), "cannot enforce");
    docker.sh("rm docker");
    says(&create(&node, TINY), "sandboxes.engine");
}

#[test]
fn a_steps_changes_are_merged_only_if_it_succeeds() {
    const WORKFLOW: &str = r#"
on: {manual: true}
inputs: {word: {}}
steps:
  - image: tiny:1
    env: {WORD: '{{ inputs.word }}'}
    run: printf %s "$WORD" > a; test "$WORD" != bad"#;
    let (home, docker) = (Home::new(), Docker::new());
    let node = docker.node(&home, &[]);
    let cli = node.cli();
    enable(&cli, "/p/.nexus/workflows/w.yaml", WORKFLOW);
    cli.fails(["workflow", "run", "w", "word=bad"]);
    assert_eq!(cli.ok(["cat", "/p/a"]), "old");
    cli.ok(["workflow", "run", "w", "word=--privileged $(odd)"]);
    assert_eq!(cli.ok(["cat", "/p/a"]), "--privileged $(odd)");
    assert!(!docker.calls().contains("privileged"));
    let log = node.process().log();
    assert!(!log.contains("Workspaces/Fork"), "{log}");

    let missing = WORKFLOW.replace("tiny:1", "absent");
    enable(&cli, "/p/.nexus/workflows/missing.yaml", &missing);
    cli.fails(["workflow", "run", "missing", "word=x"]);
    let shown = cli.ok(["workflow", "show", "3"]);
    assert!(shown.contains("does not have this image"), "{shown}");
}

#[test]
fn a_container_is_removed_after_a_timeout_a_stop_and_a_kill_of_the_node() {
    let (home, docker) = (Home::new(), Docker::new());
    let node = docker.node(&home, &[]);
    let made = create(&node, TINY);
    let id = &made["result"]["sandbox_id"];
    let brief = json!({"sandbox_id": id, "language": "bash", "code": "sleep 600", "timeout": 0.5});
    let ran = node.http().rpc("sandbox_run", &brief);
    assert_eq!(ran["result"]["timed_out"], true, "{ran}");
    assert_eq!(docker.containers(), 0);

    let started = docker.place("started");
    let script = format!("touch {}; sleep 600", started.display());
    let has_started =
        || Polling::by_request().until("the program starts", || fs::remove_file(&started).is_ok());
    let long = json!({"sandbox_id": id, "language": "bash", "code": script});
    let http = node.http();
    let running = std::thread::spawn(move || http.rpc("sandbox_run", &long));
    has_started();
    node.http().rpc("sandbox_stop", &json!({"sandbox_id": id}));
    assert_eq!(docker.containers(), 0);
    says(&running.join().unwrap(), "the sandbox has ended");

    let workflow = format!("on: {{files: in/*}}\nsteps: [{{image: 'tiny:1', run: '{script}'}}]");
    enable(&node.cli(), "/p/.nexus/workflows/w.yaml", &workflow);
    node.cli().ok(["write", "-p", "/p/in/0", "x"]);
    has_started();
    node.kill();
    Polling::by_process().until("the container is removed", || docker.containers() == 0);
}

#[test]
fn nothing_is_pushed_while_the_container_exists_and_the_next_start_removes_it() {
    let (home, docker) = (Home::new(), Docker::new());
    let node = docker.node(&home, &[]);
    let made = create(&node, TINY);
    docker.sh("touch stuck");
    says(&run(&node, &made, "echo new > unsent"), "could not remove");
    assert!(!node.cli().ok(["log"]).contains("unsent"));
    assert!(node.stop().success());
    assert_eq!(docker.containers(), 1);

    docker.sh("rm stuck");
    let _node = docker.node(&home, &[]);
    assert_eq!(docker.containers(), 0);
    assert_eq!(sh(&home.data(), "ls containers"), "");
}
