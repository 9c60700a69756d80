//! Runs the shell blocks of the tour and the README against the real binaries.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use nexus_tests::{Cli, Process, WAIT_MAX, WORK_MAX, binary, run, widened};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use crate::real_tree::sample_repository;

/// The line that the test prints after the last command of the tour.
const FINISHED: &str = "the tour is over";

/// The only commands of the README that no test runs, because they build the programs. `runs::readme`
/// runs the script of the demo.
const EXEMPT: [&str; 2] = ["cargo xtask demo", "cargo xtask test"];

/// The README's block that starts a node in the foreground.
const START_NODE: &str = "nexus-node\n";

/// The text in the README that a reader replaces with the values that the node printed.
const PLACEHOLDERS: &str = "NEXUS_URL=http://127.0.0.1:2026 NEXUS_API_KEY=sk-...";

/// A stand-in for Claude Code. The script's opening comment describes its behaviour.
const CLAUDE: &str = include_str!("tour/claude.sh");

#[test]
fn the_tour_works() {
    let tour = read_page("docs/getting-started/tour.md");
    let (_, rest) = tour
        .split_once("<!-- tour:begin -->\n")
        .expect("the tour has a begin marker");
    let (marked, _) = rest
        .split_once("<!-- tour:end -->\n")
        .expect("the tour has an end marker");
    let script = shell_blocks(marked).concat();
    assert!(script.contains("nexus verify"), "{script}");
    let folder = TempDir::with_prefix("nexus-tour-").expect("the temporary folder is writable");
    let process = Process::start(
        bash(&format!("{script}echo {FINISHED}"), folder.path())
            .current_dir(sample_repository(&folder))
            .env("PATH", path_with_binaries())
            .env("TMPDIR", folder.path()),
    );
    let _group = ProcessGroup(process.id());
    let timeout = WORK_MAX * u32::try_from(widened(2)).expect("the factor is small");
    process.wait_for_line("that the tour is over", timeout, |line| {
        (line == FINISHED).then_some(())
    });
}

/// Runs every block of the README that does not use `nexus run` twice. `runs::readme` runs the others.
#[test]
fn the_readme_works_with_a_node() {
    let (checkout, blocks) = (Checkout::create(), ReadmeBlocks::read().with_node);
    let (first, rest) = blocks.split_first().expect("the README has blocks");
    assert_eq!(first, START_NODE);
    let node = Process::start(
        checkout
            .bash(first)
            .env("PATH", path_with_binaries())
            .env("NEXUS_LISTEN", "127.0.0.1:0"),
    );
    let _group = ProcessGroup(node.id());
    let printed = |prefix: &str| {
        node.wait_for_line(prefix, WAIT_MAX, |line| {
            line.strip_prefix(prefix).map(str::to_owned)
        })
    };
    let (url, key) = (printed("listening on "), printed("admin key: "));

    let script = rest.concat().repeat(2);
    assert!(script.contains(PLACEHOLDERS), "{script}");
    let values = format!("NEXUS_URL={url} NEXUS_API_KEY={key}");
    let output = run(&mut checkout.bash(&script.replace(PLACEHOLDERS, &values)));

    assert!(
        output.contains("/project/from-mcp.txt"),
        "the log shows the agent's write: {output}"
    );
    let listing = Cli::new(&url, &key).ok(["ls", "/project"]);
    assert!(
        listing.contains("guides") && !listing.contains("from-mcp.txt"),
        "the removal and the agent's write are both undone: {listing}"
    );
}

/// Every shell block of the README, without the exempt commands.
pub(crate) struct ReadmeBlocks {
    /// The blocks that use `nexus run`, and therefore need FUSE and user namespaces.
    pub(crate) with_runs: Vec<String>,
    /// All other blocks.
    with_node: Vec<String>,
}

impl ReadmeBlocks {
    pub(crate) fn read() -> Self {
        let (with_runs, with_node) = shell_blocks(&read_page("README.md"))
            .iter()
            .map(String::as_str)
            .map(without_exempt_commands)
            .filter(|block| !block.is_empty())
            .partition(|block| block.contains("nexus run "));
        Self {
            with_runs,
            with_node,
        }
    }
}

