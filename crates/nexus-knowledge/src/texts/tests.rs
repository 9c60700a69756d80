//! Tests the cache of texts, and how long the etags of erased contents are remembered.

use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::{HashAlgorithm, RemoveOptions, Stores, WriteOptions, Zone, ZoneConfig};
use nexus_service_api::{Context, SystemClock};
use nexus_testkit::authorizer::Open;

use super::*;
use crate::memory_store::MemoryStore;

#[tokio::test]
async fn a_cached_page_is_not_read_beyond_its_start_unless_its_setting_changes() {
    let stores = Stores {
        metastore: Arc::new(MemoryMetastore::new()),
        objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
    };
    let zone = Zone::open(stores, Arc::new(Open), ZoneConfig::default())
        .await
        .unwrap();
    let (files, path) = (zone.session(Context::system()), "/a.html");
    let page = format!("<html>{}</html>", "<p>text</p>\n".repeat(20_000));
    assert!(page.len() as u64 > FIRST_BYTES);
    files
        .write(path, page.into(), WriteOptions::default())
        .await
        .unwrap();
    let file = open(&files, path, At::Latest).await.unwrap();
    let mut with_setting = open(&files, path, At::Latest).await.unwrap();
    with_setting.setting = Some("windows-1251".to_owned());

    // There is no parser program, so the text can come only from the cache.
    let parser = Arc::new(Parser::new("none".into()));
    let texts = Texts::new(parser, Arc::new(MemoryStore::new(1 << 20)));
    let kind = kind_of(VERSION, Format::Html, "UTF-8");
    texts
        .keep(file.etag, &kind, br#"{"Ok":"cached"}"#.to_vec())
        .await;
    let first = texts.read(&files, path, At::Latest).await.unwrap();

    // Any further read of the file fails.
    files.remove(path, RemoveOptions::default()).await.unwrap();
    let again = texts.of(&files, file).await.unwrap();
    assert_eq!((&*again.text, again.detected), ("cached", first.detected));
    let error = texts.of(&files, with_setting).await.err().unwrap();
    assert_eq!(error.kind(), nexus_kernel::Kind::NotFound);
}

#[test]
fn converted_text_is_not_decoded_by_its_declaration_again() {
    let declaration = "<?xml version=\"1.0\" encoding=\"windows-1251\"?>";
    let bytes = [declaration.as_bytes(), b"\xe4\xe0".as_slice()].concat();
    let text = plain(Format::Plain, &bytes, None).unwrap().text;
    assert_eq!(text, format!("{declaration}да"));
}

#[test]
fn erased_contents_are_remembered_for_a_day_and_do_not_pile_up() {
    let etag = |hour: u64| Etag::of(HashAlgorithm::Blake3, &hour.to_be_bytes());
    let (mut forgotten, start) = (Forgotten::default(), Instant::now());
    for hour in 0..1_000 {
        forgotten.add(&[etag(hour)], start + Duration::from_hours(hour));
        assert!(forgotten.0.contains_key(&etag(hour.saturating_sub(23))));
    }
    assert!(forgotten.0.len() < 250, "{}", forgotten.0.len());
}
