//! The ways in which programs change files: saves through other files, appends and documents with keys.

use nexus_fs::{At, WriteOptions};

use super::Random;
use super::renames::{rename, set_roles};
use super::sites::{Running, settle, sites};

/// Saves a text in one of four ways that real programs use.
async fn save(site: &Running, way: usize, text: &str) {
    let aside = ["/f~", "/~WRL0001.tmp"][way % 2];
    match way {
        0 | 1 => rename(site, "/f", aside).await,
        2 => site.remove("/f").await.unwrap(),
        _ => {
            site.write("/tmp", text).await;
            return rename(site, "/tmp", "/f").await;
        }
    }
    site.write("/f", text).await;
    if way < 2 {
        site.remove(aside).await.unwrap();
    }
}

async fn append(site: &Running, line: &str) {
    let (line, options) = (format!("{line}\n").into(), WriteOptions::default());
    site.files.append("/log", line, options).await.unwrap();
}

#[tokio::test]
async fn a_conflict_outlasts_every_way_of_saving() {
    let [a, b] = sites().await;
    a.write("/f", "loser").await;
    b.write("/f", "winner").await;
    for way in 0..4 {
        settle(&[&a, &b]).await;
        save(&a, way, &format!("save {way}")).await;
        settle(&[&a, &b]).await;
        let conflicts = b.conflicts(&b.files).await;
        assert_eq!(
            Vec::from_iter(conflicts.iter().map(|it| (&*it.path, it.size))),
            [("/f", 5)]
        );
    }
}

#[tokio::test]
async fn a_concurrent_edit_stays_with_a_saved_file() {
    for way in 0..4 {
        let [a, b] = sites().await;
        a.write("/f", "1\n-\n2\n").await;
        settle(&[&a, &b]).await;
        b.write("/f", "1\n-\nb\n").await;
        save(&a, way, "a\n-\n2\n").await;
        settle(&[&b, &a]).await;
        // A name that says nothing may belong to a file of its own, so that edit is a conflict.
        if way == 1 {
            assert_eq!(a.conflicts(&a.files).await[0].path, "/f");
        } else {
            assert_eq!(a.read("/f").await.unwrap(), "a\n-\nb\n", "way {way}");
        }
        assert_eq!(a.describe().await.len(), 1 + usize::from(way == 1));
    }
}

#[tokio::test]
async fn an_atomic_replacement_leaves_the_old_inode_to_its_readers() {
    let [a, b] = sites().await;
    a.write("/f", "old").await;
    settle(&[&a, &b]).await;
    let before = b.files.stat("/f", At::Latest).await.unwrap();
    save(&a, 3, "new").await;
    settle(&[&a, &b]).await;
    assert_ne!(
        b.files.stat("/f", At::Latest).await.unwrap().ino,
        before.ino
    );
    assert_eq!(
        b.files
            .read_version("/f", before.version)
            .await
            .unwrap()
            .bytes,
        "old"
    );
}

#[tokio::test]
async fn appends_of_three_sites_are_all_kept_whenever_they_meet() {
    for seed in 0..nexus_testkit::widened(4) {
        let (all, mut random): ([_; 3], _) = (sites().await, Random(seed));
        let [a, b, c] = &all;
        a.write("/log", "start\n").await;
        settle(&[a, b, c]).await;
        let mut written = vec!["start".to_owned()];
        for round in 0..60 {
            let at = random.below(3);
            // Equal lines count too.
            for line in [format!("{at} {round:02}"), "ok".to_owned()] {
                append(&all[at], &line).await;
                written.push(line);
            }
            if random.below(4) < seed as usize % 4 {
                let to = random.below(3);
                all[to]
                    .pull(&all[(to + 1 + random.below(2)) % 3])
                    .await
                    .unwrap();
            }
        }
        settle(&[a, b, c]).await;
        let text = a.read("/log").await.unwrap();
        let mut lines = Vec::from_iter(text.lines());
        for site in ['0', '1', '2'] {
            assert!(
                lines.iter().filter(|it| it.starts_with(site)).is_sorted(),
                "{text}"
            );
        }
        lines.sort_unstable();
        written.sort_unstable();
        assert_eq!(lines, written, "seed {seed}");
        assert!(a.conflicts(&a.files).await.is_empty(), "seed {seed}");
    }
}

