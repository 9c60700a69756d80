//! Writes the records of an uncompressed ZIP file, with ZIP64 where it is needed. Section numbers
//! refer to PKWARE's APPNOTE.TXT. Contents pass by without being copied.

use bytes::{BufMut, Bytes};
use nexus_api::{FileKind, SpecialFile, Stat};
use nexus_kernel::{Error, Result, Timestamp};

/// In a 32-bit field, this value means that the real value is in a ZIP64 record.
const IN_ZIP64: u64 = 0xffff_ffff;
const VERSION_ZIP64: u16 = 45;
const MADE_ON_UNIX: u16 = 0x0300 | VERSION_ZIP64;
/// Names are UTF-8, and the checksum follows the content.
const FLAGS: u16 = 0x0808;

#[derive(Default)]
pub(super) struct Writer {
    /// The central directory, which ends the file and is held in memory until then.
    directory: Vec<u8>,
    members: u64,
    /// The number of members that are named pipes or sockets.
    special: u64,
    written: u64,
}

/// A file, directory or symbolic link that is being written.
pub(super) struct Member {
    name: String,
    mode: u32,
    modified: Timestamp,
    offset: u64,
    is_zip64: bool,
    size: u64,
    checksum: crc32fast::Hasher,
}

impl Member {
    /// Counts a piece of the content.
    pub(super) fn add(&mut self, piece: &[u8]) {
        self.size += piece.len() as u64;
        self.checksum.update(piece);
    }

    fn narrow(&self, value: u64) -> u32 {
        if self.is_zip64 {
            u32::MAX
        } else {
            value as u32
        }
    }

    /// Returns the extra fields: the modification time in UTC, and the ZIP64 values (4.5.3).
    fn extra(&self, wide: &[u64]) -> Vec<u8> {
        let mut extra = b"UT\x05\x00\x01".to_vec();
        extra.put_u32_le((self.modified.0 / 1_000_000_000).clamp(0, 0xffff_ffff) as u32);
        if self.is_zip64 {
            extra.put_u16_le(1);
            extra.put_u16_le(size_of_val(wide) as u16);
            extra.extend(wide.iter().flat_map(|value| value.to_le_bytes()));
        }
        extra
    }

    /// Writes the fields that the local and the central header share.
    fn put_fields(&self, out: &mut Vec<u8>, extra: &[u8]) {
        out.put_u16_le(if self.is_zip64 { VERSION_ZIP64 } else { 20 });
        out.put_u16_le(FLAGS);
        out.put_u16_le(0); // No compression.
        out.put_u32_le(dos_time(self.modified));
        out.put_u32_le(self.checksum.clone().finalize());
        out.put_u32_le(self.narrow(self.size));
        out.put_u32_le(self.narrow(self.size));
        out.put_u16_le(self.name.len() as u16);
        out.put_u16_le(extra.len() as u16);
    }
}

impl Writer {
    pub(super) fn memory(&self) -> u64 {
        self.directory.capacity() as u64
    }

    /// Begins a member, and returns its local header (4.3.7).
    pub(super) fn begin(&mut self, name: &str, stat: &Stat) -> Result<(Member, Bytes)> {
        if name.len() >= usize::from(u16::MAX) {
            return Err(Error::limit(
                "a path is too long for a ZIP file; download a deeper directory",
            )
            .with("bytes", name.len()));
        }
        let (kind, slash) = match stat.kind {
            FileKind::File => (stat.special.map_or(0o100_000, SpecialFile::type_bits), ""),
            FileKind::Directory => (0o040_000, "/"),
            FileKind::Symlink => (0o120_000, ""),
        };
        self.special += u64::from(stat.special.is_some());
        let member = Member {
            name: format!("{name}{slash}"),
            mode: kind | (stat.mode & 0o777),
            modified: stat.modified,
            offset: self.written,
            is_zip64: stat.size.max(self.written) >= IN_ZIP64,
            size: 0,
            checksum: crc32fast::Hasher::new(),
        };
        let (mut header, extra) = (b"PK\x03\x04".to_vec(), member.extra(&[0, 0]));
        member.put_fields(&mut header, &extra);
        header.put_slice(member.name.as_bytes());
        header.put_slice(&extra);
        self.written += header.len() as u64;
        Ok((member, header.into()))
    }

    /// Adds a member to the central directory (4.3.12), and returns its data descriptor (4.3.9).
    pub(super) fn end(&mut self, member: Member) -> Bytes {
        let extra = member.extra(&[member.size, member.size, member.offset]);
        let out = &mut self.directory;
        out.put_slice(b"PK\x01\x02");
        out.put_u16_le(MADE_ON_UNIX);
        member.put_fields(out, &extra);
        out.put_bytes(0, 6); // The comment's length, the disk and the internal attributes.
        out.put_u32_le(member.mode << 16);
        out.put_u32_le(member.narrow(member.offset));
        out.put_slice(member.name.as_bytes());
        out.put_slice(&extra);

        let width = if member.is_zip64 { 8 } else { 4 };
        let mut descriptor = b"PK\x07\x08".to_vec();
        descriptor.put_u32_le(member.checksum.finalize());
        descriptor.put_uint_le(member.size, width);
        descriptor.put_uint_le(member.size, width);
        self.members += 1;
        self.written += member.size + descriptor.len() as u64;
        descriptor.into()
    }

    /// Returns the central directory and the records that follow it (4.3.14 to 4.3.16).
    pub(super) fn finish(self) -> Vec<u8> {
        let mut out = self.directory;
        let size = out.len() as u64;
        if self.members >= 0xffff || self.written.max(size) >= IN_ZIP64 {
            out.put_slice(b"PK\x06\x06");
            out.put_u64_le(44); // The length of the rest of this record.
            out.put_u16_le(MADE_ON_UNIX);
            out.put_u16_le(VERSION_ZIP64);
            out.put_bytes(0, 8); // Two disk numbers.
            for value in [self.members, self.members, size, self.written] {
                out.put_u64_le(value);
            }
            out.put_slice(b"PK\x06\x07");
            out.put_u32_le(0); // A disk number.
            out.put_u64_le(self.written + size);
            out.put_u32_le(1); // The number of disks.
        }
        out.put_slice(b"PK\x05\x06");
        out.put_bytes(0, 4); // Two disk numbers.
        out.put_u16_le(self.members.min(0xffff) as u16);
        out.put_u16_le(self.members.min(0xffff) as u16);
        out.put_u32_le(size.min(IN_ZIP64) as u32);
        out.put_u32_le(self.written.min(IN_ZIP64) as u32);
        // `unzip` prints the comment when it unpacks the file.
        let comment = match self.special {
            0 => String::new(),
            count => format!(
                "Named pipes and sockets in this archive: {count}. Most programs unpack them as \
                 empty files; `nexus cp -r` keeps their types."
            ),
        };
        out.put_u16_le(comment.len() as u16);
        out.put_slice(comment.as_bytes());
        out
    }
}

/// Encodes a time in the MS-DOS format, which covers the years 1980 to 2107.
fn dos_time(time: Timestamp) -> u32 {
    let time = jiff::Timestamp::from_nanosecond(i128::from(time.0)).unwrap_or_default();
    let time = jiff::tz::Offset::UTC.to_datetime(time);
    (((time.year() - 1980).clamp(0, 127) as u32) << 25)
        | ((time.month() as u32) << 21)
        | ((time.day() as u32) << 16)
        | ((time.hour() as u32) << 11)
        | ((time.minute() as u32) << 5)
        | (time.second() as u32 / 2)
}
