//! Changes that race with a rename, or with the creation of the same name.

use nexus_fs::{At, BatchStep, MoveOptions, WriteOptions};
use nexus_kernel::Durability;

use super::sites::{Running, settle, sites};

pub(super) async fn rename(site: &Running, from: &str, to: &str) {
    site.files
        .rename(from, to, MoveOptions::default())
        .await
        .unwrap();
}

pub(super) async fn set_roles(site: &Running, path: &str, roles: &[&str]) {
    let (shares, who) = (&site.parts.shares, site.files.context());
    let ino = site.files.stat(path, At::Latest).await.unwrap().ino.0;
    let old = shares.role_texts(who, ino).await.unwrap();
    let new: Vec<String> = roles.iter().copied().map(String::from).collect();
    shares
        .change_role_texts(who, ino, &old, &new)
        .await
        .unwrap();
}

pub(super) async fn sees(site: &Running, user: &str, path: &str) -> bool {
    site.files.stat(path, At::Latest).await.unwrap();
    site.user(user).stat(path, At::Latest).await.is_ok()
}

#[tokio::test]
async fn a_restriction_and_a_revocation_follow_concurrent_renames() {
    for (compares, mover_pulls_first) in [(false, false), (false, true), (true, false)] {
        let [a, b] = sites().await;
        a.write("/co/hr/f", "text").await;
        a.write("/co/deal/f", "text").await;
        set_roles(&a, "/co/deal", &["stop", "viewer@user:eve"]).await;
        settle(&[&a, &b]).await;
        for path in ["/co/hr", "/co/deal"] {
            set_roles(&a, path, &["owner@user:ann", "stop"]).await;
        }
        rename(&b, "/co", "/between").await;
        rename(&b, "/between", "/new").await;
        b.status().await;
        if compares {
            b.site
                .engine
                .lock()
                .await
                .trim(&[], 0, false)
                .await
                .unwrap();
        }
        if mover_pulls_first {
            b.pull(&a).await.unwrap();
        }
        for (to, from) in [(&a, &b), (&b, &a)] {
            to.pull(from).await.unwrap();
            for path in ["/new/hr/f", "/new/deal/f"] {
                assert!(
                    !sees(to, "eve", path).await && sees(to, "ann", path).await,
                    "{path}"
                );
            }
        }
        settle(&[&a, &b]).await;
    }
}

#[tokio::test]
async fn private_directories_of_the_same_name_open_to_nobody_new() {
    let [a, b] = sites().await;
    for (site, user) in [(&a, "ann"), (&b, "bob")] {
        site.write(&format!("/private/{user}"), "text").await;
        set_roles(site, "/private", &[&format!("owner@user:{user}"), "stop"]).await;
    }
    settle(&[&a, &b]).await;
    assert!(!sees(&b, "bob", "/private/ann").await && !sees(&a, "ann", "/private/bob").await);
    assert!(b.status().await.contains("suspended"));
    set_roles(&a, "/private", &["owner@user:ann", "stop"]).await;
    settle(&[&a, &b]).await;
    assert!(sees(&b, "ann", "/private/ann").await && !b.status().await.contains("suspended"));
}

#[tokio::test]
async fn a_conflict_follows_its_file() {
    let [a, b] = sites().await;
    a.write("/d/f", "loser").await;
    b.write("/d/f", "winner").await;
    settle(&[&a, &b]).await;
    rename(&a, "/d", "/e").await;
    a.write("/e/f", "edited").await;
    settle(&[&a, &b]).await;
    let version = b.conflicts(&b.files).await[0].version.unwrap();
    assert_eq!(
        b.files.read_version("/e/f", version).await.unwrap().bytes,
        "loser"
    );
}

