//! YAML that people write: how it is read, and what is said when it cannot be.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use nexus_fs::{At, FileBytes, Session};
use nexus_kernel::{Error, Result};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{DeserializeOwned, Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// It has to fit the row that keeps it.
const BYTES_MAX: u64 = 24 << 10;

/// What the parser says, and what that means for who has typed it.
const PLAINER: [(&str, &str); 4] = [
    (
        "expected mapping start",
        "keys with values belong here, like `manual: true`, or `{}` for none",
    ),
    (
        "unknown anchor",
        "a value that begins with `*` is an alias in YAML; put it in quotes",
    ),
    (
        "expected string scalar",
        "one text belongs here; put one that begins with `{` or `[` in quotes",
    ),
    ("DuplicateKeyPolicy", "a key is there twice; leave one out"),
];

/// Keys that other programs have, and what they are called here.
const ELSEWHERE: [(&str, &str); 5] = [
    ("name", "description"),
    ("jobs", "steps"),
    ("schedule", "cron"),
    ("workflow_dispatch", "manual"),
    ("id", "name"),
];

/// The text of a file, and its etag.
pub(crate) async fn text_of(files: &Session, path: &str) -> Result<(String, String)> {
    let FileBytes { stat, bytes } = files.read_range(path, At::Latest, 0..BYTES_MAX).await?;
    if stat.size > BYTES_MAX {
        let message =
            "this file has at most 24 KiB; put long texts and scripts into files of their own";
        return Err(Error::limit(message).with("path", path));
    }
    let text = nexus_text::decode(&bytes).ok_or_else(|| {
        Error::invalid("this file is no text in UTF-8 or UTF-16; save it so").with("path", path)
    })?;
    Ok((
        text,
        stat.etag.map(|etag| etag.to_string()).unwrap_or_default(),
    ))
}

pub(crate) fn parse<T: DeserializeOwned>(path: &str, text: &str) -> Result<T> {
    // What aliases expand to counts too.
    let budget = serde_saphyr::budget! { max_total_scalar_bytes: 64 << 10, max_nodes: 10_000, max_depth: 32 };
    let options =
        serde_saphyr::options! { strict_booleans: true, with_snippet: false, budget: budget };
    serde_saphyr::from_str_with_options(text, options).map_err(|why| {
        let message = match &why {
            serde_saphyr::Error::SerdeUnknownField {
                field, expected, ..
            } => {
                format!("unknown key {}", unknown(field, expected.iter().copied()))
            }
            other => {
                let said = other.to_string();
                let said = said
                    .rsplit_once(" at line ")
                    .map_or(&*said, |(what, _)| what);
                let plainer = PLAINER.iter().find(|(theirs, _)| said.contains(theirs));
                plainer.map_or(said, |(_, ours)| ours).to_owned()
            }
        };
        let error = Error::invalid(message).with("path", path);
        match why.location() {
            Some(place) => error.with("line", place.line()),
            None => error,
        }
    })
}

/// A word that is none of the known ones, with the nearest of these.
pub(crate) fn unknown<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> String {
    let known: Vec<_> = known.into_iter().collect();
    let word = crate::ground::beginning(word, 100);
    let likeness = |other: &&&str| match ELSEWHERE.contains(&(word, other)) {
        true => u32::MAX,
        false => (strsim::jaro_winkler(&word.to_lowercase(), other) * 1e6) as u32,
    };
    let word = word.escape_debug();
    match known.iter().max_by_key(likeness) {
        Some(nearest) => format!(
            "`{word}`; the nearest is `{nearest}`, of: {}",
            known.join(", ")
        ),
        None => format!("`{word}`; there are none here"),
    }
}

/// A length of time like `90s` or `2h 30m`, up to a year.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Length(pub Duration);

impl TryFrom<String> for Length {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let span = text.trim().parse::<Span>().ok();
        let length =
            span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()).ok());
        let length = length.and_then(|length| Duration::try_from(length).ok());
        let length =
            length.filter(|length| !length.is_zero() && *length <= Duration::from_hours(366 * 24));
        length.map(Self).ok_or(
            "write a length of time with its unit, like 500ms, 90s, 10m, 12h or 30d, up to a year",
        )
    }
}

/// A switch that is on when it is named, unless it says `false`.
pub(crate) fn named<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    Ok(Option::<bool>::deserialize(from)?.unwrap_or(true))
}

/// One text, or a list of them.
pub(crate) fn texts<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    short(from)
}

/// A thing as a whole, or only the texts that are the main part of it.
pub(crate) fn short<'de, D: Deserializer<'de>, T: Deserialize<'de> + From<Vec<String>>>(
    from: D,
) -> Result<T, D::Error> {
    struct Either<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de> + From<Vec<String>>> Visitor<'de> for Either<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a text or a list of texts")
        }

        fn visit_str<E>(self, text: &str) -> Result<T, E> {
            Ok(vec![text.to_owned()].into())
        }

        fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<T, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(list)).map(T::from)
        }

        fn visit_map<A: MapAccess<'de>>(self, keys: A) -> Result<T, A::Error> {
            T::deserialize(MapAccessDeserializer::new(keys))
        }
    }

    from.deserialize_any(Either(PhantomData))
}

/// One kind of change, or a list of them.
pub(crate) fn kinds<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<nexus_fs::ChangeKind>, D::Error> {
    crate::event::kinds(&texts(from)?).map_err(|why| D::Error::custom(why.message()))
}
