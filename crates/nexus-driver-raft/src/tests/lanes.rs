//! Tests the streams between members, over TLS on the loopback interface.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use nexus_kernel::{Kind, Timestamp};
use nexus_service_api::{SystemClock, SystemEntropy};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::world::{SharedRng, World};
use crate::credentials::{PEERS, TUNNEL};
use crate::{Cluster, Lane, Operator, found, join};

async fn free_address() -> String {
    TcpListener::bind("127.0.0.1:0")
        .await
        .unwrap()
        .local_addr()
        .unwrap()
        .to_string()
}

async fn connect_two_members() {
    let world = World::new(SharedRng::without_delays(), 4096, false).await;
    let start = |credentials, disk| {
        Cluster::start(credentials, disk, Arc::new(SystemClock), &SystemEntropy)
    };
    let (disk, address) = (world.disk(), free_address().await);
    let credentials = found(&*disk, &address, &SystemEntropy).await.unwrap();
    let first = start(credentials.clone(), disk).await.unwrap();
    let operator = Operator::new(credentials).unwrap();
    let token = operator
        .invite(Timestamp(i64::MAX), &SystemEntropy)
        .await
        .unwrap();
    let (disk, address) = (world.disk(), free_address().await);
    let credentials = join(&*disk, &address, &token, true, &SystemEntropy)
        .await
        .unwrap();
    let id = credentials.0.id;
    let refused = first.connect(id, Lane::Members).await.err().unwrap();
    assert_eq!(refused.fact("refused"), Some("true"));
    let early = first.begin_placement(&first.leadership().await).await;
    assert_eq!(early.unwrap_err().kind(), Kind::Conflict);

    let (mut older, listener) = (
        credentials.server().unwrap(),
        TcpListener::bind(&address).await.unwrap(),
    );
    older.alpn_protocols = vec![PEERS.into(), TUNNEL.into()];
    let older = TlsAcceptor::from(Arc::new(older));
    let shaking_hands = async move {
        loop {
            drop(older.accept(listener.accept().await.unwrap().0).await);
        }
    };
    tokio::select! {
    () = shaking_hands => {}
    old = first.connect(id, Lane::Members) => assert_eq!(old.err().unwrap().kind(), Kind::Unsupported),
    }

    let second = start(credentials, disk).await.unwrap();
    let (mut connections, mut streams) = (first.connections(), Vec::new());
    for lane in [Lane::Clients, Lane::Members] {
        let mut near = second.connect(first.id(), lane).await.unwrap();
        near.write_u8(7).await.unwrap();
        near.flush().await.unwrap();
        let (accepted, mut far) = connections.next().await.unwrap();
        assert_eq!((accepted, far.read_u8().await.unwrap()), (lane, 7));
        streams.extend([far, near]);
    }
    operator.remove(&address).await.unwrap();
    for stream in &mut streams[2..] {
        stream.read_u8().await.unwrap_err();
    }
    assert!(second.connect(first.id(), Lane::Members).await.is_err());
}

#[tokio::test]
async fn only_current_members_of_this_version_have_trusted_streams() {
    timeout(Duration::from_secs(60), Box::pin(connect_two_members()))
        .await
        .unwrap();
}
