//! A blocking gRPC client. Like the REST client, it never retries a request.

mod messages;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use prost::Message;
use tokio::runtime::{Builder, Runtime};
use tonic::Status;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use self::messages::{
    AcquireLockRequest, Changed, ErrorDetail, Lease, Precondition, ReadRequest, ReadResponse,
    ReleaseLockRequest, WriteHeader, WriteOptions, WriteRequest,
};
use crate::history::{Call, Outcome, Value, Version};
use crate::shared::{LEASE_MS, LOCK, Request, Response};

pub(crate) struct Connection {
    channel: Channel,
    patience: Duration,
    runtime: Runtime,
}

impl Connection {
    pub(crate) fn open(address: SocketAddr, patience: Duration) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
        let channel = runtime.block_on(endpoint.connect_timeout(patience).connect())?;
        Ok(Self {
            channel,
            patience,
            runtime,
        })
    }

    /// Fails unless the node returned a result or an error of its own.
    pub(crate) fn send(&self, request: &Request<'_>) -> Result<Response> {
        let result = match request.call {
            Call::Read => self.read(request),
            Call::Write(value) | Call::Swap { value, .. } | Call::Add { value, .. } => {
                self.write(request, value)
            }
            Call::Lock => self.lock(request),
            Call::Unlock { token } => self.unlock(request, token),
        };
        result.or_else(|error| {
            let status = error.downcast::<Status>()?;
            let detail = status.metadata().get_bin("nexus-error-bin");
            let detail = ErrorDetail::decode(detail.context("no error detail")?.to_bytes()?)?;
            Ok(Response {
                error: Some(format!("gRPC {} {:?}", detail.kind, detail.message)),
                ..outcome(request.call, &detail).into()
            })
        })
    }

    fn read(&self, request: &Request<'_>) -> Result<Response> {
        let read = ReadRequest {
            path: request.path(),
        };
        let parts: Vec<ReadResponse> = self.call("Files/Read", request, vec![read])?;
        let stat = parts
            .first()
            .and_then(|part| part.header.as_ref()?.stat.as_ref());
        let stat = stat.context("the response has no header")?;
        let content = Vec::from_iter(parts.iter().map(|part| &part.data[..])).concat();
        let version = Version {
            revision: stat.revision,
            value: Value::of_content(&content),
        };
        Ok(Response {
            etag: stat.etag.clone(),
            ..Outcome::Saw(Some(version)).into()
        })
    }

    fn write(&self, request: &Request<'_>, value: Value) -> Result<Response> {
        let precondition = match request.call {
            Call::Swap { expected, .. } => Some(Precondition {
                etag: expected
                    .map(|seen| request.zone.etag(seen))
                    .unwrap_or_default(),
                absent: expected.is_none(),
            }),
            _ => None,
        };
        let header = WriteHeader {
            path: request.path(),
            options: Some(WriteOptions { precondition }),
        };
        let parts = vec![
            WriteRequest {
                header: Some(header),
                data: Vec::new(),
            },
            WriteRequest {
                header: None,
                data: value.content().into_bytes(),
            },
        ];
        let changed = self.call("Files/Write", request, parts)?.pop();
        let changed: Changed = changed.context("the response is empty")?;
        Ok(Response {
            etag: changed.stat.context("the response has no etag")?.etag,
            ..Outcome::Committed(changed.revision).into()
        })
    }

    fn lock(&self, request: &Request<'_>) -> Result<Response> {
        let acquire = AcquireLockRequest {
            resource: LOCK.to_owned(),
            ttl_ms: LEASE_MS,
            wait_ms: request.locking.lock_wait,
        };
        let lease = self.call("Locks/Acquire", request, vec![acquire])?.pop();
        let lease: Lease = lease.context("the response is empty")?;
        Ok(Outcome::Committed(lease.token).into())
    }

    fn unlock(&self, request: &Request<'_>, token: u64) -> Result<Response> {
        let resource = LOCK.to_owned();
        let release = ReleaseLockRequest { resource, token };
        let released: Option<()> = self.call("Locks/Release", request, vec![release])?.pop();
        released.context("the response is empty")?;
        Ok(Outcome::Released.into())
    }

    /// Makes a call of any kind. On the wire, a single message is a stream of length one.
    fn call<Sent, Received>(
        &self,
        method: &str,
        request: &Request<'_>,
        messages: Vec<Sent>,
    ) -> Result<Vec<Received>>
    where
        Sent: Message + 'static,
        Received: Message + Default + 'static,
    {
        let mut sent = tonic::Request::new(tonic::codegen::tokio_stream::iter(messages));
        let metadata = sent.metadata_mut();
        metadata.insert("authorization", request.zone.authorization.parse()?);
        if let Some(fence) = request.fence() {
            metadata.insert("x-nexus-fence", fence.parse()?);
        }
        let path = format!("/nexus.v1.{method}").parse()?;
        let call = async {
            let mut client = Grpc::new(self.channel.clone());
            client.ready().await?;
            let mut response = client.streaming(sent, path, ProstCodec::default()).await?;
            let mut received = Vec::new();
            while let Some(message) = response.get_mut().message().await? {
                received.push(message);
            }
            Ok(received)
        };
        let limited = async { tokio::time::timeout(self.patience, call).await };
        self.runtime.block_on(limited)?
    }
}

fn outcome(call: Call, error: &ErrorDetail) -> Outcome {
    match (call, &*error.kind) {
        (Call::Read, "not_found") => Outcome::Saw(None),
        (Call::Swap { .. }, "conflict" | "already_exists") => Outcome::Mismatch,
        _ if error.outcome_unknown => Outcome::Unknown,
        _ => Outcome::Refused,
    }
}
