//! Counts the bytes that changes store and read.

use nexus_fs::{HashAlgorithm, OpenMode, ZoneConfig};

use super::{Bench, background_work, noise, scaled_down};

const MIB: usize = 1 << 20;

#[tokio::test]
async fn an_append_of_200_bytes_stores_about_a_kilobyte() {
    for hash in [HashAlgorithm::Blake3, HashAlgorithm::Sha256] {
        let bench = Bench::new(ZoneConfig {
            hash,
            ..ZoneConfig::default()
        })
        .await;
        let log = noise(0, 2_000 * 200);
        for line in log.chunks(200) {
            bench.append("/log", line).await;
        }
        bench.assert_has("/log", &log).await;
        let each = bench.stored_bytes().await / 2_000;
        assert!(each < 1_300, "{each} bytes for each append");
    }
}

/// The kernel's page cache writes the whole last page again for each append.
#[tokio::test]
async fn an_append_that_rewrites_its_page_stores_no_more() {
    let bench = Bench::new(ZoneConfig::default()).await;
    let log = noise(0, 2_000 * 200);
    bench.write("/log", b"").await;
    let handle = bench.handle("/log", OpenMode::ReadWrite).await;
    for start in (0..log.len()).step_by(200) {
        let page = start - start % 4096;
        let bytes = log[page..start + 200].to_vec();
        handle.write(page as u64, bytes.into()).await.unwrap();
        handle.fsync().await.unwrap();
    }
    handle.close().await.unwrap();
    bench.assert_has("/log", &log).await;
    let each = bench.stored_bytes().await / 2_000;
    assert!(each < 1_300, "{each} bytes for each append");
}

#[tokio::test]
async fn updates_of_a_database_store_little_more_than_their_pages() {
    let bench = Bench::new(ZoneConfig::default()).await;
    let mut database = noise(0, 50_000_000);
    bench.write("/db", &database).await;
    let before = bench.stored_bytes().await;
    let handle = bench.handle("/db", OpenMode::ReadWrite).await;
    for update in 1..=200 {
        // An update changes a counter in the first page, and one other page.
        let page = update * 7_919 % 12_000 * 4096;
        database[27] = update as u8;
        database[page..][..4096].copy_from_slice(&noise(update as u64, 4096));
        for at in [0, page] {
            let bytes = database[at..][..4096].to_vec();
            handle.write(at as u64, bytes.into()).await.unwrap();
        }
        handle.fsync().await.unwrap();
    }
    handle.close().await.unwrap();
    bench.assert_has("/db", &database).await;
    let added = bench.stored_bytes().await - before;
    assert!(added < 2 * MIB, "{added} bytes");
}

/// The stored hashes of groups make this true of the first change after a restart too.
#[tokio::test]
async fn a_change_reads_only_the_chunks_around_it() {
    let mut bench = Bench::new(scaled_down(16, HashAlgorithm::Blake3)).await;
    let mut content = noise(0, 40 * MIB);
    bench.write("/f", &content).await;
    for round in 1..20 {
        bench.restart().await;
        bench.traffic();
        let (at, bytes) = (round * 2 * MIB + 999, noise(round as u64, 4096));
        bench.overwrite("/f", at, &bytes).await;
        content[at..][..4096].copy_from_slice(&bytes);
        bench.append("/f", &bytes).await;
        content.extend(bytes);
        let (put, read) = bench.traffic();
        assert!(put < MIB / 8 && read < 3 * MIB / 2, "{put} and {read}");
    }
    bench.assert_has("/f", &content).await;
}

#[tokio::test(start_paused = true)]
async fn appends_become_ordinary_chunks_without_touching_the_rest_of_the_file() {
    let bench = Bench::new(scaled_down(16, HashAlgorithm::Blake3)).await;
    let mut content = noise(0, 20 * MIB);
    bench.write("/f", &content).await;
    bench.traffic();
    for line in noise(1, MIB).chunks(1_000) {
        bench.append("/f", line).await;
        content.extend(line);
        background_work().await;
        let (put, read) = bench.traffic();
        assert!(put < MIB && read < MIB, "{put} and {read}");
    }
    assert!(bench.rows(b"f").await.len() >= 4, "the manifests");
    bench.assert_has("/f", &content).await;
}

/// After retention, the rows that are left are those that a read of the file needs.
#[tokio::test]
async fn a_chain_stays_short_and_keeps_few_overwritten_bytes() {
    for (size, length) in [(30_000, 1), (30_000, 900), (3_000_000, 5_000)] {
        let bench = Bench::new(scaled_down(256, HashAlgorithm::Blake3)).await;
        let mut content = noise(0, size);
        bench.write("/f", &content).await;
        bench.keep_versions(1).await;
        for round in 1..=600 {
            let (at, bytes) = (
                round * 104_729 % (size - length),
                noise(round as u64, length),
            );
            bench.overwrite("/f", at, &bytes).await;
            content[at..][..length].copy_from_slice(&bytes);
            if round % 100 == 0 {
                bench.files.gc(false).await.unwrap();
                assert!(bench.rows(b"D").await.len() <= 64);
                let blobs: u64 = bench.blobs().await.iter().map(|blob| blob.size).sum();
                assert!(blobs <= 2 * size as u64, "{blobs} bytes for {size}");
            }
        }
        bench.assert_has("/f", &content).await;
    }
}
