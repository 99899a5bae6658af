//! The two checksums of image bytes: CRC-32 for each chunk on every hop and on disk, CRC-64 for the whole image.
//!
//! They use different polynomials, so an error that one misses is still found by the other. The CRC-64 of an image can
//! be computed from those of its chunks without reading any bytes again. So a node that restarts in the middle of an
//! upload goes on from the checksums in its chunk headers.

#[cfg(target_arch = "x86_64")]
mod wide;

use crc_fast::CrcAlgorithm::Crc64Nvme;

/// CRC-32 (ISO-HDLC, as in gzip) of `bytes`.
pub fn crc32(bytes: &[u8]) -> u32 {
    crc32fast::hash(bytes)
}

/// CRC-64/NVME of `bytes`.
pub fn crc64(bytes: &[u8]) -> u64 {
    crc64_extend(CRC64_EMPTY, bytes)
}

/// CRC-64/NVME of the bytes of `head`, followed by `bytes`.
fn crc64_extend(head: u64, bytes: &[u8]) -> u64 {
    #[cfg(target_arch = "x86_64")]
    if let Some((folded, tail)) = wide::fold::<POLYNOMIAL>(!head, bytes) {
        return crc64_extend(crc64_extend(!0, &folded), tail);
    }
    if head == CRC64_EMPTY {
        return crc_fast::checksum(Crc64Nvme, bytes);
    }
    let mut digest = crc_fast::Digest::new_with_init_state(Crc64Nvme, !head);
    digest.update(bytes);
    digest.finalize()
}

/// CRC-64/NVME of the bytes of `head` followed by the `tail_length` bytes of `tail`.
///
/// A checksum is a polynomial modulo that of the CRC, and `tail_length` more bytes multiply it by x^(8 * tail_length).
/// Takes about 0.1 us for each bit that is set in `tail_length`.
pub fn crc64_combine(head: u64, tail: u64, tail_length: u64) -> u64 {
    if head == CRC64_EMPTY {
        return tail; // Most images have one chunk.
    }
    let mut shifted = head;
    for (bit, power) in SHIFTS.iter().enumerate() {
        if tail_length >> bit & 1 == 1 {
            shifted = multiply(shifted, *power);
        }
    }
    shifted ^ tail
}

/// The polynomial of CRC-64/NVME. As in every value here, the highest bit is the coefficient of x^0.
const POLYNOMIAL: u64 = 0x9a6c_9329_ac4b_c9b5;

/// x^(8 * 2^n) at place n.
const SHIFTS: [u64; 64] = {
    let mut shifts = [1 << (63 - 8); 64];
    let mut n = 1;
    while n < shifts.len() {
        shifts[n] = multiply(shifts[n - 1], shifts[n - 1]);
        n += 1;
    }
    shifts
};

/// The product of two polynomials.
const fn multiply(one: u64, mut other: u64) -> u64 {
    let mut product = 0;
    let mut place = 64;
    while place > 0 {
        place -= 1;
        product ^= other & (one >> place & 1).wrapping_neg();
        other = other >> 1 ^ POLYNOMIAL & (other & 1).wrapping_neg();
    }
    product
}

/// CRC-64/NVME of no bytes: the value to begin combining with.
pub const CRC64_EMPTY: u64 = 0;

/// Computes both checksums of bytes that arrive in pieces. Much cheaper than combining the checksums of small pieces.
pub struct ChunkChecksums {
    crc32: crc32fast::Hasher,
    crc64: Option<u64>,
}

impl Default for ChunkChecksums {
    fn default() -> Self {
        ChunkChecksums::new()
    }
}

impl ChunkChecksums {
    /// The checksums of no bytes.
    pub fn new() -> ChunkChecksums {
        ChunkChecksums { crc32: crc32fast::Hasher::new(), crc64: Some(CRC64_EMPTY) }
    }

    /// As `new`, but the CRC-64 stays that of no bytes.
    pub fn without_crc64() -> ChunkChecksums {
        ChunkChecksums { crc64: None, ..ChunkChecksums::new() }
    }

    /// Adds the next piece.
    pub fn update(&mut self, piece: &[u8]) {
        self.crc32.update(piece);
        self.crc64 = self.crc64.map(|head| crc64_extend(head, piece));
    }

    /// CRC-32 and CRC-64 of all pieces.
    pub fn finish(self) -> (u32, u64) {
        (self.crc32.finalize(), self.crc64.unwrap_or(CRC64_EMPTY))
    }
}

/// The key of the session that a user's key stands for.
pub fn session_key(sender: &str, key: &str) -> u128 {
    xxhash_rust::xxh3::xxh3_128(format!("{sender}\0{key}").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::{CRC64_EMPTY, ChunkChecksums, crc32, crc64, crc64_combine};

    #[test]
    fn checksums_do_not_depend_on_how_the_bytes_are_cut() {
        let bytes: Vec<u8> = (0..10_000u32).map(|i| (i * 31 % 251) as u8).collect();
        for piece in [1, 15, 512, 2_049, 4_096, 9_999, 10_000] {
            let mut sums = ChunkChecksums::new();
            bytes.chunks(piece).for_each(|piece| sums.update(piece));
            assert_eq!(sums.finish(), (crc32(&bytes), crc64(&bytes)), "pieces of {piece}");
        }
        assert_eq!(ChunkChecksums::new().finish(), (crc32(b""), crc64(b"")));
    }

    #[test]
    fn checksum_is_that_of_the_library_at_every_length_and_alignment() {
        let bytes: Vec<u8> = (0..1u32 << 20).map(|i| (i.wrapping_mul(0x9e37_79b9) >> 19) as u8).collect();
        for length in (0..4_500).chain([65_536, bytes.len() - 33]) {
            let part = &bytes[length % 33..][..length];
            assert_eq!(crc64(part), crc_fast::checksum(super::Crc64Nvme, part), "{length} bytes");
        }
    }

    #[test]
    fn checksums_match_the_published_check_values() {
        assert_eq!(crc32(b"123456789"), 0xcbf4_3926);
        assert_eq!(crc64(b"123456789"), 0xae8b_1486_0a79_9888);
        assert_eq!(crc64(b""), CRC64_EMPTY);
    }

    #[test]
    fn checksum_of_an_image_can_be_combined_from_its_chunks() {
        let image: Vec<u8> = (0..10_000u32).map(|i| (i * 31 % 251) as u8).collect();
        for chunk in [1, 7, 512, 4096, 9_999, 10_000] {
            let combined = image
                .chunks(chunk)
                .fold(CRC64_EMPTY, |whole, part| crc64_combine(whole, crc64(part), part.len() as u64));
            assert_eq!(combined, crc64(&image), "chunks of {chunk}");
        }
    }
}
