//! Tests for the skills that a skill lists under `requires`.

use nexus_tests::{Cli, Home, sh};
use serde_json::json;

use super::{answer, write};
use crate::mcp::Program;
use crate::sharing::{key, ok, refused};

fn text(path: &str, requires: &str) -> String {
    let name = path.rsplit('/').next().unwrap();
    format!("---\nname: {name}\ndescription: A skill.\nrequires: {requires}\n---\nDo it.\n")
}

fn skill(cli: &Cli, path: &str, requires: &str) {
    write(cli, &format!("{path}/SKILL.md"), &text(path, requires));
}

/// Runs a command that prints no warning, and returns the sorted paths of the skills that it lists.
#[track_caller]
fn paths(cli: &Cli, line: &str) -> Vec<String> {
    let output = cli.run(line.split(' '));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {said}");
    assert!(!said.contains("warning"), "{line}: {said}");
    let listed = String::from_utf8(output.stdout).unwrap();
    let paths = listed.lines().filter_map(|line| line.split(' ').nth(2));
    let mut paths: Vec<String> = paths.map(str::to_owned).collect();
    paths.sort();
    paths
}

/// Runs a command that succeeds with a warning.
#[track_caller]
fn warned(cli: &Cli, line: &str, words: &str) {
    let output = cli.run(line.split(' '));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {said}");
    assert!(said.contains(words), "{line}: {said}");
}

/// Installs, exports and imports skills after these directories have become zones.
fn skills_come_along(zones: &[&str]) {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    skill(&cli, "/skills/system/files", "[]");
    skill(&cli, "/skills/shared/pdf", "files");
    skill(&cli, "/drafts/pdf", "[never-read]");
    skill(&cli, "/drafts/forms", "[pdf]");
    skill(&cli, "/drafts/tax", "[forms, pdf]");
    skill(&cli, "/drafts/visa", "forms, files");
    skill(&cli, "/drafts/lost", "[forms, gone]");
    skill(&cli, "/drafts/hen", "[egg]");
    skill(&cli, "/drafts/egg", "[hen]");
    ok(&cli, "mkdir /v /w");
    for zone in zones {
        ok(&cli, &format!("zones split {zone}"));
    }
    let (cycle, gone) = ("hen -> egg -> hen", "`lost` requires `gone`");
    refused(&cli, "skills install /drafts/hen --workspace /w", cycle);
    refused(&cli, "skills validate /drafts/hen", cycle);
    refused(&cli, "skills validate /drafts/lost", gone);
    refused(&cli, "skills export /drafts/hen hen.zip", "cycle");
    assert_eq!(ok(&cli, "ls /w"), "");

    assert_eq!(
        paths(&cli, "skills install /drafts/tax --workspace /w"),
        ["/w/.agents/skills/forms", "/w/.agents/skills/tax"]
    );
    assert_eq!(
        paths(&cli, "skills install /drafts/visa --workspace /w"),
        ["/w/.agents/skills/visa"]
    );
    paths(&cli, "skills validate tax --workspace /w");
    assert_eq!(
        paths(&cli, "skills install /drafts/forms"),
        ["/.agents/skills/forms"]
    );

    ok(&cli, "skills export tax tax.zip --workspace /w");
    ok(&cli, "skills export visa visa.zip --workspace /w");
    let unpack = "python3 -m zipfile -e tax.zip out && ls out";
    let unpacked = sh(cli.folder(), unpack);
    assert_eq!(unpacked.trim(), "files\nforms\npdf\ntax");
    assert_eq!(paths(&cli, "skills import tax.zip --workspace /v").len(), 4);
    assert_eq!(
        paths(&cli, "skills import visa.zip --workspace /v"),
        ["/v/.agents/skills/visa"]
    );

    sh(
        cli.folder(),
        "cd out && python3 -m zipfile -c ../bare.zip tax",
    );
    paths(&cli, "skills import bare.zip --workspace /w --replace");
    warned(&cli, "skills install /drafts/lost --workspace /w", gone);
    warned(&cli, "skills export lost lost.zip --workspace /w", gone);
    warned(&cli, "skills import lost.zip --workspace /v", gone);
    ok(&cli, "rm -r /skills/system/files");
    let import = "skills import bare.zip --workspace /w --replace";
    warned(&cli, import, "`pdf` requires `files`");
}

