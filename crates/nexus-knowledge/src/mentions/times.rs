//! Recognises references to time, and resolves them to whole days in UTC.
//!
//! Recognising and resolving are separate steps, because the index describes a content without
//! knowing when each file that has this content was written.

use std::ops::Range;

use jiff::Span;
use jiff::civil::Date;
use nexus_kernel::Timestamp;
use serde::{Deserialize, Serialize};

use super::add;
use super::words::{Class, Word, at};

const DAY: i64 = 86_400_000_000_000;
const EPOCH: Date = Date::constant(1970, 1, 1);

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) enum TimeReference {
    /// The first day and the day after the last, counted from 1970.
    Days(i32, i32),
    /// The first and the last calendar unit, counted from the current one: "two weeks ago".
    Calendar(Unit, i32, i32),
    /// A number of units from today, or up to today if it is negative: "the past three days".
    Rolling(Unit, i32),
    /// A day of the week and a number of days: "last Tuesday", "next weekend".
    Weekdays(i8, i32, Occurrence),
    /// A month and a number of months: "in March", "last summer".
    Months(i8, i32, Occurrence),
    /// A month and a day: "on 5 March".
    DayOfYear(i8, i8, Occurrence),
    /// A month, perhaps a day, and a year counted from the current one: "in March last year".
    InYear(i8, Option<i8>, i32),
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) enum Unit {
    Day,
    Week,
    Month,
    Quarter,
    Year,
}

/// Which occurrence of a recurring period is meant. `Recent` and `Coming` can include today.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) enum Occurrence {
    Last,
    Recent,
    Coming,
    Next,
}

impl Unit {
    fn named(word: &str) -> Option<Self> {
        Some(match word.strip_suffix('s').unwrap_or(word) {
            "day" => Self::Day,
            "week" => Self::Week,
            "month" => Self::Month,
            "quarter" => Self::Quarter,
            "year" => Self::Year,
            _ => return None,
        })
    }

    fn shift(self, date: Date, count: i32) -> Option<Date> {
        let span = match self {
            Self::Day => Span::new().try_days(count),
            Self::Week => Span::new().try_weeks(count),
            Self::Month => Span::new().try_months(count),
            Self::Quarter => Span::new().try_months(3 * i64::from(count)),
            Self::Year => Span::new().try_years(count),
        };
        date.checked_add(span.ok()?).ok()
    }

    /// Returns the first day of the unit that contains `date`.
    fn start(self, date: Date) -> Option<Date> {
        match self {
            Self::Day => Some(date),
            Self::Week => Self::Day.shift(date, (-date.weekday().to_monday_zero_offset()).into()),
            Self::Month => Some(date.first_of_month()),
            Self::Quarter => Date::new(date.year(), (date.month() - 1) / 3 * 3 + 1, 1).ok(),
            Self::Year => Some(date.first_of_year()),
        }
    }

    fn period(self, start: Date, count: i32) -> Option<Range<Date>> {
        Some(start..self.shift(start, count)?)
    }
}

impl Occurrence {
    /// `nth` returns the occurrence that is a number of weeks or years from the current one.
    fn pick(self, today: Date, nth: impl Fn(i32) -> Option<Range<Date>>) -> Option<Range<Date>> {
        let mut near = (-2..=1).filter_map(nth);
        match self {
            Self::Last => near.rfind(|it| it.end <= today),
            Self::Recent => near.rfind(|it| it.start <= today),
            Self::Coming => near.find(|it| it.end > today),
            Self::Next => near.find(|it| it.start > today),
        }
    }
}

pub(super) fn date_of(time: Timestamp) -> Option<Date> {
    Unit::Day.shift(EPOCH, time.0.div_euclid(DAY) as i32)
}

/// Returns one day, or the whole month if no day is given.
fn day_or_month(year: i16, month: i8, day: Option<i8>) -> Option<Range<Date>> {
    let unit = day.map_or(Unit::Month, |_| Unit::Day);
    unit.period(Date::new(year, month, day.unwrap_or(1)).ok()?, 1)
}

