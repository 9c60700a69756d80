//! Tests directories that a user can see only because they are ancestors of a shared file.

use nexus_api::{Restrict, Role, Share, ask};
use nexus_fs::{At, ListOptions, MoveOptions, RemoveOptions, UndoOptions, UndoWhat};
use nexus_kernel::{Durability, Result};
use nexus_service_api::Context;

use super::{World, put};

impl World {
    /// Creates a zone in which the root is restricted and the given files are shared with Bob.
    async fn sharing(paths: impl Iterator<Item = String>) -> Result<Self> {
        let (world, system) = (Self::new().await?, Context::system());
        let all = ask!(Restrict { path: "/".into() });
        world.shares.restrict(&system, all).await?;
        for path in paths {
            put(&world.admin, &path, "word").await?;
            let (with, role) = ("bob".into(), Role::Viewer);
            let share = ask!(Share { path, with, role });
            world.shares.share(&system, share).await?;
        }
        Ok(world)
    }

    async fn bobs_top(&self) -> Result<Vec<String>> {
        let page = self.bob.list("/", ListOptions::default()).await?;
        Ok(page.entries.into_iter().map(|entry| entry.path).collect())
    }
}

/// Denying a request takes the same number of lookups with fifty grants as with one, even after
/// files are created and removed.
#[tokio::test]
async fn a_refusal_does_not_walk_to_every_grant() -> Result<()> {
    let mut counts = Vec::new();
    for grants in [1, 50] {
        let world = World::sharing((0..grants).map(|i| format!("/shared/{i}"))).await?;
        assert!(!world.bob.exists("/team/notes", At::Latest).await?);
        put(&world.admin, "/team/new", "word").await?;
        let file = RemoveOptions::default();
        world.admin.remove("/team/new", file).await?;
        let before = world.zone.stats();
        assert!(!world.bob.exists("/team/notes", At::Latest).await?);
        assert!(world.bob.exists("/shared", At::Latest).await?);
        let after = world.zone.stats();
        counts
            .push(after.cache_hits + after.cache_misses - before.cache_hits - before.cache_misses);
    }
    assert_eq!(counts[0], counts[1]);
    Ok(())
}

/// The way to a shared file follows it with the next request, however it comes to lie elsewhere.
#[tokio::test]
async fn the_way_follows_what_is_shared() -> Result<()> {
    let world = World::sharing(["/a/in/file".to_owned()].into_iter()).await?;
    let (admin, file) = (&world.admin, RemoveOptions::default);
    put(admin, "/b/other", "word").await?;
    assert_eq!(world.bobs_top().await?, ["/a"]);
    admin
        .rename("/a/in", "/b/in", MoveOptions::default())
        .await?;
    assert_eq!(world.bobs_top().await?, ["/b"]);
    let to = MoveOptions::default();
    admin.rename("/b/in/file", "/team/file", to).await?;
    assert_eq!(world.bobs_top().await?, ["/team"]);
    admin
        .hard_link("/team/file", "/a/file", Durability::Sync)
        .await?;
    assert_eq!(world.bobs_top().await?, ["/team"]);
    admin.remove("/team/file", file()).await?;
    assert_eq!(world.bobs_top().await?, ["/a"]);
    let removed = admin.remove("/a/file", file()).await?.revision;
    assert!(world.bobs_top().await?.is_empty());
    admin
        .rename("/b/in", "/b/out", MoveOptions::default())
        .await?;
    assert!(world.bobs_top().await?.is_empty());
    let undo = UndoOptions::new(UndoWhat::Operation(removed));
    admin.undo(undo).await?;
    assert_eq!(world.bobs_top().await?, ["/a"]);
    Ok(())
}
