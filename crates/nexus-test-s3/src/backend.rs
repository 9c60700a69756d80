use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{TryStreamExt, stream};
use nexus_driver_memory::MemoryExternalStore;
use nexus_service_api::SystemClock;
use nexus_store_api::{Changed, Condition, ExternalObject, ExternalStore, ListRequest};
use nexus_testkit::object_store::{body, collect};
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use s3s::dto::*;
use s3s::{S3, S3Request, S3Response, S3Result, s3_error};

use crate::BUCKET;
use crate::quirks::{Quirk, check_may_write, check_md5};

const REGION: &str = "us-east-1";

/// An in-memory S3 bucket.
pub struct Backend {
    objects: MemoryExternalStore,
    /// The properties of each object, keyed by its etag, which is unique.
    properties: Mutex<HashMap<String, Properties>>,
    uploads: Mutex<HashMap<String, Pending>>,
    /// A lock that every change holds, so that checking its condition and storing its properties
    /// are atomic.
    changing: tokio::sync::Mutex<u64>,
    ignores_conditions: bool,
    /// Content that a simulated concurrent writer stores while the next multipart upload is being
    /// completed.
    pub comes_between: Mutex<Option<&'static str>>,
    /// A session token to reject as expired.
    pub expired_token: Mutex<Option<&'static str>>,
    /// The session tokens with which the bucket can only be read.
    pub read_only_tokens: Mutex<Vec<&'static str>>,
    /// How the bucket deviates from standard S3 behaviour, if at all.
    pub quirk: Mutex<Option<Quirk>>,
    /// Whether reading tags is refused.
    pub hides_tags: Mutex<bool>,
    /// The server-side encryption that each storing request specified.
    encryptions: Mutex<Vec<Encryption>>,
}

/// An encryption algorithm and a key ID.
type Encryption = (Option<String>, Option<String>);

/// What an object has beside its bytes.
#[derive(Clone, Default)]
struct Properties {
    head: HeadObjectOutput,
    tagging: Option<String>,
}

/// Of any request that stores an object.
macro_rules! properties {
    ($ask:ident) => {
        Properties {
            head: HeadObjectOutput {
                cache_control: $ask.cache_control,
                content_disposition: $ask.content_disposition,
                content_encoding: $ask.content_encoding,
                content_language: $ask.content_language,
                content_type: $ask.content_type,
                metadata: $ask.metadata,
                server_side_encryption: $ask.server_side_encryption,
                ssekms_key_id: $ask.ssekms_key_id,
                storage_class: $ask.storage_class,
                ..HeadObjectOutput::default()
            },
            tagging: $ask.tagging,
        }
    };
}

#[derive(Default)]
struct Pending {
    properties: Properties,
    parts: BTreeMap<i32, Bytes>,
}

impl Default for Backend {
    fn default() -> Self {
        Self {
            objects: MemoryExternalStore::new(Arc::new(SystemClock)),
            properties: Mutex::default(),
            uploads: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            ignores_conditions: false,
            comes_between: Mutex::default(),
            expired_token: Mutex::default(),
            read_only_tokens: Mutex::default(),
            quirk: Mutex::default(),
            hides_tags: Mutex::default(),
            encryptions: Mutex::default(),
        }
    }
}

impl Backend {
    /// One that ignores conditions, as old servers do.
    pub fn old() -> Self {
        Self {
            ignores_conditions: true,
            ..Self::default()
        }
    }

    /// How many uploads were begun and neither completed nor given up.
    pub fn uploads(&self) -> usize {
        self.uploads.lock().len()
    }

    pub async fn keys(&self) -> Vec<String> {
        let all = ListRequest {
            recursive: true,
            ..ListRequest::default()
        };
        let listing = self.objects.list(&all).await.unwrap();
        listing
            .objects
            .into_iter()
            .map(|object| object.key)
            .collect()
    }

    /// Deletes an object without a request.
    pub async fn lose(&self, key: &str) {
        self.objects.delete(key, &Condition::None).await.unwrap();
    }

    /// Reads an object without a request.
    pub async fn content(&self, key: &str) -> Vec<u8> {
        let blob = self.objects.get(key, None, None).await.unwrap();
        let pieces: Vec<Bytes> = blob.body.try_collect().await.unwrap();
        pieces.concat()
    }

