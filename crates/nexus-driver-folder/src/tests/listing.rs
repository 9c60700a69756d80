//! Tests listings of large folders, and of folders that other programs are changing.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use nexus_store_api::ExternalStore;

use super::*;

#[tokio::test]
async fn an_empty_directory_is_a_folder() {
    let (store, folder) = fresh().await;
    std::fs::create_dir_all(folder.path().join("a/b")).unwrap();
    assert_eq!(list(&store, "", false).await.folders, ["a/"]);
    assert_eq!(list(&store, "a/", false).await.folders, ["a/b/"]);
    put(&store, "a/b/c", "x").await;
    assert!(made(store.delete("a/b/c", &Condition::None).await));
    assert_eq!(list(&store, "a/", false).await.folders, ["a/b/"]);
}

#[tokio::test]
async fn names_that_are_no_text_are_left_out() {
    let (store, folder) = fresh().await;
    std::fs::write(folder.path().join(OsStr::from_bytes(b"\xff")), "x").unwrap();
    std::fs::write(folder.path().join("text"), "x").unwrap();
    assert_eq!(keys(&list(&store, "", false).await), ["text"]);
}

#[tokio::test]
async fn the_longest_keys_are_listed_and_longer_ones_left_out() {
    let (store, folder) = fresh().await;
    let above = format!("{0}/{0}/{0}/{0}", "x".repeat(254));
    std::fs::create_dir_all(folder.path().join(&above)).unwrap();
    for name in ["1234", "12345"] {
        std::fs::write(folder.path().join(&above).join(name), "x").unwrap();
    }
    let longest = format!("{above}/1234");
    assert_eq!(longest.len(), nexus_store_api::KEY_BYTES_MAX);
    assert_eq!(keys(&list(&store, "", true).await), [longest]);
}

/// A paginated listing returns each file that existed throughout exactly once, even while other
/// files are created and deleted.
#[tokio::test]
async fn a_page_goes_on_where_the_last_ended_though_others_change_the_folder() {
    let (store, folder) = fresh().await;
    let file = |name: &str| folder.path().join(name);
    std::fs::create_dir(file("c")).unwrap();
    for name in ["a", "b", "c/1", "c/2", "c/3", "d", "e"] {
        std::fs::write(file(name), name).unwrap();
    }
    let ask = ListRequest {
        recursive: true,
        limit: 3,
        ..ListRequest::default()
    };
    let first = store.list(&ask).await.unwrap();
    assert_eq!(keys(&first), ["a", "b", "c/1"]);
    std::fs::remove_file(file("c/1")).unwrap();
    std::fs::remove_file(file("d")).unwrap();
    std::fs::write(file("0"), "new").unwrap();
    let ask = ListRequest {
        page: first.next,
        ..ask
    };
    // The second time nothing is left in memory of the first page.
    for store in [&store, &store, &at(folder.path()).await] {
        let second = store.list(&ask).await.unwrap();
        assert_eq!(keys(&second), ["c/2", "c/3", "e"]);
    }
}

#[tokio::test]
async fn pages_are_in_order_wherever_they_end_and_whoever_reads_on() {
    let files = [
        "a-b", "a/b", "a/b-c/d", "a/b0/x", "a0", "b/c-", "b/c/d/e", "b/c/d0", "b/c0", "c", "d/e",
    ];
    let folder = TempDir::new().unwrap();
    put_all(&at(folder.path()).await, &files).await;
    for (names, limit) in (1..=3).flat_map(|names| (1..=4).map(move |limit| (names, limit))) {
        for (recursive, expected) in [
            (true, &files[..]),
            (false, &["a-b", "a/", "a0", "b/", "c", "d/"]),
        ] {
            let mut seen = Vec::new();
            let mut ask = ListRequest {
                recursive,
                limit,
                ..ListRequest::default()
            };
            loop {
                // Each page is read by somebody who knows nothing of the one before.
                let config = FolderConfig::new(folder.path()).names_at_once(names);
                let page = open(config).await.list(&ask).await.unwrap();
                let mut names = [keys(&page), page.folders].concat();
                names.sort();
                seen.extend(names);
                ask.page = page.next;
                if ask.page.is_none() {
                    break;
                }
            }
            assert_eq!(seen, expected, "{names} names at once, pages of {limit}");
        }
    }
}

async fn put_all(store: &Store, files: &[&str]) {
    for file in files {
        put(store, file, "x").await;
    }
}

#[tokio::test]
async fn a_file_behind_many_empty_directories_is_found() {
    let (store, folder) = fresh().await;
    for at in 0..600 {
        std::fs::create_dir(folder.path().join(at.to_string())).unwrap();
    }
    std::fs::write(folder.path().join("z"), "x").unwrap();
    let ask = ListRequest {
        recursive: true,
        limit: 1,
        ..ListRequest::default()
    };
    let first = store.list(&ask).await.unwrap();
    assert!(first.objects.is_empty() && first.next.is_some());
    assert_eq!(keys(&list(&store, "", true).await), ["z"]);
}

/// A folder of 100,000 files is listed whole and in order, page by page.
#[tokio::test]
async fn a_large_folder_is_listed_in_pages() {
    let (store, folder) = fresh().await;
    let names: Vec<String> = (0..100_000).map(|at| format!("{at:05}")).collect();
    // Further names of a file are made faster than files, but ext4 lets a file have only 65,000.
    for names in names.chunks(50_000) {
        let first = folder.path().join(&names[0]);
        std::fs::write(&first, "").unwrap();
        for name in names[1..].iter().rev() {
            std::fs::hard_link(&first, folder.path().join(name)).unwrap();
        }
    }
    assert!(keys(&list(&store, "", false).await) == names);
}
