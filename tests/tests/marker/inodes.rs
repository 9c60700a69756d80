//! Eve's attempts to reach hidden data through the gRPC methods that have their own handlers. Most
//! of these are the methods that a mount uses, which address files by inode number.

use futures::{StreamExt, TryStreamExt};
use nexus_api::{At, Remove, ask};
use nexus_client::{
    Client, ExportOptions, FileKind, InodeAttributes, KeyPresence, NewInode, ReadOptions, Replace,
    SetAttributes, WatchQuery, WriteOptions,
};
use nexus_fs::{DeferredAction, DeferredChange, Ino};
use nexus_kernel::{Durability, Kind, Revision, Timestamp};
use nexus_tests::Node;

use super::Faults;
use super::scene::Scene;

pub(super) fn try_grpc(node: &Node<'_>, scene: &Scene<'_>, faults: &mut Faults) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(Box::pin(async {
        let (admin, eve) = (node.client().await, node.client_with(&scene.eve).await);
        let past = At::from(scene.values["$at"][0].as_str().unwrap());
        for path in &scene.values["$path"] {
            let path = path.as_str().unwrap();
            let stat = admin.stat(path, past.clone()).await.unwrap();
            let (ino, etag) = (stat.ino, stat.etag.unwrap_or_default());
            faults.look(path, &by_path(&eve, path, &etag).await);
            faults.look(path, &by_inode(&eve, ino, &past).await);
        }
        faults.look("the feed and the indexes", &whole_zone(&eve).await);
    }));
}

pub(super) async fn by_path(eve: &Client, path: &str, etag: &str) -> String {
    let (remove, usual) = (ask!(Remove { path: path.into() }), WriteOptions::default);
    let mode = SetAttributes {
        mode: Some(0o777),
        ..SetAttributes::default()
    };
    let answers = (
        eve.read(path, ReadOptions::default()).await,
        eve.write(path, "planted".into(), usual()).await,
        eve.append(path, "planted".into(), usual()).await,
        eve.write_based_on(path, "planted".into(), etag, usual())
            .await,
        eve.set_attributes(path, mode).await,
        eve.call(remove).await,
    );
    format!("{answers:?}")
}

pub(super) async fn by_inode(eve: &Client, ino: u64, past: &At) -> String {
    let (inodes, mut said) = (eve.inodes(Durability::Sync), String::new());
    for at in [past, &At::latest()] {
        let answers = (
            inodes.lookup(ino, "pay.md", at).await,
            inodes.attributes(ino, at).await,
            inodes.read_directory(ino, None, 100, true, at).await,
            inodes.parent_of(ino, at).await,
            inodes.quotas(ino).await,
            inodes.versions(ino, 10, at).await,
            inodes.metadata_keys(ino, at).await,
            inodes.metadata_value(ino, "note", at).await,
            inodes.read_past(ino, 0, 999, at).await,
        );
        said += &format!("{answers:?}");
    }
    let own = eve.stat("/eve", At::latest()).await.unwrap().ino;
    said += &under_leases(eve, ino, own).await;
    let name = format!("by-inode-{ino}");
    let file = NewInode {
        kind: FileKind::File,
        mode: 0o644,
        uid: 0,
        gid: 0,
        target: String::new(),
    };
    let mode = InodeAttributes {
        mode: Some(0o777),
        ..InodeAttributes::default()
    };
    let answers = (
        inodes.make(ino, &name, file, false).await,
        inodes.set_attributes(ino, mode).await,
        inodes
            .set_metadata_value(ino, "note", None, KeyPresence::Any)
            .await,
        inodes.open(ino, false, 999).await,
        inodes.link(ino, own, &name).await,
        inodes
            .rename((ino, "pay.md"), (own, &name), Replace::Refuse)
            .await,
        inodes.remove(ino, "pay.md", false).await,
    );
    said + &format!("{answers:?}")
}

/// Tries to lease an inode, and to change it with a reservation for Eve's directory `own`.
async fn under_leases(eve: &Client, ino: u64, own: u64) -> String {
    let inodes = eve.inodes(Durability::Relaxed);
    let leased = (
        inodes.lease_directory(ino).await,
        inodes.open_ahead(vec![ino]).await,
        inodes.await_recall(0).await,
        inodes.lease_subtree(ino).await,
        inodes.reserve_inodes(ino).await,
    );
    let mut said = format!("{leased:?}");
    let Ok(reserved) = inodes.reserve_inodes(own).await else {
        return said;
    };
    let at = (Ino(ino), "pay.md".to_owned());
    let remove = DeferredAction::Remove {
        at,
        directory: false,
    };
    for action in [DeferredAction::Fill("planted".into()), remove] {
        let change = DeferredChange {
            sequence: 1,
            time: Timestamp(0),
            ino: Ino(ino),
            action,
        };
        said += &format!(
            "{:?}",
            inodes.apply_deferred(reserved.start, 0, vec![change]).await
        );
    }
    said
}

async fn whole_zone(eve: &Client) -> String {
    let exported = eve.export_zone(ExportOptions::default()).await;
    assert_eq!(exported.err().unwrap().kind(), Kind::PermissionDenied);
    let last = eve
        .write("/eve/last", "".into(), WriteOptions::default())
        .await
        .unwrap();
    let query = WatchQuery {
        start: Revision(0).into(),
        ..WatchQuery::default()
    };
    let feed = eve.watch(query).await.unwrap();
    let feed =
        feed.try_take_while(|record| std::future::ready(Ok(record.revision < last.revision)));
    let answers = (
        feed.try_collect::<Vec<_>>().await.unwrap(),
        eve.find_by_tag("pay").collect::<Vec<_>>().await,
        eve.find_by_metadata("note", None).collect::<Vec<_>>().await,
    );
    format!("{answers:?}")
}
