//! `CopyObject` and `UploadPartCopy`.

use std::sync::Arc;

use nexus_dispatch::requests::InBucket;
use nexus_kernel::ByteStream;
use nexus_types::objects::{
    CopiedFrom, Object, ObjectContent, ObjectName, OpenedObject, PutObject,
};
use s3s::dto::{
    CopyObjectInput, CopyObjectOutput, CopyObjectResult, CopyPartResult, CopySource, ETagCondition,
    Range, UploadPartCopyInput, UploadPartCopyOutput,
};
use s3s::{S3ErrorCode, S3Result, s3_error};

use super::body::Announced;
use super::call::{Buckets, Call, etag, etag_of, header_map, object_name, time, version_of};
use super::checksums::{Algorithm, Checksum, checksum_fields};
use super::details::{Details, take_details};
use super::errors::to_s3;
use super::read::{Wanted, open, precondition_failed};
use super::{multipart, tags, write};

struct Source {
    bucket: String,
    name: ObjectName,
    wanted: Wanted,
}

/// Takes the [`Source`] out of the input of either operation.
macro_rules! take_source {
    ($input:ident) => {
        Source::new(
            &$input.copy_source,
            Wanted {
                if_match: $input.copy_source_if_match.take(),
                if_none_match: $input.copy_source_if_none_match.take(),
                if_modified_since: $input.copy_source_if_modified_since.take(),
                if_unmodified_since: $input.copy_source_if_unmodified_since.take(),
                ..Wanted::default()
            },
        )
    };
}

pub(super) async fn object(
    call: &mut Call,
    mut input: CopyObjectInput,
) -> S3Result<CopyObjectOutput> {
    let source = take_source!(input)?;
    let original = source.find(call, false).await?.object;
    let algorithm = input
        .checksum_algorithm
        .as_ref()
        .map(|it| Algorithm::named(it.as_str()))
        .transpose()?;
    let mut details = Details::of(&original.description);
    let is_in_place = source.bucket == input.bucket
        && source.name.key == input.key
        && source.name.version.is_none();
    if is_in_place && call.header("if-match").is_none() {
        // The copy must not revert a concurrent write.
        call.headers
            .extend(header_map(&[("if-match", &original.description.etag)]));
    }
    if replaces(call, "x-amz-metadata-directive")? {
        let Details {
            headers,
            expires,
            metadata,
            ..
        } = take_details!(call, input)?;
        details = Details {
            headers,
            expires,
            metadata,
            ..details
        };
    } else if is_in_place && algorithm.is_none() {
        return Err(s3_error!(
            InvalidRequest,
            "a copy of an object onto itself must replace its metadata"
        ));
    }
    let tags = match replaces(call, "x-amz-tagging-directive")? {
        true => tags::of_header(input.tagging.as_deref())?,
        false => original.description.tags.clone(),
    };
    let announced = Announced {
        size: Some(original.size),
        algorithm,
        details,
        tags,
        copied_from: Some(source.origin()),
        ..Announced::default()
    };
    let copy = source.copy(call, &original, &input, announced).await?;
    let checksum = Details::of(&copy.description).checksum;
    let mut result = CopyObjectResult {
        e_tag: etag_of(&copy),
        last_modified: time(copy.modified),
        checksum_type: checksum.as_ref().map(Checksum::kind),
        ..Default::default()
    };
    checksum_fields!(result).set(checksum);
    Ok(CopyObjectOutput {
        copy_object_result: Some(result),
        copy_source_version_id: version_of(&original),
        version_id: version_of(&copy),
        ..Default::default()
    })
}

