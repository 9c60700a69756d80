//! Tests an attached container in which other programs hold leases or create folder markers.

use nexus_kernel::Kind;
use nexus_store_api::{Changed, Condition, ExternalStore, ListRequest};
use nexus_testkit::faults::{Fault, FaultyLink};
use nexus_testkit::object_store::body;

use super::*;
use crate::container::Container;

/// A leased or protected blob cannot be changed or removed, and the error gives the reason. An
/// empty folder is stored as the marker blob that blobfuse writes.
#[tokio::test]
async fn leases_refusals_and_markers_are_understood() {
    let server = Azurite::shared().await;
    Box::pin(a_leased_blob_is_reported_as_leased(&server)).await;
    Box::pin(a_refusal_of_an_unchanged_blob_is_an_error(&server)).await;
    Box::pin(a_marker_is_a_folder(&server)).await;
}

/// A leased blob is neither changed nor removed, and the error names the lease.
async fn a_leased_blob_is_reported_as_leased(server: &Azurite) {
    let config = config(server.address, &server.new_container().await);
    let other = Container::open(&config, false).await.unwrap().blob("k");
    let store = AzureContainer::open(config).await.unwrap();
    store.put("k", body("old"), &Condition::None).await.unwrap();
    other.acquire_lease(-1, None).await.unwrap();
    let current = Condition::Etag(store.head("k").await.unwrap().unwrap().etag);
    for condition in [Condition::None, current] {
        let removed = store.delete("k", &condition).await.unwrap_err();
        let put = store.put("k", body("new"), &condition).await.unwrap_err();
        for error in [removed, put] {
            assert_eq!(error.kind(), Kind::Conflict);
            assert!(error.message().contains("lease"), "{error:?}");
        }
    }
    other.break_lease(None).await.unwrap();
    let removed = store.delete("k", &Condition::None).await;
    assert_eq!(removed.unwrap(), Changed::Made(true));
}

/// Any other 412 response for an unchanged blob also fails the request.
async fn a_refusal_of_an_unchanged_blob_is_an_error(server: &Azurite) {
    let link = FaultyLink::to(server.address).await;
    let config = config(link.address(), &server.new_container().await);
    let store = AzureContainer::open(config).await.unwrap();
    store.put("k", body("old"), &Condition::None).await.unwrap();
    link.choose(|asked| match asked.method.is_safe() {
        true => Fault::None,
        false => Fault::Refused {
            status: 412,
            retry_after: None,
        },
    });
    let removed = store.delete("k", &Condition::None).await.unwrap_err();
    let put = store.put("k", body("new"), &Condition::None).await;
    for error in [removed, put.unwrap_err()] {
        assert!(error.message().contains("protects"), "{error:?}");
    }
}

/// An empty folder is the marker that blobfuse writes. An empty file is no folder.
async fn a_marker_is_a_folder(server: &Azurite) {
    let config = config(server.address, &server.new_container().await);
    let other = Container::open(&config, false).await.unwrap();
    let store = AzureContainer::open(config).await.unwrap();
    store.put("file", body(""), &Condition::None).await.unwrap();
    for _ in 0..2 {
        store.mark_folder("folder").await.unwrap();
    }
    let marker = other.find("folder").await.unwrap();
    assert_eq!(marker.metadata["hdi_isfolder"], "true");
    let listing = store.list(&ListRequest::default()).await.unwrap();
    assert_eq!(listing.folders, ["folder/"]);
    assert!(store.has_folder("folder").await.unwrap());
    assert!(!store.has_folder("file").await.unwrap());
    store.remove_folder("folder").await.unwrap();
    assert_eq!(store.head("folder").await.unwrap(), None);
}
