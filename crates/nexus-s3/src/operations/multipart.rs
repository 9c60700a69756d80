//! The operations of multipart uploads.

use std::time::Duration;

use futures::FutureExt;
use nexus_kernel::ByteStream;
use nexus_types::objects::{
    AbortMultipart, BeginMultipart, Body, CompleteMultipart, GetMultipart, Multipart, PARTS_MAX,
    Part, PutPart, UploadName,
};
use s3s::crypto::{Checksum as _, Md5};
use s3s::dto::{self, *};
use s3s::{S3Error, S3Result, s3_error};
use serde::{Deserialize, Serialize};

use super::body::{Announced, incoming};
use super::call::{Call, etag, etag_of, owner, page_size, time, version_of};
use super::checksums::{self, Algorithm, Checksum, checksum_fields};
use super::details::{Details, json, take_details};
use super::tags;

/// The minimum size of every part but the last.
const PART_BYTES_MIN: u64 = 5 << 20;
/// The most sizes and checksums of parts that an object remembers, so that they fit its description.
const REMEMBERED_MAX: usize = 600;
/// After this time, a completion sends its status and then white space, so that clients keep waiting.
const PATIENCE: Duration = Duration::from_secs(15);

/// What `CreateMultipartUpload` has said about the object.
#[derive(Serialize, Deserialize)]
struct Plan {
    details: Details,
    tags: String,
    algorithm: Option<Algorithm>,
    is_full_object: bool,
}

pub(super) async fn create(
    call: &mut Call,
    mut input: CreateMultipartUploadInput,
) -> S3Result<CreateMultipartUploadOutput> {
    let algorithm = input
        .checksum_algorithm
        .as_ref()
        .map(|it| Algorithm::named(it.as_str()))
        .transpose()?;
    let is_full_object = match (
        input.checksum_type.as_ref().map(ChecksumType::as_str),
        algorithm,
    ) {
        (None, _) => algorithm == Some(Algorithm::Crc64Nvme),
        (Some(ChecksumType::FULL_OBJECT), Some(it)) if it.polynomial().is_some() => true,
        (Some(ChecksumType::COMPOSITE), Some(it)) if it != Algorithm::Crc64Nvme => false,
        _ => {
            return Err(s3_error!(
                InvalidRequest,
                "the checksum type does not suit the algorithm; leave the type out"
            ));
        }
    };
    let plan = Plan {
        details: take_details!(call, input)?,
        tags: tags::of_header(input.tagging.as_deref())?,
        algorithm,
        is_full_object,
    };
    let id = call
        .buckets
        .send(
            &input.bucket,
            BeginMultipart {
                key: input.key.clone(),
                about: json(&plan),
            },
        )
        .await?;
    Ok(CreateMultipartUploadOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(id.to_string()),
        checksum_algorithm: input.checksum_algorithm,
        checksum_type: plan.kind(),
        ..Default::default()
    })
}

pub(super) async fn upload_part(
    call: &mut Call,
    mut input: UploadPartInput,
) -> S3Result<UploadPartOutput> {
    let checksum = checksum_fields!(input).take()?;
    let announced = Announced::new(
        call,
        input.content_length,
        call.header("content-md5"),
        checksum,
    )?;
    let name = upload_name(&input.key, &input.upload_id)?;
    let part = store(
        call,
        &input.bucket,
        name,
        input.part_number,
        announced,
        incoming(input.body),
    )
    .await?;
    let mut output = UploadPartOutput {
        e_tag: etag(&part.description.etag),
        ..Default::default()
    };
    checksum_fields!(output).set(checksum_of(&part));
    Ok(output)
}

pub(super) async fn store(
    call: &Call,
    bucket: &str,
    name: UploadName,
    number: i32,
    mut announced: Announced,
    body: ByteStream,
) -> S3Result<Part> {
    if !(1..=PARTS_MAX as i32).contains(&number) {
        return Err(s3_error!(
            InvalidArgument,
            "a part number must be between 1 and 10000"
        ));
    }
    let size = announced
        .size
        .ok_or_else(|| s3_error!(MissingContentLength, "a part needs a Content-Length"))?;
    let upload = find(call, bucket, &name, 0, 0).await?;
    if let Some(algorithm) = Plan::of(&upload)?.algorithm {
        announced.require(algorithm)?;
    }
    let copied_from = announced.copied_from.take();
    let (body, description) = announced.stream(body);
    call.buckets
        .send(
            bucket,
            PutPart {
                name,
                number: number as u32,
                size,
                copied_from,
                body: Body(body),
                description,
            },
        )
        .await
}

