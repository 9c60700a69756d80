//! Tests `nexus run`, which runs a command in a private view of a folder. The real files change
//! only when the run is kept.

use std::path::{Path, PathBuf};
use std::process::Command;

use nexus_tests::{binary, sh};
use tempfile::TempDir;

mod access_lists;
mod agent_state;
mod agents;
mod borders;
mod by_file;
mod databases;
mod git;
mod git_model;
mod groups;
mod harm;
mod in_place;
mod in_place_git;
mod in_place_repeats;
mod jobs;
mod keeping;
mod kills;
mod limits;
mod live;
mod model;
mod moves;
mod network;
mod on_node;
mod other_names;
mod points;
mod proposing;
mod readme;
mod reviewing;
mod rules;
mod trouble;
mod warnings;
mod wholes;
mod work;
mod worktrees;

/// Shell functions that are available to every test script.
const FUNCTIONS: &str = r#"
# Prints the name, type, mode, link target and checksum of every entry below a directory.
tree() { (cd "$1" && find . -printf '%p %y %m %l\n' | LC_ALL=C sort && find . -type f -print0 | LC_ALL=C sort -z | xargs -0r cksum); }
same() { [ "$1" = "$2" ] || { printf 'expected:\n%s\nfound:\n%s\n' "$2" "$1"; exit 1; }; }
has() { case "$1" in *"$2"*) ;; *) printf 'expected "%s" in:\n%s\n' "$2" "$1"; exit 1;; esac; }
lacks() { case "$1" in *"$2"*) printf 'did not expect "%s" in:\n%s\n' "$2" "$1"; exit 1;; esac; }
# Asserts that the command fails and prints the given text.
refused() { why=$1; shift; if said=$("$@" 2>&1); then echo "not refused: $*: $said"; exit 1; fi; has "$said" "$why"; }
# Starts a shell in a run, in the background; `inside` runs a line in that shell, and `leave` ends it.
enter() { mkfifo ../../in ../../out; nexus run -q "$@" -- sh <../../in >../../out 2>&1 & entered=$!; exec 8>../../in 9<../../out; inside true; }
inside() { echo "$1; echo END" >&8; while read -r line <&9 && [ "$line" != END ]; do echo "$line"; done; }
leave() { exec 8>&- 9<&-; wait $entered; rm ../../in ../../out; }
"#;

/// A temporary home folder that contains a project.
struct Desk(TempDir);

impl Drop for Desk {
    fn drop(&mut self) {
        // Only root can remove the contents of a read-only folder.
        let mut chmod = Command::new("chmod");
        drop(chmod.args(["-R", "u+rwX"]).arg(self.0.path()).output());
    }
}

impl Desk {
    /// Creates the folders and runs `script` to populate the project.
    #[track_caller]
    fn with(script: &str) -> Self {
        let desk = Self(TempDir::with_prefix("nexus-desk-").expect("it is writable"));
        std::fs::create_dir_all(desk.project()).expect("it is writable");
        std::fs::write(desk.0.path().join("functions"), FUNCTIONS).expect("it is writable");
        desk.sh(script);
        desk
    }

    fn home(&self) -> PathBuf {
        self.0.path().join("home")
    }

    fn project(&self) -> PathBuf {
        self.home().join("project")
    }

    /// Runs a script in the project, outside of any run; what it said.
    #[track_caller]
    fn sh(&self, script: &str) -> String {
        let nexus = binary("nexus");
        let programs = nexus.parent().unwrap_or(Path::new("/")).display();
        let (home, desk) = (self.home(), self.0.path().display());
        let places = format!(
            "export RUSTUP_HOME=\"${{RUSTUP_HOME:-$HOME/.rustup}}\" HOME='{}' DESK='{desk}' PATH='{programs}':\"$PATH\"\n\
             export XDG_DATA_HOME=\"$DESK/data\" XDG_CONFIG_HOME=\"$DESK/config\"\nunset NEXUS_RUN CODEX_HOME CLAUDE_CONFIG_DIR GIT_CONFIG_GLOBAL\numask 022",
            home.display()
        );
        sh(&self.project(), &format!("{places}\n{FUNCTIONS}\n{script}"))
    }

    /// Runs a script in a run; the lines of its summary, each as its mark and path.
    #[track_caller]
    fn exec(&self, run: &str, script: &str) -> Vec<String> {
        let output = self
            .nexus()
            .args(["run", "exec", run, "--", "sh", "-euc", script])
            .output()
            .expect("it starts");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{said}");
        let lines = said
            .lines()
            .skip_while(|line| !line.starts_with("run "))
            .filter(|line| line.starts_with("  "));
        lines
            .map(|line| {
                line.split_whitespace()
                    .take(2)
                    .collect::<Vec<_>>()
                    .join(" ")
            })
            .collect()
    }

    fn nexus(&self) -> Command {
        let mut nexus = Command::new(binary("nexus"));
        nexus
            .env("HOME", self.home())
            .env_remove("NEXUS_RUN")
            .current_dir(self.project());
        nexus
            .env("XDG_DATA_HOME", self.0.path().join("data"))
            .env("XDG_CONFIG_HOME", self.0.path().join("config"));
        nexus
    }
}
