//! Uploads whose parts are numbered and arrive in any order, as in S3.
//!
//! Each attempt to send a part has its own objects. A row for the part number names the attempt that
//! counts, and is written only after all its bytes are durable.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use nexus_kernel::{ByteStream, Error, KeyRange, Op, Result, Scan, Timestamp};
use nexus_tree::journal::Note;
use serde::{Deserialize, Serialize};

use super::parts::{PART_BYTES, Parts};
use super::{PART_ROWS, Upload, UploadRecord, check_sizes, check_total, parse_name};
use crate::keys;
use crate::records::unreadable;
use crate::session::Session;
use crate::types::objects::{Description, Multipart, Part, S3_CODE, UploadName};

/// The number of rows that are read at a time.
const PAGE: usize = 500;

#[derive(Serialize, Deserialize)]
struct PartRecord {
    number: u32,
    attempt: u64,
    size: u64,
    modified: i64,
    etag: String,
    details: String,
}

#[nexus_macros::declare_send]
impl Session {
    pub(crate) async fn begin_numbered(&self, path: &str, about: String) -> Result<u64> {
        check_sizes(0, &about)?;

        Ok(self
            .create_upload(path, 0, about, Some(self.now().0))
            .await?
            .id)
    }

    /// Locks an upload that the caller began for `path`.
    pub(crate) async fn numbered_upload(&self, id: u64, path: &str) -> Result<Upload> {
        let found = Upload::open(self, format!("{}{id}", self.uploads())).await?;
        found
            .filter(|it| self.numbered_path(&it.kept) == Some(path))
            .ok_or_else(no_upload)
    }

    /// Lists the caller's unfinished uploads whose paths start with `prefix`.
    pub(crate) async fn numbered_uploads(
        &self,
        prefix: &str,
    ) -> Result<Vec<(UploadName, Multipart)>> {
        let mut found = Vec::new();
        for (record, name) in self.own_uploads().await? {
            if let Some(key) = self
                .numbered_path(&record)
                .and_then(|it| it.strip_prefix(prefix))
                && !record.written
            {
                let name = UploadName {
                    key: key.to_owned(),
                    id: parse_name(&name)?.1,
                };
                found.push((name, record.to_multipart(Vec::new())));
            }
        }

        Ok(found)
    }

    fn numbered_path<'r>(&self, record: &'r UploadRecord) -> Option<&'r str> {
        let is_open =
            record.numbered.is_some() && self.began(record) && !record.is_expired(self.now());
        record.path.as_deref().filter(|_| is_open)
    }

    fn attempt(&self, id: u64, attempt: u64) -> Parts {
        Parts {
            zone: Arc::clone(&self.zone),
            id,
            attempt: Some(attempt),
        }
    }

    pub(crate) async fn store_numbered(
        &self,
        id: u64,
        attempt: u64,
        size: u64,
        body: ByteStream,
    ) -> Result<()> {
        let (parts, mut body) = (self.attempt(id, attempt), self.caller.while_in_force(body));
        let (mut buffer, mut start) = (BytesMut::new(), 0);
        while let Some(mut piece) = body.next().await.transpose()? {
            if start + (buffer.len() + piece.len()) as u64 > size {
                return Err(wrong_size());
            }
            while buffer.len() + piece.len() >= PART_BYTES {
                buffer.extend_from_slice(&piece.split_to(PART_BYTES - buffer.len()));
                parts.put(start, buffer.split().freeze()).await?;
                buffer.reserve(PART_BYTES);
                start += PART_BYTES as u64;
            }
            buffer.extend_from_slice(&piece);
        }
        if start + buffer.len() as u64 != size {
            Err(wrong_size())
        } else if buffer.is_empty() {
            Ok(())
        } else {
            parts.put(start, buffer.freeze()).await
        }
    }

    pub(crate) async fn discard_numbered(&self, id: u64, attempt: u64) {
        if let Err(error) = self.attempt(id, attempt).remove().await {
            tracing::warn!(
                ?error,
                "failed to delete an unused part; it stays until its upload ends"
            );
        }
    }
}

impl UploadRecord {
    fn to_multipart(&self, parts: Vec<Part>) -> Multipart {
        let begun = Timestamp(self.numbered.unwrap_or(0));
        Multipart {
            begun,
            about: self.about.clone(),
            is_complete: self.written,
            parts,
        }
    }
}

#[nexus_macros::declare_send]
impl Upload {
    pub(crate) fn to_multipart(&self, parts: Vec<Part>) -> Multipart {
        self.kept.to_multipart(parts)
    }

    pub(crate) fn check_unfinished(&self) -> Result<()> {
        if self.kept.written {
            Err(no_upload())
        } else {
            Ok(())
        }
    }

    pub(super) fn part_rows(&self) -> KeyRange {
        KeyRange::prefix(keys::setting(&format!("{PART_ROWS}{}/", self.id)))
    }

