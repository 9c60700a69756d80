//! Secrets that a run may use without seeing them. Its commands get placeholders, which are replaced
//! in the requests to the secret's host.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use memchr::memmem;
use nexus_kernel::{Error, Result};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde::{Deserialize, Serialize};

use super::rules::{Host, HostPattern};

/// The length below which a value could not be told from ordinary text in a response.
const VALUE_BYTES_MIN: usize = 8;

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/').remove(b'~');

/// An environment variable, and the hosts that its value may be sent to.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Secret {
    pub(crate) name: String,
    pub(crate) host: HostPattern,
}

impl FromStr for Secret {
    type Err = Error;

    /// Parses `NAME@HOST`. The errors do not repeat the text, which may be the secret itself.
    fn from_str(text: &str) -> Result<Self> {
        let is_name = |name: &str| {
            !name.is_empty()
                && name
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || it == b'_')
        };
        let parts = text.split_once('@').filter(|(name, _)| is_name(name));
        let parts = parts.and_then(|(name, host)| Some((name, host.parse::<HostPattern>().ok()?)));
        let (name, mut host) = parts.filter(|(_, host)| host.names_domain()).ok_or_else(|| {
            Error::invalid("write a secret as the name of its variable and of its host, such as GH_TOKEN@api.github.com; the host cannot be localhost or an address")
        })?;
        host.port.get_or_insert(443);
        Ok(Self {
            name: name.to_owned(),
            host,
        })
    }
}

struct Known {
    secret: Secret,
    value: Vec<u8>,
    /// It is the same for every command of a run, so a program may store it.
    placeholder: Vec<u8>,
}

/// The secrets with their values.
pub(super) struct Placeholders(Vec<Known>);

/// Texts to replace, each with its replacement.
#[derive(Clone, Default)]
pub(super) struct Replacements(Vec<(Vec<u8>, Vec<u8>)>);

fn encoded(value: &[u8], reserved: &'static AsciiSet) -> Vec<u8> {
    percent_encode(value, reserved).to_string().into_bytes()
}

/// Returns the ways in which a value is commonly written: as it is, in JSON and in URLs.
fn spellings(value: &[u8]) -> [Vec<u8>; 4] {
    let in_json = Replacements(vec![(b"/".to_vec(), b"\\/".to_vec())]).apply(value);
    [
        value.to_vec(),
        in_json,
        encoded(value, RESERVED),
        encoded(value, RESERVED_IN_PATH),
    ]
}

impl Placeholders {
    /// Reads the values from this process's environment.
    pub(super) fn new(secrets: &[Secret]) -> Result<Self> {
        let known = |secret: &Secret| {
            let wrong = |why: &'static str| Error::invalid(why).with("secret", &secret.name);
            let value = std::env::var_os(&secret.name).unwrap_or_default();
            let value = value.as_bytes().trim_ascii().to_vec();
            if value.is_empty() {
                return Err(wrong(
                    "the variable of a secret is not set; export it before each command of the run",
                ));
            }
            if value.len() < VALUE_BYTES_MIN || value.iter().any(u8::is_ascii_control) {
                return Err(wrong("a secret must be one line of at least 8 bytes"));
            }
            let placeholder = format!("nexus-placeholder-{}-end", secret.name).into_bytes();
            Ok(Known {
                secret: secret.clone(),
                value,
                placeholder,
            })
        };
        secrets.iter().map(known).collect::<Result<_>>().map(Self)
    }

    /// Puts placeholders into the secrets' variables, and into all others that contain their values.
    pub(super) fn mask(&self, environment: &mut Vec<(OsString, OsString)>) {
        let hiding = self.hiding();
        environment.retain(|(name, _)| self.0.iter().all(|it| *name != *it.secret.name));
        for (_, value) in environment.iter_mut() {
            *value = OsString::from_vec(hiding.apply(value.as_bytes()));
        }
        let variable = |it: &Known| {
            (
                it.secret.name.clone().into(),
                OsString::from_vec(it.placeholder.clone()),
            )
        };
        environment.extend(self.0.iter().map(variable));
    }

