//! How much of a model's context a text takes.

/// An estimate for any model: English prose has about four characters a token, while digits and punctuation have fewer,
/// and other scripts about one.
pub(crate) fn tokens(text: &str) -> usize {
    let quarters = |character: char| match character {
        'a'..='z' | 'A'..='Z' | ' ' => 1,
        '\0'..='\u{7ff}' => 2,
        _ => 4,
    };
    text.chars().map(quarters).sum::<usize>().div_ceil(4)
}
