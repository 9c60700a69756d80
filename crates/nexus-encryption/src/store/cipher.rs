//! Authenticated encryption in segments: the STREAM construction of Hoang, Reyhanitabar, Rogaway
//! and Vizár, with AES-256-GCM and a key from HKDF for each object, as in Tink.
//!
//! Each segment repeats the object's salt, so that reading a range takes one request. The last
//! segment, and no other, is shorter than 64 KiB. It may be empty.

use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use nexus_kernel::{ByteStream, Error, ObjectKey, Result};
use nexus_service_api::Entropy;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce};
use ring::{hkdf, hmac};

const SALT_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
/// The size of a full segment before encryption.
pub(super) const PLAIN: u64 = 64 << 10;
/// The size of a full segment in the bucket.
pub(super) const STORED: u64 = PLAIN + (SALT_BYTES + TAG_BYTES) as u64;
/// Labels contain a space, so that none is the name of an object.
const NAME_LABEL: &str = "object name";

type Salt = [u8; SALT_BYTES];

/// A key from which all keys that encrypt or authenticate are derived.
#[derive(Clone, Copy)]
pub(super) struct Key(pub(super) [u8; 32]);

impl Key {
    pub(super) fn encrypt(&self, name: &ObjectKey, salt: Salt, body: ByteStream) -> ByteStream {
        let (cipher, mut reader) = (self.cipher(name.as_str(), salt), Reader::new(body));
        let segments = async_stream::try_stream! {
            for number in 0..u64::MAX {
                let plain = reader.read(PLAIN).await?;
                yield Bytes::from(cipher.seal(number, &plain));
                if plain.len() < PLAIN as usize {
                    break;
                }
            }
        };
        segments.boxed()
    }

    /// Decrypts `range` from a body that holds its [`stored_range`].
    pub(super) fn decrypt(
        self,
        name: ObjectKey,
        range: Range<u64>,
        body: ByteStream,
    ) -> ByteStream {
        let (mut reader, mut cipher) = (Reader::new(body), None::<Cipher>);
        let pieces = async_stream::try_stream! {
            for number in range.start / PLAIN..=range.end / PLAIN {
                let segment = reader.read(STORED).await?;
                if cipher.is_none() {
                    cipher = segment.first_chunk().map(|salt| self.cipher(name.as_str(), *salt));
                }
                let offset = number * PLAIN;
                let start = range.start.saturating_sub(offset) as usize;
                let end = (range.end - offset).min(PLAIN) as usize;
                let plain = cipher.as_ref().and_then(|cipher| cipher.open(number, segment));
                let plain = plain.filter(|plain| plain.len() >= end);
                let plain = plain.ok_or_else(|| damaged(&name))?;
                if start < end {
                    yield plain.slice(start..end);
                }
            }
            // A driver verifies its checksum and reuses the connection at the end of the body.
            reader.read(1).await?;
        };
        pieces.boxed()
    }

    /// Encrypts a short value as one segment, in hexadecimal.
    pub(super) fn seal(&self, label: &str, salt: Salt, plain: &[u8]) -> String {
        hex::encode(self.cipher(label, salt).seal(0, plain))
    }

    pub(super) fn open(&self, label: &str, sealed: &str) -> Option<Bytes> {
        let segment = hex::decode(sealed).ok()?;
        let cipher = self.cipher(label, *segment.first_chunk()?);
        cipher.open(0, segment)
    }

    /// Encrypts a name deterministically. As in SIV, the salt is a MAC of the name.
    pub(super) fn seal_name(&self, name: &str) -> String {
        self.seal(NAME_LABEL, self.mac("name salt", name), name.as_bytes())
    }

    pub(super) fn open_name(&self, sealed: &str) -> Option<String> {
        String::from_utf8(self.open(NAME_LABEL, sealed)?.to_vec()).ok()
    }

