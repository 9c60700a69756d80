//! `PutObject`, and its counterpart for HTML forms.

use nexus_api::{StatPath, ask};
use nexus_kernel::ByteStream;
use nexus_types::objects::{Object, PutObject};
use s3s::dto::{PostObjectInput, PostObjectOutput, PutObjectInput, PutObjectOutput};

use s3s::{S3ErrorCode, S3Result, s3_error};

use super::body::{Announced, incoming};
use super::call::{Call, etag_of, object_name, version_of};
use super::checksums::{Checksum, checksum_fields};
use super::details::{Details, take_details};
use super::errors::to_s3;
use super::tags;

pub(super) async fn put(call: &mut Call, mut input: PutObjectInput) -> S3Result<PutObjectOutput> {
    let checksum = checksum_fields!(input).take()?;
    let md5 = call.header("content-md5");
    let mut announced = Announced::new(call, input.content_length, md5, checksum)?;
    announced.details = take_details!(call, input)?;
    announced.tags = tags::of_header(input.tagging.as_deref())?;
    let directory = bare_directory(call, &input.bucket, &input.key, &announced);
    let body = incoming(input.body);
    let object = match store(call, &input.bucket, input.key, announced, body).await {
        Ok(object) => object,
        Err(error) => {
            // pyarrow puts every directory above its files, even with a key for only the last one.
            let denied = directory.filter(|_| *error.code() == S3ErrorCode::AccessDenied);
            if let Some(path) = denied
                && is_directory(call, path).await
            {
                return Ok(PutObjectOutput::default());
            }
            return Err(error);
        }
    };
    let checksum = Details::of(&object.description).checksum;
    let mut output = PutObjectOutput {
        e_tag: etag_of(&object),
        version_id: version_of(&object),
        checksum_type: checksum.as_ref().map(Checksum::kind),
        ..Default::default()
    };
    checksum_fields!(output).set(checksum);
    Ok(output)
}

/// Returns the path of a directory, if a request asks for nothing but its existence.
fn bare_directory(call: &Call, bucket: &str, key: &str, announced: &Announced) -> Option<String> {
    let is_bare = announced.size == Some(0)
        && announced.details.metadata.is_empty()
        && announced.tags.is_empty()
        && call.header("if-match").is_none()
        && call.header("if-none-match").is_none();
    let names = key.strip_suffix('/').filter(|_| is_bare)?;
    Some(format!("/{bucket}/{names}"))
}

async fn is_directory(call: &Call, path: String) -> bool {
    let request = ask!(StatPath {
        path,
        no_follow: true
    });
    let stat = call.buckets.zone.call(request).await;
    stat.is_ok_and(|it| it.is_dir())
}

pub(super) async fn store(
    call: &Call,
    bucket: &str,
    key: String,
    announced: Announced,
    body: ByteStream,
) -> S3Result<Object> {
    let (condition, copied_from) = (call.condition()?, announced.copied_from.clone());
    let (content, description) = announced.content(body).await.map_err(to_s3)?;
    call.buckets
        .send(
            bucket,
            PutObject {
                key,
                content,
                copied_from,
                description,
                condition,
            },
        )
        .await
}

pub(super) async fn post(call: &mut Call, mut form: PostObjectInput) -> S3Result<PostObjectOutput> {
    object_name(&form.key, None)?;
    if form.key.contains("${filename}") {
        return Err(s3_error!(
            NotImplemented,
            "Nexus does not substitute file names; put the whole key into the form"
        ));
    }
    // The headers describe the form and not the file in it.
    call.headers.clear();

    let checksum = checksum_fields!(form).take()?;
    let mut announced = Announced::new(
        call,
        form.content_length,
        form.content_md5.as_deref(),
        checksum,
    )?;
    announced.details = take_details!(call, form)?;
    announced.tags = tags::of_header(form.tagging.as_deref())?;
    let object = store(call, &form.bucket, form.key, announced, incoming(form.body)).await?;
    Ok(PostObjectOutput {
        e_tag: etag_of(&object),
        version_id: version_of(&object),
        ..Default::default()
    })
}