#[tokio::test]
async fn a_file_that_returns_to_its_name_continues_its_history() {
    let [a, b] = sites().await;
    for path in ["/saved", "/d/f"] {
        a.write(path, "1\n-\n2\n").await;
    }
    settle(&[&a, &b]).await;
    for path in ["/saved", "/d/f"] {
        a.write(path, "a\n-\n2\n").await;
    }
    for (from, to) in [("/saved", "/saved~"), ("/d", "/e"), ("/e", "/d")] {
        rename(&b, from, to).await;
    }
    b.write("/saved", "1\n-\nb\n").await;
    settle(&[&a, &b]).await;
    assert_eq!(b.read("/saved").await.unwrap(), "a\n-\nb\n");
    assert_eq!(b.read("/d/f").await.unwrap(), "a\n-\n2\n");
    assert!(b.conflicts(&b.files).await.is_empty());
}

async fn inode(site: &Running, path: &str) -> u64 {
    site.files.stat(path, At::Latest).await.unwrap().ino.0
}

async fn paths(site: &Running) -> Vec<String> {
    let lines = site.describe().await;
    Vec::from_iter(lines.iter().map(|it| it.split(' ').next().unwrap().into()))
}

#[tokio::test]
async fn concurrent_changes_follow_a_renamed_directory() {
    for mover_pulls_first in [false, true] {
        let [a, b, c] = sites().await;
        for name in ["edited", "both", "deleted", "renamed", "sub/same"] {
            a.write(&format!("/draft/{name}"), "1\n-\n2\n").await;
        }
        settle(&[&a, &b, &c]).await;
        let inodes = [inode(&b, "/draft").await, inode(&b, "/draft/edited").await];
        rename(&a, "/draft", "/final").await;
        a.write("/final/both", "a\n-\n2\n").await;
        for name in ["edited", "both", "sub/new"] {
            b.write(&format!("/draft/{name}"), "1\n-\nb\n").await;
        }
        b.remove("/draft/deleted").await.unwrap();
        rename(&b, "/draft/renamed", "/draft/other").await;
        if mover_pulls_first {
            a.pull(&b).await.unwrap();
        }
        b.pull(&a).await.unwrap();
        assert_eq!(b.read("/final/both").await.unwrap(), "a\n-\nb\n");
        settle(&[&c, &a, &b]).await;
        let names = [
            "",
            "/both",
            "/edited",
            "/other",
            "/sub",
            "/sub/new",
            "/sub/same",
        ];
        assert_eq!(paths(&c).await, names.map(|it| format!("/final{it}")));
        assert_eq!(c.read("/final/edited").await.unwrap(), "1\n-\nb\n");
        assert_eq!(
            inodes,
            [inode(&b, "/final").await, inode(&b, "/final/edited").await]
        );
        b.verify().await;
    }
}

#[tokio::test]
async fn a_rename_of_several_pages_keeps_its_inodes_and_sends_no_content() {
    let [a, b] = sites().await;
    let step = |n| BatchStep::Write {
        path: format!("/d/{n}"),
        content: format!("{n:8000}").into(),
        options: WriteOptions::default(),
    };
    a.write("/d/large", &"x".repeat(2 << 20)).await;
    for start in [0, 550] {
        let steps = (start..start + 550).map(step).collect();
        a.files.batch(steps, Durability::Sync).await.unwrap();
    }
    settle(&[&a, &b]).await;
    let before = inode(&b, "/d/999").await;
    rename(&a, "/d", "/e").await;
    a.network
        .bytes
        .store(0, std::sync::atomic::Ordering::Relaxed);
    settle(&[&a, &b]).await;
    assert_eq!(inode(&b, "/e/999").await, before);
    assert!(a.network.bytes.load(std::sync::atomic::Ordering::Relaxed) < 1 << 20);
}

