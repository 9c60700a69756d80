//! Damages the rows and blobs of deltas.

use nexus_fs::{At, WriteOptions, ZoneConfig};
use nexus_kernel::{Kind, Op};

use super::{Bench, contains, noise};

const LINE: &[u8] = b"the first line that was appended";

/// Returns a zone in which versions 2 to 4 of `/f` are deltas. Version 3 has a blob of its own.
async fn with_deltas() -> Bench {
    let bench = Bench::new(ZoneConfig::default()).await;
    bench.write("/f", &noise(0, 100_000)).await;
    for bytes in [LINE, &noise(1, 20_000), b"the last line"] {
        bench.append("/f", bytes).await;
    }
    bench
}

/// Checks that exactly the versions from `first` on are refused and reported.
async fn assert_damaged_from(bench: &mut Bench, first: u64) {
    bench.restart().await;
    let problems = bench.problems().await;
    for version in 1..=4 {
        let read = bench.files.read_version("/f", version).await;
        let expected = (version >= first).then_some(Kind::Corrupt);
        assert_eq!(read.err().map(|error| error.kind()), expected, "{version}");
        let named = format!("version {version}");
        let is_named = |it: &String| it.starts_with("/f") && it.contains(&named);
        let is_reported = problems.iter().any(is_named);
        assert_eq!(is_reported, version >= first, "{problems:?}");
    }
}

#[tokio::test]
async fn a_damaged_or_missing_delta_is_reported_and_never_served() {
    for is_missing in [false, true] {
        let mut bench = with_deltas().await;
        let mut rows = bench.rows(b"D").await.into_iter();
        let row = rows.find(|row| contains(&row.value.bytes, LINE)).unwrap();
        let mut value = row.value.bytes.to_vec();
        *value.last_mut().unwrap() ^= 1;
        let damage = match is_missing {
            true => Op::Delete(row.key),
            false => Op::Put(row.key, value.into()),
        };
        bench.commit(damage).await;
        assert_eq!(bench.problems().await.len(), 3, "despite the cache");
        assert_damaged_from(&mut bench, 2).await;
        let appended = bench
            .files
            .append("/f", "x".into(), WriteOptions::default());
        assert_eq!(appended.await.unwrap_err().kind(), Kind::Corrupt);

        // The damage stops neither a new version nor the collection of the old ones.
        bench.write("/f", b"new").await;
        bench.keep_versions(1).await;
        bench.files.gc(false).await.unwrap();
        assert_eq!(bench.problems().await, [""; 0]);
        assert_eq!(bench.rows(b"DF").await.len(), 0);
    }
}

#[tokio::test]
async fn repeating_a_change_repairs_its_damaged_delta() {
    let mut bench = with_deltas().await;
    let mut rows = bench.rows(b"D").await.into_iter();
    let row = rows.find(|row| contains(&row.value.bytes, LINE)).unwrap();
    bench.commit(Op::Put(row.key, "damaged".into())).await;
    bench.restart().await;
    bench.write("/f", &noise(0, 100_000)).await;
    bench.append("/f", LINE).await;
    bench.restart().await;
    assert_eq!(bench.problems().await, [""; 0]);
}

#[tokio::test]
async fn a_missing_blob_is_reported_for_every_version_above_it() {
    for (size, first) in [(20_000, 3), (100_000, 1)] {
        let mut bench = with_deltas().await;
        let blobs = bench.blobs().await;
        let blob = blobs.iter().find(|blob| blob.size == size).unwrap();
        bench.stores.objects.delete(&blob.key).await.unwrap();
        assert_damaged_from(&mut bench, first).await;
    }
}

/// The hashes of groups are the last field of a manifest page. Earlier versions did not store them.
#[tokio::test]
async fn wrong_or_absent_group_hashes_do_not_lead_to_a_wrong_etag() {
    for is_absent in [false, true] {
        let mut bench = Bench::new(ZoneConfig::default()).await;
        let mut content = noise(0, 3 << 19);
        bench.write("/f", &content).await;
        let page = bench.rows(b"n").await.remove(0);
        let mut value = page.value.bytes.to_vec();
        let field = value.len() - 6 * 32 - 3;
        match is_absent {
            true => value.truncate(field),
            false => value[field + 10] ^= 1,
        }
        bench.commit(Op::Put(page.key, value.into())).await;
        for _ in 0..2 {
            bench.restart().await;
            bench.append("/f", LINE).await;
            content.extend(LINE);
            bench.assert_has("/f", &content).await;
        }
        let range = bench.files.read_range("/f", At::Latest, 5..9).await;
        assert_eq!(range.unwrap().bytes, content[5..9]);
    }
}