    fn part_row(&self, number: u32) -> Bytes {
        keys::setting(&format!("{PART_ROWS}{}/{number:010}", self.id))
    }

    pub(crate) async fn numbered_parts(&self, after: u32, limit: usize) -> Result<Vec<Part>> {
        let (mut range, mut parts) = (self.part_rows(), Vec::new());
        range.start = self.part_row(after.saturating_add(1));
        let mut rows = self
            .session
            .zone
            .scanner(Scan::forward(range, limit.clamp(1, PAGE)));
        while parts.len() < limit
            && let Some(row) = rows.next_row().await?
        {
            let PartRecord {
                number,
                attempt,
                size,
                modified,
                etag,
                details,
            } = serde_json::from_slice(&row.value.bytes)
                .map_err(|_| unreadable("part of an upload"))?;
            let description = Description {
                etag,
                details,
                tags: String::new(),
            };
            parts.push(Part {
                number,
                attempt,
                size,
                modified: Timestamp(modified),
                description,
            });
        }
        Ok(parts)
    }

    async fn numbered_part(&self, number: u32) -> Result<Option<Part>> {
        let first = self
            .numbered_parts(number.saturating_sub(1), 1)
            .await?
            .pop();
        Ok(first.filter(|it| it.number == number))
    }

    /// Returns the size that the upload would have with a new part, if the limits allow that.
    pub(crate) async fn size_with(&self, number: u32, size: u64) -> Result<u64> {
        self.check_unfinished()?;
        let replaced = self.numbered_part(number).await?.map_or(0, |it| it.size);
        let total = self.kept.size.saturating_sub(replaced) + size;
        check_sizes(total, "")?;
        check_total(
            &self.session.own_uploads().await?,
            size.saturating_sub(replaced),
        )?;
        Ok(total)
    }

    /// Makes a stored part count. Returns the attempt that it replaces.
    pub(crate) async fn record_part(&mut self, part: &Part, is_copy: bool) -> Result<Option<u64>> {
        let Part {
            number,
            attempt,
            size,
            modified,
            description,
        } = part.clone();
        let replaced = self.numbered_part(number).await?;
        self.kept.size = self.size_with(number, size).await?;
        self.kept.received = self.kept.size;
        self.kept.has_copies |= is_copy;
        let record = PartRecord {
            number,
            attempt,
            size,
            modified: modified.0,
            etag: description.etag,
            details: description.details,
        };
        let row = Op::Put(
            self.part_row(number),
            serde_json::to_vec(&record).expect("plain data").into(),
        );
        self.save_with(vec![row]).await?;
        Ok(replaced.map(|it| it.attempt))
    }

    /// Returns the size and the bytes of these parts.
    pub(crate) async fn join(&self, parts: Vec<Part>) -> Result<(u64, ByteStream)> {
        self.check_unfinished()?;
        let mut stored: HashSet<(u64, u64)> = self
            .numbered_parts(0, usize::MAX)
            .await?
            .iter()
            .map(|it| (it.attempt, it.size))
            .collect();
        if let Some(part) = parts
            .iter()
            .find(|it| !stored.remove(&(it.attempt, it.size)))
        {
            return Err(
                Error::invalid("a part was uploaded again meanwhile; use its new ETag")
                    .with("part", part.number)
                    .with(S3_CODE, "InvalidPart"),
            );
        }
        let (files, id) = (self.session.clone(), self.id);
        let size = parts.iter().map(|it| it.size).sum();
        let body = stream::iter(parts)
            .flat_map(move |part| files.attempt(id, part.attempt).read(part.size));
        Ok((size, body.boxed()))
    }

    /// Returns the row that the commit of the object also writes, so that it is applied only once.
    /// It takes the unused part number 0.
    pub(crate) fn completion(&self, etag: &str) -> Note {
        Note {
            key: self.part_row(0),
            value: etag.to_owned().into(),
        }
    }

    /// Returns the revision at which the upload was completed, if it was. The ETag must be the same.
    pub(crate) async fn completed_as(&mut self, etag: &str) -> Result<Option<u64>> {
        let Some(row) = self
            .session
            .zone
            .first_row(KeyRange::prefix(self.part_row(0)))
            .await?
        else {
            return Ok(None);
        };
        if !self.kept.written {
            self.note_written().await;
        }
        if row.value.bytes == etag {
            Ok(Some(row.value.revision.0))
        } else {
            Err(no_upload())
        }
    }
}

fn wrong_size() -> Error {
    Error::invalid("the part does not have its announced size; send it again")
}

fn no_upload() -> Error {
    Error::not_found(
        "the upload does not exist, has ended, or belongs to another key; start a new one",
    )
    .with(S3_CODE, "NoSuchUpload")
}
