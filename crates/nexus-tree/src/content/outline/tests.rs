use super::*;

const GROUP: usize = GROUP_BYTES as usize;

fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    bytes
}

fn hashed(bytes: &[u8]) -> (Etag, Outline) {
    let mut hasher = OutlineHasher::new(HashAlgorithm::Blake3);
    bytes.chunks(100_003).for_each(|piece| hasher.update(piece));
    hasher.finish()
}

#[test]
fn the_etag_is_the_plain_hash_around_every_kind_of_boundary() {
    let bytes = noise(129 * GROUP + 1);
    for groups in [0, 1, 2, 3, 5, 64, 65, 128, 129] {
        for length in (groups * GROUP).saturating_sub(1)..=groups * GROUP + 1 {
            let bytes = &bytes[..length];
            let plain = Etag::of(HashAlgorithm::Blake3, bytes);
            assert_eq!(hashed(bytes).0, plain, "{length} bytes");
        }
    }
}

#[test]
fn a_changed_outline_has_the_etag_of_the_changed_content() {
    let mut bytes = noise(130 * GROUP);
    let (etag, original) = hashed(&bytes);
    let mut outline = original.clone();
    for (groups, changed) in [(130, 70), (129, 0), (128, 127), (65, 3), (64, 9), (2, 1)] {
        bytes.truncate(groups * GROUP);
        bytes[changed * GROUP] ^= 1;
        outline.truncate(groups);
        let group = &bytes[changed * GROUP..][..GROUP];
        outline.set(changed, hash_group(changed, group));
        let plain = Etag::of(HashAlgorithm::Blake3, &bytes);
        assert_eq!(outline.etag(), Some(plain), "{groups} groups");
    }
    assert_eq!(original.etag(), Some(etag));
}
