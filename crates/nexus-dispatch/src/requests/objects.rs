//! The requests of the S3 gateway, which treat a directory as a bucket.

use nexus_types::objects::*;

use super::requests;

/// A request on a bucket.
pub struct InBucket<R> {
    /// The path of the bucket's directory.
    pub bucket: String,
    /// The request.
    pub request: R,
}

requests! {
    InBucket<ReadObject> => OpenedObject: "read_object", Read [Path(bucket), replica];
    InBucket<ListObjects> => ObjectPage: "list_objects", Read [Path(bucket), replica];
    InBucket<PutObject> => Object: "put_object", Change [Path(bucket)];
    InBucket<TagObject> => Object: "tag_object", Change [Path(bucket)];
    InBucket<DeleteObjects> => DeletedObjects: "delete_objects", Change [Path(bucket)];
    InBucket<DeleteBucket> => (): "delete_bucket", Change [Path(bucket)];
    InBucket<BeginMultipart> => UploadName: "begin_multipart", Change [Path(bucket)];
    InBucket<GetMultipart> => Multipart: "get_multipart", Read [Path(bucket)];
    InBucket<ListMultiparts> => Vec<Multipart>: "list_multiparts", Read [Path(bucket)];
    InBucket<PutPart> => Part: "put_part", Change [Path(bucket)];
    InBucket<CompleteMultipart> => Object: "complete_multipart", Change [Path(bucket)];
    InBucket<AbortMultipart> => (): "abort_multipart", Change [Path(bucket)];
}
