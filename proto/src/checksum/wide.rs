//! Folds long inputs of a reflected CRC-64 with 256-bit multiplications. `crc-fast` has 128 bits unless the CPU has
//! AVX-512.
//!
//! Eight bytes that move one block towards the end keep their effect on the checksum if they are multiplied by x^(8 *
//! BLOCK). So all blocks can be added up into the last one, which the library then finishes.

use std::arch::x86_64::{__m256i, _mm256_clmulepi64_epi128, _mm256_extract_epi64, _mm256_set_epi64x, _mm256_xor_si256};

const BLOCK: usize = 128;
/// Fewer bytes gain nothing.
const BYTES_MIN: usize = 16 * BLOCK;

/// Folds `bytes` into one block and a tail. Their CRC from a register of 0 equals that of `bytes` from `register`.
/// `None` if folding saves no time.
#[allow(unsafe_code)]
pub(super) fn fold<const POLYNOMIAL: u64>(register: u64, bytes: &[u8]) -> Option<([u8; BLOCK], &[u8])> {
    let is_possible = is_x86_feature_detected!("avx2") && is_x86_feature_detected!("vpclmulqdq");
    if bytes.len() < BYTES_MIN || !is_possible || is_x86_feature_detected!("avx512vl") {
        return None;
    }
    let (blocks, tail) = bytes.as_chunks();
    // The product of two reflected numbers has a further factor x.
    let factors = const { [power(POLYNOMIAL, 8 * BLOCK + 63), power(POLYNOMIAL, 8 * BLOCK - 1)] };
    // SAFETY: the CPU has both features, as was checked above. The function itself is safe code.
    Some((unsafe { fold_blocks(register, blocks, factors) }, tail))
}

#[target_feature(enable = "avx2,vpclmulqdq")]
fn fold_blocks(register: u64, blocks: &[[u8; BLOCK]], [first, second]: [i64; 2]) -> [u8; BLOCK] {
    let factors = _mm256_set_epi64x(second, first, second, first);
    let step = |sum, next| {
        let low = _mm256_xor_si256(_mm256_clmulepi64_epi128::<0x00>(sum, factors), next);
        _mm256_xor_si256(_mm256_clmulepi64_epi128::<0x11>(sum, factors), low)
    };
    let mut sums = load(&blocks[0]);
    sums[0] = _mm256_xor_si256(sums[0], _mm256_set_epi64x(0, 0, 0, register.cast_signed()));
    for block in &blocks[1..] {
        let next = load(block);
        sums = [step(sums[0], next[0]), step(sums[1], next[1]), step(sums[2], next[2]), step(sums[3], next[3])];
    }
    let mut folded = [0; BLOCK];
    for (part, sum) in folded.chunks_mut(32).zip(sums) {
        let words = [
            _mm256_extract_epi64::<0>(sum),
            _mm256_extract_epi64::<1>(sum),
            _mm256_extract_epi64::<2>(sum),
            _mm256_extract_epi64::<3>(sum),
        ];
        part.copy_from_slice(words.map(i64::to_le_bytes).as_flattened());
    }
    folded
}

#[inline]
#[target_feature(enable = "avx2")]
fn load(block: &[u8; BLOCK]) -> [__m256i; 4] {
    let word = |at: usize| i64::from_le_bytes(block.as_chunks().0[at]);
    let part = |at: usize| _mm256_set_epi64x(word(at + 3), word(at + 2), word(at + 1), word(at));
    [part(0), part(4), part(8), part(12)]
}

/// x^exponent modulo the polynomial. The highest bit is the coefficient of x^0.
const fn power(polynomial: u64, mut exponent: usize) -> i64 {
    let mut value: u64 = 1 << 63;
    while exponent > 0 {
        value = value >> 1 ^ polynomial & (value & 1).wrapping_neg();
        exponent -= 1;
    }
    value.cast_signed()
}
