//! The checksums of S3, for one body and for the parts of an upload together.

use base64::prelude::{BASE64_STANDARD, Engine};
use s3s::checksum::ChecksumHasher;
use s3s::dto::ChecksumType;
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

/// A checksum in base64. One that is made of the checksums of parts ends with `-` and their number.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checksum(pub Algorithm, pub String);

/// Borrows the five checksum fields that many types of `s3s` have.
macro_rules! checksum_fields {
    ($it:expr) => {
        $crate::operations::checksums::Fields([
            &mut $it.checksum_crc32,
            &mut $it.checksum_crc32c,
            &mut $it.checksum_crc64nvme,
            &mut $it.checksum_sha1,
            &mut $it.checksum_sha256,
        ])
    };
}

pub(super) use checksum_fields;

/// One field for each [`Algorithm`], in their order.
pub(super) struct Fields<'a>(pub [&'a mut Option<String>; 5]);

impl Fields<'_> {
    pub(super) fn set(self, checksum: Option<Checksum>) {
        if let Some(Checksum(algorithm, value)) = checksum {
            *self.0[algorithm as usize] = Some(value);
        }
    }

    pub(super) fn take(self) -> S3Result<Option<Checksum>> {
        let fields = Algorithm::ALL.into_iter().zip(self.0);
        let mut given =
            fields.filter_map(|(algorithm, field)| Some(Checksum(algorithm, field.take()?)));
        match (given.next(), given.next()) {
            (first, None) => Ok(first),
            _ => Err(s3_error!(
                InvalidRequest,
                "the request has several checksums; send only one"
            )),
        }
    }
}

impl Algorithm {
    const ALL: [Self; 5] = [
        Self::Crc32,
        Self::Crc32c,
        Self::Crc64Nvme,
        Self::Sha1,
        Self::Sha256,
    ];

    pub(super) fn name(self) -> &'static str {
        ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"][self as usize]
    }

    pub(super) fn named(name: &str) -> S3Result<Self> {
        let found = Self::ALL
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            s3_error!(
                InvalidRequest,
                "unknown checksum {name:?}; use CRC32, CRC32C, CRC64NVME, SHA1 or SHA256"
            )
        })
    }

    pub(super) fn of_header(header: &str) -> S3Result<Self> {
        Self::named(header.trim_start_matches("x-amz-checksum-"))
    }

    pub(super) fn hasher(self) -> ChecksumHasher {
        let mut hasher = ChecksumHasher::default();
        match self {
            Self::Crc32 => hasher.crc32 = Some(Default::default()),
            Self::Crc32c => hasher.crc32c = Some(Default::default()),
            Self::Crc64Nvme => hasher.crc64nvme = Some(Default::default()),
            Self::Sha1 => hasher.sha1 = Some(Default::default()),
            Self::Sha256 => hasher.sha256 = Some(Default::default()),
        }
        hasher
    }

    /// Returns the reflected polynomial of a CRC, and its width in bits.
    pub(super) fn polynomial(self) -> Option<(u64, usize)> {
        match self {
            Self::Crc32 => Some((0xedb8_8320, 32)),
            Self::Crc32c => Some((0x82f6_3b78, 32)),
            Self::Crc64Nvme => Some((0x9a6c_9329_ac4b_c9b5, 64)),
            Self::Sha1 | Self::Sha256 => None,
        }
    }

    /// Returns the checksum of the checksums of parts, each of which comes with its size.
    pub(super) fn composite(self, parts: &[(String, u64)]) -> Option<Checksum> {
        let mut hasher = self.hasher();
        for (checksum, _) in parts {
            hasher.update(&BASE64_STANDARD.decode(checksum).ok()?);
        }
        Some(Checksum(
            self,
            format!("{}-{}", Checksum::of(hasher)?.1, parts.len()),
        ))
    }

    /// Returns the CRC of the joined parts without reading them, as zlib's `crc32_combine` does.
    pub(super) fn combined(self, parts: &[(String, u64)]) -> Option<Checksum> {
        let (polynomial, bits) = self.polynomial()?;
        let multiply = |a: u64, mut b: u64| {
            (0..bits).rev().fold(0, |product, bit| {
                let term = b * ((a >> bit) & 1);
                b = (b >> 1) ^ (polynomial * (b & 1));
                product ^ term
            })
        };
        // Appending 2^n bytes multiplies a CRC by the nth of these.
        let powers =
            std::iter::successors(Some(1_u64 << (bits - 9)), |it| Some(multiply(*it, *it)));
        let (powers, mut crc) = (Vec::from_iter(powers.take(64)), 0_u64);
        for (checksum, size) in parts {
            let shifted = (0..64_usize)
                .filter(|n| (size >> n) & 1 == 1)
                .fold(crc, |crc, n| multiply(crc, powers[n]));
            let bytes = BASE64_STANDARD.decode(checksum).ok()?;
            crc = shifted
                ^ bytes
                    .into_iter()
                    .fold(0, |all, byte| (all << 8) | u64::from(byte));
        }
        Some(Checksum(
            self,
            BASE64_STANDARD.encode(&crc.to_be_bytes()[8 - bits / 8..]),
        ))
    }
}

impl Checksum {
    pub(super) fn of(hasher: ChecksumHasher) -> Option<Self> {
        let mut all = hasher.finalize();
        checksum_fields!(all).take().ok()?
    }

    pub(super) fn kind(&self) -> ChecksumType {
        kind(!self.1.contains('-'))
    }
}

pub(super) fn kind(is_full_object: bool) -> ChecksumType {
    ChecksumType::from_static(if is_full_object {
        ChecksumType::FULL_OBJECT
    } else {
        ChecksumType::COMPOSITE
    })
}
