//! Each fault is reported with advice, and harms no other site.

use std::sync::atomic::Ordering::Relaxed;

use nexus_api::{ResolveConflict, SetQuota, ask};
use nexus_fs::{At, RetentionLimits};
use nexus_kernel::{Durability, Kind, Timestamp};
use nexus_tree::records::encode;

use super::Random;
use super::mutations::{ROUND_BYTES, check};
use super::renames::{rename, sees, set_roles};
use super::sites::{HOUR, Running, Tamper, settle, sites};
use crate::messages::{Response, decode};
use crate::records::Version;
use crate::vector::Dot;

async fn assert_reports(site: &Running, text: &str) {
    let status = site.status().await;
    assert!(status.contains(text), "{text:?} is not in {status}");
}

#[tokio::test]
async fn a_wrong_clock_is_reported_and_cannot_beat_a_later_edit() {
    let [a, b] = sites().await;
    a.machine.skew.store(5 * HOUR, Relaxed);
    a.write("/f", "from the future").await;
    settle(&[&a, &b]).await;
    b.write("/f", "corrected").await;
    settle(&[&a, &b]).await;
    assert_eq!(a.read("/f").await.unwrap(), "corrected");
    assert_reports(&b, "site a has a clock that is 300 minutes ahead").await;
    assert!(b.files.now().0 < a.files.now().0 - 4 * HOUR);
}

#[tokio::test]
async fn a_site_that_was_away_for_over_30_days_brings_nothing_back() {
    let [a, b] = sites().await;
    for path in ["/gone/f", "/edited"] {
        a.write(path, "old").await;
    }
    settle(&[&a, &b]).await;
    a.remove("/gone").await.unwrap();
    a.remove("/edited").await.unwrap();
    b.write("/edited", "new").await;
    for (days, is_kept) in [(0, true), (29, true), (31, false)] {
        a.machine.skew.store(days * 24 * HOUR, Relaxed);
        a.site.trim().await.unwrap();
        let state = a.site.engine.lock().await.state.clone();
        assert_eq!(state.trimmed < state.logged, is_kept);
    }
    settle(&[&a, &b]).await;
    assert_eq!(a.describe().await.len(), 1);
    assert_eq!(a.read("/edited").await.unwrap(), "new");
    assert_reports(&b, "all files were compared").await;
}

#[tokio::test]
async fn wrong_hashes_and_paths_are_refused() {
    let [a, b] = sites().await;
    settle(&[&a, &b]).await;
    let cases: [(Tamper, &str); 7] = [
        (
            |it| {
                it.parts
                    .iter_mut()
                    .for_each(|it| *it = vec![0; it.len()].into());
            },
            "does not match its hash",
        ),
        (|it| it.parts.clear(), "wrong size"),
        (
            |it| {
                it.updates
                    .iter_mut()
                    .for_each(|it| it.path = "/../x".into());
            },
            "outside the zone",
        ),
        (
            |it| it.updates.iter_mut().for_each(|it| it.path.clear()),
            "outside the zone",
        ),
        (
            |it| it.updates.iter_mut().for_each(|it| it.path = "/".into()),
            "malformed",
        ),
        (
            |it| {
                it.updates
                    .iter_mut()
                    .for_each(|it| it.heads[0].value.kind = 3);
            },
            "malformed",
        ),
        (
            |it| {
                it.updates
                    .iter_mut()
                    .flat_map(|it| &mut it.id)
                    .for_each(|it| it.counter += 1);
            },
            "out of order",
        ),
    ];
    for size in [10, 2 << 20] {
        let before = b.describe().await;
        a.write("/f", &"x".repeat(size)).await;
        for (tamper, complaint) in cases {
            *a.network.tamper.lock() = Some(tamper);
            b.pull(&a).await.unwrap_err();
            assert_reports(&b, complaint).await;
            assert_eq!(b.describe().await, before);
        }
        *a.network.tamper.lock() = None;
        settle(&[&a, &b]).await;
    }
    assert_eq!(
        a.site
            .answer(1, vec![0xff; 9].into())
            .await
            .unwrap_err()
            .kind(),
        Kind::InvalidArgument
    );
}

