//! Tests for skills, and for using search, memories and skills over MCP.

use nexus_tests::{Cli, Home, sh};
use serde_json::{Value, json};

use super::{answer, write};
use crate::mcp::Program;
use crate::sharing::{key, ok, refused};

fn draft(cli: &Cli, name: &str, description: &str, needs: &str) {
    write(
        cli,
        &format!("/drafts/{name}/SKILL.md"),
        &format!(
            "---\nname: {name}\ndescription: {description}\nmetadata:\n  dependencies: '{needs}'\n---\nDo it.\n"
        ),
    );
}

fn names(listed: &str) -> Vec<&str> {
    listed
        .lines()
        .filter_map(|line| line.split(' ').nth(2))
        .collect()
}

#[test]
fn a_skill_is_installed_with_what_it_needs_and_shared_once_another_approves() {
    let home = Home::new();
    let node = home.start();
    let [ann, bob] = ["ann", "bob"].map(|name| node.cli_with(&key(&node, name)));
    draft(&ann, "forms", "Fills in forms.", "pdf");
    write(
        &ann,
        "/drafts/own/SKILL.md",
        "---\nname: own\ndescription: x\nargument-hint: y\n---\n",
    );
    refused(
        &ann,
        "skills validate /drafts/own",
        "`argument-hint` is not a field",
    );
    ok(&ann, "skills install /drafts/own --workspace /v");
    refused(&ann, "skills validate /drafts/forms", "`pdf` was not found");
    draft(&ann, "pdf", "Reads documents.", "forms");
    assert_eq!(
        names(&ok(&ann, "skills install /drafts/forms --workspace /w")),
        ["/w/.agents/skills/forms", "/w/.agents/skills/pdf"]
    );
    assert_eq!(
        names(&ok(&ann, "skills search reading a document --workspace /w")),
        ["/w/.agents/skills/pdf"]
    );
    refused(
        &ann,
        "skills install /drafts/forms --workspace /w",
        "with this name already exists",
    );
    refused(&ann, "skills install /drafts/pdf --tier shared", "publish");
    refused(
        &ann,
        "skills publish /drafts/forms",
        "publish the dependency first",
    );

    draft(&ann, "pdf", "Reads documents.", "");
    let proposal = answer(&ann, "skills publish /drafts/pdf");
    let (id, copy) = (
        proposal["id"].as_str().unwrap(),
        proposal["path"].as_str().unwrap(),
    );
    let agent = node.cli_with(&ok(&ann, "delegate coder write /"));
    refused(&agent, &format!("skills approve {id}"), "someone else");
    write(&ann, &format!("{copy}/extra.sh"), "smuggled");
    refused(&bob, &format!("skills approve {id}"), "have changed");
    ok(&ann, &format!("rm {copy}/extra.sh"));
    assert_eq!(ok(&bob, "skills list"), "");
    ok(&bob, &format!("skills approve {id}"));
    assert_eq!(names(&ok(&bob, "skills list")), ["/skills/shared/pdf"]);
    assert_eq!(
        names(&ok(&bob, "skills list --workspace /w")),
        ["/w/.agents/skills/forms", "/w/.agents/skills/pdf"]
    );
}

#[test]
fn skills_that_other_programs_load_are_installed_and_served_with_a_warning() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let long = format!("description: {}", "long ".repeat(300));
    let cases = [
        ("bare", "", "should begin with front matter"),
        ("colon", "description: Use when: asked", "plain text"),
        ("hint", "argument-hint: [a] [b]", "plain text"),
        ("long", &long, "1024 characters"),
        (
            "pinned",
            "metadata:\n  dependencies: python>=3.8, @a/b",
            "lists packages",
        ),
        (
            "plain",
            "metadata:\n  dependencies: pandas",
            "`pandas` was not found",
        ),
        ("title", "name: Release Notes", "which is used instead"),
    ];
    let warnings = |line: &str| {
        let output = cli.run(line.split(' '));
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    for (name, yaml, warning) in cases {
        let text = format!("---\n{yaml}\n---\n# Steps\n\nDo it.").replace("---\n\n---\n", "");
        write(&cli, &format!("/drafts/{name}/SKILL.md"), &text);
        let said = warnings(&format!("skills install /drafts/{name}"));
        assert!(said.contains(warning), "{name}: {said}");
    }
    assert_eq!(warnings("skills list").lines().count(), cases.len());
    assert!(warnings("skills publish plain").contains("`pandas`"));
    assert_eq!(warnings("skills install colon --name mended").trim(), "");
    let served = Program::start(&cli, &[]).ask("skills/list", &json!({}));
    let served = served["result"]["skills"].as_array().unwrap();
    assert_eq!(served.len(), cases.len() + 1);
    assert_eq!(
        served[0]["frontmatter"],
        json!({"name": "bare", "description": "Do it."})
    );

    ok(&cli, "skills export title title.zip");
    assert_eq!(
        answer(&cli, "skills import title.zip --replace")["name"],
        "title"
    );
    // A skill without any name must not replace the directory of the tier.
    sh(
        cli.folder(),
        "echo Do it. > SKILL.md && python3 -m zipfile -c nameless.zip SKILL.md",
    );
    refused(&cli, "skills import nameless.zip --replace", "a name must");
}

