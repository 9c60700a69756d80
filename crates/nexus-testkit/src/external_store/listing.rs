//! Contract tests for the contents, order and paging of an external store's listings.

use nexus_store_api::{ListRequest, Listing};

use super::{Store, keys, list, put};

/// The keys of the test objects. Listings compare whole keys byte by byte, so `-` and `.` sort
/// before `/`.
const TREE: [&str; 10] = [
    "a/b", "a/b-c", "a/c/d", "a/c/e/f", "a/d", "a.b", "b", "c/x", "c0/x", "d",
];

async fn plant(store: &Store) {
    for key in TREE.iter().rev() {
        put(store, key, key.to_string()).await;
    }
}

fn in_order() -> Vec<&'static str> {
    let mut keys = TREE.to_vec();
    keys.sort_unstable();
    keys
}

pub async fn a_folder_shows_its_objects_and_folders(store: Store) {
    plant(&store).await;
    for (prefix, objects, folders) in [
        ("", &["a.b", "b", "d"][..], &["a/", "c/", "c0/"][..]),
        ("a/", &["a/b", "a/b-c", "a/d"], &["a/c/"]),
        ("a/c/", &["a/c/d"], &["a/c/e/"]),
        ("none/", &[], &[]),
    ] {
        let listing = list(&store, prefix, false).await;
        assert_eq!(keys(&listing), objects, "objects in {prefix:?}");
        assert_eq!(listing.folders, folders, "folders in {prefix:?}");
    }
}

pub async fn a_recursive_list_shows_all_below_in_key_order(store: Store) {
    plant(&store).await;
    assert_eq!(keys(&list(&store, "", true).await), in_order());
    let below = list(&store, "a/", true).await;
    assert_eq!(keys(&below), ["a/b", "a/b-c", "a/c/d", "a/c/e/f", "a/d"]);
    assert!(below.folders.is_empty());
}

pub async fn pages_visit_every_name_once(store: Store) {
    plant(&store).await;
    for limit in 1..=TREE.len() {
        let visited = visit(&store, true, limit).await;
        assert_eq!(keys(&visited), in_order(), "with page size {limit}");
        let visited = visit(&store, false, limit).await;
        assert_eq!(keys(&visited), ["a.b", "b", "d"], "with page size {limit}");
        assert_eq!(
            visited.folders,
            ["a/", "c/", "c0/"],
            "with page size {limit}"
        );
    }
}

async fn visit(store: &Store, recursive: bool, limit: usize) -> Listing {
    let mut visited = Listing::default();
    let mut ask = ListRequest {
        recursive,
        limit,
        ..ListRequest::default()
    };
    loop {
        let page = store.list(&ask).await.unwrap();
        assert!(page.objects.len() + page.folders.len() <= limit);
        visited.objects.extend(page.objects);
        visited.folders.extend(page.folders);
        ask.page = page.next;
        if ask.page.is_none() {
            return visited;
        }
    }
}

pub async fn a_list_tells_what_head_tells(store: Store) {
    put(&store, "small", "12345").await;
    put(&store, "large", vec![7; 9 << 20]).await;
    let listing = list(&store, "", false).await;
    assert_eq!(listing.objects.len(), 2);
    for object in listing.objects {
        assert_eq!(store.head(&object.key).await.unwrap(), Some(object));
    }
}

pub async fn an_empty_store_lists_nothing(store: Store) {
    for recursive in [false, true] {
        assert_eq!(list(&store, "", recursive).await, Listing::default());
    }
}

pub async fn an_empty_folder_is_made_and_removed(store: Store) {
    store.make_folder("a").await.unwrap();
    assert_eq!(
        store.has_folder("a").await.unwrap(),
        store.has_empty_folders()
    );
    store.remove_folder("a").await.unwrap();
    assert!(!store.has_folder("a").await.unwrap());
}
