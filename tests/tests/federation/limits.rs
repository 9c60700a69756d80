//! Tests quotas, retention and SQL above and below mounts.

use nexus_tests::{Cli, Home};

use super::lines;
use crate::sharing::{ok, refused};

fn write(path: &str, bytes: usize) -> String {
    format!("write -p {path} {}", "x".repeat(bytes))
}

/// Makes the subzones `/co/a` and `/co/a/b`, and the border `/co/other`.
fn split(admin: &Cli) {
    ok(admin, "zones split /co/a");
    ok(admin, "zones split /co/a/b");
    ok(admin, "zones create other --at /co/other");
}

#[test]
fn a_quota_limits_all_subzones_together_to_the_byte() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let key = ok(&admin, "keys create eve --rights read-write");
    let eve = node.cli_with(&key);
    ok(&admin, "mkdir -p /co/a/b/small");
    ok(&admin, "quotas set /co/a/b/small --bytes 10");
    ok(&eve, &write("/co/a/b/old", 100));
    split(&admin);
    refused(&eve, &write("/co/a/b/small/f", 11), "quota");
    refused(&eve, "quotas remove /co/a/b/small", "rights");

    ok(&admin, "quotas set /co --bytes 1000");
    ok(&eve, &write("/co/a/b/f", 200));
    ok(&eve, &write("/co/a/f", 200));
    refused(&eve, &write("/co/f", 501), "quota");
    ok(&eve, &write("/co/f", 500));
    node.kill();

    let node = home.start();
    let (admin, eve) = (node.cli(), node.cli_with(&key));
    for full in ["/co/g", "/co/a/g", "/co/a/b/g"] {
        refused(&eve, &write(full, 1), "quota");
    }
    assert!(ok(&eve, "quotas list /co/a/b").ends_with("100%  /co"));
    assert_eq!(lines(&admin, "quotas list").len(), 2);
    ok(&eve, "rm /co/a/f");
    ok(&eve, &write("/co/a/b/g", 200));

    ok(&admin, &write("/co/other/in/f", 2000));
    ok(&admin, "quotas set /co/other/in --files 1");
    refused(&admin, &write("/co/other/in/g", 1), "quota");
    assert!(ok(&admin, "quotas list /co/other").ends_with("/co/other/in"));
    ok(&admin, "quotas remove /co");
    ok(&eve, &write("/co/a/b/h", 2000));
}

#[test]
fn retention_and_sql_see_one_tree() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    ok(&admin, &write("/co/a/b/f.log", 1));
    split(&admin);
    let files = ["/co/a/b/f.log", "/co/a/b/kept/f.log", "/co/other/f.log"];
    for (file, size) in files.iter().flat_map(|it| [(it, 2), (it, 3)]) {
        ok(&admin, &write(file, size));
    }
    let sql = |query: &str| {
        let rows = ok(
            &admin,
            &format!("sql --timeout 60s --csv {}", query.replace(' ', "/**/")),
        );
        rows.lines().last().unwrap().to_owned()
    };
    let sizes = "select count(distinct inode),sum(size),min(path),count(distinct author) from files where size>0";
    assert_eq!(sql(sizes), "2,6,/co/a/b/f.log,1");
    assert_eq!(sql("select count(*) from versions"), "5");
    assert_eq!(
        sql("select sum(size) from files where directory='/co/other'"),
        "3"
    );
    assert!(
        ok(
            &admin,
            "sql --timeout 60s --cross-mounts select(path)from(files)"
        )
        .contains(files[2])
    );
    let eve = node.cli_with(&ok(&admin, "keys create eve --rights read-write"));
    refused(&eve, "sql select(path)from(files)", "admin");

    let versions = || {
        ok(&admin, "retention run");
        files.map(|file| lines(&admin, &format!("versions {file}")).len())
    };
    ok(&admin, "retention set /co/a/b/kept --max-versions 5");
    ok(&admin, "retention set /co/*/**/*.log --max-versions 1");
    assert_eq!(versions(), [1, 2, 2]);
    ok(&admin, "retention remove /co/a/b/kept");
    ok(&admin, "retention set /co/other --max-versions 1");
    ok(&admin, "--zone other retention run");
    assert_eq!(versions(), [1, 1, 1]);
    ok(&admin, "retention remove /co/other");

    // An agent cannot shorten the retention of earlier versions by moving the subzones.
    let bot = node.cli_with(&ok(&admin, "keys create bot --agent --rights read-write"));
    ok(&admin, "zones unmount /co/other");
    ok(&admin, "retention set /tmp/** --max-versions 1");
    ok(&admin, &write("/co/a/b/deed", 1));
    ok(&admin, &write("/co/a/b/deed", 2));
    ok(&bot, "mv /co /tmp");
    ok(&admin, &write("/tmp/a/b/deed", 3));
    ok(&admin, &write("/tmp/a/b/deed", 4));
    ok(&admin, "retention run");
    assert_eq!(lines(&admin, "versions /tmp/a/b/deed").len(), 3);
}
