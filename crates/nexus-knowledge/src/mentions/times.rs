//! Recognises references to time, and resolves them to whole days in UTC.
//!
//! Recognising and resolving are separate steps, because the index describes a content without
//! knowing when each file that has this content was written.

use std::ops::Range;

use jiff::Span;
use jiff::civil::Date;
use nexus_kernel::Timestamp;
use serde::{Deserialize, Serialize};

use super::words::{Class, Word, at, day};
use super::{MENTIONS_MAX, add};

const DAY: i64 = 86_400_000_000_000;
const EPOCH: Date = Date::constant(1970, 1, 1);
/// A date without a year that is at most this many days from today is meant whatever the tense.
const NEAR_DAYS: i64 = 60;
/// An empty period that joins the references before and after it into a range. The second reference
/// counts from the start of the first.
const THROUGH: TimeReference = TimeReference::Days(0, 0);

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
    fn after(word: &str) -> Self {
        match word {
            "last" | "past" => Self::Last,
            "next" => Self::Next,
            _ => Self::Coming,
        }
    }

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

    /// Resolves the references of one text, and joins the ends of its ranges.
    pub(crate) fn resolve_all(
        mut times: &[Self],
        stated: Option<Timestamp>,
    ) -> Vec<Range<Timestamp>> {
        let mut periods = Vec::new();
        while let [first, rest @ ..] = times {
            times = rest;
            let [THROUGH, last, rest @ ..] = rest else {
                periods.extend(first.resolve(stated));
                continue;
            };
            times = rest;
            let range = |first: Self| {
                let start = first.resolve(stated)?.start;
                Some(start..last.resolve(Some(start))?.end)
            };
            let current = range(first.before_today())
                .filter(|it| stated.is_some_and(|now| it.contains(&now)));
            periods.extend(current.or_else(|| range(*first)));
        }
        periods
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
                let nth = |nth| day_or_month(year(nth)?, month, Some(day));
                let is_near = |it: &Range<Date>| {
                    matches!(which, Occurrence::Recent | Occurrence::Coming)
                        && it.start.duration_since(today).as_hours().abs() <= 24 * NEAR_DAYS
                };
                (-1..=1)
                    .filter_map(nth)
                    .find(is_near)
                    .or_else(|| which.pick(today, nth))
            }
            Self::InYear(month, day, nth) => day_or_month(year(nth)?, month, day),
        }
    }

    /// Like `in_past`, but also for a date in the near future. A query of keywords has no tense, so
    /// it can mean either reading.
    pub(super) fn before_today(self) -> Self {
        match self.in_past() {
            Self::DayOfYear(month, day, Occurrence::Recent) => {
                Self::DayOfYear(month, day, Occurrence::Last)
            }
            other => other,
        }
    }

    /// Returns the reading of a reference such as "on Tuesday" in a sentence in the past tense.
    fn in_past(mut self) -> Self {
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
        let (first, last) = range(sentence, start).unzip();
        let matched = first
            .or_else(|| dated(before, words))
            .or_else(|| relative(before, words))
            .or_else(|| counted(sentence, start))
            .or_else(|| recurring(before, words));
        let Some((mut time, length)) = matched else {
            start += 1;
            continue;
        };
        if before == "since" {
            time = time.before_today();
        } else if is_about_past(sentence) {
            time = time.in_past();
        }
        let joins = matches!(before, "to" | "until" | "through")
            || before == "and" && sentence[..start].iter().any(|it| it.lower == "between");
        match (found.last_mut(), time, last) {
            (_, _, Some(last)) => {
                if found.len() + 3 <= MENTIONS_MAX {
                    found.extend([time, THROUGH, last]);
                }
            }
            (Some(TimeReference::Days(_, end)), TimeReference::Days(_, later), _)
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

/// Returns whether the first word counts something, as in "2000 ms" and "2048 bytes".
fn is_quantity(words: &[Word<'_>]) -> bool {
    let [number, unit, ..] = words else {
        return false;
    };
    number.after.is_empty()
        && (matches!(unit.text, "ms" | "am" | "pm" | "people")
            || unit.class == Class::Unknown
                && unit.text.starts_with(char::is_lowercase)
                && !unit.is_past())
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
        4 if introduces_time(before) => Unit::Year
            .period(Date::new(year, 1, 1).ok()?, 1)
            .filter(|_| !is_quantity(words)),
        _ => None,
    };
    fixed(dates?, 1)
}

/// A date in words, of which any part can be missing.
#[derive(Clone, Copy)]
struct DateParts {
    day: Option<i8>,
    month: Option<i8>,
    year: Option<i16>,
    /// The year, counted from the current one.
    year_offset: Option<i32>,
    /// The number of words.
    length: usize,
}

impl DateParts {
    fn read(words: &[Word<'_>]) -> Option<Self> {
        let after_of = |place| place + usize::from(at(words, place).lower == "of");
        let leading = day(words.first()?.lower);
        let place = leading
            .filter(|_| words[0].after.is_empty())
            .map_or(0, |_| after_of(1));
        let name = at(words, place);
        let (month, day, length) = match name.class {
            Class::Month(month) => {
                let day = leading.or_else(|| day(at(words, 1).lower).filter(|_| name.after != ","));
                (Some(month), day, day.map_or(1, |_| place.max(1) + 1))
            }
            _ => (None, Some(leading?), 1),
        };
        let place = after_of(length);
        let year = year(at(words, place).lower);
        let year_offset =
            offset(at(words, place).lower).filter(|_| at(words, place + 1).lower == "year");
        let length = match (year, year_offset) {
            (Some(_), _) => place + 1,
            (_, Some(_)) => place + 2,
            _ => length,
        };
        Some(Self {
            day,
            month,
            year,
            year_offset,
            length,
        })
    }

    fn has_year(self) -> bool {
        self.year.is_some() || self.year_offset.is_some()
    }

    fn reference(self, which: Occurrence) -> Option<TimeReference> {
        let month = self.month?;
        Some(match (self.year, self.year_offset, self.day) {
            (Some(year), _, day) => TimeReference::of_dates(day_or_month(year, month, day)?),
            (_, Some(nth), day) => TimeReference::InYear(month, day, nth),
            (.., Some(day)) => TimeReference::DayOfYear(month, day, which),
            _ => TimeReference::Months(month, 1, which),
        })
    }
}

/// Reads the name of a month together with a day, a year or both.
fn with_month(before: &str, words: &[Word<'_>]) -> Match {
    let date = DateParts::read(words)?;
    // "Step 5 may fail" has no date.
    let is_verb = before != "on" && words[..date.length].iter().any(|it| it.text == "may");
    let time = date.reference(Occurrence::after(before))?;
    (date.has_year() || date.day.is_some() && !is_verb).then_some((time, date.length))
}

/// Reads a range whose ends share a month or a year: "March 3 to 7, 2027", "from May to July".
/// Returns its start with the number of all its words, and its end.
fn range(sentence: &[Word<'_>], start: usize) -> Option<((TimeReference, usize), TimeReference)> {
    let (before, words) = (
        at(sentence, start.wrapping_sub(1)).lower,
        &sentence[start..],
    );
    let date_at = |place: usize| {
        let place = place + usize::from(matches!(at(words, place).class, Class::Weekday(_)));
        DateParts::read(&words[place..]).map(|date| (date, place + date.length))
    };
    let (mut first, joint) = date_at(0)?;
    let (mut last, length) = match (before, at(words, joint).lower) {
        (_, "to" | "until" | "till" | "through") | ("between", "and") => date_at(joint + 1)?,
        _ => return None,
    };
    let is_introduced = matches!(before, "from" | "between");
    let is_change = matches!(
        at(sentence, start.wrapping_sub(2)).lower,
        "moved" | "postponed" | "rescheduled" | "changed"
    );
    // Neither "steps 3 to 5 may fail" nor "on March 3 to 7 people" is a range.
    let is_doubtful = first.day.is_none() && !last.has_year()
        || words[length - 1].text == "may"
        || last.length == 1 && words[joint].text == "to" && is_quantity(&words[length - 1..]);
    if first.has_year() && last.has_year()
        || before == "from" && is_change
        || is_doubtful && !is_introduced
    {
        return None;
    }
    (first.month, last.month) = (first.month.or(last.month), last.month.or(first.month));
    if first.month == last.month && first.day >= last.day {
        return None;
    }
    if last.has_year() {
        let wraps = first.month > last.month;
        first.year = last.year.take().map(|it| it - i16::from(wraps));
        first.year_offset = last.year_offset.take().map(|it| it - i32::from(wraps));
    }
    let first = first.reference(Occurrence::after(before))?;
    Some(((first, length), last.reference(Occurrence::Next)?))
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
    let which = Occurrence::after(before);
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