#[tokio::test]
async fn an_edit_reaches_its_own_file_when_another_takes_the_name() {
    let [a, b] = sites().await;
    a.write("/offer", "Alice\n-\n100\n").await;
    settle(&[&a, &b]).await;
    a.write("/offer", "Alice\n-\n150\n").await;
    rename(&b, "/offer", "/alice").await;
    b.write("/offer", "Bob\n-\n100\n").await;
    b.pull(&a).await.unwrap();
    assert_eq!(b.read("/offer").await.unwrap(), "Bob\n-\n100\n");
    settle(&[&a, &b]).await;
    assert_eq!(b.read("/alice").await.unwrap(), "Alice\n-\n150\n");
    assert_eq!(b.read("/offer").await.unwrap(), "Bob\n-\n100\n");
    assert_eq!(paths(&b).await, ["/alice", "/offer"]);
}

#[tokio::test]
async fn competing_and_cyclic_renames_lose_nothing() {
    let [a, b] = sites().await;
    for path in ["/f", "/x/1", "/y/2"] {
        a.write(path, path).await;
    }
    settle(&[&a, &b]).await;
    for (site, from, to) in [
        (&a, "/f", "/g"),
        (&b, "/f", "/h"),
        (&a, "/x", "/y/x"),
        (&b, "/y", "/x/y"),
    ] {
        rename(site, from, to).await;
    }
    settle(&[&a, &b]).await;
    for (path, text) in [
        ("/g", "/f"),
        ("/h", "/f"),
        ("/y/x/1", "/x/1"),
        ("/x/y/2", "/y/2"),
    ] {
        assert_eq!(a.read(path).await.unwrap(), text);
    }
}

#[tokio::test]
async fn restricting_a_renamed_directory_hides_its_history_at_every_site() {
    let [a, b] = sites().await;
    a.write("/open/f", "text").await;
    settle(&[&a, &b]).await;
    let then = At::Revision(b.files.revision().await.unwrap());
    rename(&a, "/open", "/closed").await;
    set_roles(&a, "/closed", &["stop"]).await;
    settle(&[&a, &b]).await;
    b.user("eve").stat("/open/f", then).await.unwrap_err();
    assert!(!sees(&a, "eve", "/closed/f").await);
}

#[tokio::test]
async fn a_rename_over_a_file_that_is_a_hard_link_elsewhere_holds() {
    let [a, b] = sites().await;
    b.write("/f", "text").await;
    b.files
        .hard_link("/f", "/g", Durability::Sync)
        .await
        .unwrap();
    settle(&[&a, &b]).await;
    a.write("/f", "new").await;
    rename(&a, "/f", "/g").await;
    settle(&[&a, &b]).await;
    assert_eq!(paths(&a).await, ["/g"]);
}

#[tokio::test]
async fn a_rename_brings_back_no_content_that_was_erased_meanwhile() {
    let [a, b] = sites().await;
    a.write("/d/secret", "password").await;
    settle(&[&a, &b]).await;
    b.files.erase_tree("/d/secret", false).await.unwrap();
    rename(&a, "/d", "/e").await;
    settle(&[&b, &a]).await;
    assert_eq!(paths(&a).await, ["/e"]);
    let everything = nexus_kernel::Scan::forward(nexus_kernel::KeyRange::prefix("h"), 10_000);
    let history = b.site.store.tree.scan(everything).await.unwrap().entries;
    assert!(!history.is_empty());
    assert!(
        !history
            .iter()
            .any(|row| row.value.bytes.windows(8).any(|it| it == b"password"))
    );
}

#[tokio::test]
async fn sites_that_replay_opposite_renames_keep_the_file() {
    let [a, b, via_a] = sites().await;
    a.write("/d/f", "text").await;
    settle(&[&a, &b, &via_a]).await;
    for (site, from, to) in [(&a, "/d", "/e"), (&b, "/d", "/e"), (&b, "/e", "/d")] {
        rename(site, from, to).await;
    }
    for (to, from) in [(&via_a, &a), (&a, &b), (&b, &via_a)] {
        to.pull(from).await.unwrap();
    }
    settle(&[&a, &b, &via_a]).await;
    assert!(a.read("/d/f").await.or(a.read("/e/f").await).is_some());
}
