//! Applies random changes to a file and to a `Vec<u8>`, and compares every version.

use nexus_fs::{At, Etag, HashAlgorithm, OpenMode, ZoneConfig};
use nexus_kernel::Durability;
use nexus_test_model::rows;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::{Bench, noise, scaled_down};

/// The size of the groups whose hashes are kept.
const GROUP: usize = 256 << 10;

struct Run {
    bench: Bench,
    rng: StdRng,
    model: Vec<u8>,
    /// The size that the file starts with and stays near.
    typical: usize,
    /// The number and the etag of each version.
    versions: Vec<(u64, Etag)>,
}

impl Run {
    fn bytes(&mut self) -> Vec<u8> {
        let most = [20, 300, 300, self.typical / 60, self.typical / 12];
        let most = most[self.rng.random_range(0..most.len())];
        noise(self.rng.random(), self.rng.random_range(0..=most))
    }

    /// Returns an offset in `from..=to`, which is often at the edge of a group.
    fn offset(&mut self, from: usize, to: usize) -> usize {
        let any = self.rng.random_range(from..=to);
        let edge = (any + GROUP / 2) / GROUP * GROUP + self.rng.random_range(0..3);
        match self.rng.random_bool(0.4) {
            true => edge.saturating_sub(1).clamp(from, to),
            false => any,
        }
    }

    fn new_size(&mut self) -> usize {
        match self.rng.random_range(0..4) {
            0 => self.offset(self.typical / 3, self.typical * 3 / 2),
            _ => self.offset(self.model.len() * 19 / 20, self.model.len() * 21 / 20),
        }
    }

    /// Makes a few versions through one handle, each with a few writes.
    async fn through_a_handle(&mut self) {
        let handle = self.bench.handle("/f", OpenMode::ReadWrite).await;
        for _ in 0..self.rng.random_range(1..4) {
            for _ in 0..self.rng.random_range(1..4) {
                let (mut bytes, size) = (self.bytes(), self.model.len());
                let at = match self.rng.random_range(0..20) {
                    0 => {
                        let size = self.new_size();
                        self.model.resize(size, 0);
                        handle.truncate(size as u64).await.unwrap();
                        continue;
                    }
                    1..4 => size,
                    _ => self.offset(0, size + size / 50),
                };
                if bytes.is_empty() {
                    continue;
                }
                self.model.resize(size.max(at + bytes.len()), 0);
                let old = &mut self.model[at..][..bytes.len()];
                if self.rng.random_bool(0.3) {
                    // Most of the write repeats what is there.
                    let same = bytes.len() / 2;
                    bytes[..same].copy_from_slice(&old[..same]);
                    bytes[same + same / 2..].copy_from_slice(&old[same + same / 2..]);
                }
                old.copy_from_slice(&bytes);
                handle.write(at as u64, bytes.into()).await.unwrap();
            }
            handle.fsync().await.unwrap();
            let start = self.offset(0, self.model.len());
            let end = self.model.len().min(start + self.typical / 8);
            let read = handle.read(start as u64, end - start).await.unwrap();
            assert!(read == self.model[start..end], "{start}..{end}");
            self.note_version().await;
        }
        handle.close().await.unwrap();
    }

    async fn step(&mut self) {
        match self.rng.random_range(0..40) {
            0..20 => {
                let bytes = self.bytes();
                self.bench.append("/f", &bytes).await;
                self.model.extend(bytes);
            }
            20..35 => return self.through_a_handle().await,
            35..37 => {
                let size = self.new_size();
                self.bench.truncate("/f", size).await;
                self.model.resize(size, 0);
            }
            37 => {
                let (version, etag) = self.versions[self.rng.random_range(0..self.versions.len())];
                let files = &self.bench.files;
                files
                    .rollback("/f", version, Durability::Sync)
                    .await
                    .unwrap();
                self.model = files.read("/f", At::Latest).await.unwrap().bytes.into();
                assert_eq!(Etag::of(etag.algorithm, &self.model), etag);
            }
            _ => return self.bench.restart().await,
        }
        self.note_version().await;
    }

    async fn note_version(&mut self) {
        let stat = self.bench.files.stat("/f", At::Latest).await.unwrap();
        let etag = Etag::of(self.bench.config.hash, &self.model);
        assert_eq!(
            (stat.etag, stat.size),
            (Some(etag), self.model.len() as u64)
        );
        self.versions.push((stat.version, etag));
        self.versions.dedup();
    }

    async fn check_versions(&mut self) {
        self.bench.restart().await;
        for (version, etag) in &self.versions {
            let read = self.bench.files.read_version("/f", *version).await.unwrap();
            assert_eq!(Etag::of(etag.algorithm, &read.bytes), *etag, "{version}");
        }
        assert_eq!(self.bench.problems().await, [""; 0]);
    }
}

async fn run(config: ZoneConfig, typical: usize, steps: usize, seed: u64) {
    let mut run = Run {
        bench: Bench::new(config).await,
        rng: StdRng::seed_from_u64(seed),
        model: noise(seed, typical),
        typical,
        versions: Vec::new(),
    };
    run.bench.write("/f", &run.model).await;
    run.note_version().await;
    for _ in 0..steps {
        run.step().await;
    }
    assert!(run.bench.rows(b"D").await.len() > steps / 3);
    assert_eq!(rows::problems(&*run.bench.stores.metastore).await, [""; 0]);
    run.check_versions().await;

    run.bench.keep_versions(10).await;
    run.bench.files.gc(false).await.unwrap();
    run.versions.drain(..run.versions.len() - 10);
    run.check_versions().await;

    // Once the last version that uses them is collected, no delta and no blob is left.
    run.bench.keep_versions(1).await;
    run.bench.write("/f", b"").await;
    let foreseen = run.bench.files.gc(true).await.unwrap();
    let removed = run.bench.files.gc(false).await.unwrap();
    assert_eq!(
        (foreseen.blobs, foreseen.bytes),
        (removed.blobs, removed.bytes)
    );
    assert_eq!(run.bench.rows(b"DFcfn").await.len(), 0);
    assert_eq!(run.bench.blobs().await.len(), 0);
}

#[tokio::test]
async fn every_version_has_the_bytes_and_the_etag_of_the_model() {
    for seed in 0..6 {
        let config = scaled_down([256, 1024][seed % 2], HashAlgorithm::Blake3);
        run(config, 20_000, 250, seed as u64).await;
    }
}

#[tokio::test]
async fn etags_are_right_across_the_edges_of_groups() {
    run(scaled_down(8, HashAlgorithm::Blake3), GROUP, 200, 10).await;
    run(scaled_down(8, HashAlgorithm::Blake3), 3 * GROUP, 200, 11).await;
}

#[tokio::test]
async fn every_version_is_right_with_the_default_sizes() {
    run(ZoneConfig::default(), 3 << 20, 80, 20).await;
}

#[tokio::test]
async fn every_version_is_right_with_sha_256() {
    run(scaled_down(256, HashAlgorithm::Sha256), 20_000, 200, 30).await;
    run(scaled_down(8, HashAlgorithm::Sha256), 2 * GROUP, 60, 31).await;
}
