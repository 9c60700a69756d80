//! Tests which events a webhook delivers, and how it handles each kind of response from the
//! receiver.

use nexus_api::{
    CreateWebhook, Delivery, DeliveryState, ListDeliveries, ReplayWebhook, RotateWebhookSecret, ask,
};
use nexus_fs::Session;
use nexus_service_api::{Clock, HttpAnswer};
use serde_json::json;

use crate::world::{World, answer, assert_says, header, pass};

async fn subscribe(world: &World, files: &Session) {
    let ask = ask!(CreateWebhook {
        name: "w".into(),
        url: "http://a/".into(),
        kinds: vec!["file_write".into()]
    });
    world.automation.webhooks.create(files, ask).await.unwrap();
}

async fn deliveries(world: &World) -> Vec<Delivery> {
    world
        .automation
        .webhooks
        .deliveries(&world.admin, ask!(ListDeliveries { name: "w".into() }))
        .await
        .unwrap()
        .deliveries
}

fn subjects(world: &World) -> Vec<String> {
    world
        .outside()
        .bodies()
        .iter()
        .map(|event| event["subject"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn changes_come_in_order_with_their_causes_and_again_from_a_revision() {
    let world = World::new().await;
    world
        .enable(
            "w",
            "on: {files: a}\nsteps: [{write: {path: b, content: x}}]",
        )
        .await;
    subscribe(&world, &world.admin).await;
    world.write("/a", "1").await;
    let first = world.admin.revision().await.unwrap();
    pass(1).await;
    let lasting = world.stop().await;
    let store = lasting.stores.metastore.clone();
    let unstarted = lasting.open_on(store).await;
    unstarted.write("/c", "1").await;
    let world = unstarted.stop().await.open().await;
    pass(1).await;
    world
        .automation
        .webhooks
        .replay(
            &world.admin,
            ask!(ReplayWebhook {
                name: "w".into(),
                after: Some(first)
            }),
        )
        .await
        .unwrap();
    pass(1).await;
    assert_eq!(subjects(&world), ["/a", "/b", "/c", "/b", "/c"]);
    let events = world.outside().bodies();
    assert_eq!(
        (&events[1]["type"], &events[1]["data"]["causes"]),
        (
            &json!("nexus.file_write"),
            &json!(["/.nexus/workflows/w.yaml"])
        )
    );
    assert_eq!(events[1], events[3]);
}

#[tokio::test(start_paused = true)]
async fn what_fails_is_sent_by_the_table_then_dead_and_can_be_replayed() {
    let world = World::new().await;
    world.outside().answers(|request| {
        answer(
            if request.body.windows(4).any(|part| part == b"/bad") {
                302
            } else {
                204
            },
            "moved",
        )
    });
    subscribe(&world, &world.admin).await;
    world.write("/bad", "").await;
    world.write("/good", "").await;
    pass(2).await;
    assert_eq!(subjects(&world), ["/bad", "/good"]);
    for seconds in [
        5.0, 300.0, 1_800.0, 7_200.0, 18_000.0, 36_000.0, 50_400.0, 72_000.0, 86_400.0,
    ] {
        let bad = deliveries(&world).await.remove(1);
        let pause = (bad.next.unwrap().0 - bad.attempts.last().unwrap().time.0) as f64 / 1e9;
        assert!(
            (pause / seconds - 1.0).abs() < 0.101,
            "{pause} for {seconds}"
        );
        world.lasting.clock.set(bad.next.unwrap());
        pass(2).await;
    }
    let bad = deliveries(&world).await.remove(1);
    assert_eq!(
        (
            bad.state,
            bad.attempts.len(),
            bad.attempts[9].status,
            &*bad.attempts[9].answer
        ),
        (DeliveryState::Dead, 10, Some(302), "moved")
    );
    world.outside().answers(|_| answer(200, ""));
    world
        .automation
        .webhooks
        .replay(
            &world.admin,
            ask!(ReplayWebhook {
                name: "w".into(),
                dead: true
            }),
        )
        .await
        .unwrap();
    pass(2).await;
    assert_eq!(deliveries(&world).await[1].state, DeliveryState::Delivered);
    assert_eq!(
        world
            .outside()
            .heard
            .lock()
            .iter()
            .filter(|request| header(request, "webhook-id") == bad.id)
            .count(),
        11
    );
}

#[tokio::test(start_paused = true)]
async fn retry_after_holds_all_back_and_410_switches_it_off() {
    for said in ["100", "Sat, 01 Mar 2025 12:01:40 GMT"] {
        let world = World::new().await;
        world.outside().answers(move |_| {
            Some(HttpAnswer {
                headers: vec![("retry-after".into(), said.into())],
                ..answer(429, "")?
            })
        });
        subscribe(&world, &world.admin).await;
        world.write("/a", "").await;
        world.write("/b", "").await;
        pass(99).await;
        world.outside().answers(|_| answer(410, ""));
        assert_eq!(subjects(&world), ["/a"]);
        pass(10).await;
        let world = world.stop().await.open().await;
        pass(1_000).await;
        assert_eq!(subjects(&world), ["/a", "/a"]);
        assert!(
            world.automation.webhooks.list(&world.admin).await.unwrap()[0]
                .problem
                .as_ref()
                .unwrap()
                .contains("410")
        );
        world.outside().answers(|_| answer(200, ""));
        world
            .automation
            .webhooks
            .replay(&world.admin, ask!(ReplayWebhook { name: "w".into() }))
            .await
            .unwrap();
        pass(1).await;
        assert_eq!(subjects(&world), ["/a", "/a", "/b"]);
        world.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_address_that_never_answers_is_asked_again_after_a_restart() {
    let world = World::new().await;
    world.outside().answers(|_| None);
    subscribe(&world, &world.admin).await;
    world.write("/a", "").await;
    pass(16).await;
    assert_eq!(
        deliveries(&world).await[0].attempts[0].answer,
        "it did not answer in time"
    );
    world.outside().answers(|_| answer(200, ""));
    let world = world.stop().await.open().await;
    pass(7).await;
    assert_eq!(deliveries(&world).await[0].state, DeliveryState::Delivered);
}

#[tokio::test(start_paused = true)]
async fn the_old_secret_signs_too_until_its_time_is_over() {
    let world = World::new().await;
    subscribe(&world, &world.admin).await;
    world
        .automation
        .webhooks
        .rotate(
            &world.admin,
            ask!(RotateWebhookSecret {
                name: "w".into(),
                overlap_seconds: Some(10)
            }),
        )
        .await
        .unwrap();
    for signatures in [2, 1] {
        world
            .write("/a", &world.lasting.clock.now().0.to_string())
            .await;
        pass(11).await;
        assert_eq!(
            header(
                world.outside().heard.lock().last().unwrap(),
                "webhook-signature"
            )
            .split(' ')
            .count(),
            signatures
        );
    }
    assert_eq!(
        world.automation.webhooks.list(&world.admin).await.unwrap()[0].secret,
        None
    );
}

#[tokio::test(start_paused = true)]
async fn it_tells_only_what_its_owner_sees_and_ends_with_the_key() {
    let world = World::new().await;
    let (ann, bob) = (
        world.user("ann", "/ann").await,
        world.user("bob", "/bob").await,
    );
    subscribe(&world, &ann).await;
    world.write("/bob/a", "").await;
    world.write("/ann/a", "").await;
    pass(1).await;
    let webhooks = &world.automation.webhooks;
    assert!(webhooks.list(&bob).await.unwrap().is_empty());
    assert_says(
        webhooks
            .deliveries(&bob, ask!(ListDeliveries { name: "w".into() }))
            .await,
        "a different API key",
    );
    assert_says(webhooks.remove(&bob, "w").await, "a different API key");
    world.revoke(&ann).await;
    world.write("/ann/b", "").await;
    pass(10).await;
    assert_eq!(subjects(&world), ["/ann/a"]);
    assert!(
        webhooks.list(&world.admin).await.unwrap()[0]
            .problem
            .as_ref()
            .unwrap()
            .contains("is no longer valid")
    );
}