    pub(super) fn mac(&self, label: &str, text: &str) -> [u8; 32] {
        let (secret, info) = (self.extract(&[]), [label.as_bytes()]);
        let key = secret.expand(&info, hmac::HMAC_SHA256);
        let key = hmac::Key::from(key.expect("HKDF can produce 32 bytes"));
        let mac = hmac::sign(&key, text.as_bytes());
        mac.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    fn cipher(&self, label: &str, salt: Salt) -> Cipher {
        let (secret, info) = (self.extract(&salt), [label.as_bytes()]);
        let key = secret.expand(&info, &AES_256_GCM);
        let key = LessSafeKey::new(key.expect("HKDF can produce 32 bytes").into());
        Cipher { key, salt }
    }

    fn extract(&self, salt: &[u8]) -> hkdf::Prk {
        hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.0)
    }
}

/// The cipher of one object.
struct Cipher {
    key: LessSafeKey,
    salt: Salt,
}

impl Cipher {
    fn seal(&self, number: u64, plain: &[u8]) -> Vec<u8> {
        let mut segment = [&self.salt[..], plain, &[0; TAG_BYTES][..]].concat();
        let (text, end) = segment[SALT_BYTES..].split_at_mut(plain.len());
        let nonce = nonce(number, plain.len());
        let tag = self
            .key
            .seal_in_place_separate_tag(nonce, Aad::empty(), text);
        end.copy_from_slice(tag.expect("a segment is shorter than 64 GiB").as_ref());
        segment
    }

    fn open(&self, number: u64, mut segment: Vec<u8>) -> Option<Bytes> {
        let length = segment
            .strip_prefix(&self.salt[..])?
            .len()
            .checked_sub(TAG_BYTES)?;
        let (nonce, text) = (nonce(number, length), &mut segment[SALT_BYTES..]);
        self.key.open_in_place(nonce, Aad::empty(), text).ok()?;
        Some(Bytes::from(segment).slice(SALT_BYTES..SALT_BYTES + length))
    }
}

fn nonce(number: u64, length: usize) -> Nonce {
    let mut nonce = [0; 12];
    nonce[3..11].copy_from_slice(&number.to_be_bytes());
    nonce[11] = u8::from(length < PLAIN as usize);
    Nonce::assume_unique_for_key(nonce)
}

struct Reader {
    body: futures::stream::Fuse<ByteStream>,
    unread: Bytes,
}

impl Reader {
    fn new(body: ByteStream) -> Self {
        let (body, unread) = (body.fuse(), Bytes::new());
        Self { body, unread }
    }

    /// Reads `length` bytes, or fewer if the body ends.
    async fn read(&mut self, length: u64) -> Result<Vec<u8>> {
        let (mut bytes, length) = (Vec::new(), length as usize);
        loop {
            let count = self.unread.len().min(length - bytes.len());
            bytes.extend_from_slice(&self.unread.split_to(count));
            if bytes.len() == length {
                return Ok(bytes);
            }
            match self.body.try_next().await? {
                Some(piece) => self.unread = piece,
                None => return Ok(bytes),
            }
        }
    }
}

pub(super) fn plain_size(stored: u64) -> u64 {
    stored / STORED * PLAIN + (stored % STORED).saturating_sub(STORED - PLAIN)
}

/// Returns the segments of a range. They include the one at `range.end`, so a read that reaches the
/// end of the object verifies the last segment, and detects truncation.
pub(super) fn stored_range(range: &Range<u64>) -> Range<u64> {
    (range.start / PLAIN).saturating_mul(STORED)..(range.end / PLAIN + 1).saturating_mul(STORED)
}

pub(super) fn random(entropy: &dyn Entropy) -> [u8; 32] {
    let mut bytes = [0; 32];
    entropy.fill(&mut bytes);
    bytes
}

fn damaged(name: &ObjectKey) -> Error {
    // Reports of damage name the files, from which nobody can work out an encrypted object name.
    tracing::warn!(object = %name, "an encrypted object is damaged");
    Error::corrupt(
        "an encrypted object is damaged or was changed; restore it from an earlier \
         object version, or use an intact backup",
    )
    .with("object", name)
}