pub(super) async fn part(
    call: &mut Call,
    mut input: UploadPartCopyInput,
) -> S3Result<UploadPartCopyOutput> {
    let (mut source, mut end) = (take_source!(input)?, 0);
    if let Some(text) = &input.copy_source_range {
        let Ok(
            range @ Range::Int {
                last: Some(last), ..
            },
        ) = Range::parse(text)
        else {
            return Err(s3_error!(
                InvalidArgument,
                "x-amz-copy-source-range must have the form bytes=FIRST-LAST"
            ));
        };
        (source.wanted.range, end) = (Some(range), last + 1);
    }
    let (original, size, body) = source.read(call).await?;
    if end > original.size {
        return Err(s3_error!(
            InvalidRange,
            "the range ends outside the source, which has {} bytes",
            original.size
        ));
    }
    let announced = Announced {
        size: Some(size),
        copied_from: Some(source.origin()),
        ..Announced::default()
    };
    let name = multipart::upload_name(&input.key, &input.upload_id)?;
    let part = multipart::store(
        call,
        &input.bucket,
        name,
        input.part_number,
        announced,
        body,
    )
    .await?;
    let mut result = CopyPartResult {
        last_modified: time(part.modified),
        ..Default::default()
    };
    checksum_fields!(result).set(Details::of(&part.description).checksum);
    result.e_tag = etag(&part.description.etag);
    Ok(UploadPartCopyOutput {
        copy_part_result: Some(result),
        copy_source_version_id: version_of(&original),
        ..Default::default()
    })
}

impl Source {
    fn new(source: &CopySource, wanted: Wanted) -> S3Result<Self> {
        let CopySource::Bucket {
            bucket,
            key,
            version_id,
        } = source
        else {
            return Err(s3_error!(
                NotImplemented,
                "Nexus has no access points; name the source as BUCKET/KEY"
            ));
        };
        Ok(Self {
            bucket: bucket.to_string(),
            name: object_name(key, version_id.as_deref())?,
            wanted,
        })
    }

    fn origin(&self) -> CopiedFrom {
        let key = self.name.key.trim_end_matches('/');
        CopiedFrom {
            path: Some(format!("/{}/{key}", self.bucket)),
        }
    }

    async fn find(&self, call: &Call, with_body: bool) -> S3Result<OpenedObject> {
        let opened = open(
            call,
            &self.bucket,
            self.name.clone(),
            with_body.then(|| self.wanted.clone()),
        )
        .await?;
        match self.wanted.select(&opened.object) {
            Err(error) if *error.code() == S3ErrorCode::NotModified => Err(precondition_failed()),
            selected => selected.map(|_| opened),
        }
    }

    async fn read(&self, call: &Call) -> S3Result<(Object, u64, ByteStream)> {
        let OpenedObject {
            object,
            range,
            body,
        } = self.find(call, true).await?;
        Ok((object, range.map_or(0, |it| it.end - it.start), body.0))
    }

    /// Shares the content, unless it needs a new checksum or lies in another zone or store.
    async fn copy(
        mut self,
        call: &Call,
        original: &Object,
        to: &CopyObjectInput,
        mut announced: Announced,
    ) -> S3Result<Object> {
        let (buckets, stored) = (
            &call.buckets,
            announced.details.checksum.as_ref().map(|it| it.0),
        );
        announced.algorithm = announced.algorithm.or(stored);
        if let Some(hash) = original
            .content
            .clone()
            .filter(|_| announced.algorithm == stored)
        {
            let description = announced
                .details
                .describe(original.description.etag.clone(), announced.tags.clone());
            let request = PutObject {
                key: to.key.clone(),
                copied_from: None,
                content: ObjectContent::Shared(
                    Buckets::path(&self.bucket),
                    self.name.clone(),
                    hash,
                ),
                description: Arc::new(description.into()),
                condition: call.condition()?,
            };
            match buckets
                .zone
                .call(InBucket {
                    bucket: Buckets::path(&to.bucket),
                    request,
                })
                .await
            {
                Err(error) if error.fact(nexus_api::ZONE_MOUNT).is_some() => {}
                copied => return copied.map_err(to_s3),
            }
        }
        self.wanted.if_match = etag_of(original).map(ETagCondition::ETag);
        announced.details.parts.clear();
        announced.details.part_checksums.clear();
        let (_, _, body) = self.read(call).await?;
        write::store(call, &to.bucket, to.key.clone(), announced, body).await
    }
}

fn replaces(call: &Call, directive: &str) -> S3Result<bool> {
    match call.header(directive) {
        None | Some("COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(_) => Err(s3_error!(
            InvalidArgument,
            "{directive} must be COPY or REPLACE"
        )),
    }
}
