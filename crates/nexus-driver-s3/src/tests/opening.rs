//! Tests the errors that the S3 driver returns when a store cannot be opened.

use std::net::Ipv4Addr;
use std::time::{Duration, SystemTime};

use aws_smithy_async::time::{SharedTimeSource, TimeSource};
use nexus_kernel::{Error, Kind, ObjectStore};
use nexus_testkit::faults::{Fault, FaultyLink};
use nexus_testkit::object_store::{OVERWRITE, body, key, pattern};
use tokio::net::TcpListener;

use super::*;
use crate::Encryption;
use nexus_test_s3::{ACCESS_KEY, SECRET};

/// Returns the error from opening a store, after checking that it names the store and reveals no
/// secret, even in the form that is logged.
async fn refusal(config: S3Config) -> Error {
    let address = format!("s3://{}", config.bucket);
    let error = open(config).await.err().expect("the store is refused");
    for text in [error.to_string(), format!("{error:?}")] {
        assert!(!text.contains(SECRET), "{text}");
        assert!(text.contains(&address), "{text}");
    }
    error
}

#[track_caller]
fn says(error: &Error, kind: Kind, what: &str) {
    assert_eq!(error.kind(), kind, "{error:?}");
    assert!(error.to_string().contains(what), "{error}");
}

/// A misconfigured store fails when it is opened, with an error that gives the problem and the
/// remedy.
#[tokio::test]
async fn a_wrong_setting_is_told_at_once() {
    let server = Server::start().await;
    let right = config(server.address);
    let error = refusal(right.clone().keys("AKOTHER", SECRET)).await;
    says(&error, Kind::PermissionDenied, "check the access key");
    let error = refusal(right.clone().keys(ACCESS_KEY, "another secret")).await;
    says(&error, Kind::PermissionDenied, "check the access key");
    let error = refusal(right.clone().region("eu-west-1")).await;
    says(
        &error,
        Kind::InvalidArgument,
        "region of the bucket: us-east-1",
    );
    let mut missing = right.clone();
    missing.bucket = "no-bucket".into();
    says(
        &refusal(missing).await,
        Kind::NotFound,
        "bucket does not exist",
    );
    open(right).await.unwrap();
    assert!(
        server.backend.keys().await.is_empty(),
        "the trial leaves nothing"
    );
    assert_eq!(server.backend.uploads(), 0);
}

#[derive(Debug)]
struct WrongClock(SystemTime);

impl TimeSource for WrongClock {
    fn now(&self) -> SystemTime {
        self.0
    }
}

/// Clocks that differ by an hour are told as what they are.
#[tokio::test]
#[expect(
    clippy::disallowed_methods,
    reason = "the server compares with the machine's clock"
)]
async fn clocks_that_differ_are_told() {
    let server = Server::start().await;
    let hour = Duration::from_secs(3600);
    let now = SystemTime::now();
    for time in [now + hour, now - hour] {
        let mut config = config(server.address);
        config.clock = Some(SharedTimeSource::new(WrongClock(time)));
        says(&refusal(config).await, Kind::Unavailable, "clocks");
    }
}

/// An address at which nobody listens is told with that address.
#[tokio::test]
async fn a_store_that_does_not_run_is_told() {
    let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = free.local_addr().unwrap();
    drop(free);
    let error = refusal(config(address).deadline(Duration::from_millis(300))).await;
    says(
        &error,
        Kind::Unavailable,
        &format!("endpoint: http://{address}"),
    );
}

/// A password in an address is refused, and never printed.
#[tokio::test]
async fn a_password_in_an_address_is_not_printed() {
    for endpoint in [
        "http://name:pass@host",
        "ftp://host",
        "host:80:90",
        "http://host?a=b",
    ] {
        let config = S3Config::new("b").endpoint(endpoint).keys("a", "b");
        assert!(!format!("{config:?}").contains("pass@"));
        let error = open(config).await.err().unwrap();
        says(&error, Kind::InvalidArgument, "http://host:port");
        assert!(!format!("{error:?}").contains("pass@"), "{error:?}");
    }
}

