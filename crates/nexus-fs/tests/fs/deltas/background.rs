//! Tests the consolidation of large files in the background, while they go on changing.

use std::collections::HashSet;

use nexus_fs::{At, HashAlgorithm};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::{Bench, background_work, noise, scaled_down};

const MIB: usize = 1 << 20;

/// Appends to `/f` until a manifest of it has been stored that nothing refers to yet.
async fn just_consolidated(hash: HashAlgorithm) -> (Bench, Vec<u8>) {
    let (bench, mut content) = (Bench::new(scaled_down(16, hash)).await, noise(0, 5 * MIB));
    bench.write("/f", &content).await;
    bench.keep_versions(1).await;
    for part in noise(1, MIB).chunks(60_000) {
        bench.append("/f", part).await;
        content.extend(part);
        background_work().await;
        let counts = bench.rows(b"f").await;
        if counts.iter().any(|count| count.value.bytes[..] == [0; 8]) {
            return (bench, content);
        }
    }
    panic!("the file was not consolidated in the background");
}

#[tokio::test(start_paused = true)]
async fn the_next_change_starts_a_new_chain_and_stores_only_what_is_newer() {
    for hash in [HashAlgorithm::Blake3, HashAlgorithm::Sha256] {
        let (mut bench, mut content) = just_consolidated(hash).await;
        bench.assert_sound().await;
        bench.traffic();
        bench.overwrite("/f", MIB, b"changed").await;
        content[MIB..][..7].copy_from_slice(b"changed");
        assert!(bench.traffic().0 < 61_000);
        bench.files.gc(false).await.unwrap();
        assert_eq!(
            (bench.rows(b"D").await.len(), bench.rows(b"f").await.len()),
            (1, 1)
        );

        bench.restart().await;
        bench.traffic();
        bench.append("/f", b"more").await;
        content.extend(b"more");
        let has_used_stored_hashes = bench.traffic().1 < MIB;
        assert_eq!(has_used_stored_hashes, hash == HashAlgorithm::Blake3);
        bench.assert_has("/f", &content).await;
        bench.assert_sound().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_result_that_no_change_uses_is_collected() {
    for restarts in [false, true] {
        let (mut bench, mut content) = just_consolidated(HashAlgorithm::Blake3).await;
        if restarts {
            bench.restart().await;
        }
        assert!(bench.files.gc(false).await.unwrap().blobs > 0);
        assert_eq!(bench.rows(b"f").await.len(), 1);
        bench.append("/f", b"more").await;
        content.extend(b"more");
        bench.assert_has("/f", &content).await;
        bench.assert_sound().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_erasure_reaches_the_result() {
    let (bench, _) = just_consolidated(HashAlgorithm::Blake3).await;
    bench.files.erase("/f", None, None).await.unwrap();
    assert_eq!(bench.blobs().await.len(), 0);
    bench.assert_sound().await;
}

#[tokio::test(start_paused = true)]
async fn changes_during_a_consolidation_are_kept_and_so_are_earlier_versions() {
    for seed in 0..3 {
        let bench = Bench::new(scaled_down(16, HashAlgorithm::Blake3)).await;
        let (mut random, mut content) = (StdRng::seed_from_u64(seed), noise(0, 6 * MIB));
        let (mut past, mut unused) = (Vec::new(), HashSet::new());
        bench.write("/f", &content).await;
        for round in 1..=120 {
            let bytes = noise(round, random.random_range(1..80_000));
            match random.random_range(0..4) {
                0 => {
                    content.resize(content.len() + bytes.len() - 60_000, 0);
                    bench.truncate("/f", content.len()).await;
                }
                1 => {
                    bench.append("/f", &bytes).await;
                    content.extend(bytes);
                }
                _ => {
                    let at = random.random_range(0..content.len() - bytes.len());
                    bench.overwrite("/f", at, &bytes).await;
                    content[at..][..bytes.len()].copy_from_slice(&bytes);
                }
            }
            if round % 7 == 0 {
                background_work().await;
                past.push((
                    bench.files.revision().await.unwrap(),
                    blake3::hash(&content),
                ));
            }
            let counts = bench.rows(b"f").await.into_iter();
            unused.extend(
                counts
                    .filter(|it| it.value.bytes[..] == [0; 8])
                    .map(|it| it.key),
            );
        }
        assert!(unused.len() >= 3, "{} consolidations", unused.len());
        bench.files.gc(false).await.unwrap();
        for (revision, hash) in past {
            let then = bench
                .files
                .read("/f", At::Revision(revision))
                .await
                .unwrap();
            assert_eq!(blake3::hash(&then.bytes), hash, "seed {seed}");
        }
        bench.assert_has("/f", &content).await;
        bench.assert_sound().await;
    }
}
