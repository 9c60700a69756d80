//! Tests the Azure driver with broken connections and rejected requests.

use nexus_kernel::{Kind, PutOutcome};
use nexus_testkit::faults::{Fault, FaultyLink};
use nexus_testkit::object_store::{
    IF_ABSENT, Store, body, body_in_pieces, collect, key, pattern, put, read,
};
use nexus_testkit::slow_line::{DEADLINE, SlowLine};

use super::*;

/// Every fault that makes a request fail immediately.
const ALL: [Fault; 6] = [
    Fault::Refused {
        status: 503,
        retry_after: None,
    },
    Fault::Lost,
    Fault::HalfAsked,
    Fault::AnswerLost,
    Fault::HalfAnswered,
    Fault::Twice,
];

/// A size that needs two blocks, the second of them partial.
const LARGE: usize = (8 << 20) + 12_345;

async fn behind_a_link(server: &Azurite) -> (Store, FaultyLink) {
    let link = FaultyLink::to(server.address).await;
    let config = config(link.address(), &server.new_container().await);
    let store = AzureStore::open(config.deadline(Duration::from_secs(8))).await;
    (Arc::new(store.unwrap()), link)
}

/// A change is applied once however its requests fail, no reader gets a mixture of two objects, and
/// a transfer may outlast the deadline as long as it makes progress.
#[tokio::test]
async fn broken_and_slow_connections_do_no_harm() {
    let server = Azurite::shared().await;
    Box::pin(a_change_is_made_once_however_its_requests_fail(&server)).await;
    Box::pin(a_cut_read_of_a_replaced_object_is_a_conflict(&server)).await;
    Box::pin(a_slow_line_carries_everything(&server)).await;
}

/// Creating, copying or deleting an object reports the correct outcome however the requests fail,
/// and a later read returns what was stored.
async fn a_change_is_made_once_however_its_requests_fail(server: &Azurite) {
    let (store, link) = behind_a_link(server).await;
    for fault in ALL {
        // Every second request fails.
        link.choose(move |asked| {
            if asked.before % 2 == 0 {
                fault
            } else {
                Fault::None
            }
        });
        for length in [5, LARGE] {
            let content = || body_in_pieces(pattern(1, length), &[100, 700_001, 3 << 20]);
            let stored = store.put(&key("k"), content(), IF_ABSENT).await.unwrap();
            let size = length as u64;
            assert_eq!(stored, PutOutcome::Stored { size }, "{fault:?}");
            let second = store
                .put(&key("k"), body("other"), IF_ABSENT)
                .await
                .unwrap();
            assert_eq!(second, PutOutcome::AlreadyExists, "{fault:?}");
            let copied = store
                .copy(&key("k"), &key("copy"), IF_ABSENT)
                .await
                .unwrap();
            assert_eq!(copied, PutOutcome::Stored { size }, "{fault:?}");
            for name in ["k", "copy"] {
                assert!(
                    read(&store, name).await.unwrap() == pattern(1, length),
                    "{fault:?}"
                );
                assert!(store.delete(&key(name)).await.unwrap(), "{fault:?}");
            }
        }
    }
}

/// A stream that is cut ends with an error when the object has been replaced: no reader gets a mixture.
async fn a_cut_read_of_a_replaced_object_is_a_conflict(server: &Azurite) {
    let (store, link) = behind_a_link(server).await;
    put(&store, "k", pattern(1, LARGE)).await;
    link.next([Fault::HalfAnswered]);
    let open = store.get(&key("k"), None).await.unwrap();
    put(&store, "k", "short").await;
    let error = collect(open.body).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Conflict, "{error}");
    assert_eq!(read(&store, "k").await.unwrap(), "short");
}

/// A transfer that takes longer than the deadline succeeds as long as bytes move.
async fn a_slow_line_carries_everything(server: &Azurite) {
    let line = SlowLine::to(server.address);
    let config = config(line.address(), &server.new_container().await);
    let store = AzureStore::open(config.deadline(DEADLINE)).await;
    line.check(&(Arc::new(store.unwrap()) as Store)).await;
}
