//! Checks which contents are compressed, and that no stored bytes are mistaken for another content.

use proptest::prelude::*;

use super::*;

fn text(lines: usize) -> Bytes {
    String::from_iter((0..lines).map(|line| format!("line {line} of the log\n"))).into()
}

fn noise(length: usize) -> Vec<u8> {
    let states = std::iter::successors(Some(1_u64), |state| {
        Some(
            state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1),
        )
    });
    states
        .map(|state| (state >> 56) as u8)
        .take(length)
        .collect()
}

#[test]
fn only_contents_that_shrink_enough_are_compressed() {
    let mixed = [&noise(200_000)[..], &text(10_000)].concat();
    for content in [text(1000), mixed.into()] {
        assert!(may_pay(&content));
        let stored = compress(&content).unwrap();
        assert!(stored.len() < content.len() * 3 / 4);
        assert_eq!(content_of(stored, |it| it == content), Some(content));
    }
    let barely = [&text(500)[..], &noise(200_000)].concat();
    assert_eq!(compress(&barely), None);
    for content in [noise(200_000), vec![0; 100], vec![0; CONTENT_BYTES_MAX + 1]] {
        assert_eq!((may_pay(&content), compress(&content)), (false, None));
    }
}

#[test]
fn a_content_that_looks_like_a_compressed_blob_is_read_as_it_is() {
    let content = compress(&text(1000)).unwrap();
    assert_eq!(
        content_of(content.clone(), |it| it == content),
        Some(content)
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn damage_causes_no_panic_and_no_large_allocation(
        changes in prop::collection::vec((0..64_usize, any::<u8>()), 1..4),
        cut in 0..3_usize,
    ) {
        let mut stored = compress(&text(500)).unwrap().to_vec();
        changes.iter().for_each(|(at, byte)| stored[*at] = *byte);
        let read = decompress(&stored[..stored.len() - cut]);
        prop_assert!(read.is_none_or(|content| content.len() <= CONTENT_BYTES_MAX));
    }
}
