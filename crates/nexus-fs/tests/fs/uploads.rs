//! Tests uploads, which receive a file's content over several calls.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use nexus_fs::{UPLOAD_AGE_MAX, WriteOptions, ZoneConfig};
use nexus_kernel::{Kind, Timestamp};
use nexus_service_api::{Clock, Context};
use tokio::time::{Instant, sleep};

use crate::support::{memory_stores, open_with};

/// A clock that follows the runtime's time.
struct RuntimeClock(Instant);

impl Clock for RuntimeClock {
    fn now(&self) -> Timestamp {
        Timestamp(i64::try_from(self.0.elapsed().as_nanos()).unwrap())
    }
}

/// An abandoned upload is deleted after a day, which frees its storage.
#[tokio::test(start_paused = true)]
async fn an_upload_that_is_given_up_is_gone_after_a_day() {
    let stores = memory_stores();
    let config = ZoneConfig {
        clock: Arc::new(RuntimeClock(Instant::now())),
        ..ZoneConfig::default()
    };
    let zone = open_with(&stores, config).await;
    let files = zone.session(Context::system());
    let options = WriteOptions::default();
    let begun = files.begin_upload("/a", &options, 10, String::new()).await;
    let id = begun.unwrap().id();
    let (most, more) = (UPLOAD_AGE_MAX * 3 / 4, UPLOAD_AGE_MAX / 2);
    sleep(most).await;
    let upload = files.upload(id).await.unwrap();
    let body = Box::pin(stream::iter([Ok(Bytes::from_static(b"hello"))]));
    upload.add(body, "/a".into(), options).await.unwrap();
    sleep(most).await;
    assert_eq!(files.upload(id).await.unwrap().received(), 5);
    let stored = async || stores.objects.list("", None, 10).await.unwrap().objects;
    assert_eq!(stored().await.len(), 1);
    sleep(more).await;
    let gone = files.upload(id).await.err().unwrap();
    assert_eq!(gone.kind(), Kind::NotFound);
    while !stored().await.is_empty() {
        sleep(Duration::from_secs(60)).await;
    }
    let left = zone.settings().list("uploads/", None, 10).await.unwrap();
    assert!(left.is_empty(), "{left:?}");
}
