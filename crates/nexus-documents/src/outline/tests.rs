//! Tests the division of source code into definitions, and the recognition of front matter.

use super::*;

fn sections(lines: &[&str]) -> Vec<String> {
    let Outline { passages, headings } = outline(&lines.join("\n"), Layout::Code);
    let place = |it: &Passage| {
        format!(
            "{}-{} {}",
            it.first_line, it.last_line, headings[it.section]
        )
    };
    passages.iter().map(place).collect()
}

#[test]
fn comments_and_attributes_belong_to_the_definition_after_them() {
    let long = "/// Says a great deal about closing.\n".repeat(40);
    for preamble in [
        "/// Closes it.\n#[inline]",
        "/// Closes it.\n#[expect(\n    unused,\n)]",
        "/**\n * Closes it.\n */",
        "/*\nfunction shut() is older.\n*/",
        "# Closes it.\n@route(\"/close\",\n       strict=True)",
        long.trim_end(),
    ] {
        let found = sections(&["fn open() {", "}", preamble, "fn close() {", "}"]);
        assert_eq!(found[0], "1-2 fn open()", "{preamble}");
        assert!(
            found[1..].iter().all(|it| it.ends_with(" fn close()")),
            "{found:?}"
        );
    }
}

#[test]
fn code_after_a_definition_belongs_to_what_encloses_it() {
    assert_eq!(
        sections(&[
            "class Vault:",
            "    def open(",
            "        self,",
            "    ):",
            "        pass",
            "",
            "    # An alias.",
            "    unlock = open",
            "",
            "main()"
        ]),
        [
            "1-1 class Vault",
            "2-5 class Vault > def open",
            "7-8 class Vault",
            "10-10 "
        ]
    );
}

#[test]
fn definitions_are_told_from_other_lines() {
    for line in [
        "pub(crate) struct Key(u64);",
        "pub type Keys = Vec<Key>;",
        "    const KEYS_MAX: usize = 3;",
        "KEYS_MAX = 3",
        "    def open(self, tries: int = 3,",
        "export const openVault = async () => {",
        "  openVault(key: Key): Promise<void> {",
        "func (v *Vault) Open() error {",
        "type Vault struct {",
        "    public static List<Key> open(String name)",
        "static struct vault *vault_open(const char *name,",
    ] {
        assert_ne!(sections(&[line]), ["1-1 "], "{line}");
    }
    for line in [
        "mod vault;",
        "    type of the key that opens it",
        "type = \"vault\"",
        "  const key = open();",
        "const vault = require('vault');",
        "  if (open(key)) {",
        "  describe('vault', function () {",
        "    Some(key) => {",
        "    struct vault *next;",
        "from vault import (",
    ] {
        assert_eq!(sections(&[line]), ["1-1 "], "{line}");
    }
}

#[test]
fn a_banner_is_text_but_broken_front_matter_is_front_matter() {
    for (block, is_front) in [
        ("**Harbour Office**\nPier 4\n", false),
        ("Harbour Office\nPhone: 123\nhttps://example.org\n", false),
        ("**Note: read this**\n", false),
        ("", true),
        ("# A comment\nLast changed: May\n", true),
        ("{\"state\":\"pending\"}\n", true),
        ("a: b: c\n", true),
        ("state:pending\n", true),
        ("tags [a\nstate: pending\n", true),
    ] {
        let text = format!("---\n{block}---\nThe permit ends in May.\n");
        assert_eq!(front_matter(&text).is_some(), is_front, "{block}");
        let first = &outline(&text, Layout::Markdown).passages[0];
        assert_eq!(first.first_line > 1, is_front, "{block}");
    }
}
