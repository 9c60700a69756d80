//! Checks that the fork of another user's run appears in no response.

use nexus_fs::{At, ForkOptions, NewSnapshot, RemoveOptions};
use nexus_kernel::Result;
use nexus_tests::Random;

use super::{World, answers, change};

/// The fork stays hidden even in a zone that has no roles, and in the history after it is removed.
#[tokio::test]
async fn a_colleague_gets_the_same_answers_with_and_without_a_run_fork() -> Result<()> {
    for (seed, fork) in [(1, "/team.run-a"), (2, "/team/.run-sb-0123456789abcdef")] {
        let mut random = Random::new(seed);
        let (with, without) = (World::new().await?, World::new().await?);
        with.admin
            .fork("/team", fork, ForkOptions::default())
            .await?;
        for _ in 0..30 {
            _ = change(&with.admin, fork, [0; 4].map(|_| random.below(90))).await;
        }
        let mut points = Vec::new();
        for world in [&with, &without] {
            let snapshot = world.admin.create_snapshot("/", NewSnapshot::default());
            points.push(At::Snapshot(snapshot.await?.name.into()));
        }
        let expected = answers(&without.bob, At::Latest).await;
        assert_eq!(answers(&with.bob, At::Latest).await, expected);

        let whole = RemoveOptions {
            recursive: true,
            ..RemoveOptions::default()
        };
        with.admin.remove(fork, whole).await?;
        assert_eq!(
            answers(&with.bob, points[0].clone()).await,
            answers(&without.bob, points[1].clone()).await
        );
    }
    Ok(())
}
