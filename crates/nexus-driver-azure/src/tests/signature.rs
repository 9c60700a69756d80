//! Tests access with a shared access signature (SAS), which is the query string of a signed URL.

use azure_core::hmac::hmac_sha256;
use azure_core::http::Url;
use nexus_kernel::{Kind, ObjectStore, PutOutcome};
use nexus_testkit::object_store::{
    IF_ABSENT, OVERWRITE, Store, body, key, names, pattern, put, read,
};

use super::*;

/// Returns an account SAS with the given permissions. See
/// <https://learn.microsoft.com/rest/api/storageservices/create-account-sas>.
fn signature(permissions: &str) -> AzureCredentials {
    const END: &str = "2099-01-01T00:00:00Z";
    const VERSION: &str = "2021-12-02";
    let signed = [
        ACCOUNT,
        permissions,
        "b",
        "sco",
        "",
        END,
        "",
        "",
        VERSION,
        "",
        "",
    ]
    .join("\n");
    let signature = hmac_sha256(&signed, &KEY.into()).unwrap();
    let mut url = Url::parse("http://here").unwrap();
    url.query_pairs_mut()
        .extend_pairs([
            ("sv", VERSION),
            ("ss", "b"),
            ("srt", "sco"),
            ("sp", permissions),
        ])
        .extend_pairs([("se", END), ("sig", &signature)]);
    AzureCredentials::Signature(url.query().unwrap().to_owned())
}

/// A signed URL needs no other credentials, and allows only what its signature permits.
#[tokio::test]
async fn a_signature_gives_what_it_permits() {
    let server = Azurite::shared().await;
    Box::pin(a_signature_is_enough(&server)).await;
    Box::pin(a_signature_to_read_opens_to_read(&server)).await;
}

/// Whoever has a signed address reads, stores, copies and removes with nothing else.
async fn a_signature_is_enough(server: &Azurite) {
    let config = config(server.address, &server.new_container().await);
    let store = AzureStore::open(config.credentials(signature("rwdlac"))).await;
    let store: Store = Arc::new(store.unwrap());
    for length in [5, 9 << 20] {
        put(&store, "k", pattern(1, length)).await;
        let copied = store
            .copy(&key("k"), &key("copy"), IF_ABSENT)
            .await
            .unwrap();
        assert_eq!(
            copied,
            PutOutcome::Stored {
                size: length as u64
            }
        );
        assert_eq!(names(&store, "").await, ["copy", "k"]);
        assert!(read(&store, "copy").await.unwrap() == pattern(1, length));
        assert!(store.delete(&key("copy")).await.unwrap());
    }
}

/// A signature that lets its holder only read opens the container to read, and a write is refused.
async fn a_signature_to_read_opens_to_read(server: &Azurite) {
    let name = server.new_container().await;
    let owner = AzureStore::open(config(server.address, &name))
        .await
        .unwrap();
    owner
        .put(&key("k"), body("hello"), OVERWRITE)
        .await
        .unwrap();
    let reader = || config(server.address, &name).credentials(signature("rl"));
    let refused = AzureStore::open(reader()).await.err().unwrap();
    assert_eq!(refused.kind(), Kind::PermissionDenied, "{refused:?}");
    let container = AzureContainer::open_to_read(reader()).await.unwrap();
    let container: nexus_testkit::external_store::Store = Arc::new(container);
    let text = nexus_testkit::external_store::read(&container, "k").await;
    assert_eq!(text.unwrap(), "hello");
}
