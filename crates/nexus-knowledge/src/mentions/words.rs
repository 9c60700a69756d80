//! Splits a text into sentences of words, and classifies the words that the rules know.

use std::collections::HashMap;
use std::sync::LazyLock;

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Class {
    #[default]
    Unknown,
    /// A word that is never a name.
    Function,
    Preposition,
    /// A word after which the sentence no longer asserts a relation.
    Doubt,
    /// A word that often starts a sentence, and is not a name there.
    Opener,
    /// A verb in the present tense whose subject is usually an entity.
    Present,
    Past,
    /// A word that places the sentence in the future.
    Future,
    /// A day of the week, counted from Monday as 0.
    Weekday(i8),
    Month(i8),
    Number(i8),
    /// Part of a reference to time that has been recognised.
    Time,
}

const LISTS: [(Class, &str); 7] = [
    (
        Class::Function,
        "a an the this that these those i me my we us our you your he him his she her it its they \
         them their there here who whom whose what which when where why how and or but so because \
         although though while as than then also too very just only even still now again always \
         often sometimes usually currently already all any both each every some many much more \
         most other another such is are am be been being do does has have can must let yes ok okay \
         oh wow hey hi hello dear thanks please someone somebody everyone everybody anyone anybody \
         something everything anything last next ago once twice however instead together well pm \
         utc mr mrs ms dr prof mondays tuesdays wednesdays thursdays fridays saturdays sundays btw fyi",
    ),
    (
        Class::Preposition,
        "in on at of for from to with without by about into over under after before during since \
         until till between through via per near like around against up down out off",
    ),
    (
        Class::Doubt,
        "if unless whether not no never neither nor nobody nothing none maybe perhaps might could \
         would should suppose assume doubt doubts false denies denied",
    ),
    (
        Class::Opener,
        "use run ask call tell email contact meet see check read add remove set keep make try \
         install update upgrade deploy restart start stop avoid prefer remember send show find \
         list fix open build test get give take put go visit love thank sorry sure yeah good great \
         nice glad congrats note todo warning error important reminder decision summary status \
         example question answer tip lesson fact date time subject title name reason result goal \
         problem user assistant system people things first later finally recently absolutely definitely \
         apparently unfortunately hopefully actually really awesome super stay bye yep yo woah aww",
    ),
    (
        Class::Present,
        "leads manages owns maintains uses prefers likes loves hates dislikes knows needs requires \
         replaces mentors works lives reports depends belongs runs studies listens says thinks \
         wants drinks eats speaks writes teaches plays joins leaves",
    ),
    (
        Class::Past,
        "was were did had went met got took made came saw said told gave found left bought sold \
         sent wrote broke began ran won lost paid spoke flew drove ate built led held fell became \
         brought chose spent felt taught caught forgot heard kept slept quit",
    ),
    (
        Class::Future,
        "will shall gonna due scheduled planned expected postponed upcoming",
    ),
];
const WEEKDAYS: &str =
    "monday,mon tuesday,tue,tues wednesday,wed thursday,thu,thurs friday,fri saturday sunday";
const MONTHS: &str = "january,jan february,feb march,mar april,apr may june,jun july,jul august,aug \
                      september,sep,sept october,oct november,nov december,dec";
const NUMBERS: &str = "one two three four five six seven eight nine ten eleven twelve";

static CLASSES: LazyLock<HashMap<&str, Class>> = LazyLock::new(|| {
    let all = LISTS
        .into_iter()
        .chain((0..).map(Class::Weekday).zip(WEEKDAYS.split(' ')))
        .chain((1..).map(Class::Month).zip(MONTHS.split(' ')))
        .chain((1..).map(Class::Number).zip(NUMBERS.split(' ')));
    all.flat_map(|(class, words)| words.split([' ', ',']).map(move |word| (word, class)))
        .collect()
});

#[derive(Clone, Copy, Default)]
pub(super) struct Word<'t> {
    /// The word without the punctuation around it, and without an ending such as `'s`.
    pub text: &'t str,
    /// `text` with its ASCII letters in lower case.
    pub lower: &'t str,
    /// The punctuation after the word.
    pub after: &'t str,
    /// Whether punctuation, such as a bracket, comes before the word.
    pub is_set_off: bool,
    pub is_possessive: bool,
    pub class: Class,
}

impl<'t> Word<'t> {
    fn new(token: &'t str, lower: &'t str) -> Self {
        let start = token.find(char::is_alphanumeric).unwrap_or(0);
        let rest = &token[start..];
        // `+` and `#` belong to names such as C++ and C#.
        let whole =
            rest.trim_end_matches(|it: char| !it.is_alphanumeric() && it != '+' && it != '#');
        let (text, ending) = match whole.rsplit_once(['\'', '’']) {
            Some(parts @ (_, "s" | "t" | "d" | "m" | "ll" | "re" | "ve")) => parts,
            _ => (whole, ""),
        };
        let lower = &lower[start..start + text.len()];
        let class = match ending {
            "t" => Class::Doubt,
            "ll" => Class::Future,
            _ => CLASSES.get(lower).copied().unwrap_or_default(),
        };
        let after = &rest[whole.len()..];
        let is_title = after == "." && matches!(text, "Mr" | "Mrs" | "Ms" | "Dr" | "Prof" | "St");
        Self {
            text,
            lower,
            after: if is_title { "" } else { after },
            is_set_off: start > 0,
            is_possessive: ending == "s",
            class,
        }
    }

    pub(super) fn is_capitalised(&self) -> bool {
        self.text.starts_with(char::is_uppercase)
    }

    pub(super) fn is_past(&self) -> bool {
        let is_regular =
            self.lower.ends_with("ed") && !matches!(self.lower, "need" | "speed" | "feed");
        self.class == Class::Past
            || self.class == Class::Unknown && is_regular && self.lower.len() > 3
    }

    pub(super) fn is_significant(&self) -> bool {
        matches!(
            self.class,
            Class::Unknown | Class::Opener | Class::Present | Class::Past
        )
    }
}

/// Calls `read` with each sentence outside code blocks. The end of a line also ends a sentence.
pub(super) fn each_sentence(text: &str, mut read: impl FnMut(&mut [Word<'_>])) {
    let lower = text.to_ascii_lowercase();
    let (mut sentence, mut is_code) = (Vec::<Word<'_>>::with_capacity(32), false);
    for (line, lower) in text.lines().zip(lower.lines()) {
        is_code ^= line.trim_start().starts_with("```");
        if is_code {
            continue;
        }
        // The capitals of a heading do not indicate names.
        let line = if line.starts_with('#') { lower } else { line };
        let mut tokens = line
            .split_ascii_whitespace()
            .zip(lower.split_ascii_whitespace())
            .peekable();
        while let Some((token, lower)) = tokens.next() {
            let word = Word::new(token, lower);
            let is_word = word.text.starts_with(char::is_alphanumeric);
            sentence.extend(is_word.then_some(word));
            let continues = tokens.peek().is_some_and(|(next, _)| {
                // The full stop in "Jan. 5" does not end the sentence.
                let is_date = matches!(word.class, Class::Month(_))
                    && word.text.len() == 3
                    && next.starts_with(|it: char| it.is_ascii_digit());
                is_word && (is_date || !word.after.contains(['.', '!', '?', ':', ';']))
            });
            if !continues {
                read(&mut sentence);
                sentence.clear();
            }
        }
    }
}

/// Returns the word at `index`, or an empty word outside the sentence.
pub(super) fn at<'t>(sentence: &[Word<'t>], index: usize) -> Word<'t> {
    sentence.get(index).copied().unwrap_or_default()
}
