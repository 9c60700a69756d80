//! Tests of `.ci/run` and its helpers, on a small workspace with one library.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::shell::root;

/// The scripts, and the files that they read.
const COPIED: &str = ".ci/run .ci/cache .ci/temp-disk rust-toolchain.toml xtask/rustc.sh \
    xtask/src/setup/tools.rs clients/requirements.txt deploy/fetch-model.sh clients/typescript/package.json \
    clients/typescript/package-lock.json crates/nexus-console/package.json \
    crates/nexus-console/package-lock.json";

struct Machine(TempDir);

impl Machine {
    /// Creates a machine that has a library outside any checkout.
    fn new() -> Self {
        let machine = Self(TempDir::new().unwrap());
        let library = machine.0.path().join("library");
        write(&library, "Cargo.toml", &package("library"));
        write(&library, "src/lib.rs", "");
        machine
    }

    fn checkout(&self, name: &str, main: &str) -> PathBuf {
        let folder = self.0.path().join(name);
        let library = self.0.path().join("library");
        let dependency = format!("[dependencies]\nlibrary.path = '{}'", library.display());
        write(&folder, "Cargo.toml", &(package("xtask") + &dependency));
        write(&folder, "src/main.rs", &format!("fn main() {{ {main} }}"));
        write(&folder, "clients/plugin/Cargo.toml", &package("plugin"));
        write(&folder, "clients/plugin/src/lib.rs", "");
        write(&folder, ".cargo/config.toml", "alias.xtask = 'run --'");
        for path in COPIED.split_whitespace() {
            let text = fs::read_to_string(root().join(path)).unwrap();
            write(&folder, path, &text);
        }
        folder
    }

    /// Returns whether CI passes in a checkout, and what it printed.
    fn run(&self, checkout: &Path) -> (bool, String) {
        let ended = Command::new("bash")
            .arg(checkout.join(".ci/run"))
            .env("XDG_CACHE_HOME", self.0.path().join("cache"))
            .env("CARGO_TERM_COLOR", "never")
            .env_remove("CARGO_TARGET_DIR")
            .output()
            .unwrap();
        let printed = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
        assert!(!printed.contains("not be saved"), "{printed}");
        (ended.status.success(), printed)
    }
}

fn package(name: &str) -> String {
    format!("[workspace]\n[package]\nname = '{name}'\nedition = '2024'\n")
}

fn write(folder: &Path, path: &str, text: &str) {
    let path = folder.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

#[test]
fn a_second_checkout_reuses_tools_and_libraries_but_compiles_its_own_code() {
    let machine = Machine::new();
    // Its sources are older than the other's build, so cargo would take that build for its own.
    let main = r#"panic!("has the tool: {}", std::fs::exists(".tools/tool").unwrap())"#;
    let second = machine.checkout("second", main);
    let first = machine.checkout("first", r#"std::fs::write(".tools/tool", "").unwrap()"#);
    let (passed, printed) = machine.run(&first);
    assert!(passed && printed.contains("Compiling library"), "{printed}");
    fs::remove_dir_all(first).unwrap();

    let (passed, printed) = machine.run(&second);
    assert!(!passed && printed.contains("tool: true"), "{printed}");
    assert!(!printed.contains("Compiling library"), "{printed}");

    write(&second, "xtask/src/setup/tools.rs", "other tools");
    let (_, printed) = machine.run(&second);
    assert!(printed.contains("tool: false"), "{printed}");
    assert!(printed.contains("Compiling library"), "{printed}");
}

#[test]
fn the_temporary_disk_passes_on_a_failure_and_leaves_nothing_behind() {
    let folder = TempDir::new().unwrap();
    let ended = Command::new("bash")
        .arg(root().join(".ci/temp-disk"))
        .args(["sh", "-c", "rm $(mktemp) && exit 3"])
        .env("TMPDIR", folder.path())
        .output()
        .unwrap();
    assert_eq!(ended.status.code(), Some(3), "{ended:?}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn a_checkout_that_has_a_build_keeps_it() {
    let machine = Machine::new();
    let checkout = machine.checkout("checkout", "");
    fs::create_dir_all(checkout.join("target/debug")).unwrap();
    assert!(machine.run(&checkout).0);
    assert!(checkout.join("target/debug/xtask").exists());
    assert!(!machine.0.path().join("cache").exists());
}

#[test]
fn a_run_passes_while_the_cache_is_unusable_or_in_use() {
    let machine = Machine::new();
    let cache = machine.0.path().join("cache");
    fs::write(&cache, "").unwrap();
    let (passed, printed) = machine.run(&machine.checkout("first", ""));
    assert!(passed && printed.contains("cannot be created"), "{printed}");

    fs::remove_file(&cache).unwrap();
    fs::create_dir_all(cache.join("nexus-ci")).unwrap();
    let other_run = fs::File::open(cache.join("nexus-ci")).unwrap();
    other_run.lock().unwrap();
    let (passed, printed) = machine.run(&machine.checkout("second", ""));
    assert!(passed && printed.contains("another run uses"), "{printed}");
}
