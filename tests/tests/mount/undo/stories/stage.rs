//! Plays a story with real programs, through one mount for each author.

use std::path::Path;
use std::{fs, io};

use nexus_tests::{Http, Node, Polling, binary, sh};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::model::{Tree, differences};
use super::story::{Author, Step, Story, WAYS};

#[derive(Clone, Copy)]
pub(super) struct Mount<'a> {
    pub(super) root: &'a Path,
    /// The actor and its key. The node's own mount has neither.
    pub(super) login: Option<(&'a str, &'a str)>,
}

/// The folder and the mounts of one story.
pub(super) struct Stage<'a> {
    pub(super) http: Http,
    /// The path of the story's folder in the zone.
    pub(super) folder: String,
    url: String,
    agent: Mount<'a>,
    person: Mount<'a>,
    scratch: TempDir,
}

impl<'a> Stage<'a> {
    pub(super) fn new(node: &Node<'_>, seed: usize, [agent, person]: [Mount<'a>; 2]) -> Self {
        Self {
            http: node.http(),
            folder: format!("/story-{seed}"),
            url: node.url().to_owned(),
            agent,
            person,
            scratch: TempDir::with_prefix("nexus-story-").expect("it is writable"),
        }
    }

    /// Plays the story, and returns the request that undoes the agent's part in it.
    pub(super) fn play(&self, story: &Story) -> Value {
        let since = self.http.revision().to_string();
        let folder_in = |mount: Mount<'_>| mount.root.join(&self.folder[1..]);
        let mut folder = folder_in(self.person);
        for (path, text) in &story.base {
            let path = folder.join(path);
            fs::create_dir_all(path.parent().expect("it is in a folder")).expect("it is mounted");
            fs::write(path, text).expect("it is mounted");
        }
        let mut tree = &story.base;
        for step in &story.steps {
            let mount = match step.author {
                Author::Agent => self.agent,
                Author::Person => self.person,
            };
            if folder != folder_in(mount) {
                sync(&folder);
                folder = folder_in(mount);
            }
            wait_for(tree, || read_folder(&folder).unwrap_or_default());
            self.run(step, mount, &folder);
            tree = &step.after;
        }
        sync(&folder);
        wait_for(tree, || self.stored());
        let mut request = match self.agent.login {
            Some((actor, _)) => json!({"actor": actor, "since": since}),
            None => json!({"session": format!("mount:{}", self.agent.root.display())}),
        };
        request["path_prefix"] = json!(self.folder);
        request
    }

    fn run(&self, step: &Step, mount: Mount<'_>, folder: &Path) {
        fs::write(self.scratch.path().join("new"), &step.text).expect("the folder is ours");
        let script = format!(
            "SCRATCH='{}' FOLDER='{}' NEXUS='{}'\n\
             export NEXUS_URL='{}' NEXUS_API_KEY='{}'\n{WAYS}\n{}",
            self.scratch.path().display(),
            self.folder,
            binary("nexus").display(),
            self.url,
            mount.login.map_or("", |(_, key)| key),
            step.command
        );
        sh(folder, &script);
    }

    /// Returns the story's files as the node has them.
    pub(super) fn stored(&self) -> Tree {
        let target = format!("/api/v2/list?path={}&recursive=true", self.folder);
        let page = self.http.get(&target).ok().json();
        let entries = page["entries"].as_array().expect("it is a list");
        let read = |entry: &Value| {
            let path = entry["path"].as_str().expect("it is text");
            (
                path[self.folder.len() + 1..].to_owned(),
                self.http.read(path).text(),
            )
        };
        entries
            .iter()
            .filter(|it| it["kind"] != "directory")
            .map(read)
            .collect()
    }
}

/// Makes a relaxed mount send the changes that it has deferred.
fn sync(folder: &Path) {
    let folder = fs::File::open(folder).expect("it is mounted");
    folder.sync_all().expect("the node accepts the changes");
}

fn wait_for(expected: &Tree, read: impl Fn() -> Tree) {
    let polling = Polling::by_request();
    loop {
        let wrong = differences(expected, &read());
        if wrong.is_empty() {
            return;
        }
        assert!(
            polling.pause(),
            "a step had another effect than planned: {wrong:#?}"
        );
    }
}

pub(super) fn read_folder(folder: &Path) -> io::Result<Tree> {
    let mut tree = Tree::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type()?.is_dir() {
            let below = read_folder(&entry.path())?.into_iter();
            tree.extend(below.map(|(path, text)| (format!("{name}/{path}"), text)));
        } else {
            tree.insert(name, fs::read_to_string(entry.path())?);
        }
    }
    Ok(tree)
}
