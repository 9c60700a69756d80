//! Generates contents that no system can compress or deduplicate.

/// Returns pseudo-random bytes (SplitMix64). Different seeds give different bytes.
pub fn noise(seed: usize, length: usize) -> Vec<u8> {
    let mut state = mix(seed as u64);
    let mut bytes = vec![0; length.next_multiple_of(8)];
    for word in bytes.as_chunks_mut().0 {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        *word = mix(state).to_le_bytes();
    }
    bytes.truncate(length);
    bytes
}

/// Scrambles a number.
pub fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
