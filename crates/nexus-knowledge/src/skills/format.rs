//! Validates the front matter of `SKILL.md` against <https://agentskills.io/specification>.

use serde_json::{Map, Value};

const FIELDS: [&str; 6] = [
    "name",
    "description",
    "license",
    "compatibility",
    "metadata",
    "allowed-tools",
];

/// Validates the front matter of the skill in the directory called `directory`. Returns the errors,
/// which make the skill unusable, and the warnings.
pub(super) fn problems(front: &Map<String, Value>, directory: &str) -> (Vec<String>, Vec<String>) {
    let text = |name: &str| front.get(name).and_then(Value::as_str);
    let has_length = |name, most| {
        text(name).is_some_and(|text| !text.trim().is_empty() && text.chars().count() <= most)
    };
    let name = text("name").unwrap_or_default();
    let is_word = |word: &str| {
        !word.is_empty()
            && word
                .chars()
                .all(|it| it.is_alphanumeric() && !it.is_uppercase())
    };
    let is_absent_or = |name, fits: fn(&Value) -> bool| front.get(name).is_none_or(fits);
    let needed = [
        (
            has_length("name", 64) && name.split('-').all(is_word),
            "`name` must be 1 to 64 lower-case letters and digits, optionally separated \
             by single hyphens",
        ),
        (
            name.is_empty() || name == directory,
            "`name` must match the name of the skill's directory",
        ),
        (
            has_length("description", 1_024),
            "`description` must be a string of 1 to 1024 characters",
        ),
    ];
    let others = [
        (
            !front.contains_key("compatibility") || has_length("compatibility", 500),
            "`compatibility` must be a string of 1 to 500 characters",
        ),
        (
            is_absent_or("license", Value::is_string),
            "`license` must be a string",
        ),
        (
            is_absent_or("allowed-tools", Value::is_string),
            "`allowed-tools` must be one string, with spaces between the tools",
        ),
        (
            is_absent_or("metadata", |all| {
                all.as_object()
                    .is_some_and(|all| all.values().all(Value::is_string))
            }),
            "`metadata` must have only strings as values; put quotes around numbers, and \
             spaces between dependencies",
        ),
    ];
    let unknown = front
        .keys()
        .filter(|field| !FIELDS.contains(&field.as_str()));
    let unknown = unknown.map(|field| {
        format!(
            "`{}` is not a field of the skill format; other programs expect it as a \
             string under `metadata`",
            field.escape_debug()
        )
    });
    let broken = |(holds, rule): (bool, &str)| (!holds).then(|| rule.to_owned());
    (
        needed.into_iter().filter_map(broken).collect(),
        others
            .into_iter()
            .filter_map(broken)
            .chain(unknown)
            .collect(),
    )
}

/// Returns the names of the skills that this skill depends on.
pub(super) fn dependencies(front: &Map<String, Value>) -> Vec<String> {
    let named = crate::note::words(
        front
            .get("metadata")
            .map(|metadata| &metadata["dependencies"]),
    );
    named
        .iter()
        .flat_map(|names| names.split_whitespace())
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_rule_of_the_format_is_held() {
        let with = |field: &str, value: Value| {
            let mut front = json!({"name": "pdf-2", "description": "Reads PDFs.", "metadata": {"dependencies": "a, b"}});
            front[field] = value;
            <[_; 2]>::from(problems(
                front.as_object().unwrap(),
                front["name"].as_str().unwrap_or_default(),
            ))
            .concat()
        };
        assert_eq!(with("license", json!("MIT")), [""; 0]);
        let names = ["PDF", "-pdf", "pdf-", "p--df", "p_df", "", &"a".repeat(65)]
            .map(|name| ("name", json!(name)));
        let others = [
            ("description", json!("é".repeat(1_025))),
            ("compatibility", json!("")),
            ("metadata", json!({"version": 1})),
            ("allowed-tools", json!(["a"])),
            ("version", json!("1")),
        ];
        for (field, value) in names.into_iter().chain(others) {
            let problems = with(field, value);
            assert!(
                matches!(&problems[..], [only] if only.starts_with(&format!("`{field}`"))),
                "{problems:?}"
            );
        }
    }
}
