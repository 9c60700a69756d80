//! Tests the proxy variables. Only the mock proxy knows the host `s3.invalid`.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::rotation::is_apart;
use super::*;

type Heads = Arc<Mutex<String>>;

async fn accept(listener: &TcpListener) -> (BufReader<TcpStream>, String) {
    let mut client = BufReader::new(listener.accept().await.unwrap().0);
    let mut head = String::new();
    while client.read_line(&mut head).await.unwrap() > 2 {}
    (client, head)
}

/// Records the first request of each connection. Relays plain HTTP to an S3 server, and closes tunnels.
async fn proxy(listener: TcpListener, heads: Heads) {
    let server = Server::start().await;
    loop {
        let (mut client, head) = accept(&listener).await;
        heads.lock().push_str(&head);
        if !head.starts_with("CONNECT") {
            let mut server = TcpStream::connect(server.address).await.unwrap();
            server.write_all(head.as_bytes()).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    }
}

/// Serves credentials as a container's metadata service does.
async fn metadata_service(listener: TcpListener) {
    let response = format!(
        "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{{\"AccessKeyId\":\"{ACCESS_KEY}\",\
         \"SecretAccessKey\":\"{SECRET}\",\"Token\":\"t\",\"Expiration\":\"2200-01-01T00:00:00Z\"}}"
    );
    loop {
        let (mut client, _) = accept(&listener).await;
        client.write_all(response.as_bytes()).await.unwrap();
    }
}

/// Requests to a bucket honour the proxy variables. Local endpoints and metadata services do not.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn only_remote_endpoints_use_the_proxy() {
    let heads = Heads::default();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy_url = format!("http://ann:pw@{}", listener.local_addr().unwrap());
    tokio::spawn(proxy(listener, heads.clone()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let metadata_url = format!("http://{}/keys", listener.local_addr().unwrap());
    tokio::spawn(metadata_service(listener));
    let variables = [
        ("HTTP_PROXY", &*proxy_url),
        ("https_proxy", &proxy_url),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &metadata_url),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &metadata_url),
    ];
    if is_apart("only_remote_endpoints_use_the_proxy", &variables) {
        return open_each_endpoint().await;
    }
    let heads = heads.lock();
    for part in [
        " http://s3.invalid/",
        "CONNECT s3.invalid:443",
        "Basic YW5uOnB3",
    ] {
        assert!(heads.contains(part), "{heads}");
    }
    assert!(!heads.contains("127.0.0.1"), "{heads}");
}

async fn open_each_endpoint() {
    let server = Server::start().await;
    open(config(server.address)).await.unwrap();
    let mut remote = config(server.address).endpoint("http://s3.invalid");
    open(remote.clone()).await.unwrap();
    let secure = remote.clone().endpoint("https://s3.invalid");
    assert!(open(secure.deadline(Duration::from_secs(2))).await.is_err());
    remote.keys = None;
    open(remote.metadata_service(true)).await.unwrap();
}
