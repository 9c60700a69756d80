//! Progress reports for request and response bodies, which the AWS SDK does not provide.

use std::mem::replace;

use aws_sdk_s3::config::interceptors::{
    BeforeDeserializationInterceptorContextMut, BeforeTransmitInterceptorContextMut,
};
use aws_sdk_s3::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_s3::error::BoxError;
use aws_sdk_s3::primitives::SdkBody;
use bytes::Bytes;
use futures::TryStreamExt;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use nexus_store_api::Progress;

/// Wraps bodies after the request is signed, so that the signature still covers the payload.
#[derive(Debug)]
pub(crate) struct ReportProgress;

impl Intercept for ReportProgress {
    fn name(&self) -> &'static str {
        "ReportProgress"
    }

    fn modify_before_transmit(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let request = context.request_mut();
        let Some(length) = request.body().content_length() else {
            return Ok(());
        };
        if matches!(request.method(), "PUT" | "POST") {
            // Set this even for an empty body, because some servers and proxies otherwise return
            // 411.
            let headers = request.headers_mut();
            headers.insert("content-length", length.to_string());
        }
        if length > 0 {
            let bytes = Bytes::from_owner(InMemory(request.take_body()));
            let pieces = Progress::current().body(vec![bytes]).map_ok(Frame::data);
            *request.body_mut() = SdkBody::from_body_1_x(StreamBody::new(pieces));
        }
        Ok(())
    }

    /// Reports the progress of a response. A long listing arrives slowly, and S3 sends white space
    /// while it copies an object or completes an upload.
    fn modify_before_deserialization(
        &self,
        context: &mut BeforeDeserializationInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let (progress, body) = (Progress::current(), context.response_mut().body_mut());
        let reporting = replace(body, SdkBody::taken()).map_frame(move |frame| {
            progress.moved();
            frame
        });
        *body = SdkBody::from_body_1_x(reporting);
        Ok(())
    }
}

/// Exposes the bytes of a request body without copying them.
struct InMemory(SdkBody);

impl AsRef<[u8]> for InMemory {
    fn as_ref(&self) -> &[u8] {
        self.0
            .bytes()
            .expect("this driver sends bodies from memory")
    }
}