fn without_exempt_commands(block: &str) -> String {
    let is_exempt = |line: &str| {
        let command = line.split_once(" #").map_or(line, |(command, _)| command);
        EXEMPT.contains(&command.trim())
    };
    block
        .split_inclusive('\n')
        .filter(|line| !is_exempt(line))
        .collect()
}

/// A temporary home folder with a stand-in for `claude` and the parts of a built checkout that
/// the README uses.
pub(crate) struct Checkout(TempDir);

impl Checkout {
    pub(crate) fn create() -> Self {
        let home = TempDir::with_prefix("nexus-readme-").expect("the temporary folder is writable");
        let checkout = Self(home);
        let (folder, bin) = (checkout.folder(), checkout.0.path().join("bin"));
        fs::create_dir_all(folder.join("target")).expect("the home folder is writable");
        symlink(binaries(), folder.join("target/debug")).expect("the home folder is writable");
        let docs = repository().join("docs");
        run(Command::new("cp").arg("-r").arg(docs).arg(folder));
        fs::create_dir(&bin).expect("the home folder is writable");
        fs::write(bin.join("claude"), CLAUDE).expect("the home folder is writable");
        fs::set_permissions(bin.join("claude"), fs::Permissions::from_mode(0o755))
            .expect("the script exists");
        checkout
    }

    /// The folder in which the README's commands are typed.
    pub(crate) fn folder(&self) -> PathBuf {
        self.0.path().join("nexus")
    }

    /// Returns a shell that runs `script` as if in a new terminal. The script must add the
    /// binaries to its own `PATH`.
    pub(crate) fn bash(&self, script: &str) -> Command {
        let mut command = bash(script, self.0.path());
        command
            .current_dir(self.folder())
            .env("PATH", path_with(self.0.path().join("bin")));
        command
    }
}

/// Returns a shell with a clean environment that traces `script` and stops at the first failure.
fn bash(script: &str, home: &Path) -> Command {
    let mut command = Command::new("bash");
    command
        .args(["-euo", "pipefail", "-x", "-c", script])
        .env_clear()
        .env("HOME", home)
        .process_group(0);
    command
}

/// Returns the contents of each `bash` block in a Markdown text.
///
/// Panics at any other block except a diagram, so that a command cannot go untested because of
/// how its block is labelled.
pub(crate) fn shell_blocks(markdown: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut lines = markdown.split_inclusive('\n');
    while let Some(line) = lines.next() {
        let Some(language) = line.trim().strip_prefix("```") else {
            continue;
        };
        let block: String = lines
            .by_ref()
            .take_while(|line| line.trim() != "```")
            .collect();
        match language {
            "bash" => blocks.push(block),
            // The tests of the Python package run the README's Python example.
            "mermaid" | "python" => {}
            _ => panic!("no test runs this `{language}` block; label it `bash`:\n{block}"),
        }
    }
    blocks
}

/// Reads a page, given its path from the top of the repository.
pub(crate) fn read_page(path: &str) -> String {
    fs::read_to_string(repository().join(path)).expect("the page is readable")
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The folder that contains `nexus` and `nexus-node`.
fn binaries() -> PathBuf {
    binary("nexus-node")
        .parent()
        .expect("the binary is in target/<profile>")
        .to_owned()
}

pub(crate) fn path_with_binaries() -> OsString {
    path_with(binaries())
}

/// Returns this process's `PATH` with `folder` in front.
fn path_with(folder: PathBuf) -> OsString {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let all = [folder].into_iter().chain(std::env::split_paths(&path));
    std::env::join_paths(all).expect("no path contains a colon")
}

/// Kills a shell and its children when dropped, so that a failed script leaves no node running.
struct ProcessGroup(u32);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let shell = i32::try_from(self.0).ok().and_then(Pid::from_raw);
        // This fails harmlessly if every process in the group has already exited.
        let _ = kill_process_group(shell.expect("a child has an id"), Signal::KILL);
    }
}