    /// Returns the replacements of placeholders by values for a host.
    pub(super) fn revealing(&self, host: &Host, port: u16) -> Replacements {
        let for_host = self
            .0
            .iter()
            .filter(|it| it.secret.host.rank(host, port).is_some());
        Replacements(
            for_host
                .map(|it| (it.placeholder.clone(), it.value.clone()))
                .collect(),
        )
    }

    /// Returns the replacements of all values by their placeholders.
    pub(super) fn hiding(&self) -> Replacements {
        let spelled =
            |it: &Known| spellings(&it.value).map(|value| (value, it.placeholder.clone()));
        let mut pairs: Vec<_> = self.0.iter().flat_map(spelled).collect();
        pairs.dedup();
        // One value may contain another.
        pairs.sort_by_key(|(value, _)| std::cmp::Reverse(value.len()));
        Replacements(pairs)
    }
}

impl Replacements {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn apply(&self, text: &[u8]) -> Vec<u8> {
        self.0.iter().fold(text.to_vec(), |text, (old, new)| {
            let (mut replaced, mut next) = (Vec::with_capacity(text.len()), 0);
            for start in memmem::find_iter(&text, old) {
                replaced.extend([&text[next..start], new].concat());
                next = start + old.len();
            }
            replaced.extend(&text[next..]);
            replaced
        })
    }

    /// Replaces in the value of a header, also inside the Base64 of basic authentication. The reverse
    /// of that is added to `hiding`, because the host may repeat the header in its response.
    pub(super) fn apply_to_header(&self, value: &[u8], hiding: &mut Self) -> Vec<u8> {
        let scheme = value
            .split_at_checked("Basic ".len())
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"Basic "));
        let Some((scheme, login)) =
            scheme.and_then(|(scheme, login)| Some((scheme, BASE64_STANDARD.decode(login).ok()?)))
        else {
            return self.apply(value);
        };
        let revealed = BASE64_STANDARD.encode(self.apply(&login)).into_bytes();
        if revealed != value[scheme.len()..] {
            hiding
                .0
                .push((revealed.clone(), value[scheme.len()..].to_vec()));
        }
        [scheme, &revealed].concat()
    }

    /// Replaces in the query of a URL, where a value must be percent-encoded.
    pub(super) fn apply_to_query(&self, query: &str) -> String {
        let encoding = Self(
            self.0
                .iter()
                .map(|(old, new)| (old.clone(), encoded(new, RESERVED)))
                .collect(),
        );
        String::from_utf8_lossy(&encoding.apply(query.as_bytes())).into_owned()
    }

    /// Replaces in the next piece of a stream. An end that may be the start of a text to replace is left
    /// in `held`, and nothing else is, so that events are not delayed.
    pub(super) fn apply_to_piece(&self, held: &mut Vec<u8>, piece: &[u8]) -> Vec<u8> {
        held.extend(piece);
        let mut ready = self.apply(held);
        let begun = |(old, _): &(Vec<u8>, Vec<u8>)| {
            (1..old.len())
                .rev()
                .find(|length| ready.ends_with(&old[..*length]))
        };
        let length = self.0.iter().filter_map(begun).max().unwrap_or(0);
        *held = ready.split_off(ready.len() - length);
        ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_hidden_wherever_a_stream_is_cut() {
        let hiding = Replacements(vec![(b"aab-secret".to_vec(), b"X".to_vec())]);
        let text = b"aaab-secret aab-secreaab-secret\n\n";
        for size in 1..=text.len() {
            let mut held = Vec::new();
            let pieces: Vec<_> = text
                .chunks(size)
                .map(|piece| hiding.apply_to_piece(&mut held, piece))
                .collect();
            assert_eq!(pieces.concat(), b"aX aab-secreX\n\n", "{size}");
        }
    }
}
