//! Tests which entries the folder driver refuses to serve, and that no path escapes the folder.

use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;

use super::*;

/// Neither a key nor a symbolic link can escape an attached folder.
#[tokio::test]
async fn nothing_leads_out_of_the_folder() {
    let outer = TempDir::new().unwrap();
    let inner = outer.path().join("inner");
    std::fs::create_dir_all(inner.join("d")).unwrap();
    std::fs::write(outer.path().join("secret"), "secret").unwrap();
    symlink("..", inner.join("up")).unwrap();
    symlink(outer.path(), inner.join("d/far")).unwrap();
    symlink("../secret", inner.join("file")).unwrap();
    symlink("/nowhere", inner.join("dangling")).unwrap();
    let config = FolderConfig::new(&inner);
    let stores = [
        open(config.clone()).await,
        open(config).await.step_by_step(),
    ];
    for store in stores.map(|store| Arc::new(store) as Store) {
        let keys = [
            "../secret",
            "d/../../secret",
            "/secret",
            "up/secret",
            "up/new",
            "d/far/secret",
            "file",
            "dangling",
        ];
        for key in keys {
            refuses_all(&store, key).await;
        }
        let ask = ListRequest {
            prefix: "up/".into(),
            ..ListRequest::default()
        };
        assert_eq!(
            store.list(&ask).await.unwrap_err().kind(),
            Kind::InvalidArgument
        );
        let all = list(&store, "", false).await;
        assert_eq!(
            (super::keys(&all), all.folders),
            (vec![], vec!["d/".to_owned()])
        );
        assert_eq!(list(&store, "", true).await, Default::default());
    }
    assert_eq!(
        std::fs::read(outer.path().join("secret")).unwrap(),
        b"secret"
    );
    assert_eq!(std::fs::read_dir(outer.path()).unwrap().count(), 2);
}

#[tokio::test]
async fn pipes_and_sockets_are_neither_listed_nor_opened() {
    let (store, folder) = fresh().await;
    let _socket = UnixListener::bind(folder.path().join("socket")).unwrap();
    let (pipe, mode) = (folder.path().join("pipe"), rustix::fs::Mode::RWXU);
    rustix::fs::mknodat(rustix::fs::CWD, pipe, rustix::fs::FileType::Fifo, mode, 0).unwrap();
    for key in ["socket", "pipe"] {
        refuses_all(&store, key).await;
    }
    assert_eq!(list(&store, "", true).await, Default::default());
}

async fn refuses_all(store: &Store, key: &str) {
    let none = &Condition::None;
    let errors = [
        store.head(key).await.err(),
        store.get(key, None, None).await.err(),
        store.put(key, body("x"), none).await.err(),
        store.delete(key, none).await.err(),
        store.copy(key, "copy", none).await.err(),
    ];
    for (at, error) in errors.into_iter().enumerate() {
        let error = error.unwrap_or_else(|| panic!("call {at} takes {key}"));
        assert_eq!(error.kind(), Kind::InvalidArgument, "{at} {key}: {error}");
    }
}
