//! Tests undoing the deletion of a tree that had been deleted and brought back before.

use nexus_fs::MoveOptions;

use super::common::{World, everything, remove, rename, undo};
use crate::support::{put, text};

async fn with_tree() -> World {
    let world = World::new().await;
    put(&world.others, "/d/e/f", "1").await;
    world
}

/// We copy the tree, and the copy is purged and rebuilt.
async fn with_rebuilt_copy() -> World {
    let world = with_tree().await;
    let copied = world.ours.copy("/d", "/copy", MoveOptions::default());
    copied.await.unwrap();
    let removed = remove(&world.ours, "/copy").await;
    world.cleared().await;
    undo(&world.ours, removed).await;
    world
}

async fn paths(world: &World) -> Vec<String> {
    world.assert_sound().await;
    let all = everything(&world.others).await;
    all.into_iter().map(|entry| entry.path).collect()
}

#[tokio::test]
async fn our_copy_does_not_return_because_it_was_rebuilt() {
    let world = with_rebuilt_copy().await;
    put(&world.ours, "/copy/e/f", "2").await;
    rename(&world.ours, "/copy/e", "/copy/moved").await;
    remove(&world.ours, "/copy").await;
    put(&world.ours, "/new", "2").await;
    world.undo().await;
    assert_eq!(paths(&world).await, ["/d", "/d/e", "/d/e/f"]);
}

#[tokio::test]
async fn only_a_foreign_file_returns_from_our_rebuilt_copy() {
    let world = with_rebuilt_copy().await;
    put(&world.others, "/copy/theirs", "2").await;
    let removed = remove(&world.ours, "/copy").await;
    world.cleared().await;
    undo(&world.ours, removed).await;
    remove(&world.ours, "/copy").await;
    world.undo().await;
    let expected = ["/copy", "/copy/theirs", "/d", "/d/e", "/d/e/f"];
    assert_eq!(paths(&world).await, expected);
    assert_eq!(text(&world.others, "/copy/theirs").await, "2");
}

#[tokio::test]
async fn a_tree_that_we_brought_back_and_deleted_again_stays_deleted() {
    let world = with_tree().await;
    let removed = remove(&world.others, "/d").await;
    world.cleared().await;
    undo(&world.ours, removed).await;
    put(&world.ours, "/d/e/f", "2").await;
    remove(&world.ours, "/d").await;
    put(&world.ours, "/new", "2").await;
    world.undo().await;
    assert_eq!(paths(&world).await, [""; 0]);
}

#[tokio::test]
async fn an_older_tree_returns_whole_from_our_rebuilt_directory() {
    let world = with_tree().await;
    let before = everything(&world.others).await;
    put(&world.ours, "/new/file", "2").await;
    rename(&world.ours, "/d", "/new/d").await;
    let removed = remove(&world.ours, "/new").await;
    world.cleared().await;
    undo(&world.ours, removed).await;
    remove(&world.ours, "/new").await;
    world.undo().await;
    assert_eq!(everything(&world.others).await, before);
    world.assert_sound().await;
}
