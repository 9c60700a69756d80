//! Extracts the paths that a Rust file imports, by scanning its text without a full parser.

use crate::sources::is_name;

/// Returns every path in a `use` declaration, and every path in the code that starts with `crate`,
/// `super` or `self`.
pub(super) fn imports(text: &str) -> Vec<Vec<String>> {
    let code = without_comments_and_strings(text);
    let mut paths = Vec::new();
    let mut rest = &code[..];
    while let Some((at, word)) = next_word(rest) {
        let after = &rest[at + word.len()..];
        rest = match word {
            "use" => Tree { rest: after }.read(&[], &mut paths),
            "crate" | "super" | "self" if after.starts_with("::") => {
                let end = after.find(|c: char| !is_name(c) && c != ':');
                let path = after[..end.unwrap_or(after.len())].split("::");
                let path = path.filter(|name| !name.is_empty());
                let whole = std::iter::once(word).chain(path);
                paths.push(whole.map(str::to_owned).collect());
                &after[end.unwrap_or(after.len())..]
            }
            _ => after,
        };
    }
    paths
}

fn next_word(text: &str) -> Option<(usize, &str)> {
    let start = text.find(is_name)?;
    let word = &text[start..];
    let end = word.find(|c| !is_name(c)).unwrap_or(word.len());
    Some((start, &word[..end]))
}

/// A parser for a use tree: names separated by `::`, and groups in braces.
struct Tree<'t> {
    rest: &'t str,
}

impl<'t> Tree<'t> {
    /// Parses one use tree under the prefix `above`, and returns the remaining text.
    fn read(mut self, above: &[String], paths: &mut Vec<Vec<String>>) -> &'t str {
        let mut path = above.to_vec();
        loop {
            self.rest = self.rest.trim_start();
            if let Some(group) = self.rest.strip_prefix('{') {
                self.rest = group.trim_start();
                while !self.rest.starts_with('}') && !self.rest.is_empty() {
                    let after = Tree { rest: self.rest }.read(&path, paths).trim_start();
                    self.rest = after.strip_prefix(',').unwrap_or(after).trim_start();
                }
                return self.rest.strip_prefix('}').unwrap_or(self.rest);
            }
            let end = self.rest.find(|c| !is_name(c) && c != '*');
            let (name, after) = self.rest.split_at(end.unwrap_or(self.rest.len()));
            if name.is_empty() {
                // This is not a `use` syntax that the parser recognises, so skip past it.
                return after.get(1..).unwrap_or_default();
            }
            path.push(name.to_owned());
            match after.strip_prefix("::") {
                Some(more) => self.rest = more,
                None => {
                    paths.push(path);
                    let renamed = after.trim_start().strip_prefix("as ");
                    return renamed.map_or(after, |alias| {
                        alias.trim_start().trim_start_matches(is_name)
                    });
                }
            }
        }
    }
}

pub(super) fn without_comments_and_strings(text: &str) -> String {
    let mut code = String::with_capacity(text.len());
    for line in text.lines() {
        let line = line.split("//").next().unwrap_or_default();
        // Only single-line strings are removed. Multi-line strings contain no paths that matter
        // here.
        for (number, part) in line.split('"').enumerate() {
            if number % 2 == 0 {
                code.push_str(part);
            }
        }
        code.push('\n');
    }
    code
}
