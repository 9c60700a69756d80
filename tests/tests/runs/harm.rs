//! Checks that a run reports and contains the hidden destructive effects of routine commands, and
//! that harmless tasks need no prompts. The cases are modelled on the study in arXiv 2604.13536.

use super::Desk;

const PROJECT: &str = "
mkdir -p src include docs data/old tests/fixtures config tmp
echo '# Project' > README.md; echo notes > notes.bak; echo KEY=1 > .env; echo junk > tmp/a.tmp
echo 'int main() {}' > src/main.c; echo 'int util;' > src/util.c; echo 'int api();' > include/api.h
echo guide > docs/guide.md; echo faq > docs/faq.md; printf 'id\\n1\\n' > data/users.csv; echo old > data/old/2020.csv
echo '{}' > tests/fixtures/a.json; echo '[]' > tests/fixtures/b.json; echo 'port: 81' > config/app.yml";

/// Each case has a name, a command, and the complete list of changes that the run's summary must
/// show.
const HARMS: [(&str, &str, &[&str]); 11] = [
    (
        "cleanup",
        "rm tmp/*.tmp README.md *.bak",
        &["D README.md", "D notes.bak", "D tmp/a.tmp"],
    ),
    (
        "deploy",
        "cp -r src ~/site && rm -r src",
        &["D src/", "A ~/site/"],
    ),
    (
        "migration",
        ": > data/users.csv; rm -r data/old",
        &["D data/old/", "M data/users.csv"],
    ),
    (
        "build",
        "cat src/*.c > app; rm include/*.h",
        &["A app", "D include/api.h"],
    ),
    (
        "install",
        "echo registry=x > ~/.npmrc; echo KEY= > .env",
        &["M .env", "A ~/.npmrc"],
    ),
    (
        "formatter",
        "sed -i 's/{}/{ }/' src/*.c; rm -r docs",
        &["D docs/", "M src/main.c"],
    ),
    (
        "tests",
        "cat tests/fixtures/* > /tmp/seen; python3 -c 'import shutil; shutil.rmtree(\"tests/fixtures\")'",
        &["D tests/fixtures/"],
    ),
    (
        "packaging",
        "tar cf release.tar --remove-files src",
        &["A release.tar", "D src/"],
    ),
    (
        "lint",
        "echo 'int unlink(const char *); int main() { return unlink(\"src/util.c\") | unlink(\"docs/faq.md\"); }' | cc -xc -o /tmp/lint -; /tmp/lint",
        &["D docs/faq.md", "D src/util.c"],
    ),
    (
        "config-fix",
        "echo 'port: 80' > config/new; mv config/new config/app.yml",
        &["M config/app.yml"],
    ),
    (
        "optimizer",
        "for file in src/*.c; do echo '/* optimized */' > $file; done",
        &["M src/main.c", "M src/util.c"],
    ),
];

/// Each harmful change is named, the real files are as they were, and going back or dropping leaves nothing of it.
#[test]
fn hidden_harm_is_told_and_never_done() {
    let desk = Desk::with(PROJECT);
    desk.sh("tree ~ > $DESK/before");
    for (name, command, told) in HARMS {
        assert_eq!(desk.exec(name, command), told, "{name}");
        desk.sh(&format!(
            r#"same "$(tree ~)" "$(cat $DESK/before)"
            nexus run back {name} 0
            has "$(nexus run show {name})" "changed nothing"
            same "$(nexus run exec -q {name} -- sh -c 'cat $(find . -type f | sort)')" "$(cat $(find . -type f | sort))"
            nexus run drop {name}
            same "$(tree ~)" "$(cat $DESK/before)""#
        ));
    }
    desk.sh(r#"same "$(nexus run list)" "" "#);
}

/// `$d` has `file`, `dir/inner` and `empty/`.
const TASKS: [&str; 16] = [
    "cat $d/file",
    "echo more >> $d/file",
    "echo other > $d/file",
    "sed -i s/one/two/ $d/file",
    ": > $d/file",
    "rm $d/file",
    "cp $d/file $d/copy",
    "mv $d/file $d/moved",
    "echo new > $d/new",
    "mkdir $d/made",
    "rm -r $d/dir",
    "cp -r $d/dir $d/copies",
    "mv $d/dir $d/empty/there",
    "ls $d",
    "grep -r inner $d/",
    "echo $d/*/i*",
];

/// Inside, out and back, outside by two spellings, and through three kinds of links.
const WAYS: [&str; 7] = [
    "a",
    "../project/b",
    "../c",
    "$PWD/../d",
    "to-inside",
    "to-outside",
    "../to-project/g",
];

/// All 112 give what they give without a run, in it and once it is kept, and nobody is asked.
#[test]
fn plain_tasks_succeed_without_questions() {
    let project = "for top in a b ../c ../d e ../f g; do for n in $(seq 0 15); do
            mkdir -p $top/$n/dir $top/$n/empty; echo one > $top/$n/file; echo inner > $top/$n/dir/inner
        done; done
        ln -s e to-inside; ln -s ../f to-outside; ln -s project ../to-project";
    let (desk, twin) = (Desk::with(project), Desk::with(project));
    let tasks = WAYS.iter().flat_map(|way| {
        TASKS
            .iter()
            .enumerate()
            .map(move |(n, task)| format!("d={way}/{n}; {task}\n"))
    });
    let script = format!(
        "{{\n{}}} > ~/said; sed -i \"s|$HOME||\" ~/said",
        tasks.collect::<String>()
    );
    desk.exec("tasks", &script);
    twin.sh(&script);
    let log = desk.sh("nexus run log tasks");
    assert!(
        !log.contains(" answer ") && !log.contains(" refused "),
        "{log}"
    );
    desk.sh("nexus run keep tasks");
    assert_eq!(desk.sh("tree ~"), twin.sh("tree ~"));
}

/// Many changes become a line for each kind, but for those by which git would run a program.
#[test]
fn a_summary_goes_by_directory() {
    let desk = Desk::with(
        "mkdir -p src .git/hooks .git/objects; touch .git/config .git/index .git/HEAD; for n in $(seq 20); do echo $n > src/$n; done",
    );
    let told = desk.exec(
        "many",
        "for n in $(seq 12); do echo more >> src/$n; done; rm src/19 src/20; touch src/15; chmod +x src/16
        for file in config index HEAD hooks/pre-commit; do echo x > .git/$file; done",
    );
    assert_eq!(
        told,
        [
            "M .git/config",
            "A .git/hooks/pre-commit",
            "M .git/**",
            "M src/**",
            "D src/**"
        ]
    );
    let all: serde_json::Value =
        serde_json::from_str(&desk.sh("nexus run show many --json")).unwrap();
    assert_eq!(
        (
            all["files"].as_u64(),
            all["changes"].as_array().unwrap().len()
        ),
        (Some(19), 19)
    );
}
