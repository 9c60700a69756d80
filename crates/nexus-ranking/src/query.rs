//! Parses a search query into its significant terms.

use crate::terms::{Term, as_read, term, terms_of, words};

/// The maximum number of terms in a query. Later terms are ignored.
const WORDS_MAX: usize = 64;
/// English stop words. Other languages rely on common words having a low inverse document
/// frequency.
const FILLERS: &str = "a about an and are as at be been being but by can could did do does for from had has have he her him his how i in is it \
                       its me my of on or our s she should t that the their them these they this those to us was we were what when where which \
                       who whom why will with would you your";

/// The distinct terms of a search query.
#[derive(Clone, Debug)]
pub struct Query {
    pub(crate) terms: Vec<Term>,
    /// The word that each term came from, as it was typed.
    words: Vec<String>,
}

impl Query {
    /// Parses a query. Returns `None` if the text contains no words.
    #[must_use]
    pub fn new(text: &str) -> Option<Self> {
        let (text, mut all) = (as_read(text), Vec::new());
        words(&text, |word| all.push(word));
        // Acronyms such as `IT` and `US` are not stop words.
        let is_filler = |word: &&str| {
            let is_short_form =
                word.len() > 1 && word.bytes().all(|byte| byte.is_ascii_uppercase());
            !is_short_form
                && FILLERS
                    .split(' ')
                    .any(|filler| filler.eq_ignore_ascii_case(word))
        };
        if !all.iter().all(is_filler) {
            all.retain(|word| !is_filler(word));
        }
        let mut query = Self {
            terms: Vec::new(),
            words: Vec::new(),
        };
        for word in all {
            let term = term(word);
            if query.terms.len() < WORDS_MAX && !query.terms.contains(&term) {
                query.terms.push(term);
                query.words.push(word.to_owned());
            }
        }
        (!query.terms.is_empty()).then_some(query)
    }

    /// Returns the query's words that occur in any of `texts`, in any inflected form.
    #[must_use]
    pub fn found_in(&self, texts: &[&str]) -> Vec<String> {
        let there: Vec<Term> = texts.iter().flat_map(|text| terms_of(text)).collect();
        let found = self
            .terms
            .iter()
            .zip(&self.words)
            .filter(|(term, _)| there.contains(term));
        found.map(|(_, word)| word.clone()).collect()
    }
}
