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
/// Common names that end like the forms of a verb.
const NAMES: &str = "ahmed mohamed mohammed muhammed mehmed syed saeed javed khaled waleed jared alfred \
                     manfred wilfred mildred winifred fred reed ming jing ling ying xing qing ning ting \
                     king irving sterling henning boeing beijing";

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
    /// Whether the word is a name, although it ends like a verb in -ed or -ing.
    is_name: bool,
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
            is_name: false,
            class,
        }
    }

    pub(super) fn is_capitalised(&self) -> bool {
        self.text.starts_with(char::is_uppercase)
    }

    pub(super) fn is_past(&self) -> bool {
        let is_regular = self.lower.ends_with("ed")
            && !self.is_name
            && !matches!(
                self.lower,
                "need" | "speed" | "feed" | "seed" | "indeed" | "proceed" | "hundred"
            );
        self.class == Class::Past
            || self.class == Class::Unknown && is_regular && self.lower.len() > 3
    }

    pub(super) fn is_gerund(&self) -> bool {
        self.lower.ends_with("ing") && !self.is_name
    }

    pub(super) fn is_significant(&self) -> bool {
        matches!(
            self.class,
            Class::Unknown | Class::Opener | Class::Present | Class::Past
        )
    }
}

pub(super) fn day(word: &str) -> Option<i8> {
    let digits = ["st", "nd", "rd", "th"]
        .iter()
        .find_map(|it| word.strip_suffix(it));
    digits
        .unwrap_or(word)
        .parse()
        .ok()
        .filter(|day| (1..=31).contains(day))
}

/// Marks the names that end like verbs: "with Fred", "Ming Li joined".
fn mark_names(sentence: &mut [Word<'_>]) {
    for index in 0..sentence.len() {
        let word = sentence[index];
        if word.lower.ends_with("ed") || word.lower.ends_with("ing") {
            let has_capital = word.is_capitalised() && word.text.ends_with(char::is_lowercase);
            sentence[index].is_name = has_capital && (index > 0 || opens_with_subject(sentence))
                || NAMES.split(' ').any(|name| name == word.lower);
        }
    }
}

/// Distinguishes "Xiaoming Li joined" from "Using Docker is slow" and "Visited Acme".
fn opens_with_subject(sentence: &[Word<'_>]) -> bool {
    let is_part =
        |it: &&Word<'_>| it.is_capitalised() && it.class == Class::Unknown && it.after.is_empty();
    let length = sentence.iter().take_while(is_part).count();
    match [0, 1].map(|index| at(sentence, length + index).lower) {
        ["is" | "was" | "has" | "will", _] => sentence[0].lower.ends_with("ed"),
        ["works" | "worked", "at"]
        | [
            "lives" | "manages" | "owns" | "prefers" | "likes" | "says",
            _,
        ]
        | ["joined" | "met" | "founded" | "married" | "said", _] => true,
        _ => sentence[0].is_possessive,
    }
}

/// Returns the words of a token whose dash joins two dates, as in "March 3-7" and "3 May - 2 June".
fn split_range<'t>(
    before: Word<'_>,
    token: &'t str,
    lower: &'t str,
    next: Option<&(&str, &str)>,
) -> Option<[Word<'t>; 3]> {
    let (start, dash) = token.match_indices(['-', '–', '—']).next()?;
    let end = start + dash.len();
    let left = Word::new(&token[..start], &lower[..start]);
    let right = Word::new(&token[end..], &lower[end..]);
    let next = next.map(|it| Word::new(it.0, it.1)).unwrap_or_default();
    let is_month = |it: &Word<'_>| matches!(it.class, Class::Month(_));
    let is_date = |it: &Word<'_>| is_month(it) || day(it.lower).is_some();
    let joins = match token == dash {
        true => is_date(&before) && is_date(&next),
        false => is_date(&left) && is_date(&right) && [before, left, next].iter().any(is_month),
    };
    // Without spaces the dash is unambiguous, like "through".
    let joint = if token == dash { "to" } else { "through" };
    joins.then(|| [left, Word::new(joint, joint), right])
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
            .split_whitespace()
            .zip(lower.split_whitespace())
            .peekable();
        while let Some((token, lower)) = tokens.next() {
            let mut word = Word::new(token, lower);
            let before = sentence.last().copied().unwrap_or_default();
            match split_range(before, token, lower, tokens.peek()) {
                Some([left, joint, _]) if left.text.is_empty() => word = joint,
                Some([left, joint, right]) => {
                    sentence.extend([left, joint]);
                    word = right;
                }
                None => {}
            }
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
                mark_names(&mut sentence);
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