impl TimeReference {
    pub(super) fn of_dates(dates: Range<Date>) -> Self {
        let number = |date: Date| (date.duration_since(EPOCH).as_secs() / 86_400) as i32;
        Self::Days(number(dates.start), number(dates.end))
    }

    /// Returns the period that is meant in a text written at `stated`.
    pub(crate) fn resolve(self, stated: Option<Timestamp>) -> Option<Range<Timestamp>> {
        let Self::Days(start, end) = self else {
            return Self::of_dates(self.dates(date_of(stated?)?)?).resolve(None);
        };
        let time = |day: i32| i64::from(day).checked_mul(DAY).map(Timestamp);
        Some(time(start)?..time(end)?).filter(|period| !period.is_empty())
    }

    fn dates(self, today: Date) -> Option<Range<Date>> {
        let year = |nth| Unit::Year.shift(today, nth).map(Date::year);
        match self {
            Self::Days(start, end) => Unit::Day.period(Unit::Day.shift(EPOCH, start)?, end - start),
            Self::Calendar(unit, first, last) => {
                unit.period(unit.shift(unit.start(today)?, first)?, last - first + 1)
            }
            Self::Rolling(unit, count) => {
                let other = unit.shift(today, count)?;
                Some(today.min(other)..today.max(other).tomorrow().ok()?)
            }
            Self::Weekdays(day, count, which) => which.pick(today, |nth| {
                let start = Unit::Day.shift(Unit::Week.start(today)?, 7 * nth + i32::from(day))?;
                Unit::Day.period(start, count)
            }),
            Self::Months(month, count, which) => which.pick(today, |nth| {
                Unit::Month.period(Date::new(year(nth)?, month, 1).ok()?, count)
            }),
            Self::DayOfYear(month, day, which) => {
                which.pick(today, |nth| day_or_month(year(nth)?, month, Some(day)))
            }
            Self::InYear(month, day, nth) => day_or_month(year(nth)?, month, day),
        }
    }

    /// Returns the past reading of a reference such as "on Tuesday". A query of keywords has no
    /// tense, so it can mean either.
    pub(super) fn in_past(mut self) -> Self {
        if let Self::Weekdays(.., which) | Self::Months(.., which) | Self::DayOfYear(.., which) =
            &mut self
            && *which == Occurrence::Coming
        {
            *which = Occurrence::Recent;
        }
        self
    }
}

/// A reference, and the number of words that express it.
type Match = Option<(TimeReference, usize)>;