pub(super) async fn list_parts(
    call: &mut Call,
    input: ListPartsInput,
) -> S3Result<ListPartsOutput> {
    let (name, limit) = (
        upload_name(&input.key, &input.upload_id)?,
        page_size(input.max_parts)?,
    );
    let after = input.part_number_marker.unwrap_or(0).max(0);
    let upload = find(call, &input.bucket, &name, after as u32, limit + 1).await?;
    if upload.is_complete {
        return Err(s3_error!(NoSuchUpload, "the upload is already complete"));
    }
    let plan = Plan::of(&upload)?;
    let parts = Vec::from_iter(upload.parts.iter().take(limit).map(|part| {
        let mut listed = dto::Part {
            e_tag: etag(&part.description.etag),
            last_modified: time(part.modified),
            part_number: Some(part.number as i32),
            size: Some(part.size as i64),
            ..Default::default()
        };
        checksum_fields!(listed).set(checksum_of(part));
        listed
    }));
    Ok(ListPartsOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        checksum_algorithm: plan
            .algorithm
            .map(|it| ChecksumAlgorithm::from_static(it.name())),
        checksum_type: plan.kind(),
        owner: owner(&call.actor()),
        is_truncated: Some(upload.parts.len() > limit),
        max_parts: Some(limit as i32),
        part_number_marker: Some(after),
        next_part_number_marker: parts.last().and_then(|it| it.part_number),
        parts: Some(parts),
        storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
        ..Default::default()
    })
}

pub(super) async fn complete(
    call: &mut Call,
    input: CompleteMultipartUploadInput,
) -> S3Result<CompleteMultipartUploadOutput> {
    let mut joining = join(call.clone(), input).boxed();
    match tokio::time::timeout(PATIENCE, &mut joining).await {
        Ok(completed) => completed,
        Err(_) => Ok(CompleteMultipartUploadOutput {
            future: Some(joining),
            ..Default::default()
        }),
    }
}

async fn join(
    call: Call,
    mut input: CompleteMultipartUploadInput,
) -> S3Result<CompleteMultipartUploadOutput> {
    let name = upload_name(&input.key, &input.upload_id)?;
    let upload = find(&call, &input.bucket, &name, 0, PARTS_MAX).await?;
    let parts = choose(
        &upload.parts,
        input
            .multipart_upload
            .take()
            .and_then(|it| it.parts)
            .unwrap_or_default(),
    )?;
    if input
        .mpu_object_size
        .is_some_and(|size| size != parts.iter().map(|it| it.size as i64).sum::<i64>())
    {
        return Err(s3_error!(
            InvalidRequest,
            "the parts do not add up to x-amz-mp-object-size"
        ));
    }
    let (mut plan, sent) = (Plan::of(&upload)?, checksum_fields!(input).take()?);
    if let (None, Some(sent)) = (plan.algorithm, &sent) {
        (plan.algorithm, plan.is_full_object) = (Some(sent.0), !sent.1.contains('-'));
    }
    plan.add(&parts);
    let uncounted = |it: &Checksum| {
        (
            it.0,
            it.1.trim_end_matches(&format!("-{}", parts.len()))
                .to_owned(),
        )
    };
    if sent
        .is_some_and(|sent| Some(uncounted(&sent)) != plan.details.checksum.as_ref().map(uncounted))
        || input
            .checksum_type
            .take()
            .is_some_and(|kind| Some(kind) != plan.kind())
    {
        return Err(s3_error!(
            BadDigest,
            "the parts do not match the checksum of the object, or its type"
        ));
    }

    let request = CompleteMultipart {
        description: plan.details.describe(joined_etag(&parts), plan.tags),
        name,
        parts,
        condition: call.condition()?,
    };
    let object = call.buckets.send(&input.bucket, request).await?;
    let checksum = Details::of(&object.description).checksum;
    let mut output = CompleteMultipartUploadOutput {
        location: Some(format!("/{}/{}", input.bucket, input.key)),
        bucket: Some(input.bucket),
        key: Some(input.key),
        e_tag: etag_of(&object),
        version_id: version_of(&object),
        checksum_type: checksum.as_ref().map(Checksum::kind),
        ..Default::default()
    };
    checksum_fields!(output).set(checksum);
    Ok(output)
}

