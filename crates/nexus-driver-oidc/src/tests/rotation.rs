//! Tests signing key rotation and outages of the identity provider.

use std::time::Duration;

use super::scripted::{DISCOVERY, Scripted, jwk};
use super::*;
use crate::cache::{AGE_MAX, FRESH, PAUSE};

#[tokio::test]
async fn unknown_keys_are_asked_for_once_in_a_pause() {
    let provider = Scripted::start().await;
    provider.verify_key(1).await.unwrap();
    provider.publish(&[jwk(1), jwk(2)]);
    refused(provider.verify_key(2).await, "key");
    provider.clock.pass(PAUSE);
    provider.verify_key(1).await.unwrap();
    assert_eq!(provider.asked("/keys"), 1);

    let (unknown, new) = tokio::join!(provider.verify_key(3), provider.verify_key(2));
    refused(unknown, "key");
    new.unwrap();
    assert_eq!(provider.asked("/keys"), 2);
}

#[tokio::test]
async fn a_withdrawn_key_is_noticed_while_nobody_waits() {
    let provider = Scripted::start().await;
    provider.verify_key(1).await.unwrap();
    provider.publish(&[]);
    provider.clock.pass(FRESH);
    provider.verify_key(1).await.unwrap();
    let noticed = tokio::time::timeout(Duration::from_secs(60), async {
        while provider.verify_key(1).await.is_ok() {
            tokio::task::yield_now().await;
        }
    });
    noticed.await.unwrap();
    refused(provider.verify_key(1).await, "key");
    assert_eq!(provider.asked("/keys"), 2);
}

#[tokio::test]
async fn a_clock_that_is_set_back_keeps_no_key() {
    let provider = Scripted::start().await;
    provider.verify_key(1).await.unwrap();
    provider.publish(&[]);
    *provider.clock.0.lock() = Timestamp::EPOCH;
    refused(provider.verify_key(1).await, "key");
}

#[tokio::test]
async fn keys_outlast_the_provider_for_a_time_and_it_is_found_when_it_is_back() {
    let provider = Scripted::start().await;
    provider.verify_key(1).await.unwrap();
    provider.go_away();
    provider.clock.pass(FRESH);
    unavailable(provider.verify_key(2).await, "cannot reach");
    provider.verify_key(1).await.unwrap();

    provider.clock.pass(AGE_MAX - FRESH);
    for _ in 0..5 {
        unavailable(provider.verify_key(1).await, "cannot reach");
    }
    assert_eq!(provider.asked(DISCOVERY), 3);

    provider.call_itself(&provider.issuer);
    provider.publish(&[jwk(1)]);
    provider.clock.pass(PAUSE);
    provider.verify_key(1).await.unwrap();
}
