use std::sync::Arc;

use heliograph::MemorySource;

use super::*;

const JPEG: &[u8] = b"\xff\xd8\xff\xda\0\x02a\xff\0\xff\xd0b\xff\xd9";

fn is_truncated(name: &str, bytes: &[u8]) -> bool {
    find(&MemorySource(Arc::new(bytes.to_vec())), name.as_ref()).unwrap().is_some()
}

fn little(numbers: &[u32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

/// Three rows of three pixels, from the top.
fn bmp(compression: u32, pixel_bytes: u32) -> Vec<u8> {
    let height = (-3_i32).cast_unsigned();
    let header = little(&[54 + pixel_bytes, 0, 54, 40, 3, height, 24 << 16 | 1, compression, pixel_bytes, 0, 0, 0, 0]);
    [b"BM", &header[..], &vec![7; pixel_bytes as usize]].concat()
}

/// Two pages, each with one strip after its directory.
fn tiff(start: &[u8]) -> Vec<u8> {
    let word = if start.contains(&b'+') { 8 } else { 4 };
    let count = if word == 8 { 8 } else { 2 };
    let put = |file: &mut Vec<u8>, number: usize, bytes: usize| {
        let mut digits = number.to_le_bytes()[..bytes].to_vec();
        if start[0] == b'M' {
            digits.reverse();
        }
        file.extend(digits);
    };
    let mut file = start.to_vec();
    file.resize(word, 0);
    put(&mut file, 2 * word, word);
    for is_last in [false, true] {
        let strip = file.len() + count + 2 * (4 + 2 * word) + word;
        put(&mut file, 2, count);
        for (tag, value) in [(273, strip), (279, 10)] {
            put(&mut file, tag, 2);
            put(&mut file, if word == 8 { 16 } else { 4 }, 2);
            put(&mut file, 1, word);
            put(&mut file, value, word);
        }
        put(&mut file, if is_last { 0 } else { strip + 10 }, word);
        file.extend([7; 10]);
    }
    file
}

/// Two views, of which the first has an index.
fn views() -> Vec<u8> {
    let first_bytes = 68 + JPEG.len() as u32 - 2;
    let entries = little(&[32, 26, 0, 0, first_bytes, 0, 0, 0, JPEG.len() as u32, first_bytes - 10, 0]);
    [b"\xff\xd8\xff\xe2\0\x40MPF\0II*\0\x08\0\0\0\x01\0\x02\xb0\x07\0", &entries[..], &JPEG[2..], JPEG].concat()
}

fn samples() -> Vec<(&'static str, Vec<u8>)> {
    let mut all = vec![
        ("plain.jpg", JPEG.to_vec()),
        ("thumbnail.jpg", [b"\xff\xd8\xff\xe1\0\x10", JPEG, &JPEG[2..]].concat()),
        ("views.jpg", views()),
        ("a.png", [PNG_START, b"\0\0\0\x04IDATIENDcrc.\0\0\0\0IENDcrc."].concat()),
        ("plain.bmp", bmp(0, 36)),
        ("unpadded.bmp", bmp(0, 27)),
        ("runs.bmp", bmp(1, 10)),
    ];
    all.extend(TIFF_STARTS.map(|start| ("a.tif", tiff(start))));
    all
}

#[test]
fn whole_image_passes_with_any_padding_and_no_cut_does() {
    for (name, whole) in samples() {
        for padding in [&[][..], &[0], &[0; 100], &[0xff; 100], b"trailer"] {
            assert!(!is_truncated(name, &[&whole, padding].concat()), "{name} with {padding:?}");
        }
        for end in 1..whole.len() {
            assert!(is_truncated(name, &whole[..end]), "{name} up to {end}");
            assert!(end < HEAD_BYTES || is_truncated("other", &whole[..end]), "{name} up to {end}");
        }
    }
}

#[test]
fn photographs_pass_and_their_halves_do_not() {
    for name in ["retina.jpg", "grace_hopper.jpg", "hubble_deep_field.jpg", "chelsea.png", "coffee.png"] {
        let whole = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/images").join(name)).unwrap();
        let half = &whole[..whole.len() / 2];
        assert!(!is_truncated(name, &whole), "{name}");
        // Windows sets the length of a copy first.
        for rest in [&[][..], &vec![0; half.len()], &whole] {
            assert!(is_truncated(name, &[half, rest].concat()), "{name}");
        }
    }
}

#[test]
fn other_files_pass_under_any_name() {
    for bytes in [&b"GIF89a"[..], b"BMW 320i, second shift", b"BMW", b"M", b"II", b"{}", &[0; 100]] {
        assert!(!is_truncated("a.jpg", bytes), "{bytes:?}");
    }
}

#[test]
fn end_marker_is_found_across_windows_and_an_outdated_index_is_ignored() {
    for pixels in (64 << 10) - 12..(64 << 10) + 4 {
        assert!(!is_truncated("a.jpg", &[&JPEG[..6], &vec![1; pixels], b"\xff\xd9"].concat()), "{pixels}");
    }
    let views = views();
    assert!(!is_truncated("a.jpg", &[b"\xff\xd8\xff\xfe\0\x08edited", &views[2..views.len() - JPEG.len()]].concat()));
}

#[test]
fn damage_causes_no_panic_and_a_ring_of_pages_ends() {
    for (name, whole) in samples() {
        for at in 0..whole.len() {
            for (byte, count) in [(0, 1), (0x80, 1), (0xff, 1), (0xff, 8), (0x7f, 16)] {
                let mut damaged = whole.clone();
                damaged[at..whole.len().min(at + count)].fill(byte);
                assert!(find(&MemorySource(Arc::new(damaged)), name.as_ref()).is_ok());
            }
        }
    }
    let mut ring = tiff(b"II*\0");
    let next = ring.len() - 14;
    ring[next] = 8;
    assert!(!is_truncated("a.tif", &ring));
}
