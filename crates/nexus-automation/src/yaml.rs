//! Parses the YAML files that users write (workflows and plugin manifests), and turns parser errors
//! into helpful messages.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use nexus_fs::{At, FileBytes, Session};
use nexus_kernel::{Error, Result};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{DeserializeOwned, Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// The maximum size of a file. A workflow's text must fit in the row that stores it.
const BYTES_MAX: u64 = 24 << 10;

/// Fragments of the parser's error messages, each with a clearer replacement.
const PLAINER: [(&str, &str); 4] = [
    (
        "expected mapping start",
        "expected keys with values, such as `manual: true`, or `{}` for none",
    ),
    (
        "unknown anchor",
        "a value that begins with `*` is an alias in YAML; put the value in quotes",
    ),
    (
        "expected string scalar",
        "expected a single string; put a value that begins with `{` or `[` in quotes",
    ),
    (
        "DuplicateKeyPolicy",
        "duplicate key; remove one of the entries",
    ),
];

/// Keys from other workflow systems, each with its equivalent in Nexus.
const ELSEWHERE: [(&str, &str); 5] = [
    ("name", "description"),
    ("jobs", "steps"),
    ("schedule", "cron"),
    ("workflow_dispatch", "manual"),
    ("id", "name"),
];

/// Returns the text and the etag of a file.
pub(crate) async fn text_of(files: &Session, path: &str) -> Result<(String, String)> {
    let FileBytes { stat, bytes } = files.read_range(path, At::Latest, 0..BYTES_MAX).await?;
    if stat.size > BYTES_MAX {
        let message = "the file exceeds 24 KiB; move long text and scripts into separate files";
        return Err(Error::limit(message).with("path", path));
    }
    let text = nexus_text::decode(&bytes).ok_or_else(|| {
        Error::invalid("the file is not UTF-8 or UTF-16 text; save it in one of these encodings")
            .with("path", path)
    })?;
    Ok((
        text,
        stat.etag.map(|etag| etag.to_string()).unwrap_or_default(),
    ))
}

pub(crate) fn parse<T: DeserializeOwned>(path: &str, text: &str) -> Result<T> {
    // The budget also counts the expansion of aliases.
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

/// Formats an unknown word for an error message, with the closest known word and the list of all
/// known words.
pub(crate) fn unknown<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> String {
    let known: Vec<_> = known.into_iter().collect();
    let word = crate::context::truncated_to(word, 100);
    let likeness = |other: &&&str| match ELSEWHERE.contains(&(word, other)) {
        true => u32::MAX,
        false => (strsim::jaro_winkler(&word.to_lowercase(), other) * 1e6) as u32,
    };
    let word = word.escape_debug();
    match known.iter().max_by_key(likeness) {
        Some(nearest) => format!(
            "`{word}`; the closest match is `{nearest}` (expected one of: {})",
            known.join(", ")
        ),
        None => format!("`{word}`; none are defined"),
    }
}

/// A duration such as `90s` or `2h 30m`, of at most one year.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct YamlDuration(pub Duration);

impl TryFrom<String> for YamlDuration {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let span = text.trim().parse::<Span>().ok();
        let length =
            span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()).ok());
        let length = length.and_then(|length| Duration::try_from(length).ok());
        let length =
            length.filter(|length| !length.is_zero() && *length <= Duration::from_hours(366 * 24));
        length.map(Self).ok_or(
            "invalid duration; expected a number with a unit, such as 500ms, 90s, 10m, \
             12h or 30d, of at most one year",
        )
    }
}

/// Deserialises a flag that is true when its key is present, unless the value is `false`.
pub(crate) fn named<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    Ok(Option::<bool>::deserialize(from)?.unwrap_or(true))
}

/// Deserialises a single string or a list of strings.
pub(crate) fn texts<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    short(from)
}

/// Deserialises either the full form of a value, or a shorthand that gives only its main strings.
pub(crate) fn short<'de, D: Deserializer<'de>, T: Deserialize<'de> + From<Vec<String>>>(
    from: D,
) -> Result<T, D::Error> {
    struct Either<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de> + From<Vec<String>>> Visitor<'de> for Either<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string or a list of strings")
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

/// Deserialises a single kind of change or a list of kinds.
pub(crate) fn kinds<'de, D: Deserializer<'de>>(from: D) -> Result<crate::event::Kinds, D::Error> {
    crate::event::Kinds::of(&texts(from)?).map_err(|why| D::Error::custom(why.message()))
}
