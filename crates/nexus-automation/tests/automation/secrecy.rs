//! Tests that a symbolic link cannot be used to gain a workflow's rights, that automation reveals
//! no hidden path, and that secrets are encrypted when the node has a master key.

use nexus_api::{AddHook, CreateWebhook, RotateWebhookSecret, RunState, ask};
use nexus_kernel::{Durability, Freshness, KeyRange, Scan};
use nexus_service_api::HttpRequest;
use nexus_services::vault::MasterKeys;
use serde_json::json;

use crate::world::{Lasting, World, assert_says, header, pass, write};

#[tokio::test(start_paused = true)]
async fn no_step_follows_a_link_out_of_its_directory_or_to_a_file_of_another() {
    let world = World::new().await;
    let eve = world.user("eve", "/open").await;
    for path in ["/hr/pay", "/open/theirs", "/open/plain"] {
        world.write(path, "as it was").await;
    }
    write(&eve, "/open/own", "as it was").await.unwrap();
    for (target, link) in [
        ("/hr/pay", "/open/file"),
        ("../hr", "/open/directory"),
        ("/hr/new", "/open/dangling"),
        ("theirs", "/open/beside"),
        ("own", "/open/alias"),
    ] {
        eve.symlink(target, link, Durability::Sync).await.unwrap();
    }
    // A trusted owner does not make a link safe, because anyone who may write to this directory
    // could have moved the link here.
    let moved = world
        .admin
        .symlink("/hr/pay", "/open/moved", Durability::Sync);
    moved.await.unwrap();
    for step in [
        "write: {path: open/file, content: x}",
        "write: {path: open/file, content: x, append: true}",
        "write: {path: open/dangling, content: x}",
        "write: {path: open/beside, content: x}",
        "write: {path: open/moved, content: x}",
        "write: {path: open/directory/deep/new, content: x}",
        "tag: {path: open/file, add: x}",
        "move: {from: open/directory/pay, to: open/stolen}",
        "move: {from: open/plain, to: open/directory/pay, replace: true}",
    ] {
        let text = format!("on: {{manual: true}}\nsteps: [{{{step}}}]");
        world.enable("w", &text).await;
        let before = world
            .admin
            .log(Default::default())
            .await
            .unwrap()
            .records
            .len();
        let reason = world.run("w").await.reason.unwrap_or_default();
        assert!(reason.contains("symbolic link"), "{step}: {reason}");
        let after = world
            .admin
            .log(Default::default())
            .await
            .unwrap()
            .records
            .len();
        assert_eq!(before, after, "{step}");
    }
    let harmless = "on: {manual: true}\nsteps: [{write: {path: open/alias, content: x}}, {move: {from: open/file, to: open/filed}}]";
    world.enable("w", harmless).await;
    assert_eq!(world.run("w").await.state, RunState::Succeeded);
    assert_eq!(world.read("/open/own").await, "x");
    assert_eq!(world.read("/hr/pay").await, "as it was");
}

fn webhook() -> CreateWebhook {
    ask!(CreateWebhook {
        name: "w".into(),
        url: "http://a/".into(),
        paths: vec!["/ann/out".into()]
    })
}

