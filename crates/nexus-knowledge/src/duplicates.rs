//! Normalises texts to detect duplicate memories and playbook entries.
//!
//! The comparison is deliberately strict, with no similarity threshold and no stemming. A
//! correction closely resembles the text that it corrects (`./build` and `/build`, `-d` and `-D`,
//! "blocking" and "blocked"), and would be lost if it counted as a duplicate.

/// Filler words, which can be dropped without changing the meaning.
const IDLE: [&str; 9] = [
    "a", "an", "the", "that", "very", "really", "just", "actually", "please",
];

/// Returns a normal form that is equal for texts that differ only in white space, filler words, the
/// case of words, and punctuation after a word.
pub(crate) fn normal_form(text: &str) -> String {
    let mut normal_form = String::new();
    for (number, token) in text.split_whitespace().enumerate() {
        let bare = token.trim_end_matches(['.', ',', ';', '!', '。']);
        let word = if bare.ends_with(char::is_alphanumeric) {
            bare
        } else {
            token
        };
        // Short words keep their case, because they are often units or names, such as `Mb`, `MB`
        // and plan `A`.
        let is_prose =
            word.chars().all(char::is_alphabetic) && (number == 0 || word.chars().count() > 2);
        let word = if is_prose {
            word.to_lowercase()
        } else {
            word.to_owned()
        };
        if !IDLE.contains(&word.as_str()) {
            normal_form += &word;
            normal_form.push(' ');
        }
    }
    normal_form
}

#[cfg(test)]
mod tests {
    use super::normal_form;

    #[test]
    fn only_what_says_nothing_new_is_the_same() {
        assert_eq!(
            normal_form("The user prefers tabs, always."),
            normal_form("user really prefers\n TABS always!")
        );
        let pairs = "port 8080|port 8081; Ada likes tea|Ada never likes tea; Ada owes Bob|Bob owes Ada; in C|in C++; at 5|at -5; x = 5|x != 5; \
                     use plan A|use the plan; rm -rf ./build|rm -rf /build; cd ..|cd .; Tests ✅|Tests ❌; branch -d|branch -D; read .env|read env; \
                     10 Mb|10 MB; Bob is blocking|Bob is blocked; table user|table users";
        for (one, other) in pairs.split("; ").filter_map(|pair| pair.split_once('|')) {
            assert_ne!(normal_form(one), normal_form(other));
        }
    }
}
