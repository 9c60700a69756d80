//! Tests that a large response is sent in several turns of its task, and arrives unchanged.

use bytes::{Buf, Bytes};
use nexus_server::for_tests::FairWrites;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

#[tokio::test]
async fn other_tasks_run_during_a_write_that_never_has_to_wait() {
    let content = Bytes::from_iter((0..=250).cycle().take(2 << 20));
    for is_vectored in [false, true] {
        let ((mut client, server), sent) = (duplex(content.len()), content.clone());
        let writer = tokio::spawn(async move {
            let mut server = FairWrites(server);
            let mut slices = sent.slice(..100).chain(sent.slice(100..));
            match is_vectored {
                true => server.write_all_buf(&mut slices).await.unwrap(),
                false => server.write_all(&sent).await.unwrap(),
            }
        });
        let mut received = Vec::with_capacity(content.len());
        let first = client.read_buf(&mut received).await.unwrap();
        assert!(first <= 512 << 10, "one turn wrote {first} bytes");
        client.read_to_end(&mut received).await.unwrap();
        assert!(received == content);
        writer.await.unwrap();
    }
}
