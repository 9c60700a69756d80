//! Lists, cancels and expires the uploads that have not finished.

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_api::{ListUploads, UnfinishedUpload, UploadPage};
use nexus_kernel::{Error, Freshness, KeyRange, Result, Scan, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::helpers::Scanner;

use super::{FOLDER, UPLOADS_MAX, Upload, UploadRecord, parse_name};
use crate::services::service_rows::named;
use crate::session::Session;
use crate::shared::Shared;
use crate::{keys, path};

/// The number of uploads that are read at a time, and the most that one page lists.
const PAGE: usize = 500;

#[compile_once]
impl Session {
    /// Lists the unfinished uploads of the caller's key, or of the whole zone. An upload that has
    /// expired is listed until its data has been deleted.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if a caller who is not an administrator asks for all uploads, and
    /// `InvalidArgument` for an invalid limit or cursor.
    pub async fn list_uploads(&self, request: ListUploads) -> Result<UploadPage> {
        let limit = request.limit.unwrap_or(UPLOADS_MAX);
        if !(1..=PAGE).contains(&limit) {
            return Err(Error::invalid("`limit` must be between 1 and 500").with("limit", limit));
        }
        let folder = match request.all {
            true => self.caller.administer().await.map(|()| FOLDER.to_owned())?,
            false => self.uploads(),
        };
        let from = request.cursor.as_deref();
        if from.is_some_and(|name| !name.starts_with(&folder) || parse_name(name).is_err()) {
            return Err(Error::invalid(
                "invalid cursor; pass the `next` value of the previous page",
            ));
        }
        let mut records = Records::of(&self.zone, &folder, from);
        let mut page = UploadPage::default();
        while let Some((name, record)) = records.next().await? {
            if record.written || !(request.all || self.began(&record)) {
                continue;
            }
            if page.uploads.len() == limit {
                page.next = Some(name);
                break;
            }
            page.uploads.push(record.describe(&name)?);
        }
        Ok(page)
    }

    /// Deletes an unfinished upload and its data, and interrupts a request that is adding to it.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such upload, or if another key began it and the caller is not an
    /// administrator.
    pub async fn cancel_upload(&self, id: u64) -> Result<UnfinishedUpload> {
        let administers = self.caller.administer().await.is_ok();
        let folder = if administers { FOLDER } else { &self.uploads() };
        let mut records = Records::of(&self.zone, folder, None);
        while let Some((name, record)) = records.next().await? {
            if parse_name(&name)?.1 == id
                && (administers || self.began(&record))
                && let Some(upload) = Upload::open(self, name).await?
                && !upload.kept.written
            {
                let cancelled = upload.kept.describe(&upload.name)?;
                return upload.remove().await.map(|()| cancelled);
            }
        }
        Err(
            Error::not_found("there is no such unfinished upload; `nexus uploads` lists them")
                .with("upload", id),
        )
    }

    /// Describes up to `most` unfinished uploads that may hold the content of the files at `top`, which
    /// have also had the paths in `former`.
    pub(crate) async fn uploads_holding(
        &self,
        top: &str,
        former: &BTreeSet<String>,
        most: usize,
    ) -> Result<Vec<String>> {
        let (mut records, mut found) = (Records::of(&self.zone, FOLDER, None), Vec::new());
        while found.len() < most
            && let Some((name, record)) = records.next().await?
        {
            let (id, target) = (parse_name(&name)?.1, record.path.unwrap_or_default());
            let holds = match path::is_within(&target, top) || former.contains(&target) {
                _ if record.written => continue,
                true => "keeps the data that it has received",
                false if record.has_copies => {
                    "has parts that were copied from files, possibly from these"
                }
                false => continue,
            };
            found.push(format!(
                "the unfinished upload to {target} {holds}; run `nexus uploads cancel {id}`"
            ));
        }
        Ok(found)
    }

    /// Returns whether the caller began an upload in its folder. Callers without a key share one
    /// folder.
    pub(super) fn began(&self, record: &UploadRecord) -> bool {
        self.context().principal.key_id.is_some() || record.owner == Some(self.caller.actor())
    }
}

impl UploadRecord {
    fn describe(&self, name: &str) -> Result<UnfinishedUpload> {
        let (key_id, id) = parse_name(name)?;
        Ok(UnfinishedUpload {
            id,
            path: self.path.clone(),
            owner: self.owner.clone(),
            key_id: (!key_id.is_empty()).then(|| key_id.to_owned()),
            size: self.size,
            received: self.received,
            expires: Timestamp(self.expires),
        })
    }
}

/// Removes the uploads that have expired.
pub(crate) async fn remove_expired(zone: &Arc<Shared>) -> Result<()> {
    let session = Session::new(zone, Context::system());
    let mut records = Records::of(zone, FOLDER, None);
    while let Some((name, record)) = records.next().await? {
        // Check again under the lock: another request may have extended or removed the upload.
        if record.is_expired(session.now())
            && !zone.uploads.locks.is_in_use(&name)
            && let Some(upload) = Upload::open(&session, name).await?
            && upload.kept.is_expired(session.now())
        {
            upload.remove().await?;
        }
    }
    Ok(())
}

/// Reads the records of the uploads in a folder, each with the name of its setting.
struct Records<'a>(Scanner<'a>);

impl<'a> Records<'a> {
    fn of(zone: &'a Shared, folder: &str, from: Option<&str>) -> Self {
        let mut range = KeyRange::prefix(keys::setting(folder));
        range.start = keys::setting(from.unwrap_or(folder));
        let scan = Scan::forward(range, PAGE);
        Self(Scanner::new(
            &*zone.metastore,
            scan,
            Freshness::Linearizable,
        ))
    }

    async fn next(&mut self) -> Result<Option<(String, UploadRecord)>> {
        let Some(row) = self.0.next_row().await? else {
            return Ok(None);
        };
        let setting = named(row, &keys::setting(""));
        let record = UploadRecord::read(&setting)?;
        Ok(Some((setting.name, record)))
    }
}
