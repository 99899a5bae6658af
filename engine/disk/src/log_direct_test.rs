#![allow(clippy::unwrap_used)]

use super::*;

fn write(offset: u32, bytes: usize) -> LogWrite {
    LogWrite { file: LogFile::Rounds, offset, bytes: vec![1; bytes] }
}

#[test]
fn neighbouring_and_overlapping_writes_become_one_run() {
    let writes = [write(700, 100), write(800, 300), write(20_000, 1), write(100, 10), write(4000, 200)];
    let writes: Vec<&LogWrite> = writes.iter().collect();
    assert_eq!(merged(&writes), [0..8192, 16_384..20_480]);
    assert_eq!(partly_covered(&writes), [0, 4096, 16_384]);
}

#[test]
fn whole_blocks_need_nothing_of_the_old_content() {
    let writes = [write(4096, 8192), write(16_384, 4096)];
    let writes: Vec<&LogWrite> = writes.iter().collect();
    assert_eq!(merged(&writes), [4096..12_288, 16_384..20_480]);
    assert!(partly_covered(&writes).is_empty());
}