pub(super) async fn abort(
    call: &mut Call,
    input: AbortMultipartUploadInput,
) -> S3Result<AbortMultipartUploadOutput> {
    call.buckets
        .send(
            &input.bucket,
            AbortMultipart(upload_name(&input.key, &input.upload_id)?),
        )
        .await?;
    Ok(AbortMultipartUploadOutput::default())
}

pub(super) fn upload_name(key: &str, id: &str) -> S3Result<UploadName> {
    let id = id
        .parse()
        .map_err(|_| s3_error!(NoSuchUpload, "the upload does not exist; start a new one"))?;
    Ok(UploadName {
        key: key.to_owned(),
        id,
    })
}

/// Returns the stored parts that the client has listed.
fn choose(stored: &[Part], listed: Vec<CompletedPart>) -> S3Result<Vec<Part>> {
    if !listed.is_sorted_by(|a, b| a.part_number < b.part_number) {
        return Err(s3_error!(
            InvalidPartOrder,
            "list each part once, in ascending order"
        ));
    }
    let mut chosen = Vec::new();
    for mut wanted in listed {
        let (number, checksum) = (
            wanted.part_number.unwrap_or(0),
            checksum_fields!(wanted).take()?,
        );
        let part = stored
            .binary_search_by_key(&number, |it| it.number as i32)
            .ok()
            .map(|at| &stored[at]);
        let part = part.filter(|part| {
            wanted
                .e_tag
                .is_some_and(|it| it.value() == part.description.etag)
                && (checksum.is_none() || checksum == checksum_of(part))
        });
        chosen.push(part.cloned().ok_or_else(|| {
            s3_error!(
                InvalidPart,
                "part {number} is missing, or has another ETag or checksum"
            )
        })?);
    }
    let (_, others) = chosen
        .split_last()
        .ok_or_else(|| s3_error!(MalformedXML, "list at least one part"))?;
    if others.iter().any(|it| it.size < PART_BYTES_MIN) {
        return Err(s3_error!(
            EntityTooSmall,
            "every part but the last needs at least 5 MiB"
        ));
    }
    Ok(chosen)
}

async fn find(
    call: &Call,
    bucket: &str,
    name: &UploadName,
    after: u32,
    limit: usize,
) -> S3Result<Multipart> {
    let name = name.clone();
    call.buckets
        .send(bucket, GetMultipart { name, after, limit })
        .await
}

fn joined_etag(parts: &[Part]) -> String {
    let digests = Vec::from_iter(
        parts
            .iter()
            .flat_map(|it| hex::decode(&it.description.etag).unwrap_or_default()),
    );
    format!("{}-{}", hex::encode(Md5::checksum(&digests)), parts.len())
}

fn checksum_of(part: &Part) -> Option<Checksum> {
    Details::of(&part.description).checksum
}

impl Plan {
    fn of(upload: &Multipart) -> S3Result<Self> {
        serde_json::from_str(&upload.about).map_err(S3Error::internal_error)
    }

    fn kind(&self) -> Option<ChecksumType> {
        self.algorithm.map(|_| checksums::kind(self.is_full_object))
    }

    /// Adds the sizes and checksums of the parts to the details.
    fn add(&mut self, parts: &[Part]) {
        let runs = Vec::from_iter(
            parts
                .chunk_by(|a, b| a.size == b.size)
                .map(|run| (run[0].size, run.len() as u16)),
        );
        if runs.len() <= REMEMBERED_MAX {
            self.details.parts = runs;
        }
        let Some(algorithm) = self.algorithm else {
            return;
        };
        let sums = parts.iter().map(|part| {
            Some((
                checksum_of(part).filter(|it| it.0 == algorithm)?.1,
                part.size,
            ))
        });
        let Some(sums) = sums.collect::<Option<Vec<_>>>() else {
            return;
        };
        self.details.checksum = if self.is_full_object {
            algorithm.combined(&sums)
        } else {
            algorithm.composite(&sums)
        };
        if sums.len() <= REMEMBERED_MAX {
            self.details.part_checksums = sums.into_iter().map(|it| it.0).collect();
        }
    }
}