    /// Stores an object without a request, which is quick enough for millions.
    pub async fn seed(&self, key: &str, bytes: Bytes) {
        self.store(key, bytes, Properties::default(), (None, None))
            .await
            .unwrap();
    }

    pub fn take_encryptions(&self) -> Vec<Encryption> {
        std::mem::take(&mut self.encryptions.lock())
    }

    fn encrypts(&self, algorithm: Option<&ServerSideEncryption>, key: Option<&String>) {
        let algorithm = algorithm.map(|algorithm| algorithm.as_str().to_owned());
        self.encryptions.lock().push((algorithm, key.cloned()));
    }

    async fn head(&self, key: &str) -> S3Result<ExternalObject> {
        let object = self.objects.head(key).await.unwrap();
        object.ok_or_else(|| s3_error!(NoSuchKey))
    }

    fn properties(&self, etag: &str) -> Properties {
        self.properties
            .lock()
            .get(etag)
            .cloned()
            .unwrap_or_default()
    }

    /// An object whose bytes can be read.
    async fn readable(&self, key: &str) -> S3Result<ExternalObject> {
        let object = self.head(key).await?;
        let class = self.properties(&object.etag).head.storage_class;
        match class.is_some_and(|class| class.as_str() == StorageClass::GLACIER) {
            true => Err(s3_error!(InvalidObjectState)),
            false => Ok(object),
        }
    }

    async fn store(
        &self,
        key: &str,
        bytes: Bytes,
        properties: Properties,
        conditions: (Option<IfMatch>, Option<IfNoneMatch>),
    ) -> S3Result<ETag> {
        let condition = match conditions {
            _ if self.ignores_conditions => Condition::None,
            (None, None) => Condition::None,
            (None, Some(ETagCondition::Any)) => Condition::Absent,
            (Some(ETagCondition::ETag(etag)), None) => Condition::Etag(etag.into_value()),
            _ => return Err(s3_error!(NotImplemented)),
        };
        let _changing = self.changing.lock().await;
        match self.objects.put(key, body(bytes), &condition).await {
            Ok(Changed::Made(object)) => {
                self.properties
                    .lock()
                    .insert(object.etag.clone(), properties);
                Ok(ETag::Strong(object.etag))
            }
            Ok(Changed::Refused(Some(_))) => Err(s3_error!(PreconditionFailed)),
            Ok(Changed::Refused(None)) => Err(s3_error!(NoSuchKey)),
            Err(_) => Err(s3_error!(KeyTooLongError)),
        }
    }

    async fn source(
        &self,
        from: &CopySource,
        etag: Option<ETagCondition>,
    ) -> S3Result<(Bytes, String)> {
        let CopySource::Bucket { key, .. } = from else {
            return Err(s3_error!(NotImplemented));
        };
        let object = self.readable(key).await?;
        if let Some(ETagCondition::ETag(etag)) = etag
            && etag.value() != object.etag
        {
            return Err(s3_error!(PreconditionFailed));
        }
        let open = self.objects.get(key, None, None).await.unwrap();
        Ok((collect(open.body).await.unwrap(), object.etag))
    }
}

/// So that a test can look into what is served.
pub(super) struct Shared(pub(super) Arc<Backend>);

impl std::ops::Deref for Shared {
    type Target = Backend;

    fn deref(&self) -> &Backend {
        &self.0
    }
}

impl Shared {
    fn check<T>(&self, request: &S3Request<T>, bucket: &str) -> S3Result<()> {
        let token = request.headers.get("x-amz-security-token");
        if token
            .zip(*self.expired_token.lock())
            .is_some_and(|(token, expired)| token == expired)
        {
            return Err(s3_error!(ExpiredToken));
        }
        check_may_write(request, &self.read_only_tokens.lock())?;
        if let Some(quirk) = *self.quirk.lock() {
            quirk.check(request)?;
        }
        let region = request.region.as_ref().map(s3s::region::Region::as_str);
        if region.is_some_and(|region| region != REGION) {
            return Err(s3_error!(
                AuthorizationHeaderMalformed,
                "The authorization header is malformed; the region is wrong; expecting '{REGION}'"
            ));
        }
        match bucket == BUCKET {
            true => Ok(()),
            false => Err(s3_error!(NoSuchBucket)),
        }
    }
}

fn time(object: &ExternalObject) -> Option<Timestamp> {
    let since = Duration::from_nanos(object.modified.0 as u64);
    Some((SystemTime::UNIX_EPOCH + since).into())
}

