//! Tests that hooks and plugins can rewrite, reject and observe operations, and that no API
//! operation bypasses them.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{AddHook, CallPlugin, EnablePlugin, HookFailure, HookTime, ask};
use nexus_fs::{
    At, BatchStep, Ino, MkdirOptions, MoveOptions, OpenMode, RemoveOptions, Session, WriteOptions,
};
use nexus_kernel::{Durability, Result};
use nexus_service_api::{HookCall, Plugin, PluginEngine, PluginFiles, Verdict};
use serde_json::{Value, json};

use crate::world::{Lasting, World, answer, assert_says, pass, write};

async fn add(world: &World, name: &str, actions: &str, mut hook: AddHook) {
    (hook.name, hook.url) = (name.into(), Some(format!("http://{name}")));
    hook.actions = actions.split(' ').map(Into::into).collect();
    world
        .automation
        .hooks
        .add(&world.admin, hook)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn hooks_rewrite_in_order_and_outlast_a_restart() {
    let world = World::new().await;
    world.outside().answers(|request| {
        let asked: Value = serde_json::from_slice(&request.body).unwrap();
        answer(200, &json!({ "content": format!("{} {}", asked["content"].as_str().unwrap(), &request.url[7..]) }).to_string())
    });
    add(&world, "a", "write", ask!(AddHook { order: 1 })).await;
    add(&world, "b", "write", AddHook::default()).await;
    let world = world.stop().await.open().await;
    for text in ["x".to_owned(), "y".repeat(100_000)] {
        let written = world
            .admin
            .write("/f", text.clone().into(), WriteOptions::default())
            .await
            .unwrap();
        assert_eq!(
            (world.read("/f").await, written.stat.unwrap().size),
            (format!("{text} b a"), text.len() as u64 + 4)
        );
    }
    assert_eq!(world.admin.versions("/f", 10, None).await.unwrap().len(), 2);
    assert!(
        write(&world.user("ann", "/ann").await, "/g", "x")
            .await
            .is_err()
    );
    assert_eq!(
        world.outside().heard.lock().len(),
        4,
        "what is not permitted is not asked"
    );
}

/// With a file that was open before.
async fn guarded() -> (World, Ino, nexus_fs::Handle) {
    let world = World::new().await;
    let files = &world.admin;
    world.write("/top/guarded/a", "old").await;
    world.write("/free/a", "new").await;
    files
        .symlink("/top/guarded", "/link", Durability::Sync)
        .await
        .unwrap();
    let ino = files.stat("/top/guarded/a", At::Latest).await.unwrap().ino;
    let handle = files.open_handle(ino, OpenMode::ReadWrite).await.unwrap();
    world
        .outside()
        .answers(|_| answer(200, r#"{"refuse": "not\nhere"}"#));
    add(
        &world,
        "guard",
        "write read delete mkdir copy rename",
        ask!(AddHook {
            paths: vec!["/top/guarded".into()]
        }),
    )
    .await;
    (world, ino, handle)
}

#[tokio::test(start_paused = true)]
async fn no_way_leads_around_a_refusal() {
    let (world, ino, handle) = guarded().await;
    let files = &world.admin;
    let (before, moved) = (files.revision().await.unwrap(), MoveOptions::default());
    let step = |path: &str| BatchStep::Write {
        path: path.into(),
        content: "x".into(),
        options: WriteOptions::default(),
    };
    handle.write(0, "new".into()).await.unwrap();
    let tries = [
        write(files, "/link/a", "x").await,
        files.read("/link/a", At::Latest).await.map(drop),
        files.open_handle(ino, OpenMode::Read).await.map(drop),
        handle.flush().await,
        files
            .batch(
                vec![step("/free/b"), step("/top/guarded/b")],
                Durability::Sync,
            )
            .await
            .map(drop),
        files
            .mkdir("/top/guarded/d", MkdirOptions::default())
            .await
            .map(drop),
        files
            .copy("/free/a", "/top/guarded/c", moved)
            .await
            .map(drop),
        files.copy("/top", "/copy", moved).await.map(drop),
        files
            .rename("/top/guarded/a", "/out", moved)
            .await
            .map(drop),
        files
            .rename_at(
                (Ino::ROOT, "top"),
                (Ino::ROOT, "other"),
                moved.replace,
                Durability::Sync,
            )
            .await
            .map(drop),
        files
            .remove(
                "/top",
                RemoveOptions {
                    recursive: true,
                    ..RemoveOptions::default()
                },
            )
            .await
            .map(drop),
    ];
    for tried in tries {
        assert_says(tried, "a hook rejected the operation: not here");
    }
    assert_eq!(files.revision().await.unwrap(), before);
    world.write("/free/b", "x").await;
}

#[tokio::test(start_paused = true)]
async fn a_hook_that_fails_refuses_unless_it_says_otherwise() {
    for said in [None, answer(500, ""), answer(200, r#"{"refuze": "x"}"#)] {
        for (on_failure, passes) in [(HookFailure::Refuse, false), (HookFailure::Allow, true)] {
            let (world, said) = (World::new().await, said.clone());
            world.outside().answers(move |_| said.clone());
            add(&world, "a", "write", ask!(AddHook { on_failure })).await;
            assert_eq!(write(&world.admin, "/f", "x").await.is_ok(), passes);
            assert_eq!(
                world.automation.hooks.list(&world.admin).await.unwrap()[0].failures,
                1
            );
            world
                .automation
                .hooks
                .remove(&world.admin, "a")
                .await
                .unwrap();
            world.write("/f", "y").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_was_done_is_told_afterwards_and_nobody_waits() {
    let world = World::new().await;
    world.outside().answers(|_| None);
    add(
        &world,
        "a",
        "write read rename",
        ask!(AddHook {
            when: HookTime::After
        }),
    )
    .await;
    let begun = tokio::time::Instant::now();
    world.write("/f", "x").await;
    world.read("/f").await;
    world
        .admin
        .rename("/f", "/g", MoveOptions::default())
        .await
        .unwrap();
    assert!(begun.elapsed().is_zero());
    pass(10).await;
    let told: Vec<_> = world
        .outside()
        .bodies()
        .iter()
        .map(|call| json!([call["when"], call["action"], call["path"]]))
        .collect();
    assert_eq!(
        told,
        [
            json!(["after", "write", "/f"]),
            json!(["after", "read", "/f"]),
            json!(["after", "rename", "/g"])
        ]
    );
}

/// Refuses with what it has been told and can read. The real engine has tests of its own.
struct Nosy;

#[async_trait]
impl PluginEngine for Nosy {
    async fn load(&self, component: Bytes) -> Result<Arc<dyn Plugin>> {
        assert_eq!(component, "1");
        Ok(Arc::new(Self))
    }
}

#[async_trait]
impl Plugin for Nosy {
    async fn hook(&self, call: &HookCall, files: Arc<dyn PluginFiles>) -> Result<Verdict> {
        Ok(Verdict::Refuse(format!(
            "{:?} to {:?}, {}",
            call.old_path,
            call.path,
            files.read("/bob/a").await.is_ok()
        )))
    }

    async fn command(
        &self,
        _: &str,
        arguments: &[String],
        files: Arc<dyn PluginFiles>,
    ) -> Result<String> {
        Ok(String::from_utf8_lossy(&files.read(&arguments[0]).await?).into_owned())
    }
}

/// With the key that the plugin has.
async fn with_plugin() -> (World, Session) {
    let world = Lasting {
        plugins: Some(Arc::new(Nosy)),
        ..Lasting::new()
    }
    .open()
    .await;
    let manifest = "{name: nosy, version: '1', component: code, hooks: [{actions: [write, rename]}], commands: {cat: Prints}}";
    for (path, text) in [
        ("/ann/p/plugin.yaml", manifest),
        ("/ann/p/code", "1"),
        ("/ann/a", "anns"),
        ("/bob/a", "bobs"),
    ] {
        world.write(path, text).await;
    }
    let ann = world.user("ann", "/ann").await;
    let enable = ask!(EnablePlugin {
        directory: "/ann/p".into(),
        key_id: ann.context().principal.key_id.clone()
    });
    assert_says(
        world
            .automation
            .hooks
            .enable_plugin(&ann, enable.clone())
            .await,
        "admin",
    );
    world
        .automation
        .hooks
        .enable_plugin(&world.admin, enable)
        .await
        .unwrap();
    (world, ann)
}

#[tokio::test(start_paused = true)]
async fn without_an_engine_the_error_names_the_feature() {
    let world = World::new().await;
    world
        .write("/p/plugin.yaml", "{name: p, version: '1', component: code}")
        .await;
    world.write("/p/code", "1").await;
    let enable = ask!(EnablePlugin {
        directory: "/p".into()
    });
    let hooks = &world.automation.hooks;
    assert_says(
        hooks.enable_plugin(&world.admin, enable).await,
        "driver-wasm",
    );
}

#[tokio::test(start_paused = true)]
async fn a_plugin_sees_only_what_its_key_may() {
    let (world, ann) = with_plugin().await;
    let narrow = world.user("narrow", "/ann/p").await;
    world.write("/bob/b", "unseen").await;
    assert_says(
        write(&world.admin, "/ann/new/b", "x").await,
        "None to \"/ann/new/b\", false",
    );
    assert_says(
        world
            .admin
            .rename("/bob/b", "/ann/b", MoveOptions::default())
            .await,
        "None to \"/ann/b\"",
    );
    assert_says(
        world
            .admin
            .rename("/ann/a", "/bob/c", MoveOptions::default())
            .await,
        "Some(\"/ann/a\") to \"\"",
    );
    for (caller, path, text) in [
        (&ann, "/ann/a", Some("anns")),
        (&world.admin, "/bob/a", None),
        (&narrow, "/ann/a", None),
    ] {
        let ask = ask!(CallPlugin {
            name: "nosy".into(),
            command: "cat".into(),
            arguments: vec![path.into()]
        });
        assert_eq!(
            world
                .automation
                .hooks
                .call_plugin(caller, ask)
                .await
                .ok()
                .map(|output| output.text)
                .as_deref(),
            text
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_enabled_component_runs_after_its_file_was_exchanged() {
    let (world, _) = with_plugin().await;
    pass(1).await;
    world
        .admin
        .copy("/bob/a", "/ann/p/code", MoveOptions::default())
        .await
        .unwrap();
    let world = world.stop().await.open().await;
    assert_says(
        write(&world.admin, "/ann/a", "x").await,
        "None to \"/ann/a\"",
    );
}

#[tokio::test(start_paused = true)]
async fn a_file_that_another_is_moved_over_is_deleted() {
    let world = World::new().await;
    world.write("/keep/a", "old").await;
    world.write("/new", "new").await;
    world
        .outside()
        .answers(|_| answer(200, r#"{"refuse": "it stays"}"#));
    add(
        &world,
        "guard",
        "delete",
        ask!(AddHook {
            paths: vec!["/keep".into()]
        }),
    )
    .await;
    assert_says(
        world
            .admin
            .rename("/new", "/keep/a", MoveOptions::default())
            .await,
        "it stays",
    );
    world
        .admin
        .rename("/new", "/keep/b", MoveOptions::default())
        .await
        .unwrap();
}
