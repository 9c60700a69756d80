//! Tests the expansion of `~` and environment variables in settings.

use nexus_node::RawConfig;
use nexus_node::paths::{escape, expand};

use crate::config::column;

fn expanded(setting: &str, value: &str, is_from_file: bool) -> Result<String, String> {
    expand(setting, value, is_from_file, &|name| match name {
        "HOME" => Some("/h".into()),
        "ODD" => Some("/a&b".into()),
        _ => None,
    })
}

#[test]
fn paths_are_expanded_also_inside_uris_and_nothing_else_is() {
    for (setting, value, expected) in [
        ("data", "~/x", "/h/x"),
        ("data", "/srv$HOME/a:b", "/srv/h/a:b"),
        ("metastore", "redb:~/m", "redb:/h/m"),
        ("object_store", "local://${HOME}/o", "local:///h/o"),
        ("object_cache", "local:~/c,1GiB", "local:/h/c,1GiB"),
        ("object_cache", "local:~,1GiB", "local:/h,1GiB"),
        ("record_store", "sqlite:$HOME/r", "sqlite:/h/r"),
        ("master_key", "file:~/key", "file:/h/key"),
        ("master_key", "command:cat $X", "command:cat $X"),
        ("sandboxes.hidden", "~/a, $HOME/b", "/h/a,/h/b"),
        ("mountable", "s3://$b,file://~/", "s3://$b,file:///h/"),
        ("search.embedder", "http://h/$v", "http://h/$v"),
        ("cache_store", "redis://u:$pw@h", "redis://u:$pw@h"),
        (
            "metastore",
            "postgresql://u:$pw@h/d?password=$pw&sslkey=~/k&sslcert=$ODD/c",
            "postgresql://u:$pw@h/d?password=$pw&sslkey=/h/k&sslcert=/a%26b/c",
        ),
    ] {
        assert_eq!(expanded(setting, value, true).unwrap(), expected);
    }
}

#[test]
fn a_flag_is_not_expanded_a_second_time() {
    assert_eq!(expanded("data", "/srv/$a", false).unwrap(), "/srv/$a");
    assert_eq!(expanded("data", "~/x", false).unwrap(), "/h/x");
    let shown = escape("data", "/srv/$a");
    assert_eq!(expanded("data", &shown, true).unwrap(), "/srv/$a");
}

/// Fails for a new setting that takes a plain path, until it is listed.
#[test]
fn every_setting_that_is_described_as_a_path_is_expanded() {
    let words = [
        "The folder",
        "a folder that",
        "A folder",
        "PEM file",
        "empty local directory",
        "paths",
    ];
    let raw = RawConfig::default();
    for (name, about) in column(&raw, "name").iter().zip(column(&raw, "about")) {
        if words.iter().any(|word| about.contains(word)) {
            let value = expanded(name, "~/x", true);
            assert_eq!(value.unwrap(), "/h/x", "{name}");
        }
    }
}