/// All of a body, or an error if it ended before it should.
async fn whole(body: Option<StreamingBlob>) -> S3Result<Bytes> {
    let Some(body) = body else {
        return Ok(Bytes::new());
    };
    let pieces: Result<Vec<Bytes>, _> = body.try_collect().await;
    let pieces = pieces.map_err(|_| s3_error!(IncompleteBody))?;
    Ok(pieces.concat().into())
}

fn encoded(name: &str) -> String {
    let name = utf8_percent_encode(name, NON_ALPHANUMERIC).to_string();
    name.replace("%20", "+")
}

fn decoded(token: &str) -> String {
    percent_decode_str(token).decode_utf8().unwrap().into()
}

#[async_trait]
impl S3 for Shared {
    async fn put_object(
        &self,
        request: S3Request<PutObjectInput>,
    ) -> S3Result<S3Response<PutObjectOutput>> {
        self.check(&request, &request.input.bucket)?;
        let ask = request.input;
        self.encrypts(
            ask.server_side_encryption.as_ref(),
            ask.ssekms_key_id.as_ref(),
        );
        let bytes = whole(ask.body).await?;
        check_md5(&bytes, ask.content_md5)?;
        let conditions = (ask.if_match, ask.if_none_match);
        let etag = self
            .store(&ask.key, bytes, properties!(ask), conditions)
            .await?;
        Ok(S3Response::new(PutObjectOutput {
            e_tag: Some(etag),
            ..PutObjectOutput::default()
        }))
    }

    async fn head_object(
        &self,
        request: S3Request<HeadObjectInput>,
    ) -> S3Result<S3Response<HeadObjectOutput>> {
        self.check(&request, &request.input.bucket)?;
        let object = self.head(&request.input.key).await?;
        Ok(S3Response::new(HeadObjectOutput {
            content_length: Some(object.size as i64),
            last_modified: time(&object),
            e_tag: Some(ETag::Strong(object.etag.clone())),
            ..self.properties(&object.etag).head
        }))
    }

    async fn get_object_tagging(
        &self,
        request: S3Request<GetObjectTaggingInput>,
    ) -> S3Result<S3Response<GetObjectTaggingOutput>> {
        self.check(&request, &request.input.bucket)?;
        if *self.hides_tags.lock() {
            return Err(s3_error!(AccessDenied));
        }
        let object = self.head(&request.input.key).await?;
        let tagging = self.properties(&object.etag).tagging.unwrap_or_default();
        let tags = tagging.split('&').filter_map(|tag| tag.split_once('='));
        let tags = tags.map(|(key, value)| Tag {
            key: Some(decoded(key)),
            value: Some(decoded(value)),
        });
        Ok(S3Response::new(GetObjectTaggingOutput {
            tag_set: tags.collect(),
            ..GetObjectTaggingOutput::default()
        }))
    }

    async fn get_object(
        &self,
        request: S3Request<GetObjectInput>,
    ) -> S3Result<S3Response<GetObjectOutput>> {
        self.check(&request, &request.input.bucket)?;
        let ask = request.input;
        let object = self.readable(&ask.key).await?;
        if let Some(ETagCondition::ETag(etag)) = ask.if_match
            && etag.value() != object.etag
        {
            return Err(s3_error!(PreconditionFailed));
        }
        let range = ask.range.map(|range| range.check(object.size));
        let range = range.transpose().map_err(|_| s3_error!(InvalidRange))?;
        let open = self
            .objects
            .get(&ask.key, range.clone(), Some(&object.etag));
        let open = open.await.map_err(|_| s3_error!(OperationAborted))?;
        let pieces: Vec<Bytes> = open.body.try_collect().await.unwrap();
        let content_range =
            range.map(|range| format!("bytes {}-{}/{}", range.start, range.end - 1, object.size));
        Ok(S3Response::new(GetObjectOutput {
            body: Some(StreamingBlob::wrap(stream::iter(
                pieces.into_iter().map(std::io::Result::Ok),
            ))),
            content_length: Some((open.range.end - open.range.start) as i64),
            content_range,
            last_modified: time(&object),
            e_tag: Some(ETag::Strong(object.etag)),
            ..GetObjectOutput::default()
        }))
    }