#[tokio::test]
async fn a_directory_beats_a_file_or_link_which_can_be_restored_elsewhere() {
    for at in 0..2 {
        let all: [_; 2] = sites().await;
        let [a, b] = &all;
        for path in ["/x/inner", "/link/inner"] {
            a.write(path, "inner").await;
        }
        b.write("/x", "file").await;
        b.files
            .symlink("/", "/link", Durability::Sync)
            .await
            .unwrap();
        settle(&[a, b]).await;
        assert_eq!(
            (
                b.read("/link/inner").await.is_some(),
                b.read("/inner").await
            ),
            (true, None)
        );
        let site = &all[at];
        assert_eq!(
            site.conflicts(&site.files)
                .await
                .iter()
                .filter(|it| it.winner_is_directory)
                .count(),
            2
        );
        for path in ["/x", "/link"] {
            let request = ask!(ResolveConflict {
                path: path.into(),
                restore_to: Some(format!("{path}2"))
            });
            site.site.resolve(&site.files, request).await.unwrap();
        }
        settle(&[a, b]).await;
        assert_eq!(a.read("/link2/x2").await.unwrap(), "file");
        assert!(a.conflicts(&a.files).await.is_empty());
    }
}

#[tokio::test]
async fn a_full_disk_is_reported_at_both_ends_and_holds_up_nobody_else() {
    let [a, b, c] = sites().await;
    settle(&[&a, &b, &c]).await;
    b.machine.is_full.store(true, Relaxed);
    a.write("/f", "text").await;
    let revision = a.files.revision().await.unwrap();
    for site in [&b, &a] {
        b.pull(&a).await.unwrap_err();
        assert_reports(site, "free some space").await;
    }
    settle(&[&a, &c]).await;
    assert_eq!(a.site.progress(revision).await.unwrap().reached, 2);
    b.machine.is_full.store(false, Relaxed);
    settle(&[&a, &b, &c]).await;
    assert_eq!(a.site.progress(revision).await.unwrap().reached, 3);
    assert!(!a.status().await.contains("full"));
}

#[tokio::test]
async fn a_content_that_is_erased_before_it_is_sent_holds_nothing_up() {
    let [a, b] = sites().await;
    a.write("/secret", "password").await;
    a.write("/other", "text").await;
    a.status().await;
    a.files.erase_tree("/secret", false).await.unwrap();
    settle(&[&a, &b]).await;
    assert_eq!(b.describe().await.len(), 1);
}

