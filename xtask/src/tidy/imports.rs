//! Which paths a Rust file uses, as far as text tells.

use crate::sources::is_name;

/// Every path of a `use`, and every path in the code that begins at the crate or above.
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

/// What follows `use`: names with `::` between, and groups in braces.
struct Tree<'t> {
    rest: &'t str,
}

impl<'t> Tree<'t> {
    /// Reads one tree below `above`; answers what comes after it.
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
                // No `use` that we know: go on behind it.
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
        // What is between quotes on one line; more than that holds no paths that count.
        for (number, part) in line.split('"').enumerate() {
            if number % 2 == 0 {
                code.push_str(part);
            }
        }
        code.push('\n');
    }
    code
}
