//! The baseline for bucket storage: the AWS SDK alone, used as its documentation recommends.

use aws_sdk_s3::Client;
use aws_sdk_s3::config::{BehaviorVersion, Config, Credentials, Region};
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use nexus_test_s3::{ACCESS_KEY, BUCKET, SECRET};

/// The size of a part in MiB. This and the number of concurrent parts match the S3 driver.
const PART_MIB: usize = 8;
const PARTS_AT_ONCE: usize = 4;

#[derive(Clone)]
pub(crate) struct Sdk(Client);

impl Sdk {
    pub(crate) fn new(address: &str) -> Self {
        let config = Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .http_client(aws_smithy_http_client::Builder::new().build_http())
            .region(Region::new("us-east-1"))
            .credentials_provider(Credentials::new(ACCESS_KEY, SECRET, None, None, "bench"))
            .force_path_style(true)
            .endpoint_url(format!("http://{address}"));
        Self(Client::from_conf(config.build()))
    }

    pub(crate) async fn put(&self, key: &str, bytes: Bytes) {
        let request = self.0.put_object().bucket(BUCKET).key(key);
        let request = request.if_none_match("*").body(bytes.into());
        request.send().await.expect("the put should succeed");
    }

    pub(crate) async fn put_in_parts(&self, key: &str, pieces: &[Bytes]) {
        let upload = self.0.create_multipart_upload().bucket(BUCKET).key(key);
        let upload = upload
            .send()
            .await
            .expect("the multipart upload should start");
        let id = upload.upload_id().expect("the upload should have an ID");
        let parts = pieces.chunks(PART_MIB).zip(1..).map(|(pieces, number)| {
            let part = self.0.upload_part().bucket(BUCKET).key(key).upload_id(id);
            async move {
                let mut bytes = BytesMut::with_capacity(PART_MIB << 20);
                pieces
                    .iter()
                    .for_each(|piece| bytes.extend_from_slice(piece));
                let part = part.part_number(number).body(bytes.freeze().into());
                let stored = part.send().await.expect("the server takes it");
                let part = CompletedPart::builder().part_number(number);
                part.set_e_tag(stored.e_tag).build()
            }
        });
        let parts = stream::iter(parts.collect::<Vec<_>>()).buffered(PARTS_AT_ONCE);
        let parts = CompletedMultipartUpload::builder().set_parts(Some(parts.collect().await));
        let whole = self.0.complete_multipart_upload().bucket(BUCKET).key(key);
        let whole = whole.upload_id(id).multipart_upload(parts.build());
        whole.send().await.expect("the upload ends");
    }

    /// How many bytes there are.
    pub(crate) async fn read(&self, key: &str) -> usize {
        let request = self.0.get_object().bucket(BUCKET).key(key);
        let mut body = request.send().await.expect("it is there").body;
        let mut read = 0;
        while let Some(piece) = body.next().await {
            read += piece.expect("it is whole").len();
        }
        read
    }

    /// How many there are in the first page.
    pub(crate) async fn list(&self, prefix: &str) -> usize {
        let request = self.0.list_objects_v2().bucket(BUCKET).prefix(prefix);
        let request = request.delimiter("/").max_keys(1_000);
        let page = request.send().await.expect("the server answers");
        page.contents().len()
    }
}