#[tokio::test]
async fn oversized_metadata_stays_behind_and_is_reported() {
    let [a, b] = sites().await;
    a.write("/f", "text").await;
    let values = ["k", "l"].map(|key| (key.to_owned(), Some(vec![0; 50 << 10].into())));
    a.files
        .set_metadata("/f", values.into(), Durability::Sync)
        .await
        .unwrap();
    b.pull(&a).await.unwrap();
    assert!(b.files.metadata("/f", At::Latest).await.unwrap().is_empty());
    assert_reports(&a, "100 KiB").await;
    b.write("/f", "edited").await;
    a.pull(&b).await.unwrap();
    assert_eq!(a.files.metadata("/f", At::Latest).await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_write_keeps_the_newest_16_conflicts_listed() {
    let [a, b] = sites().await;
    for n in 0..17 {
        a.write("/f", &format!("a{n}")).await;
        b.write("/f", &format!("b{n}")).await;
        a.pull(&b).await.unwrap();
        b.pull(&a).await.unwrap();
    }
    a.write("/f", "last").await;
    assert_eq!(a.conflicts(&a.files).await.len(), 16);
}

#[tokio::test]
async fn a_site_with_a_full_quota_can_make_room() {
    let [a, b] = sites().await;
    b.write("/old", &"o".repeat(800_000)).await;
    settle(&[&a, &b]).await;
    b.files
        .set_quota(ask!(SetQuota {
            path: "/".into(),
            storage: Some(1_200_000)
        }))
        .await
        .unwrap();
    a.write("/new", &"n".repeat(800_000)).await;
    assert_eq!(b.pull(&a).await.unwrap_err().kind(), Kind::LimitExceeded);
    b.remove("/old").await.unwrap();
    while a.pull(&b).await.unwrap() {}
    b.site.trim().await.unwrap();
    let limits = RetentionLimits {
        max_age: Some(std::time::Duration::from_secs(1)),
        max_versions: None,
    };
    b.files.set_retention("/**", limits).await.unwrap();
    b.files
        .compact(Timestamp(b.files.now().0 + HOUR), false)
        .await
        .unwrap();
    b.files.gc(false).await.unwrap();
    settle(&[&a, &b]).await;
}

/// Lets `to` compare with `from`, whose responses claim a change that nobody has made.
async fn compare_with_invented(to: &Running, from: &Running, dot: Dot) {
    from.write("/trimmed", "text").await;
    from.status().await;
    let mut engine = from.site.engine.lock().await;
    engine.trim(&[], 0, false).await.unwrap();
    drop(engine);
    let mut is_response = true;
    *from.network.rewrite.lock() = Some(Box::new(move |bytes| {
        is_response = !is_response;
        if !is_response {
            return bytes;
        }
        let mut response: Response = decode(bytes).unwrap();
        response.vector.add([dot]);
        encode(&response)
    }));
    to.pull(from).await.unwrap();
    *from.network.rewrite.lock() = None;
}

#[tokio::test]
async fn invented_changes_of_a_site_confirm_nothing_and_its_restart_ends_the_refusal() {
    let [a, b, c] = sites().await;
    settle(&[&a, &b, &c]).await;
    let (origin, counter) = (c.site.engine.lock().await.origin, 1_000);
    compare_with_invented(&b, &a, Dot { origin, counter }).await;
    b.write("/theirs", "text").await;
    c.write("/unsent", "text").await;
    let revision = c.files.revision().await.unwrap();
    b.pull(&c).await.unwrap();
    assert_eq!(b.read("/unsent").await, None);
    assert_eq!(c.site.progress(revision).await.unwrap().reached, 1);
    assert_eq!(c.pull(&b).await.unwrap_err().kind(), Kind::Conflict);
    assert_reports(&c, "copy the files that were changed here").await;

    drop(c.site);
    let c = c.stopped.start().await;
    c.write("/later", "text").await;
    settle(&[&a, &b, &c]).await;
    assert!(c.read("/theirs").await.is_some() && b.read("/later").await.is_some());
    let past = c.files.read("/unsent", At::Revision(revision)).await;
    assert_eq!(past.unwrap().bytes, "text");
}

/// The last round leaves a site waiting for changes that no site has, so it refuses the third one.
#[tokio::test]
async fn a_site_stops_waiting_for_invented_changes() {
    let rounds = [
        [58, 216, 28, 89, 4, 173],
        [89, 9, 43, 227, 89, 53],
        [210, 128, 173, 88, 9, 39],
        [99, 9, 0, 2, 240, 42],
    ];
    Box::pin(check(rounds.as_flattened())).await;
}

/// A replay puts none of the received versions in the tree, but a third site may have to.
#[tokio::test]
async fn a_faulty_rename_is_not_passed_on() {
    fn file(response: &mut Response, change: fn(&mut Version)) {
        let heads = response.updates.iter_mut().flat_map(|it| &mut it.heads);
        heads.filter(|it| !it.is_directory()).for_each(change);
    }
    let cases: [Tamper; 6] = [
        |it| file(it, |it| it.value.size += 1),
        |it| file(it, |it| it.roles[0].text.clear()),
        |it| file(it, |it| it.roles[0].text = "reader@user:ann".into()),
        |it| file(it, |it| it.roles[0].text = "owner@user:*".into()),
        |it| file(it, |it| it.roles[0].text = "stop@file:0".into()),
        |it| file(it, |it| it.value.metadata = [<_>::default()].into()),
    ];
    let [a, b] = sites().await;
    a.write("/d/f", "text").await;
    set_roles(&a, "/d/f", &["stop", "viewer@user:*"]).await;
    settle(&[&a, &b]).await;
    let before = b.describe().await;
    rename(&a, "/d", "/e").await;
    for tamper in cases {
        *a.network.tamper.lock() = Some(tamper);
        b.pull(&a).await.unwrap_err();
        assert_reports(&b, "which was refused").await;
        assert_eq!(b.describe().await, before);
    }
    *a.network.tamper.lock() = None;
    settle(&[&a, &b]).await;
}

/// The last two rounds damage a size and a role in a rename.
#[tokio::test]
async fn damaged_roles_and_sizes_do_not_stop_a_third_site() {
    let rounds = [
        [127, 0, 0, 0, 0, 0],
        [0, 0, 47, 0, 0, 18],
        [0, 1, 0, 0, 0, 0],
        [64, 0, 6, 47, 0, 0],
        [18, 0, 1, 0, 0, 0],
    ];
    Box::pin(check(rounds.as_flattened())).await;
}

/// After a false context, a site skips versions without checking their sizes, and must still pass them on.
#[tokio::test]
async fn an_unchecked_size_does_not_stop_a_third_site() {
    let rounds = [
        [0, 255, 255, 255, 252, 0],
        [0, 0, 247, 255, 255, 255],
        [120, 120, 120, 120, 120, 120],
        [120, 6, 0, 0, 1, 0],
    ];
    Box::pin(check(rounds.as_flattened())).await;
}

#[tokio::test]
async fn a_known_version_is_passed_on_with_its_true_size() {
    let [a, b, c] = sites().await;
    settle(&[&a, &b, &c]).await;
    b.write("/f", "loses").await;
    a.write("/f", "wins, and is longer").await;
    a.pull(&b).await.unwrap();
    b.pull(&a).await.unwrap();
    a.write("/f", "edited").await;
    *a.network.tamper.lock() = Some(|it| {
        let conflicts = it.updates.iter_mut().filter(|it| it.heads.len() > 1);
        conflicts.for_each(|it| it.heads[0].value.size += 1);
    });
    b.pull(&a).await.unwrap();
    *a.network.tamper.lock() = None;
    c.pull(&b).await.unwrap();
    assert_eq!(c.read("/f").await.unwrap(), "edited");
}

#[tokio::test]
async fn mutated_messages_harm_no_site() {
    let (seeds, rounds, mut failures) = (nexus_testkit::widened(40), 8, 0);
    for seed in 0..seeds {
        let mut random = Random(seed);
        let input = Vec::from_iter((0..rounds * ROUND_BYTES).map(|_| random.below(256) as u8));
        failures += Box::pin(check(&input)).await;
    }
    let percent = 100 * failures / (seeds as usize * rounds);
    assert!(
        (10..90).contains(&percent),
        "{percent} % of the pulls failed"
    );
}

#[tokio::test]
async fn a_grant_whose_commit_failed_does_not_survive_its_revocation() {
    let [a, b] = sites().await;
    a.write("/f", "text").await;
    settle(&[&a, &b]).await;
    let quota = async |bytes| {
        b.files
            .set_quota(ask!(SetQuota {
                path: "/".into(),
                bytes: Some(bytes)
            }))
            .await
            .unwrap()
    };
    let (ino, role) = (
        a.files.stat("/f", At::Latest).await.unwrap().ino.0,
        ["viewer@user:bob".to_owned()],
    );
    a.parts
        .shares
        .change_role_texts(a.files.context(), ino, &[], &role)
        .await
        .unwrap();
    a.write("/large", &"x".repeat(1_000)).await;
    quota(100).await;
    b.pull(&a).await.unwrap_err();
    b.write("/f", "edited").await;
    a.parts
        .shares
        .change_role_texts(a.files.context(), ino, &role, &[])
        .await
        .unwrap();
    quota(0).await;
    settle(&[&a, &b]).await;
    assert!(!b.describe().await.concat().contains("bob"));
}

#[tokio::test]
async fn a_received_file_may_exceed_the_quota_of_its_directory() {
    let [a, b] = sites().await;
    a.write("/scratch/small", "text").await;
    settle(&[&a, &b]).await;
    let quota = ask!(SetQuota {
        path: "/scratch".into(),
        bytes: Some(100)
    });
    b.files.set_quota(quota).await.unwrap();
    a.write("/scratch/large", &"x".repeat(1_000)).await;
    settle(&[&a, &b]).await;
    let refusal = super::sites::write(&b.files, "/scratch/own", "text").await;
    assert_eq!(refusal.unwrap_err().kind(), Kind::LimitExceeded);
}

#[tokio::test]
async fn a_full_site_still_applies_revocations_and_restrictions() {
    for compares in [false, true] {
        let [a, b] = sites().await;
        for path in ["/hr/pay", "/open/f", "/z"] {
            a.write(path, "text").await;
        }
        for path in ["/hr", "/z"] {
            set_roles(&a, path, &["stop", "viewer@user:eve"]).await;
        }
        settle(&[&a, &b]).await;
        let quota = |bytes| {
            b.files.set_quota(ask!(SetQuota {
                path: "/".into(),
                bytes: Some(bytes)
            }))
        };
        quota(100).await.unwrap();
        for path in ["/big", "/z"] {
            a.write(path, &"x".repeat(1_000)).await;
        }
        rename(&a, "/open", "/closed").await;
        for path in ["/hr", "/z", "/closed"] {
            set_roles(&a, path, &["stop", "viewer@user:ann"]).await;
        }
        a.status().await;
        if compares {
            let mut engine = a.site.engine.lock().await;
            engine.trim(&[], 0, false).await.unwrap();
        }
        assert_eq!(b.pull(&a).await.unwrap_err().kind(), Kind::LimitExceeded);
        for path in ["/hr/pay", "/z", "/open/f"] {
            assert!(!sees(&b, "eve", path).await, "{path}");
        }
        quota(0).await.unwrap();
        settle(&[&a, &b]).await;
        assert!(sees(&b, "ann", "/closed/f").await);
    }
}