#[test]
fn archives_of_skills_go_out_and_come_in_and_hostile_ones_do_not() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    draft(&cli, "pdf", "Reads documents.", "");
    write(&cli, "/drafts/pdf/scripts/run.sh", "true");
    ok(&cli, "chmod 755 /drafts/pdf/scripts/run.sh");
    ok(&cli, "skills export /drafts/pdf pdf.zip");
    ok(&cli, "skills import pdf.zip --tier system");
    assert_eq!(
        answer(&cli, "skills validate pdf")["files"],
        answer(&cli, "skills validate /drafts/pdf")["files"]
    );
    assert_eq!(
        answer(&cli, "stat /skills/system/pdf/scripts/run.sh")["mode"],
        "0755"
    );
    let script = "import shutil, zipfile\nfor name, entry, size in [('out', 'pdf/../../x', 1), ('bomb', 'pdf/x', 17 << 20)]:\n \
                  shutil.copy('pdf.zip', name + '.zip'); z = zipfile.ZipFile(name + '.zip', 'a', 8); z.writestr(entry, b' ' * size); z.close()";
    std::fs::write(cli.folder().join("make.py"), script).unwrap();
    sh(cli.folder(), "python3 make.py");
    for (file, why) in [
        ("out.zip", "leads out"),
        ("bomb.zip", "16 MiB"),
        ("make.py", "not a valid ZIP archive"),
    ] {
        refused(&cli, &format!("skills import {file}"), why);
    }
}

#[test]
fn an_agents_program_searches_remembers_and_loads_skills() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    draft(&cli, "pdf", "Reads documents.", "");
    ok(&cli, "skills install /drafts/pdf");
    write(&cli, "/.agents/skills/broken/SKILL.md", "");
    node.http()
        .write(
            "/c.pdf",
            &include_bytes!("../../samples/documents/contract.pdf")[..],
        )
        .ok();
    ok(&cli, "search status --wait");
    let mut program = Program::start(&cli, &[]);
    let mut tool = |name: &str, arguments: Value| program.tool(name, &arguments);
    assert_eq!(
        tool("search", json!({"query": "notice period"})),
        "/c.pdf:4-4 page 2\n  Either side may terminate with thirty days of notice.\n"
    );
    assert!(
        tool("read", json!({"path": "/c.pdf", "offset": 4})).starts_with("     4\tEither side")
    );
    assert!(
        tool("remember", json!({"text": "Notice is thirty days"}))
            .starts_with("stored: Notice is thirty days [/memories/")
    );
    ok(&cli, "search status --wait");
    let recalled = tool("recall", json!({"query": "notice"}));
    assert!(tool("remember", json!({"text": recalled})).starts_with("recalled: "));

    let (uri, listed) = (
        "skill://workspace/pdf/SKILL.md",
        program.ask("skills/list", &json!({})),
    );
    let text = program.ask("resources/read", &json!({"uri": uri}))["result"]["contents"][0]["text"]
        .as_str()
        .unwrap()
        .to_owned();
    std::fs::write(cli.folder().join("read"), &text).unwrap();
    let file = json!({"uri": uri, "size": text.len(), "digest": format!("sha256:{}", &sh(cli.folder(), "sha256sum read")[..64])});
    let entry = json!({"uri": uri, "frontmatter": {"name": "pdf", "description": "Reads documents.", "metadata": {"dependencies": ""}}, "resources": [file]});
    assert_eq!(listed["result"]["skills"], json!([entry]));
    assert_eq!(
        program.ask("skills/get", &json!({"uri": uri}))["result"]["skill"],
        entry
    );
    for wrong in [
        "skill://workspace/broken/SKILL.md",
        "skill://workspace/pdf/../../../c.pdf",
    ] {
        for method in ["skills/get", "resources/read"] {
            assert_eq!(
                program.ask(method, &json!({"uri": wrong}))["error"]["code"],
                -32602
            );
        }
    }
}