/// Adds the references in a sentence to `found`, and marks their words.
pub(super) fn find(sentence: &mut [Word<'_>], found: &mut Vec<TimeReference>) {
    let (mut start, mut previous_end) = (0, None);
    while start < sentence.len() {
        let (before, words) = (
            at(sentence, start.wrapping_sub(1)).lower,
            &sentence[start..],
        );
        let matched = dated(before, words)
            .or_else(|| relative(before, words))
            .or_else(|| counted(sentence, start))
            .or_else(|| recurring(before, words));
        let Some((mut time, length)) = matched else {
            start += 1;
            continue;
        };
        if before == "since" || is_about_past(sentence) {
            time = time.in_past();
        }
        let joins = matches!(before, "to" | "until" | "through")
            || before == "and" && sentence[..start].iter().any(|it| it.lower == "between");
        match (found.last_mut(), time) {
            (Some(TimeReference::Days(_, end)), TimeReference::Days(_, later))
                if joins && previous_end == Some(start - 1) && later > *end =>
            {
                *end = later;
            }
            _ if matches!(before, "every" | "each") => {}
            _ => add(found, time),
        }
        for word in &mut sentence[start..start + length] {
            word.class = Class::Time;
        }
        start += length;
        previous_end = Some(start);
    }
}

fn is_about_past(sentence: &[Word<'_>]) -> bool {
    // The first verb decides, so "the office is closed on Friday" is about the future.
    let verb = sentence
        .iter()
        .find(|it| it.is_past() || matches!(it.lower, "is" | "are"));
    verb.is_some_and(Word::is_past) && sentence.iter().all(|it| it.class != Class::Future)
}

fn year(word: &str) -> Option<i16> {
    word.parse().ok().filter(|year| (1900..2100).contains(year))
}

fn day(word: &str) -> Option<i8> {
    let digits = ["st", "nd", "rd", "th"]
        .iter()
        .find_map(|it| word.strip_suffix(it));
    digits
        .unwrap_or(word)
        .parse()
        .ok()
        .filter(|day| (1..=31).contains(day))
}

/// Returns the first month of a quarter, or of a season in the northern hemisphere.
fn season(word: &str) -> Option<i8> {
    Some(match word {
        "q1" => 1,
        "q2" => 4,
        "q3" => 7,
        "q4" => 10,
        "spring" => 3,
        "summer" => 6,
        "autumn" | "fall" => 9,
        "winter" => 12,
        _ => return None,
    })
}

fn offset(word: &str) -> Option<i32> {
    match word {
        "last" => Some(-1),
        "this" => Some(0),
        "next" => Some(1),
        _ => None,
    }
}

fn introduces_time(word: &str) -> bool {
    matches!(
        word,
        "in" | "during" | "since" | "until" | "early" | "late" | "mid"
    )
}

/// Reads a date: "2025-03-04", "in 2025", "Q1 2025", "Tuesday, 4 March".
fn dated(before: &str, words: &[Word<'_>]) -> Match {
    let (first, next) = (words.first()?, at(words, 1));
    let fixed = |dates, length| Some((TimeReference::of_dates(dates), length));
    if let Class::Weekday(_) = first.class {
        let is_list = matches!(next.class, Class::Weekday(_));
        let (time, length) = (!is_list).then(|| dated("on", &words[1..]))??;
        return Some((time, length + 1));
    }
    if let Some(month) = season(first.lower) {
        let place = 1 + usize::from(next.lower == "of");
        let start = Date::new(year(at(words, place).lower)?, month, 1).ok()?;
        return fixed(Unit::Month.period(start, 3)?, place + 1);
    }
    let Some(year) = first.lower.get(..4).and_then(year) else {
        return with_month(before, words);
    };
    let date = first.lower.split('t').next()?;
    let dates = match date.len() {
        10 => Unit::Day.period(date.replace('/', "-").parse().ok()?, 1),
        7 if introduces_time(before) => Unit::Month.period(format!("{date}-01").parse().ok()?, 1),
        4 if introduces_time(before) => {
            // "In 2000 ms" and "in 2048 bytes" are quantities.
            let is_quantity = first.after.is_empty()
                && (next.text == "ms"
                    || next.class == Class::Unknown && !next.is_capitalised() && !next.is_past());
            Unit::Year
                .period(Date::new(year, 1, 1).ok()?, 1)
                .filter(|_| !is_quantity)
        }
        _ => None,
    };
    fixed(dates?, 1)
}

/// Reads the name of a month together with a day, a year or both.
fn with_month(before: &str, words: &[Word<'_>]) -> Match {
    let after_of = |place| place + usize::from(at(words, place).lower == "of");
    let leading = day(words[0].lower).filter(|_| words[0].after.is_empty());
    let place = leading.map_or(0, |_| after_of(1));
    let name = words.get(place)?;
    let Class::Month(month) = name.class else {
        return None;
    };
    let day = leading.or_else(|| day(at(words, 1).lower).filter(|_| name.after != ","));
    let length = day.map_or(1, |_| place.max(1) + 1);
    let place = after_of(length);
    if let Some(year) = year(at(words, place).lower) {
        return Some((
            TimeReference::of_dates(day_or_month(year, month, day)?),
            place + 1,
        ));
    }
    if let (Some(nth), "year") = (offset(at(words, place).lower), at(words, place + 1).lower) {
        return Some((TimeReference::InYear(month, day, nth), place + 2));
    }
    // "Step 5 may fail" has no date.
    (name.text != "may" || before == "on").then_some((
        TimeReference::DayOfYear(month, day?, Occurrence::Coming),
        length,
    ))
}

/// Reads "yesterday", "next month" or "the past three weeks".
fn relative(before: &str, words: &[Word<'_>]) -> Match {
    let day = |nth, length| Some((TimeReference::Calendar(Unit::Day, nth, nth), length));
    match [0, 1, 2].map(|index| at(words, index).lower) {
        ["day", "before", "yesterday"] => day(-2, 3),
        ["day", "after", "tomorrow"] => day(2, 3),
        ["yesterday", ..] => day(-1, 1),
        ["today" | "tonight", ..] => day(0, 1),
        ["tomorrow", ..] => day(1, 1),
        ["last", "night", _] if before != "the" => day(-1, 2),
        ["this", "morning" | "afternoon" | "evening", _] => day(0, 2),
        [which @ ("last" | "past" | "this" | "next"), ..] if words[0].after.is_empty() => {
            let sign = offset(which).unwrap_or(-1);
            let (_, count, length) = amount(&words[1..]).unwrap_or((1, 1, 0));
            let unit = Unit::named(at(words, length + 1).lower)?;
            // "The last week of the project" and "the next day" are not relative to today.
            if at(words, length + 2).lower == "of" || length == 0 && unit == Unit::Day {
                return None;
            }
            let time = match length > 0 || which == "past" || before == "the" {
                true if sign == 0 => return None,
                true => TimeReference::Rolling(unit, sign * count),
                false => TimeReference::Calendar(unit, sign, sign),
            };
            Some((time, length + 2))
        }
        _ => None,
    }
}

/// Returns the least and the most that an amount can mean, and its number of words.
fn amount(words: &[Word<'_>]) -> Option<(i32, i32, usize)> {
    let first = words.first()?;
    let exact = match (first.class, first.lower) {
        (_, "few" | "several") => return Some((2, 5, 1)),
        (_, "couple") => return Some((2, 3, 1 + usize::from(at(words, 1).lower == "of"))),
        (_, "a") => 1,
        (Class::Number(number), _) => number.into(),
        (_, digits) => digits.parse::<u16>().ok()?.into(),
    };
    Some((exact, exact, 1))
}

/// Reads "two weeks ago" or "in three days".
fn counted(sentence: &[Word<'_>], start: usize) -> Match {
    let (before, words) = (
        at(sentence, start.wrapping_sub(1)).lower,
        &sentence[start..],
    );
    let (least, most, length) = amount(words)?;
    let unit = Unit::named(at(words, length).lower)?;
    let ahead = TimeReference::Calendar(unit, least, most);
    match [1, 2].map(|index| at(words, length + index).lower) {
        ["ago", _] => Some((TimeReference::Calendar(unit, -most, -least), length + 2)),
        ["from", "now" | "today"] => Some((ahead, length + 3)),
        // "We built it in three days" is a duration.
        _ => (before == "in" && !is_about_past(sentence)).then_some((ahead, length + 1)),
    }
}

/// Reads "last Tuesday", "in March" or "next summer".
fn recurring(before: &str, words: &[Word<'_>]) -> Match {
    let (word, next) = (words[0], at(words, 1));
    let which = match before {
        "last" | "past" => Occurrence::Last,
        "next" => Occurrence::Next,
        _ => Occurrence::Coming,
    };
    let is_pointed = which != Occurrence::Coming || before == "this";
    let time = match word.class {
        Class::Weekday(day)
            if is_pointed || matches!(before, "on" | "by" | "since" | "until" | "due") =>
        {
            TimeReference::Weekdays(day, 1, which)
        }
        Class::Month(_) if word.is_possessive || word.text == "may" && before != "in" => {
            return None;
        }
        Class::Month(month) if is_pointed || introduces_time(before) => {
            TimeReference::Months(month, 1, which)
        }
        _ if !is_pointed => return None,
        _ if word.lower == "weekend" => TimeReference::Weekdays(5, 2, which),
        _ => TimeReference::Months(season(word.lower)?, 3, which),
    };
    // Neither "the last Friday of the month" nor "on Friday last week" is the nearest Friday.
    let is_qualified =
        next.lower == "of" || offset(next.lower).is_some() && at(words, 2).lower == "week";
    (!is_qualified).then_some((time, 1))
}
