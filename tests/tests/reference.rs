//! The generated pages in `docs/reference` match the code.
//!
//! Each test renders its pages and compares them with the files. `cargo xtask docs` runs the same
//! tests with the variable [`WRITE`] set, which makes them write the files instead.

mod commands;
mod deployments;
mod errors;
mod markdown;
mod metrics;
mod settings;

use std::fs;
use std::path::{Path, PathBuf};

use nexus_tests::{Home, client_tool, run};

const WRITE: &str = "NEXUS_WRITE_REFERENCE";
const GENERATED: &str = "This page is generated from the code by `cargo xtask docs`. To change it, \
                         change the code and run that command.";

#[test]
fn the_page_of_commands_is_current() {
    let pages = commands::pages();
    for page in &pages {
        check(&page.file, &page.title, &page.blocks);
    }
    let folder = repository().join("docs/reference/commands");
    for entry in fs::read_dir(folder).expect("the folder exists") {
        let path = entry.expect("the folder is readable").path();
        let is_generated = pages.iter().any(|page| path.ends_with(&page.file));
        assert!(
            is_generated,
            "{} belongs to no topic; delete it",
            path.display()
        );
    }
}

#[test]
fn the_page_of_settings_is_current() {
    check("settings.md", "Settings", &settings::blocks());
}

#[test]
fn the_page_of_errors_is_current() {
    check("errors.md", "Errors", &errors::blocks());
}

#[test]
fn the_page_of_metrics_is_current() {
    check("metrics.md", "Metrics", &metrics::blocks());
}

#[test]
fn the_page_of_deployments_is_current() {
    check(
        "deployments.md",
        "Features by deployment",
        &deployments::blocks(),
    );
}

/// The generated modules of the Python package have every operation of the node.
#[test]
fn the_page_of_python_operations_is_current() {
    let home = Home::new();
    let node = home.start();
    run(client_tool("python")
        .arg(repository().join("clients/python/tools/generate.py"))
        .arg(node.url())
        .args(std::env::var_os(WRITE).is_none().then_some("--check")));
}

/// The generated modules of the TypeScript package have every operation of the node.
#[test]
fn the_page_of_typescript_operations_is_current() {
    let home = Home::new();
    let node = home.start();
    run(crate::typescript_package::node_js()
        .arg("tools/generate.js")
        .arg(node.url())
        .args(std::env::var_os(WRITE).is_none().then_some("--check")));
}

/// Compares a page with its file, or writes the file. The first block is the introduction.
fn check(name: &str, title: &str, blocks: &[String]) {
    let (introduction, body) = (&blocks[0], blocks[1..].join("\n\n"));
    let text = format!("# {title}\n\n{introduction}\n\n{GENERATED}\n\n{body}");
    let lines: Vec<_> = text.lines().map(str::trim_end).collect();
    let page = lines.join("\n") + "\n";
    let path = repository().join("docs/reference").join(name);
    if std::env::var_os(WRITE).is_some() {
        let folder = path.parent().expect("a page is in a folder");
        fs::create_dir_all(folder).expect("docs/reference is writable");
        fs::write(path, page).expect("docs/reference is writable");
        return;
    }
    assert!(
        fs::read_to_string(path).is_ok_and(|stored| stored == page),
        "docs/reference/{name} does not match the code; run `cargo xtask docs` and commit the result"
    );
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Reads a source file, given its path from the root of the repository.
fn source(path: &str) -> String {
    let text = fs::read_to_string(repository().join(path));
    text.unwrap_or_else(|error| panic!("cannot read {path}: {error}"))
}
