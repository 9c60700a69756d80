//! The hooks through which `s3s` asks for a credential's secret, and for permission to continue once it
//! has verified the signature.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use async_trait::async_trait;
use http::request::Parts;
use http::{Extensions, HeaderMap, Method, StatusCode, Uri};
use nexus_dispatch::ZoneClient;
use nexus_dispatch::s3_gateway::S3Call;
use nexus_kernel::{Error, Kind};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::route::S3Route;
use s3s::{Body, HttpResponse, S3Error, S3Request, S3Response, S3Result, s3_error};

use super::bodies::{FORM_BYTES_MAX, is_form, number};
use crate::operations::{self, Address, Buckets};

/// The maximum size of an XML body, which `s3s` holds whole.
pub(super) const XML_BYTES_MAX: u64 = 4 << 20;

/// The authentication of one request.
#[derive(Clone)]
pub(super) struct Access(Arc<State>);

struct State {
    call: Arc<dyn S3Call>,
    address: Address,
    is_form: bool,
    is_read: bool,
    length: Option<u64>,
    /// Whether `s3s` was given a secret. If it then continues, the signature is correct.
    has_secret: AtomicBool,
    /// Whether the server itself records why the request is refused, if it is.
    is_audited: AtomicBool,
    /// Whether the body is an XML document.
    has_document: AtomicBool,
}

impl Access {
    pub(super) fn new(call: Arc<dyn S3Call>, head: &Parts, address: Address) -> Self {
        Self(Arc::new(State {
            call,
            address,
            is_form: is_form(head),
            is_read: head.method.is_safe(),
            length: number(&head.headers, "content-length"),
            has_secret: AtomicBool::default(),
            is_audited: AtomicBool::default(),
            has_document: AtomicBool::default(),
        }))
    }

    /// Adds a refused signature to the audit trail.
    pub(super) fn report_refusal(&self, response: &HttpResponse) {
        if response.status() == StatusCode::FORBIDDEN && !self.0.is_audited.load(Relaxed) {
            let error = Error::unauthenticated("the S3 request has no valid signature");
            let code = element(response, "Code").unwrap_or_default();
            self.0.call.report(&error.with("code", code));
        }
    }

    /// `s3s` reports a document that it could not read as an internal error without a message, which
    /// clients would retry.
    pub(super) fn check_document(&self, response: &HttpResponse) -> S3Result {
        if self.0.has_document.load(Relaxed)
            && response.status() == StatusCode::INTERNAL_SERVER_ERROR
            && element(response, "Message").is_none()
        {
            return Err(s3_error!(
                BadDigest,
                "the body is incomplete or does not match x-amz-content-sha256"
            ));
        }
        Ok(())
    }

    async fn admit(&self, access_key: &str) -> S3Result<ZoneClient> {
        let admitted = self.0.call.admit(access_key).await;
        self.0.is_audited.store(true, Relaxed);
        let zone = admitted.map_err(|error| self.refuse(error))?;
        let State {
            call,
            address,
            is_read,
            ..
        } = &*self.0;
        address.check(&**call, zone.context(), *is_read).await?;
        Ok(zone)
    }

    fn refuse(&self, error: Error) -> S3Error {
        self.0.call.report(&error);
        self.0.is_audited.store(true, Relaxed);
        match error.kind() {
            Kind::Unauthenticated => s3_error!(InvalidAccessKeyId, "{}", error.message()),
            _ => operations::s3_error(error),
        }
    }
}

#[async_trait]
impl S3Auth for Access {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        let secret = self
            .0
            .call
            .secret(access_key)
            .map_err(|error| self.refuse(error))?;
        if self.0.is_form && self.0.length > Some(FORM_BYTES_MAX) {
            return Err(s3_error!(
                EntityTooLarge,
                "a form may have at most 32 MiB; upload to a presigned PUT URL"
            ));
        }
        self.0.has_secret.store(true, Relaxed);
        Ok(secret.into())
    }
}

/// Refuses anonymous requests. `s3s` would read a whole form before it calls [`S3Access::check`].
/// It also takes the verified requests that need a [second pass](operations::second_pass).
#[async_trait]
impl S3Route for Access {
    fn is_match(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
        extensions: &mut Extensions,
    ) -> bool {
        !self.0.has_secret.load(Relaxed)
            || (!self.0.is_form && operations::needs_second_pass(method, uri, headers, extensions))
    }

    async fn check_access(&self, request: &mut S3Request<Body>) -> S3Result {
        request.credentials.as_ref().map(drop).ok_or_else(anonymous)
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let access_key = &request
            .credentials
            .as_ref()
            .ok_or_else(anonymous)?
            .access_key;
        let zone = self.admit(access_key).await?;
        operations::second_pass(Buckets { zone }, request).await
    }
}

#[async_trait]
impl S3Access for Access {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result {
        let access_key = &context.credentials().ok_or_else(anonymous)?.access_key;
        let zone = self.admit(access_key).await?;
        let is_content = matches!(
            context.s3_op().name(),
            "PutObject" | "PostObject" | "UploadPart"
        );
        if !is_content && matches!(*context.method(), Method::PUT | Method::POST) {
            let length = self.0.length.unwrap_or(XML_BYTES_MAX);
            if length > XML_BYTES_MAX {
                return Err(s3_error!(
                    MaxMessageLengthExceeded,
                    "an XML body may have at most 4 MiB"
                ));
            }
            self.0
                .call
                .reserve(length)
                .await
                .map_err(|error| self.refuse(error))?;
            self.0.has_document.store(true, Relaxed);
        }
        context.extensions_mut().insert(Buckets { zone });
        Ok(())
    }
}

fn anonymous() -> S3Error {
    s3_error!(
        AccessDenied,
        "the request is not signed; create a credential with `nexus s3 credentials`"
    )
}

/// Returns the text of an element in an error response.
fn element(response: &HttpResponse, name: &str) -> Option<String> {
    let body = response.body().bytes()?;
    let (_, rest) = str::from_utf8(&body)
        .ok()?
        .split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0.to_owned())
}
