//! The contract test suite for a [`DerivedStore`] that searches vectors.
#![expect(clippy::unwrap_used, reason = "the clauses are tests")]

use nexus_kernel::Kind;
use nexus_store_api::{DerivedStore, EmbeddedContent, NearestQuery};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// The model of the [`query`], and the kind of [`embedded`] contents.
pub const MODEL: &str = "a model's name";

/// Checks every clause of the contract on an empty store, and leaves it empty.
pub async fn contract(store: &dyn DerivedStore) {
    assert_empty(store).await;
    values_are_kept_by_content_and_kind(store).await;
    the_nearest_passages_are_found(store).await;
    vectors_are_replaced_and_models_are_separate(store).await;
    invalid_signs_store_nothing(store).await;
    store
        .erase(store.contents("", usize::MAX).await.unwrap())
        .await
        .unwrap();
    assert_empty(store).await;
}

/// Returns the content `content-NUMBER` with pseudo-random signs of 256 bits.
#[must_use]
pub fn embedded(number: u64, passages: usize) -> EmbeddedContent {
    let mut random = StdRng::seed_from_u64(number);
    EmbeddedContent {
        content: format!("content-{number}"),
        kind: MODEL.into(),
        value: format!("value-{number}").into(),
        signs: (0..passages)
            .map(|_| random.random::<[u8; 32]>().into())
            .collect(),
    }
}

/// Returns an exact query for the first passage of the [`embedded`] content `number`.
#[must_use]
pub fn query(number: u64, limit: usize) -> NearestQuery {
    NearestQuery {
        model: MODEL.into(),
        signs: embedded(number, 1).signs.concat(),
        limit,
        among: None,
        is_exact: true,
    }
}

/// Returns the distance and the content of each passage that a query finds.
pub async fn found(store: &dyn DerivedStore, query: NearestQuery) -> Vec<(u32, String)> {
    let found = store.nearest(query).await.unwrap().unwrap();
    assert!(found.iter().all(|it| it.kind == MODEL) && found.is_sorted_by_key(|it| it.distance));
    found
        .into_iter()
        .map(|it| (it.distance, it.content))
        .collect()
}

/// Checks that every kind of read finds nothing, and that an erasure succeeds.
pub async fn assert_empty(store: &dyn DerivedStore) {
    let keys = vec![("content-0".into(), MODEL.into()); 2];
    assert_eq!(store.get_all(keys).await.unwrap(), [None, None]);
    assert_eq!(store.contents("", 9).await.unwrap(), [""; 0]);
    assert_eq!(found(store, query(0, 9)).await, []);
    store.erase(vec!["content-0".into()]).await.unwrap();
}

async fn values_are_kept_by_content_and_kind(store: &dyn DerivedStore) {
    let puts = [("a", "1", "old"), ("a", "2", ""), ("B", "1", "\0")];
    let puts = puts.map(|(content, kind, value)| store.put(content, kind, value.into()));
    futures::future::try_join_all(puts).await.unwrap();
    store.put("a", "1", "new".into()).await.unwrap();
    let keys = [("a", "2"), ("B", "2"), ("a", "1"), ("B", "1"), ("a", "2")];
    let keys = keys.map(|(content, kind)| (content.into(), kind.into()));
    let expected = [Some(""), None, Some("new"), Some("\0"), Some("")];
    assert_eq!(
        store.get_all(keys.into()).await.unwrap(),
        expected.map(|value| value.map(Vec::from))
    );

    let large = vec![7; 4 << 20];
    store.put("~index", "1", large.clone()).await.unwrap();
    assert!(store.get("~index", "1").await.unwrap() == Some(large));
    assert_eq!(store.contents("", 2).await.unwrap(), ["B", "a"]);
    assert_eq!(store.contents("B", 9).await.unwrap(), ["a", "~index"]);
    store
        .erase(vec!["a".into(), "~index".into()])
        .await
        .unwrap();
    assert_eq!(store.contents("", 9).await.unwrap(), ["B"]);
}

async fn the_nearest_passages_are_found(store: &dyn DerivedStore) {
    let entries: Vec<_> = (0..200).map(|number| embedded(number, 4)).collect();
    let (wanted, mut all) = (query(7, 0).signs, Vec::<(u32, _)>::new());
    for entry in &entries {
        for signs in &entry.signs {
            let differences = signs.iter().zip(&wanted).map(|(a, b)| (a ^ b).count_ones());
            all.push((differences.sum(), entry.content.clone()));
        }
    }
    all.sort();
    for _ in 0..2 {
        store.put_vectors(MODEL, entries.clone()).await.unwrap();
    }
    for limit in [0, 1, 50, 500, 100_000] {
        let hits = found(store, query(7, limit)).await;
        assert!(
            hits.iter()
                .map(|hit| hit.0)
                .eq(all.iter().take(limit).map(|hit| hit.0)),
            "{limit}"
        );
        assert!(hits.iter().all(|hit| all.binary_search(hit).is_ok()));
        let approximate = NearestQuery {
            is_exact: false,
            ..query(7, limit)
        };
        assert_eq!(found(store, approximate).await.len(), hits.len());
    }
    for among in [&["content-3", "absent", "content-9", "content-3"][..], &[]] {
        let mut within = query(7, 20);
        within.among = Some(among.iter().map(|content| (*content).into()).collect());
        let mut hits = found(store, within).await;
        hits.sort();
        assert!(
            hits.iter()
                .eq(all.iter().filter(|hit| among.contains(&&*hit.1)))
        );
    }
    store.erase(vec!["content-7".into()]).await.unwrap();
    assert_ne!(found(store, query(7, 1)).await[0].0, 0);
    assert_eq!(found(store, query(7, 999)).await.len(), all.len() - 4);
}

async fn vectors_are_replaced_and_models_are_separate(store: &dyn DerivedStore) {
    let of_other = NearestQuery {
        model: "other".into(),
        ..query(500, 9)
    };
    for passages in [3, 0, 2, 1] {
        let twice = vec![embedded(500, 4), embedded(500, passages)];
        store.put_vectors("other", twice).await.unwrap();
        assert_eq!(found(store, of_other.clone()).await.len(), passages);
        assert_eq!(
            store.get("content-500", MODEL).await.unwrap().unwrap(),
            b"value-500"
        );
    }
    assert_ne!(found(store, query(500, 1)).await[0].0, 0);
    let shorter = EmbeddedContent {
        signs: vec![vec![1; 8]],
        ..embedded(501, 0)
    };
    store.put_vectors("other", vec![shorter]).await.unwrap();
    let zeros = NearestQuery {
        signs: vec![0; 8],
        ..of_other
    };
    assert_eq!(found(store, zeros).await, [(8, "content-501".into())]);
}

async fn invalid_signs_store_nothing(store: &dyn DerivedStore) {
    for lengths in [[0, 0], [12, 12], [8, 16]] {
        let mut entry = embedded(600, 0);
        entry.signs = lengths.map(|length| vec![0; length]).into();
        let refused = store.put_vectors(MODEL, vec![entry]).await;
        assert_eq!(refused.unwrap_err().kind(), Kind::InvalidArgument);
    }
    assert_eq!(store.get("content-600", MODEL).await.unwrap(), None);
}
