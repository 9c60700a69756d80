//! `DeleteObject` and `DeleteObjects`.

use nexus_types::objects::{Condition, DeleteObjects, ObjectName, PAGE_MAX};
use s3s::dto::{
    self, DeleteObjectInput, DeleteObjectOutput, DeleteObjectsInput, DeleteObjectsOutput,
    DeletedObject, ObjectIdentifier,
};
use s3s::{S3Error, S3Result, s3_error};

use super::call::{Call, object_name};
use super::errors::to_s3;

pub(super) async fn one(call: &mut Call, input: DeleteObjectInput) -> S3Result<DeleteObjectOutput> {
    let request = DeleteObjects(vec![(
        object_name(&input.key, input.version_id.as_deref())?,
        call.condition()?,
    )]);
    let marker = call
        .buckets
        .send(&input.bucket, request)
        .await?
        .0
        .remove(0)
        .map_err(to_s3)?;
    Ok(DeleteObjectOutput {
        delete_marker: marker.map(|_| true),
        version_id: marker.map(|id| id.to_string()).or(input.version_id),
        ..Default::default()
    })
}

pub(super) async fn many(
    call: &mut Call,
    input: DeleteObjectsInput,
) -> S3Result<DeleteObjectsOutput> {
    if input.delete.objects.len() > PAGE_MAX {
        return Err(s3_error!(
            MalformedXML,
            "one request can delete at most 1000 objects; split it"
        ));
    }
    let (mut valid, mut deleted, mut errors) = (Vec::new(), Vec::new(), Vec::new());
    for object in input.delete.objects {
        match deletion(&object) {
            Ok(deletion) => valid.push((object, deletion)),
            Err(error) => errors.push(failure(object, &error)),
        }
    }
    let (objects, deletions): (Vec<_>, Vec<_>) = valid.into_iter().unzip();
    let results = call
        .buckets
        .send(&input.bucket, DeleteObjects(deletions))
        .await?;
    for (object, result) in objects.into_iter().zip(results.0) {
        match result {
            Err(error) => errors.push(failure(object, &to_s3(error))),
            Ok(_) if input.delete.quiet == Some(true) => {}
            Ok(marker) => deleted.push(DeletedObject {
                delete_marker: marker.map(|_| true),
                delete_marker_version_id: marker.map(|id| id.to_string()),
                key: Some(object.key),
                version_id: object.version_id,
            }),
        }
    }
    Ok(DeleteObjectsOutput {
        deleted: Some(deleted),
        errors: Some(errors),
        ..Default::default()
    })
}

fn deletion(object: &ObjectIdentifier) -> S3Result<(ObjectName, Condition)> {
    if object.size.is_some() || object.last_modified_time.is_some() {
        return Err(s3_error!(
            NotImplemented,
            "Nexus does not support conditions on size or time; use the ETag"
        ));
    }
    let condition = Condition {
        if_match: object.e_tag.as_ref().map(|it| it.value().to_owned()),
        if_none_match: None,
    };
    Ok((
        object_name(&object.key, object.version_id.as_deref())?,
        condition,
    ))
}

fn failure(object: ObjectIdentifier, error: &S3Error) -> dto::Error {
    dto::Error {
        code: Some(error.code().as_str().to_owned()),
        message: error.message().map(str::to_owned),
        key: Some(object.key),
        version_id: object.version_id,
    }
}
