//! Changes that race with a rename, or with the creation of the same name.

use nexus_fs::{At, MoveOptions};

use super::sites::{Running, settle, sites};

async fn rename(site: &Running, from: &str, to: &str) {
    site.files
        .rename(from, to, MoveOptions::default())
        .await
        .unwrap();
}

async fn set_roles(site: &Running, path: &str, roles: &[&str]) {
    let (shares, who) = (&site.parts.shares, site.files.context());
    let ino = site.files.stat(path, At::Latest).await.unwrap().ino.0;
    let old = shares.role_texts(who, ino).await.unwrap();
    let new: Vec<String> = roles.iter().copied().map(String::from).collect();
    shares
        .change_role_texts(who, ino, &old, &new)
        .await
        .unwrap();
}

async fn sees(site: &Running, user: &str, path: &str) -> bool {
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
