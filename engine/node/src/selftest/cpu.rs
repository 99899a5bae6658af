//! Measures the cipher and the checksums on the core's own thread, so that its CPU and its quota count.

use std::hint::black_box;
use std::time::{Duration, Instant};

use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use transport::yield_to_io;

use proto::checksum::ChunkChecksums;
use proto::selftest::CoreSpeed;

/// A full record of TLS.
const RECORD_BYTES: usize = 16 << 10;
/// The core serves its other tasks after this long.
const SLICE: Duration = Duration::from_millis(1);

/// Spends half of `duration` on each.
pub(super) async fn measure(duration: Duration) -> CoreSpeed {
    // The suite that nodes and clients prefer. Nothing secret is encrypted, so key and nonce may repeat.
    let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, &[7; 16]).expect("the key has 128 bits"));
    let encrypt = |record: &mut [u8]| {
        black_box(key.seal_in_place_separate_tag(Nonce::assume_unique_for_key([0; 12]), Aad::empty(), record).is_ok());
    };
    let cipher_bytes = bytes_per_second(duration / 2, encrypt).await;
    let mut sums = ChunkChecksums::new();
    let checksum_bytes = bytes_per_second(duration / 2, |record| sums.update(record)).await;
    black_box(sums.finish());
    CoreSpeed { cipher_bytes, checksum_bytes }
}

async fn bytes_per_second(duration: Duration, mut process: impl FnMut(&mut [u8])) -> u64 {
    let mut record = vec![0x5a; RECORD_BYTES];
    let mut bytes = 0;
    let began = Instant::now();
    while began.elapsed() < duration {
        let slice_end = Instant::now() + SLICE;
        while Instant::now() < slice_end {
            process(black_box(&mut record));
            bytes += RECORD_BYTES;
        }
        yield_to_io().await;
    }
    (bytes as f64 / began.elapsed().as_secs_f64()) as u64
}
