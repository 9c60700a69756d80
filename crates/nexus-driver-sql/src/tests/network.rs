//! Tests PostgreSQL behind slow links, load balancers and connection poolers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use nexus_kernel::{Kind, Op};
use nexus_store_api::RecordStore;
use nexus_testkit::metastore::support::{bytes, put, write};
use nexus_testkit::object_store::{IF_ABSENT, body, key};
use nexus_testkit::postgres_server::{PostgresServer, uri};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::contract;
use crate::{PostgresConfig, SqlRecordStore, ZoneDatabase};

/// A TCP proxy that can add latency and drop connections without notifying either side.
pub(super) struct Relay {
    pub(super) uri: String,
    /// Cancelling a token makes its connection discard all data.
    connections: Arc<Mutex<Vec<CancellationToken>>>,
}

impl Relay {
    /// Starts a proxy that delays data sent to the server by `delay`.
    pub(super) async fn start(server: &PostgresServer, delay: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let relay = Self {
            uri: uri("nexus", listener.local_addr().unwrap().port()),
            connections: Arc::default(),
        };
        let (port, connections) = (server.port(), Arc::clone(&relay.connections));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
                let (client, server) = (client.into_split(), server.into_split());
                let dropped = CancellationToken::new();
                connections.lock().push(dropped.clone());
                tokio::spawn(carry(client.0, server.1, delay, dropped.clone()));
                tokio::spawn(carry(server.0, client.1, Duration::ZERO, dropped));
            }
        });
        relay
    }

    pub(super) fn drop_all_connections(&self) {
        (self.connections.lock().iter()).for_each(CancellationToken::cancel);
    }

    fn drop_newest_connection(&self) {
        self.connections.lock().last().unwrap().cancel();
    }
}

async fn carry(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    delay: Duration,
    dropped: CancellationToken,
) {
    let mut buffer = vec![0; 32 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        tokio::time::sleep(delay * count as u32).await;
        if !dropped.is_cancelled() && to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}

/// The server ends an idle session after ten seconds, and each of these writes takes twelve.
#[tokio::test(flavor = "multi_thread")]
async fn slow_writes_keep_the_session_while_bytes_move() {
    const BYTES: usize = 3_000_000;
    let content: Bytes = (0..BYTES).map(|at| (at % 251) as u8).collect();
    // Starting a server blocks, which would use up the timeout of a connection to the other one.
    let [for_blob, for_commit] = [0; 2].map(|_| PostgresServer::start());
    let slow_zone = async |server: PostgresServer| {
        let relay = Relay::start(&server, Duration::from_micros(4)).await;
        let database = ZoneDatabase::take(&relay.uri).await.unwrap().unwrap();
        (database.zone("z").await.unwrap(), (database, server))
    };
    let blob = async {
        let ((_, blobs), (database, _server)) = slow_zone(for_blob).await;
        let (name, sent) = (key("b"), body(content.clone()));
        let mut put = blobs.put(&name, sent, IF_ABSENT);
        tokio::select! {
            biased;
            _ = &mut put => panic!("reads have waited for the whole write"),
            confirmed = database.confirm_since(tokio::time::Instant::now()) => confirmed.unwrap(),
        }
        put.await.unwrap();
        let read = blobs.get(&name, Some(100..2_999_000)).await.unwrap().body;
        let pieces: Vec<_> = read.try_collect().await.unwrap();
        assert!(pieces.concat() == content[100..2_999_000]);
    };
    let commit = async {
        let ((rows, _), _server) = slow_zone(for_commit).await;
        let value = |row: usize| content.slice(row * 1_000..(row + 1) * 1_000);
        let puts = (0..3_000).map(|row| Op::Put(row.to_string().into(), value(row)));
        write(&rows, puts.collect::<Vec<_>>()).await;
        for row in [0, 261, 262, 2_999] {
            assert_eq!(bytes(&rows, &row.to_string()).await.unwrap(), value(row));
        }
    };
    tokio::join!(Box::pin(blob), Box::pin(commit));
}

#[tokio::test]
async fn reads_do_not_hang_on_a_connection_that_was_dropped_silently() {
    let server = PostgresServer::start();
    let relay = Relay::start(&server, Duration::ZERO).await;
    let database = ZoneDatabase::take(&relay.uri).await.unwrap().unwrap();
    let (rows, blobs) = database.zone("z").await.unwrap();
    write(&rows, [put("a", "1")]).await;
    assert_eq!(bytes(&rows, "a").await.unwrap(), "1");

    // An idle connection is replaced, and the read succeeds.
    relay.drop_newest_connection();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(1)).await;
    tokio::time::resume();
    assert_eq!(bytes(&rows, "a").await.unwrap(), "1");

    // A read that is under way fails.
    relay.drop_newest_connection();
    tokio::time::pause();
    let silent = blobs.head(&key("b")).await.unwrap_err();
    assert_eq!(silent.kind(), Kind::Unavailable);
}

#[tokio::test]
async fn the_record_store_replaces_a_connection_that_was_dropped_silently() {
    let server = PostgresServer::start();
    let relay = Relay::start(&server, Duration::ZERO).await;
    let store = SqlRecordStore::postgres(&PostgresConfig::new(relay.uri.clone(), None)).unwrap();
    assert!(store.claim().await.unwrap().is_ours);
    relay.drop_all_connections();
    assert!(store.claim().await.unwrap().is_ours);
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_works_through_pgbouncer_in_session_mode() {
    let server = PostgresServer::start();
    server.psql(
        "boss",
        "alter database postgres set timezone = 'Asia/Tokyo'",
    );
    let pooler = server.pgbouncer("pool_mode = session");
    let config = PostgresConfig::new(pooler.uri("nexus"), Some(pooler.uri("reader")));
    contract(&SqlRecordStore::postgres(&config).unwrap()).await;

    let uri = pooler.uri("nexus");
    ZoneDatabase::probe(&uri).await.unwrap();
    let database = ZoneDatabase::take(&uri).await.unwrap().unwrap();
    assert!(ZoneDatabase::take(&uri).await.unwrap().is_none());
    let (rows, _) = database.zone("z").await.unwrap();
    write(&rows, [put("a", "1")]).await;
    assert_eq!(bytes(&rows, "a").await.unwrap(), "1");

    let unknown = ZoneDatabase::probe(&(uri + "_missing")).await.unwrap_err();
    assert!(!unknown.message().contains("not responding"), "{unknown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_pool_is_refused_by_name() {
    let server = PostgresServer::start();
    for order in ["server_round_robin = 0", "server_round_robin = 1"] {
        let pooler = server.pgbouncer(&format!(
            "pool_mode = transaction\nmin_pool_size = 2\n{order}"
        ));
        let records = |writer, reader| {
            SqlRecordStore::postgres(&PostgresConfig::new(writer, Some(reader))).unwrap()
        };
        let pooled_writer = records(pooler.uri("nexus"), server.uri("reader"));
        let pooled_reader = records(server.uri("nexus"), pooler.uri("reader"));
        for checked in [
            ZoneDatabase::probe(&pooler.uri("nexus")).await.map(drop),
            ZoneDatabase::take(&pooler.uri("nexus")).await.map(drop),
            pooled_writer.check().await,
            pooled_reader.check().await,
        ] {
            let error = checked.unwrap_err();
            assert!(error.message().contains("pool_mode = session"), "{error}");
        }
    }
}