#[test]
fn required_skills_come_along_or_nothing_changes() {
    skills_come_along(&[]);
}

#[test]
fn required_skills_come_along_from_a_zone_of_tiers() {
    skills_come_along(&["/skills"]);
}

#[test]
fn required_skills_come_along_into_the_zone_of_a_workspace() {
    skills_come_along(&["/drafts", "/v", "/w"]);
}

#[test]
fn a_required_skill_must_be_visible_and_approved() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let [ann, bob] = ["ann", "bob"].map(|name| node.cli_with(&key(&node, name)));
    skill(&ann, "/drafts/forms", "[pdf]");
    skill(&bob, "/drafts/pdf", "[]");
    ok(&bob, "restrict /drafts/pdf");
    let install = "skills install /drafts/forms --workspace /drafts --replace";
    warned(&ann, install, "requires `pdf`");

    let proposal = answer(&bob, "skills publish /drafts/pdf");
    warned(&ann, install, "requires `pdf`");
    ok(&bob, "skills install /drafts/pdf");
    ok(&bob, "rm -r /drafts/pdf");
    for line in [
        "publish /drafts/forms",
        "install /drafts/forms --tier shared",
    ] {
        refused(&admin, &format!("skills {line}"), "publish the dependency");
    }
    let id = proposal["id"].as_str().unwrap();
    ok(&admin, &format!("skills approve {id}"));
    ok(&admin, "skills install /drafts/forms --tier shared");

    ok(&bob, "mkdir /drafts/pdf");
    skill(&bob, "/drafts/pdf", "[forms]");
    refused(&bob, "skills publish /drafts/pdf", "pdf -> forms -> pdf");
}

#[test]
fn a_skill_that_requires_a_program_is_shared_with_a_warning() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    skill(&cli, "/drafts/log", "[git]");
    let (publish, git) = ("skills publish /drafts/log", "`log` requires `git`");
    warned(&cli, publish, git);
    let again = answer(&cli, publish);
    assert!(again["warnings"][0].as_str().unwrap().contains(git));
    let id = again["id"].as_str().unwrap();
    warned(&cli, &format!("skills approve {id}"), git);
    warned(&cli, "skills install log --tier system", git);
}

#[test]
fn a_chain_of_required_skills_is_limited() {
    let home = Home::new();
    let node = home.start();
    let http = node.http();
    for number in 0..=65 {
        let requires = match number {
            0 => "[]".to_owned(),
            _ => format!("s{}", number - 1),
        };
        let path = format!("/drafts/s{number}");
        http.write(&format!("{path}/SKILL.md"), text(&path, &requires))
            .ok();
    }
    refused(&node.cli(), "skills install /drafts/s65", "more than 64");
    assert_eq!(paths(&node.cli(), "skills install /drafts/s64").len(), 65);
}

#[test]
fn agents_learn_what_a_skill_requires_and_other_uses_of_the_field_work() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    skill(&cli, "/.agents/skills/forms", "[removed]");
    skill(&cli, "/drafts/git", "{bins: [git]}");
    skill(&cli, "/drafts/plot", "[matplotlib, python>=3.8]");
    for name in ["git", "plot"] {
        ok(&cli, &format!("skills install /drafts/{name}"));
        let validate = format!("skills validate {name}");
        refused(&cli, &validate, "not a list of skill names");
    }
    let shown = answer(&cli, "skills validate forms");
    assert_eq!(shown["dependencies"], json!(["removed"]));
    let served = Program::start(&cli, &[]).ask("skills/list", &json!({}));
    let served = served["result"]["skills"].as_array().unwrap();
    assert_eq!(served.len(), 3);
    assert_eq!(served[0]["frontmatter"]["requires"], json!(["removed"]));
}
