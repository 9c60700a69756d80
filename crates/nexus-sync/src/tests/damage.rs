//! A content that a site cannot read holds back nothing but its own file.

use std::sync::atomic::Ordering::Relaxed;

use nexus_fs::{At, Etag, MoveOptions};
use nexus_kernel::Durability;
use nexus_tree::content::blob_key;

use super::sites::{Running, TestSite, settle, sites};

/// Removes the blob of a file, or its last chunk.
async fn damage(site: &Running, path: &str) {
    let (store, stat) = (
        &site.site.store,
        site.files.stat(path, At::Latest).await.unwrap(),
    );
    let inode = store.view().inode(stat.ino.0).await.unwrap().unwrap();
    let content = &store.tree.content;
    let etag = match content.layout(&inode.record).await.unwrap().chunks.last() {
        Some(chunk) => Etag::from_bytes(&chunk.etag).unwrap(),
        None => stat.etag.unwrap(),
    };
    content.objects.delete(&blob_key(&etag)).await.unwrap();
    content.forget(&etag);
}

#[tokio::test]
async fn later_changes_pass_a_damaged_file_and_each_remedy_works() {
    for (size, remedy) in [(20_000, None), (20_000, Some("z")), (2 << 20, Some("y"))] {
        let [a, b] = sites().await;
        a.write("/damaged", "old").await;
        a.write("/removed", "old").await;
        settle(&[&a, &b]).await;
        a.write("/damaged", &"z".repeat(size)).await;
        let revision = a.files.revision().await.unwrap();
        damage(&a, "/damaged").await;
        a.remove("/removed").await.unwrap();
        let c = TestSite::new(&a.network).await.start().await;
        for text in ["first", "second"] {
            a.write("/later/f", text).await;
            for site in [&b, &c] {
                site.pull(&a).await.unwrap_err();
                assert_eq!(site.read("/later/f").await.unwrap(), text);
                assert_eq!(site.read("/damaged").await.unwrap(), "old");
                assert_eq!(site.read("/removed").await, None);
            }
        }
        a.network.calls.store(0, Relaxed);
        b.pull(&a).await.unwrap_err();
        // The requests are the pull, a probe of the damage, and a search for revocations.
        assert_eq!(
            a.network.calls.load(Relaxed),
            3,
            "nothing is compared without news"
        );
        assert_eq!(a.site.progress(revision).await.unwrap().reached, 1);
        for site in [&a, &b] {
            assert!(site.status().await.contains("site a cannot read /damaged"));
        }

        b.write("/later/f", "third").await;
        settle(&[&b, &c]).await;
        a.pull(&c).await.unwrap();
        assert_eq!(a.read("/later/f").await.unwrap(), "third");
        let text = remedy.map(|it| it.repeat(size));
        match &text {
            Some(text) => a.write("/damaged", text).await,
            None => a.remove("/damaged").await.unwrap(),
        }
        settle(&[&a, &b, &c]).await;
        assert!(c.read("/damaged").await == text && c.conflicts(&c.files).await.is_empty());
        assert_eq!(a.site.progress(revision).await.unwrap().reached, 3);
        assert!(!a.status().await.contains("/damaged"));
    }
}

#[tokio::test]
async fn damage_at_the_receiver_does_not_stop_a_merge_an_append_or_a_patch() {
    let [a, b] = sites().await;
    let files = [
        ("/merged", 3_000),
        ("/appended", 3_000),
        ("/patched", 300_000),
    ];
    let files = files.map(|(path, lines)| (path, format!("{path}\n").repeat(lines)));
    for (path, text) in &files {
        a.write(path, text).await;
    }
    settle(&[&a, &b]).await;
    for (path, _) in &files {
        damage(&b, path).await;
    }
    b.write("/merged", "concurrent").await;
    for (path, text) in &files {
        a.write(path, &format!("{text}more")).await;
    }
    settle(&[&b, &a]).await;
    assert_eq!(b.conflicts(&b.files).await.len(), 1);
}

#[tokio::test]
async fn a_repaired_blob_is_noticed() {
    let [a, b] = sites().await;
    a.write("/2", "old").await;
    settle(&[&a, &b]).await;
    for path in ["/1", "/2"] {
        a.write(path, &path.repeat(10_000)).await;
        damage(&a, path).await;
    }
    a.files
        .rename("/2", "/3", MoveOptions::default())
        .await
        .unwrap();
    assert!(
        b.pull(&a)
            .await
            .unwrap_err()
            .message()
            .contains("read /1, /3,")
    );
    assert_eq!(b.read("/2").await.unwrap(), "old");
    let content = &a.site.store.tree.content;
    content
        .store("/1".repeat(10_000).into(), Durability::Sync)
        .await
        .unwrap();
    assert!(b.pull(&a).await.unwrap_err().message().contains("read /3,"));
    assert_eq!(b.read("/1").await.unwrap().len(), 20_000);
}

#[tokio::test]
async fn a_damaged_file_keeps_its_old_name_at_other_sites_until_it_is_mended() {
    for (from, to, new) in [
        ("/d/f", "/a", "/a"),
        ("/d/f", "/x/y/z", "/x/y/z"),
        ("/d/f", "/x/y/taken", "/x/y/taken"),
        ("/d", "/e", "/e/f"),
    ] {
        let [a, b, c] = sites().await;
        for path in ["/d/f", "/d/removed", "/x/y/taken"] {
            a.write(path, path).await;
        }
        settle(&[&a, &b, &c]).await;
        a.write("/d/f", &"z".repeat(20_000)).await;
        damage(&a, "/d/f").await;
        a.remove("/d/removed").await.unwrap();
        let options = MoveOptions::default();
        a.files.rename(from, to, options).await.unwrap();
        for site in [&b, &c] {
            site.pull(&a).await.unwrap_err();
        }
        settle(&[&b, &c]).await;
        for site in [&b, &c] {
            a.pull(site).await.unwrap();
            assert_eq!(site.read("/d/f").await.as_deref(), Some("/d/f"), "{to}");
            assert_eq!(site.read("/d/removed").await, None, "{to}");
        }

        a.write(new, "mended").await;
        settle(&[&a, &b, &c]).await;
        for site in [&a, &b, &c] {
            assert_eq!(site.read(new).await.unwrap(), "mended");
            assert!(site.files.stat(from, At::Latest).await.is_err(), "{to}");
        }
    }
}
