//! The `promises` command, which lists the project's guarantees. A guarantee is the doc comment of
//! the test that proves it.

use anyhow::{Context, Result};

use crate::shell::{output, root};

/// Prints the guarantees that contain all of `words`, ignoring case. With no words, prints every
/// guarantee.
pub(crate) fn list(words: &[String]) -> Result<()> {
    let root = root();
    let files = output("git", ["ls-files", "*.rs"])?;
    let words: Vec<String> = words.iter().map(|word| word.to_lowercase()).collect();
    let mut told = 0;
    for file in files.lines() {
        let text = std::fs::read_to_string(root.join(file));
        let text = text.with_context(|| format!("could not read {file}"))?;
        let promises = promises(&text).into_iter();
        let wanted: Vec<Promise> = promises.filter(|one| one.has(&words)).collect();
        if !wanted.is_empty() {
            println!("\n{file}");
        }
        for promise in &wanted {
            println!("  {}\n      {}", promise.sentence, promise.test);
        }
        told += wanted.len();
    }
    println!("\n{told} promises");
    Ok(())
}

/// A guarantee: the doc comment of a test, and the test's name.
#[derive(Debug, PartialEq, Eq)]
struct Promise {
    sentence: String,
    test: String,
}

impl Promise {
    fn has(&self, words: &[String]) -> bool {
        let text = format!("{} {}", self.sentence, self.test).to_lowercase();
        words.iter().all(|word| text.contains(word))
    }
}

fn promises(text: &str) -> Vec<Promise> {
    let (mut sentence, mut is_test) = (String::new(), false);
    let mut found = Vec::new();
    for line in text.lines().map(str::trim) {
        if let Some(comment) = line.strip_prefix("///") {
            sentence.push_str(comment);
        } else if line.starts_with("#[") {
            is_test |= line.contains("test");
        } else if let Some(name) = function(line).filter(|_| is_test && !sentence.is_empty()) {
            found.push(Promise {
                sentence: sentence.trim().to_owned(),
                test: name.to_owned(),
            });
        }
        if !line.starts_with("///") && !line.starts_with("#[") {
            (sentence, is_test) = (String::new(), false);
        }
    }
    found
}

/// Returns the name of the function that this line declares, if any.
fn function(line: &str) -> Option<&str> {
    let line = line.strip_prefix("async ").unwrap_or(line);
    let (name, _) = line.strip_prefix("fn ")?.split_once('(')?;
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promise_is_the_comment_of_a_test() {
        let text = "/// A file\n/// stays.\n#[test]\nfn it_stays() {}\n/// No test.\nfn other() {}\n\
                    #[test]\nfn says_nothing() {}";
        let promise = Promise {
            sentence: "A file stays.".to_owned(),
            test: "it_stays".to_owned(),
        };
        assert!(promise.has(&["FILE".to_lowercase(), "stays".to_owned()]));
        assert!(!promise.has(&["goes".to_owned()]));
        assert_eq!(promises(text), [promise]);
    }
}
