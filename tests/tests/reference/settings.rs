//! Renders the page of settings from the declarations that `nexus-node config show` prints.

use nexus_node::RawConfig;

use super::markdown::{code, sentence, table};

const INTRODUCTION: &str = "\
This page lists every setting of `nexus-node`. The options of the `nexus` client are in
[Commands](commands.md#global-options).";

const SOURCES: &str = "\
## Sources and precedence

A node reads its settings when it starts. Each source in this list overrides those before it:

1. The default.
2. The TOML file that `--config` or `NEXUS_CONFIG` names. A dot in a setting's name separates a
   table from its key, so `log.level` is `level` in the table `[log]`. A value is a single string,
   number or boolean; write a list as one comma-separated string.
3. The setting's environment variable.
4. The setting's flag, if it has one.
5. `--set NAME=VALUE`, which works for every setting.

An unknown setting is an error. `nexus-node config show` prints the effective value of each setting
and its source, and `nexus-node config check` tests whether the configured stores can be used.

## All settings

A blank default means that the setting is empty. A flag that is shown after `mount` belongs to the
command `nexus-node mount`.";

pub(super) fn blocks() -> Vec<String> {
    let (parser, flags) = (nexus_node::command_line(), nexus_node::setting_flags());
    let is_top_level = |flag: &str| {
        let mut options = parser.get_arguments();
        options.any(|option| option.get_long() == flag.strip_prefix("--"))
    };
    let settings = RawConfig::default().to_json();
    let mut rows = Vec::new();
    for setting in settings.as_array().expect("the settings are an array") {
        let field = |name: &str| setting[name].as_str().expect("each field is a string");
        let flag = match flags.iter().find(|pair| pair.0 == field("name")) {
            Some(&(_, flag)) if is_top_level(flag) => code(flag),
            Some(&(_, flag)) => format!("`mount {flag}`"),
            None => String::new(),
        };
        rows.push([
            code(field("name")),
            code(field("variable")),
            flag,
            code(field("default")),
            sentence(field("about")),
        ]);
    }
    let header = [
        "Setting",
        "Environment variable",
        "Flag",
        "Default",
        "Description",
    ];
    vec![
        INTRODUCTION.to_owned(),
        SOURCES.to_owned(),
        table(header, &rows),
    ]
}
