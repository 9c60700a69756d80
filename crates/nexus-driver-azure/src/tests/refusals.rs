//! Tests the errors that the Azure driver returns when a store cannot be opened.

use nexus_kernel::{Error, Kind};
use tokio::net::TcpListener;

use super::*;

async fn refused(config: AzureConfig) -> Error {
    AzureStore::open(config)
        .await
        .err()
        .expect("it can't be opened")
}

/// The errors for a missing container and for rejected credentials name the problem, the store and
/// the remedy.
#[tokio::test]
async fn a_missing_container_and_a_wrong_key_are_told() {
    let server = Azurite::shared().await;
    let error = refused(config(server.address, "nobody-made-it")).await;
    assert_eq!(error.kind(), Kind::NotFound, "{error:?}");
    assert_eq!(error.fact("store"), Some("az://tests/nobody-made-it"));
    assert!(error.message().contains("create it"), "{error}");

    let container = server.new_container().await;
    for wrong in [
        AzureCredentials::Key("d3Jvbmc=".to_owned()),
        AzureCredentials::Anonymous,
        AzureCredentials::Signature("?sv=2024-11-04&sig=s3cret&sp=rwdl&sr=c".to_owned()),
    ] {
        let config = config(server.address, &container).credentials(wrong);
        let error = refused(config).await;
        assert!(
            matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound),
            "{error:?}"
        );
        assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
    }
}

/// An unreachable server causes an error within the deadline, and the error omits the signature in
/// the URL.
#[tokio::test]
async fn an_absent_server_is_told_without_the_signature() {
    let unused = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = unused.local_addr().unwrap();
    drop(unused);
    let signature = AzureCredentials::Signature("sv=1&sig=s3cret".to_owned());
    let config = config(address, "some-container").credentials(signature);
    assert!(!format!("{config:?}").contains("s3cret"));
    let error = refused(config.deadline(Duration::from_millis(100))).await;
    assert_eq!(error.kind(), Kind::Unavailable);
    assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
}

/// An address or a name that can't be right is refused before anything is asked, and not repeated.
#[tokio::test]
async fn a_wrong_address_is_refused_and_stays_secret() {
    let good = || AzureConfig::new("account", "container").credentials(AzureCredentials::Anonymous);
    for config in [
        good().endpoint("https://me:s3cret@storage.example"),
        good().endpoint("https://storage.example/?sig=s3cret"),
        AzureConfig::new("account", "../other"),
        AzureConfig::new("a/b", "container"),
    ] {
        let error = refused(config.credentials(AzureCredentials::Anonymous)).await;
        assert_eq!(error.kind(), Kind::InvalidArgument, "{error:?}");
        assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
    }
}
