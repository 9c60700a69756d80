//! Contract tests for the publish and subscribe methods of a cache store.

use std::time::Duration;

use futures::StreamExt;
use nexus_store_api::Heard;

use super::Store;

pub async fn everybody_who_listens_hears_all_in_order(store: Store) {
    store.publish("news", "unheard".into()).await;
    let mut listeners = [store.subscribe("news").await, store.subscribe("news").await];
    let mut other = store.subscribe("other").await;
    for message in ["one", "", "three"] {
        store.publish("news", message.into()).await;
    }
    store.publish("other", "else".into()).await;
    for heard in &mut listeners {
        assert_eq!(three(heard).await, ["one", "", "three"]);
    }
    assert_eq!(next(&mut other).await, "else");
}

async fn three(heard: &mut Heard) -> [String; 3] {
    [next(heard).await, next(heard).await, next(heard).await]
}

async fn next(heard: &mut Heard) -> String {
    let next = tokio::time::timeout(Duration::from_secs(30), heard.next()).await;
    let message = next
        .expect("a published message should arrive promptly")
        .unwrap();
    String::from_utf8(message.to_vec()).unwrap()
}