    async fn delete_object(
        &self,
        request: S3Request<DeleteObjectInput>,
    ) -> S3Result<S3Response<DeleteObjectOutput>> {
        self.check(&request, &request.input.bucket)?;
        let condition = match request.input.if_match {
            Some(ETagCondition::ETag(etag)) if !self.ignores_conditions => {
                Condition::Etag(etag.into_value())
            }
            _ => Condition::None,
        };
        match self.objects.delete(&request.input.key, &condition).await {
            Ok(Changed::Made(_)) => Ok(S3Response::new(DeleteObjectOutput::default())),
            Ok(Changed::Refused(Some(_))) => Err(s3_error!(PreconditionFailed)),
            _ => Err(s3_error!(NoSuchKey)),
        }
    }

    async fn list_objects_v2(
        &self,
        request: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        self.check(&request, &request.input.bucket)?;
        let ask = request.input;
        let prefix = ask.prefix.unwrap_or_default();
        let is_heeded = *self.quirk.lock() != Some(Quirk::IgnoresStartAfter);
        let after = ask.start_after.filter(|_| is_heeded);
        let after = after.map(|after| format!("{after}\0"));
        let page = ListRequest {
            page: match ask.continuation_token {
                Some(token) => Some(decoded(&token)),
                None => after.filter(|after| *after > prefix),
            },
            prefix,
            recursive: ask.delimiter.is_none(),
            limit: ask.max_keys.unwrap_or_default() as usize,
        };
        let listing = self.objects.list(&page).await.unwrap();
        let objects = listing.objects.into_iter().map(|object| Object {
            key: Some(encoded(&object.key)),
            size: Some(object.size as i64),
            last_modified: time(&object),
            e_tag: Some(ETag::Strong(object.etag)),
            ..Object::default()
        });
        let folders = listing.folders.iter().map(|folder| CommonPrefix {
            prefix: Some(encoded(folder)),
        });
        Ok(S3Response::new(ListObjectsV2Output {
            contents: Some(objects.collect()),
            common_prefixes: Some(folders.collect()),
            encoding_type: ask.encoding_type,
            is_truncated: Some(listing.next.is_some()),
            next_continuation_token: listing.next.as_deref().map(encoded),
            ..ListObjectsV2Output::default()
        }))
    }

    async fn copy_object(
        &self,
        request: S3Request<CopyObjectInput>,
    ) -> S3Result<S3Response<CopyObjectOutput>> {
        self.check(&request, &request.input.bucket)?;
        let ask = request.input;
        let (bytes, from) = self
            .source(&ask.copy_source, ask.copy_source_if_match)
            .await?;
        self.encrypts(
            ask.server_side_encryption.as_ref(),
            ask.ssekms_key_id.as_ref(),
        );
        let mut properties = self.properties(&from);
        // A copy has these only as it asks for them.
        properties.head.server_side_encryption = ask.server_side_encryption;
        properties.head.ssekms_key_id = ask.ssekms_key_id;
        properties.head.storage_class = ask.storage_class;
        let etag = self
            .store(&ask.key, bytes, properties, (None, None))
            .await?;
        Ok(S3Response::new(CopyObjectOutput {
            copy_object_result: Some(CopyObjectResult {
                e_tag: Some(etag),
                ..CopyObjectResult::default()
            }),
            ..CopyObjectOutput::default()
        }))
    }

    async fn create_multipart_upload(
        &self,
        request: S3Request<CreateMultipartUploadInput>,
    ) -> S3Result<S3Response<CreateMultipartUploadOutput>> {
        self.check(&request, &request.input.bucket)?;
        let ask = request.input;
        self.encrypts(
            ask.server_side_encryption.as_ref(),
            ask.ssekms_key_id.as_ref(),
        );
        let mut begun = self.changing.lock().await;
        *begun += 1;
        let pending = Pending {
            properties: properties!(ask),
            parts: BTreeMap::new(),
        };
        self.uploads.lock().insert(begun.to_string(), pending);
        Ok(S3Response::new(CreateMultipartUploadOutput {
            upload_id: Some(begun.to_string()),
            ..CreateMultipartUploadOutput::default()
        }))
    }

    async fn upload_part(
        &self,
        request: S3Request<UploadPartInput>,
    ) -> S3Result<S3Response<UploadPartOutput>> {
        self.check(&request, &request.input.bucket)?;
        let ask = request.input;
        let bytes = whole(ask.body).await?;
        check_md5(&bytes, ask.content_md5)?;
        let etag = self.keep_part(&ask.upload_id, ask.part_number, bytes)?;
        Ok(S3Response::new(UploadPartOutput {
            e_tag: Some(etag),
            ..UploadPartOutput::default()
        }))
    }