#[tokio::test]
async fn appends_and_edits_are_merged_in_the_encoding_of_the_file() {
    let latin: fn(&str) -> Vec<u8> = |text| text.chars().map(|it| it as u8).collect();
    let wide: fn(&str) -> Vec<u8> = |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (encode, mark) in [(latin, ""), (wide, "\u{feff}")] {
        let [a, b] = sites().await;
        let whole = |text: &str| encode(&format!("{mark}{text}"));
        let options = WriteOptions::default;
        for path in ["/log", "/text"] {
            let written = a.files.write(path, whole("ä\n-\nö\n").into(), options());
            written.await.unwrap();
        }
        settle(&[&a, &b]).await;
        for (site, line, text) in [(&a, "é\n", "Ä\n-\nö\n"), (&b, "ß\n", "ä\n-\nÖ\n")] {
            let appended = site.files.append("/log", encode(line).into(), options());
            appended.await.unwrap();
            let written = site.files.write("/text", whole(text).into(), options());
            written.await.unwrap();
        }
        settle(&[&a, &b]).await;
        let text = b.files.read("/text", At::Latest).await.unwrap().bytes;
        assert_eq!(text, whole("Ä\n-\nÖ\n"));
        let log = b.files.read("/log", At::Latest).await.unwrap().bytes;
        let orders = ["ä\n-\nö\né\nß\n", "ä\n-\nö\nß\né\n"].map(whole);
        assert!(orders.contains(&log.to_vec()), "{log:?}");
    }
}

#[tokio::test]
async fn two_rewrites_are_not_taken_for_appends_to_an_emptied_file() {
    let [a, b] = sites().await;
    a.write("/log", "old\n").await;
    settle(&[&a, &b]).await;
    for (site, line) in [(&a, "a"), (&b, "b")] {
        site.write("/log", "").await;
        append(site, line).await;
    }
    settle(&[&a, &b]).await;
    assert_eq!(a.conflicts(&a.files).await.len(), 1);
}

#[tokio::test]
async fn a_new_empty_file_replaces_no_text() {
    for texts in [["minutes", ""], ["", "minutes"]] {
        let [a, b] = sites().await;
        a.write("/note", texts[0]).await;
        b.write("/note", texts[1]).await;
        settle(&[&a, &b]).await;
        assert_eq!(b.read("/note").await.unwrap(), "minutes");
        assert!(b.conflicts(&b.files).await.is_empty());
    }
}

#[tokio::test]
async fn a_key_that_two_sites_add_is_a_conflict() {
    let [a, b] = sites().await;
    let base = "a: 1\nb: 2\n";
    for path in ["/edited.yaml", "/appended.yaml"] {
        a.write(path, base).await;
    }
    settle(&[&a, &b]).await;
    a.write("/edited.yaml", &format!("timeout: 5\n{base}"))
        .await;
    a.write("/appended.yaml", &format!("{base}timeout: 5\n"))
        .await;
    for path in ["/edited.yaml", "/appended.yaml"] {
        b.write(path, &format!("{base}timeout: 60\n")).await;
    }
    settle(&[&a, &b]).await;
    assert_eq!(a.conflicts(&a.files).await.len(), 2);
}

#[tokio::test]
async fn the_next_file_of_a_name_gets_neither_the_text_nor_the_secrets_of_a_loser() {
    let [a, b] = sites().await;
    for path in ["/f", "/secret"] {
        a.write(path, "loser").await;
        b.write(path, "winner").await;
    }
    settle(&[&a, &b]).await;
    set_roles(&a, "/secret", &["stop"]).await;
    a.status().await;
    for path in ["/f", "/secret"] {
        a.remove(path).await.unwrap();
        a.write(path, "").await;
    }
    settle(&[&a, &b]).await;
    assert_eq!(b.read("/f").await.unwrap(), "");
    let conflicts = b.conflicts(&b.files).await;
    assert_eq!(Vec::from_iter(conflicts.iter().map(|it| &*it.path)), ["/f"]);
}

#[tokio::test]
async fn late_appends_follow_a_rotated_log_and_leave_the_new_one_alone() {
    let [a, b] = sites().await;
    a.write("/log", "old\n").await;
    settle(&[&a, &b]).await;
    rename(&a, "/log", "/log.1").await;
    a.write("/log", "").await;
    for round in ["1", "2"] {
        append(&b, &format!("b{round}")).await;
        a.pull(&b).await.unwrap();
        append(&a, &format!("a{round}")).await;
    }
    settle(&[&a, &b]).await;
    assert_eq!(b.read("/log.1").await.unwrap(), "old\nb1\nb2\n");
    assert_eq!(b.read("/log").await.unwrap(), "a1\na2\n");
    assert!(b.conflicts(&b.files).await.is_empty());
}

#[tokio::test]
async fn a_conflict_does_not_return_in_a_new_directory_of_the_same_name() {
    let [a, b] = sites().await;
    a.write("/d/f", "secret").await;
    set_roles(&a, "/d", &["stop"]).await;
    b.write("/d/f", "winner").await;
    settle(&[&a, &b]).await;
    a.remove("/d").await.unwrap();
    let anew = nexus_fs::MkdirOptions::default();
    a.files.mkdir("/d", anew).await.unwrap();
    a.write("/d/f", "public").await;
    settle(&[&a, &b]).await;
    assert!(b.conflicts(&b.files).await.is_empty());
}