#[tokio::test(start_paused = true)]
async fn the_causes_of_a_change_name_no_workflow_that_the_reader_may_not_read() {
    const HIDDEN: &str = "/layoffs/.nexus/workflows/w.yaml";
    const OWN: &str = "/ann/.nexus/workflows/w.yaml";
    let world = World::new().await;
    let ann = world.user("ann", "/ann").await;
    let first = "on: {files: in}\nsteps: [{write: {path: /ann/in, content: x}}]";
    world.enable_as(&world.admin, HIDDEN, first).await.unwrap();
    let second = "on: {files: in}\nsteps: [{write: {path: out, content: '{{ run.causes }}'}}]";
    world.enable_as(&ann, OWN, second).await.unwrap();
    world
        .automation
        .webhooks
        .create(&ann, webhook())
        .await
        .unwrap();
    world.write("/layoffs/in", "").await;
    pass(1).await;
    let run = world.automation.workflows.get(&ann, 2, 0).await.unwrap();
    assert_eq!(run.causes, ["(hidden)"]);
    assert_eq!(world.read("/ann/out").await, r#"["(hidden)"]"#);
    let told = &world.outside().bodies()[0]["data"]["causes"];
    assert_eq!(told, &json!(["(hidden)", OWN]));
}

async fn is_stored(world: &World, secret: &str) -> bool {
    let all = KeyRange {
        start: "".into(),
        end: vec![0xff].into(),
    };
    let store = &world.lasting.stores.metastore;
    let rows = store.scan(Scan::forward(all, 10_000), Freshness::Linearizable);
    let (rows, key) = (rows.await.unwrap(), secret.trim_start_matches("whsec_"));
    let mut values = rows.entries.iter().map(|row| &row.value.bytes);
    values.any(|value| String::from_utf8_lossy(value).contains(key))
}

fn is_signed(request: &HttpRequest, secret: &str) -> bool {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use hmac::{Hmac, KeyInit, Mac};
    let key = STANDARD
        .decode(secret.trim_start_matches("whsec_"))
        .unwrap();
    let mut mac = Hmac::<sha2::Sha256>::new_from_slice(&key).unwrap();
    let [id, time] = ["webhook-id", "webhook-timestamp"].map(|name| header(request, name));
    mac.update(format!("{id}.{time}.").as_bytes());
    mac.update(&request.body);
    header(request, "webhook-signature").contains(&STANDARD.encode(mac.finalize().into_bytes()))
}

async fn restart(world: World, masters: &[&str]) -> World {
    let masters: Vec<_> = masters.iter().map(|key| key.repeat(32)).collect();
    let lasting = Lasting {
        masters: masters.join(" ").parse().unwrap_or_default(),
        ..world.stop().await
    };
    lasting.outside.heard.lock().clear();
    lasting.open().await
}

#[tokio::test(start_paused = true)]
async fn secrets_are_sealed_once_there_is_a_master_key_and_go_on_signing() {
    let lasting = Lasting {
        masters: MasterKeys::default(),
        ..Lasting::new()
    };
    let mut world = lasting.open().await;
    let (webhooks, admin) = (&world.automation.webhooks, &world.admin);
    let hook = ask!(AddHook {
        name: "h".into(),
        url: Some("http://b/".into()),
        actions: vec!["write".into()]
    });
    let rotation = ask!(RotateWebhookSecret { name: "w".into() });
    let secrets = [
        webhooks.create(admin, webhook()).await.unwrap().secret,
        webhooks.rotate(admin, rotation).await.unwrap().secret,
        world
            .automation
            .hooks
            .add(admin, hook)
            .await
            .unwrap()
            .secret,
    ];
    let secrets = secrets.map(Option::unwrap);
    assert!(is_stored(&world, &secrets[0]).await);
    // The key is added, replaced, and then the old one is dropped.
    for masters in [&["a"][..], &["b", "a"], &["b"]] {
        world = restart(world, masters).await;
        world.write("/ann/out", &masters.concat()).await;
        pass(2).await;
        for secret in &secrets {
            assert!(!is_stored(&world, secret).await);
            let heard = world.outside().heard.lock();
            assert!(heard.iter().any(|request| is_signed(request, secret)));
        }
    }

    let world = restart(world, &[]).await;
    let (webhooks, admin) = (&world.automation.webhooks, &world.admin);
    assert_says(write(admin, "/ann/out", "").await, "a required hook failed");
    world.automation.hooks.remove(admin, "h").await.unwrap();
    world.write("/ann/out", "waits").await;
    pass(2).await;
    let problem = webhooks.list(admin).await.unwrap()[0].problem.clone();
    assert!(problem.unwrap().contains("master_key"));
    let rotation = ask!(RotateWebhookSecret { name: "w".into() });
    let new = webhooks.rotate(admin, rotation).await.unwrap().secret;
    pass(2).await;
    assert!(is_signed(&world.outside().heard.lock()[0], &new.unwrap()));
}
