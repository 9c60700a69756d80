//! Tests how the frames of a call are divided between writes.

use http::Uri;
use http::uri::PathAndQuery;
use nexus_proto::Encoded;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tonic::client::Grpc;
use tower::util::MapRequest;

use super::*;

/// A socket that reports each write, and never receives anything.
struct Recorder(UnboundedSender<Vec<u8>>);

impl AsyncWrite for Recorder {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: Vec<u8> = slices.iter().flat_map(|it| it.iter().copied()).collect();
        let length = bytes.len();
        let _ = self.0.send(bytes);
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Recorder {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Pending
    }
}

/// Returns the type, flags and length of each frame of stream 1.
fn frames_of_call(mut bytes: &[u8]) -> Vec<(u8, u8, usize)> {
    let mut frames = Vec::new();
    while let [a, b, c, kind, flags, 0, 0, 0, stream, ..] = *bytes {
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        if stream == 1 {
            frames.push((kind, flags, length));
        }
        bytes = &bytes[FRAME_HEAD_BYTES + length..];
    }
    frames
}

#[tokio::test]
async fn a_small_call_takes_one_write() {
    for size in [0, 20, 10_000] {
        let (sender, mut writes) = unbounded_channel();
        let connector = tower::service_fn(move |_: Uri| {
            std::future::ready(io::Result::Ok(Coalescing::io(Recorder(sender.clone()))))
        });
        let endpoint = crate::connection::endpoint("http://localhost").unwrap();
        let channel = endpoint.connect_with_connector_lazy(connector);
        let mut calls = Grpc::new(MapRequest::new(channel, ending_with_message));
        calls.ready().await.unwrap();
        let request = tonic::Request::new(Bytes::from(vec![7; size]));
        let path = PathAndQuery::from_static("/nexus.v1.Inodes/Make");
        let first = async {
            loop {
                let frames = frames_of_call(&writes.recv().await.unwrap());
                if !frames.is_empty() {
                    break frames;
                }
            }
        };
        let frames = tokio::select! {
            frames = first => frames,
            answer = Box::pin(calls.unary(request, path, Encoded)) => panic!("{answer:?}"),
        };
        assert_eq!(frames[0].0, HEADERS);
        // A message has a prefix of five bytes, and a frame with data has the type 0.
        assert_eq!(frames[1..], [(0, END_STREAM, 5 + size)]);
    }
}