#[tokio::test]
async fn settings_without_a_meaning_are_refused() {
    let config = S3Config::new("b").keys("a", "b");
    for (wrong, what) in [
        (S3Config::new(""), "bucket name is empty"),
        (S3Config::new("bucket/folder"), "as the prefix"),
        (config.clone().part_bytes(1 << 20), "part_bytes"),
        (config.clone().parts_at_once(0), "parts_at_once"),
        (config.prefix("p".repeat(512)), "prefix"),
    ] {
        let error = open(wrong).await.err().unwrap();
        says(&error, Kind::InvalidArgument, what);
    }
}

/// On a server that ignores conditions nothing is stored until somebody says that there is one writer.
#[tokio::test]
async fn a_server_without_conditions_is_refused_until_that_is_said() {
    let server = Server::with(Backend::old()).await;
    let error = refusal(config(server.address)).await;
    says(&error, Kind::Unsupported, "conditional_puts = false");
    open(config(server.address).conditional_puts(false))
        .await
        .unwrap();
    assert!(server.backend.keys().await.is_empty());
}

#[tokio::test]
async fn the_bucket_is_named_in_the_host_or_in_the_path() {
    let mut hosts = Vec::new();
    for path_style in [true, false] {
        let config = S3Config::new("a-bucket")
            .endpoint("http://localhost:9")
            .region("us-east-1")
            .keys("a", "b")
            .path_style(path_style);
        let bucket = crate::bucket::Bucket::connect(config, Arc::new(SystemEntropy)).await;
        let request = bucket.unwrap().s3.get_object().bucket("a-bucket").key("k");
        let soon = aws_sdk_s3::presigning::PresigningConfig::expires_in(Duration::from_secs(9));
        let signed = request.presigned(soon.unwrap()).await.unwrap();
        let (address, _) = signed.uri().split_once('?').unwrap();
        hosts.push(address.to_owned());
    }
    assert_eq!(
        hosts,
        [
            "http://localhost:9/a-bucket/k",
            "http://a-bucket.localhost:9/k"
        ]
    );
}

#[tokio::test]
async fn a_store_says_what_it_can_hold() {
    let (store, _server) = blobs(|_| {}).await;
    let can = store.capabilities();
    assert_eq!(can.blob_bytes_max, 10_000 * (8 << 20));
    assert!(can.durable && can.server_side_copy);
}

/// What encrypts the bucket's contents is asked for with each way to store an object.
#[tokio::test]
async fn every_way_to_store_asks_for_the_encryption() {
    let server = Server::start().await;
    let kms = Encryption::Kms("a-key".into());
    let mut store = open(config(server.address).encryption(kms)).await.unwrap();
    Arc::make_mut(&mut store.bucket).config.part_bytes = 1000;
    server.backend.take_encryptions();
    let k = key("k");
    for length in [10, 2500] {
        let put = store.put(&k, body(pattern(1, length)), OVERWRITE);
        put.await.unwrap();
    }
    store.copy(&k, &key("copy"), OVERWRITE).await.unwrap();
    let asked = (Some("aws:kms".to_owned()), Some("a-key".to_owned()));
    assert_eq!(server.backend.take_encryptions(), vec![asked; 3]);
}

/// Who may only read a bucket is told how to mount it.
#[tokio::test]
async fn a_bucket_that_refuses_writes_suggests_to_read_only() {
    let server = Server::start().await;
    let link = FaultyLink::to(server.address).await;
    link.choose(|asked| match asked.method == http::Method::GET {
        true => Fault::None,
        false => Fault::Refused {
            status: 403,
            retry_after: None,
        },
    });
    let mount = async |config| S3Bucket::open(config, Arc::new(SystemEntropy)).await.err();
    let error = mount(config(link.address())).await.unwrap();
    says(&error, Kind::PermissionDenied, "--read-only");
    let error = mount(config(server.address).keys("AKOTHER", SECRET)).await;
    says(
        &error.unwrap(),
        Kind::PermissionDenied,
        "check the access key",
    );
}
