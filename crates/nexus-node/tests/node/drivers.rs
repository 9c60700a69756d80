//! Tests which store drivers a configuration may name.

use std::sync::Arc;

use nexus_backends::local_objects;
use nexus_config::registry::Location;
use nexus_config::stores::config_of;
use nexus_kernel::Kind;
use nexus_node::{Config, Node};

fn with(setting: &str, uri: &str) -> Config {
    Config::with([
        ("metastore", "memory:"),
        ("object_store", "memory:"),
        (setting, uri),
    ])
    .unwrap()
}

#[test]
fn the_default_drivers_are_in_the_default_build() {
    Node::check(&Config::with([]).unwrap()).unwrap();
}

#[test]
fn two_stores_cannot_share_a_sqlite_file() {
    let config = Config::with([("metastore", "sqlite:a"), ("record_store", "sqlite:./a")]);
    let refused = Node::check(&config.unwrap()).unwrap_err();
    assert!(refused.message().contains("same SQLite file"), "{refused}");
}

#[test]
fn an_unknown_or_misplaced_driver_is_refused() {
    for (setting, uri) in [
        ("object_store", "ftp://host"),
        ("metastore", "rebd:x"),
        ("metastore", "local:x"),
        ("cache_store", "redb:"),
        ("object_store", "redb:x"),
    ] {
        let refused = Node::check(&with(setting, uri)).unwrap_err();
        assert_eq!(refused.kind(), Kind::InvalidArgument, "{uri}");
        assert!(
            refused.fact("available").unwrap().contains("memory"),
            "{refused}"
        );
    }
}

#[test]
fn a_sql_cache_store_needs_a_database() {
    let refused = Node::check(&with("cache_store", "sqlite:")).unwrap_err();
    assert!(refused.to_string().contains("`metastore`"), "{refused}");
}

#[test]
fn a_refusal_shows_no_password() {
    for (setting, uri) in [
        ("object_store", "s3://id:hunter2@host/bucket"),
        ("cache_store", "redis://:hunter2@host/wrong"),
    ] {
        let refused = Node::check(&with(setting, uri)).unwrap_err();
        assert!(!format!("{refused:?}").contains("hunter2"), "{refused:?}");
    }
}

#[tokio::test]
async fn only_a_node_in_memory_needs_no_folder() {
    for (setting, scheme, needs_folder) in [
        ("metastore", "memory", false),
        ("metastore", "redb", true),
        ("metastore", "sqlite", true),
        ("object_store", "local", true),
    ] {
        let root = tempfile::tempdir().unwrap();
        let elsewhere = format!("{scheme}:{}", root.path().join("store").display());
        let mut config = with(setting, &elsewhere);
        config.data = root.path().join("data");
        Node::make_admin_key(&config).await.unwrap();
        assert_eq!(config.data.exists(), needs_folder, "{scheme}");
    }
}

#[tokio::test]
async fn each_kind_of_store_is_opened_by_its_registered_driver() {
    fn called<T>() -> nexus_kernel::Result<T> {
        Err(nexus_kernel::Error::unavailable("called"))
    }
    let folder = tempfile::tempdir().unwrap();
    for setting in ["metastore", "object_store", "record_store", "cache_store"] {
        let mut config = with(setting, "mine://place");
        (config.data, config.listen) =
            (folder.path().join(setting), "127.0.0.1:0".parse().unwrap());
        let drivers = &mut config.drivers;
        drivers.metastore("mine", |_| called()).unwrap();
        drivers.object_store("mine", |_| called()).unwrap();
        drivers.record_store("mine", |_| called()).unwrap();
        drivers
            .cache_store("mine", |_| Box::pin(async { called() }))
            .unwrap();
        for scheme in ["mine", "Mine", "a:b", ""] {
            let refused = drivers.object_store(scheme, |_| called()).unwrap_err();
            assert!(refused.fact("known").unwrap().contains("mine"), "{refused}");
        }
        assert_eq!(
            Node::start(config.clone()).await.err().unwrap().message(),
            "called"
        );
        config.cache_store = "mien:".parse().unwrap();
        assert!(
            Node::check(&config)
                .unwrap_err()
                .to_string()
                .contains(", mine")
        );
    }
}

#[test]
fn the_scheme_of_a_built_in_driver_is_taken_in_every_build() {
    for scheme in ["local", "s3"] {
        let mut config = Config::with([]).unwrap();
        config
            .drivers
            .object_store(scheme, |_| unreachable!())
            .unwrap();
        let refused = Node::check(&config).unwrap_err();
        assert_eq!(refused.kind(), Kind::AlreadyExists);
        assert!(refused.fact("known").unwrap().contains("local, memory"));
    }
}

#[test]
fn the_metastore_may_be_named_by_its_deployment() {
    for (name, is_cluster) in [("local", false), ("raft", true)] {
        let config = Config::with([("metastore", name)]).unwrap();
        assert_eq!(
            (config.stores.metastore.scheme(), config.requires_cluster),
            ("redb", is_cluster)
        );
    }
}

/// A site reopens a zone's contents when it leaves the zone, while another task may be closing them.
#[test]
fn a_site_opens_a_store_that_is_still_closing() {
    let folder = tempfile::tempdir().unwrap();
    let root = Config::with([("sites.address", "127.0.0.1:12100")]).unwrap();
    let zone = config_of(&root, "team", None).unwrap();
    let open = || local_objects::open(Location::new(&zone.stores.objects, folder.path(), &zone));
    let mut store = open().unwrap();
    for _ in 0..50 {
        let closing = Arc::downgrade(&store);
        std::thread::spawn(move || drop(store));
        while closing.strong_count() > 0 {
            std::hint::spin_loop();
        }
        store = open().unwrap();
    }
}
