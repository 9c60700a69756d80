//! Finds the entities, relations and times that a memory or a query mentions.
//!
//! The rules are for English, and prefer missing a mention to inventing one. They run whenever a
//! memory is indexed or read. A language model, if there is one, reads a memory once, when the
//! memory is stored.

use std::ops::Range;

use nexus_api::MemoryRelation;
use nexus_kernel::Timestamp;

use crate::note::Facts;

pub(crate) mod model;
mod names;
#[cfg(test)]
mod tests;
mod times;
mod words;

pub(crate) use times::TimeReference;

/// Only this much of the start of a text is examined.
const TEXT_BYTES_MAX: usize = 2_000;
/// The maximum number of entities, of relations and of times that are taken from one text.
const MENTIONS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 64;

/// What a memory's score gains if it refers to the query's period, dates from that period, names an
/// entity of the query, or also has a relation of the query.
const PERIOD_BONUS: f32 = 1.5;
const STATED_BONUS: f32 = 0.6;
const ENTITY_BONUS: f32 = 0.3;
const RELATION_BONUS: f32 = 0.2;
/// The least part of a memory's period that must lie in the query's period. "Last week" can answer
/// a question about Tuesday, but "this year" cannot.
const OVERLAP_MIN: f32 = 0.1;

#[derive(Default)]
pub(crate) struct Mentions {
    pub entities: Vec<String>,
    pub relations: Vec<MemoryRelation>,
    pub times: Vec<TimeReference>,
}

impl Mentions {
    /// Applies the rules to a text.
    pub(crate) fn of(text: &str) -> Self {
        let mut found = Self::default();
        words::each_sentence(head(text), |sentence| found.read(sentence));
        found
    }

    fn read(&mut self, sentence: &mut [words::Word<'_>]) {
        times::find(sentence, &mut self.times);
        names::find(sentence, self);
    }
}

fn head(text: &str) -> &str {
    let text = text.trim_start();
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].trim_end()
}

/// Adds a mention, unless the list already has it or is full.
fn add<T: PartialEq>(list: &mut Vec<T>, mention: T) {
    if list.len() < MENTIONS_MAX && !list.contains(&mention) {
        list.push(mention);
    }
}

/// Compares two names without regard to case.
pub(crate) fn is_same_name(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || !one.is_ascii() && one.to_lowercase() == other.to_lowercase()
}

/// The periods and entities that a query asks about.
#[derive(Clone, Default)]
pub(crate) struct Cues {
    pub periods: Vec<Range<Timestamp>>,
    /// In lower case.
    pub entities: Vec<String>,
    /// The query's significant words, in lower case.
    words: Vec<String>,
}

impl Cues {
    pub(crate) fn of_query(query: &str, now: Timestamp) -> Self {
        let (mut found, mut cues) = (Mentions::default(), Self::default());
        words::each_sentence(head(query), |sentence| {
            found.read(sentence);
            for word in sentence.iter().filter(|word| word.is_significant()) {
                add(&mut cues.words, word.text.to_lowercase());
            }
        });
        let past: Vec<_> = found.times.iter().map(|time| time.before_today()).collect();
        for reading in [&past, &found.times] {
            for period in TimeReference::resolve_all(reading, Some(now)) {
                add(&mut cues.periods, period);
            }
        }
        // Queries are often typed without capitals, and then any word may be a name.
        cues.entities = match found.entities.is_empty() {
            true => cues.words.clone(),
            false => found.entities.iter().map(|it| it.to_lowercase()).collect(),
        };
        cues
    }

    /// Returns what to add to the score of a memory whose file was modified at `written`.
    pub(crate) fn bonus(&self, facts: &Facts, written: Timestamp) -> f32 {
        self.time_bonus(facts, written) + self.entity_bonus(facts)
    }

    /// Returns whether a memory refers to one of the periods or entities. Having been stated in a
    /// period is not enough.
    pub(crate) fn is_mentioned_in(&self, facts: &Facts, written: Timestamp) -> bool {
        self.time_bonus(facts, written) > STATED_BONUS || self.entity_bonus(facts) > 0.0
    }

    fn time_bonus(&self, facts: &Facts, written: Timestamp) -> f32 {
        let mut bonus = 0_f32;
        for asked in &self.periods {
            if asked.contains(&facts.valid_from(facts.first_stated().unwrap_or(written))) {
                bonus = bonus.max(STATED_BONUS);
            }
            for period in facts.periods(Some(written)) {
                let length =
                    |start: Timestamp, end: Timestamp| end.0.saturating_sub(start.0) as f32;
                let overlap = length(period.start.max(asked.start), period.end.min(asked.end))
                    / length(period.start, period.end);
                if overlap >= OVERLAP_MIN {
                    bonus = bonus.max(STATED_BONUS + (PERIOD_BONUS - STATED_BONUS) * overlap);
                }
            }
        }
        bonus
    }

    fn entity_bonus(&self, facts: &Facts) -> f32 {
        let is_asked = |name: &String| self.entities.iter().any(|it| is_same_name(it, name));
        let has_verb = |relation: &MemoryRelation| {
            let mut verbs = relation.relation.split([' ', '_']);
            verbs.any(|verb| {
                let verb = verb.trim_end_matches('s');
                self.words.iter().any(|it| it.trim_end_matches('s') == verb)
            })
        };
        let mut relations = facts.labels().relations.iter();
        if relations.any(|it| (is_asked(&it.subject) || is_asked(&it.object)) && has_verb(it)) {
            ENTITY_BONUS + RELATION_BONUS
        } else if facts.labels().all_entities().any(is_asked) {
            ENTITY_BONUS
        } else {
            0.0
        }
    }
}