    async fn upload_part_copy(
        &self,
        request: S3Request<UploadPartCopyInput>,
    ) -> S3Result<S3Response<UploadPartCopyOutput>> {
        self.check(&request, &request.input.bucket)?;
        let ask = request.input;
        let (bytes, _) = self
            .source(&ask.copy_source, ask.copy_source_if_match)
            .await?;
        let range = Range::parse(&ask.copy_source_range.unwrap_or_default());
        let range = range.map_err(|_| s3_error!(InvalidArgument))?;
        let range = range
            .check(bytes.len() as u64)
            .map_err(|_| s3_error!(InvalidRange))?;
        let bytes = bytes.slice(range.start as usize..range.end as usize);
        let etag = self.keep_part(&ask.upload_id, ask.part_number, bytes)?;
        Ok(S3Response::new(UploadPartCopyOutput {
            copy_part_result: Some(CopyPartResult {
                e_tag: Some(etag),
                ..CopyPartResult::default()
            }),
            ..UploadPartCopyOutput::default()
        }))
    }

    async fn complete_multipart_upload(
        &self,
        request: S3Request<CompleteMultipartUploadInput>,
    ) -> S3Result<S3Response<CompleteMultipartUploadOutput>> {
        self.check(&request, &request.input.bucket)?;
        let ask = request.input;
        let other = self.comes_between.lock().take();
        if let Some(other) = other {
            self.uploads.lock().remove(&ask.upload_id);
            self.store(&ask.key, other.into(), Properties::default(), (None, None))
                .await?;
            return Err(s3_error!(ConditionalRequestConflict));
        }
        let named = ask.multipart_upload.and_then(|named| named.parts);
        let (bytes, properties) = self.joined(&ask.upload_id, named.unwrap_or_default())?;
        let conditions = (ask.if_match, ask.if_none_match);
        let etag = self.store(&ask.key, bytes, properties, conditions).await?;
        self.uploads.lock().remove(&ask.upload_id);
        let misreports = *self.quirk.lock() == Some(Quirk::MisreportsCompletion);
        Ok(S3Response::new(CompleteMultipartUploadOutput {
            e_tag: Some(etag),
            future: misreports.then(|| Box::pin(async { Err(s3_error!(MalformedXML)) }) as _),
            ..CompleteMultipartUploadOutput::default()
        }))
    }

    async fn abort_multipart_upload(
        &self,
        request: S3Request<AbortMultipartUploadInput>,
    ) -> S3Result<S3Response<AbortMultipartUploadOutput>> {
        self.check(&request, &request.input.bucket)?;
        match self.uploads.lock().remove(&request.input.upload_id) {
            Some(_) => Ok(S3Response::new(AbortMultipartUploadOutput::default())),
            None => Err(s3_error!(NoSuchUpload)),
        }
    }
}

impl Backend {
    fn keep_part(&self, upload: &str, number: i32, bytes: Bytes) -> S3Result<ETag> {
        let mut uploads = self.uploads.lock();
        let upload = uploads.get_mut(upload);
        let upload = upload.ok_or_else(|| s3_error!(NoSuchUpload))?;
        let etag = format!("{number}-{}", bytes.len());
        upload.parts.insert(number, bytes);
        Ok(ETag::Strong(etag))
    }

    /// The parts that are named, which have to be in order and those that were sent.
    fn joined(&self, upload: &str, named: Vec<CompletedPart>) -> S3Result<(Bytes, Properties)> {
        let uploads = self.uploads.lock();
        let upload = uploads.get(upload);
        let upload = upload.ok_or_else(|| s3_error!(NoSuchUpload))?;
        let mut joined = Vec::new();
        for (number, part) in (1..).zip(named) {
            let sent = upload.parts.get(&number);
            let sent = sent.filter(|sent| {
                let etag = ETag::Strong(format!("{number}-{}", sent.len()));
                (part.part_number, part.e_tag) == (Some(number), Some(etag))
            });
            joined.extend_from_slice(sent.ok_or_else(|| s3_error!(InvalidPart))?);
        }
        Ok((joined.into(), upload.properties.clone()))
    }
}
