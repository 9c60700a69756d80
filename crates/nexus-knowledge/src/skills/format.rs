//! What <https://agentskills.io/specification> asks of `SKILL.md`.

use serde_json::{Map, Value};

const FIELDS: [&str; 6] = [
    "name",
    "description",
    "license",
    "compatibility",
    "metadata",
    "allowed-tools",
];

/// What is wrong with the front matter of the skill in a directory of this name.
pub(super) fn problems(front: &Map<String, Value>, directory: &str) -> Vec<String> {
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
    let rules = [
        (
            has_length("name", 64) && name.split('-').all(is_word),
            "`name` must have 1 to 64 small letters and digits, with single hyphens between them",
        ),
        (
            name.is_empty() || name == directory,
            "`name` must be that of the skill's directory",
        ),
        (
            has_length("description", 1_024),
            "`description` must be a text of 1 to 1024 characters",
        ),
        (
            !front.contains_key("compatibility") || has_length("compatibility", 500),
            "`compatibility` must be a text of 1 to 500 characters",
        ),
        (
            is_absent_or("license", Value::is_string),
            "`license` must be a text",
        ),
        (
            is_absent_or("allowed-tools", Value::is_string),
            "`allowed-tools` must be one text, with spaces between the tools",
        ),
        (
            is_absent_or("metadata", |all| {
                all.as_object()
                    .is_some_and(|all| all.values().all(Value::is_string))
            }),
            "`metadata` must have only texts as values; put quotes around numbers, and spaces between dependencies",
        ),
    ];
    let unknown = front
        .keys()
        .filter(|field| !FIELDS.contains(&field.as_str()));
    let unknown = unknown.map(|field| {
        format!(
            "`{}` is no field of the format; put it below `metadata`",
            field.escape_debug()
        )
    });
    rules
        .into_iter()
        .filter(|(holds, _)| !holds)
        .map(|(_, rule)| rule.to_owned())
        .chain(unknown)
        .collect()
}

/// The names of the skills that it needs.
pub(super) fn dependencies(front: &Map<String, Value>) -> Vec<String> {
    let named = front
        .get("metadata")
        .and_then(|metadata| metadata["dependencies"].as_str())
        .unwrap_or_default();
    named
        .split([' ', ','])
        .filter(|name| !name.is_empty())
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
            problems(
                front.as_object().unwrap(),
                front["name"].as_str().unwrap_or_default(),
            )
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
