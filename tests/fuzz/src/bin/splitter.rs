//! The splitter of `helio send --frames`.
//!
//! ```text
//! input  the length of each read, then the stream
//! ```

#![no_main]

use splitter::{Format, Splitter, StreamPiece};

const SMALL: &[u8] = b"\xff\xd8\xff\xdd\0\x04\0\x01\xff\xda\0\x02a\xff\0\xff\xd0\xff\xd9";

libfuzzer_sys::fuzz_target!(init: fuzz::seeds::write_if_asked(seeds), |data: &[u8]| check(data));

/// The reads do not matter, and frames and skipped bytes are separate parts of the stream, in its order.
fn check(data: &[u8]) {
    let Some((read, stream)) = data.split_first() else { return };
    let pieces = split(stream, usize::MAX);
    assert_eq!(split(stream, usize::from(*read) + 1), pieces);
    let may_be_encoded = memchr::memmem::find(&stream.to_ascii_lowercase(), b"base64").is_some();
    let mut at = 0;
    for piece in pieces {
        match piece {
            StreamPiece::Frame(..) if may_be_encoded => {}
            StreamPiece::Frame(_, frame) => {
                at += memchr::memmem::find(&stream[at..], &frame).expect("it is in the stream") + frame.len();
            }
            StreamPiece::Skipped(run) => {
                assert!(run.offset as usize >= at && run.bytes > 0);
                at = (run.offset + run.bytes) as usize;
            }
            StreamPiece::Broken(_) | StreamPiece::Foreign => {}
        }
    }
    assert!(at <= stream.len());
    check_as_part(stream, usize::from(*read) + 1);
}

/// Whatever a part holds, no frame crosses its boundary, and the next part's frame arrives.
fn check_as_part(body: &[u8], read: usize) {
    const JOINT: &[u8] = b"\r\n--a boundary that is not in the input\r\n\r\n";
    let pieces = split(&[JOINT, SMALL, JOINT, body, JOINT, SMALL].concat(), read);
    assert_eq!(pieces.last(), Some(&StreamPiece::Frame(Format::Jpeg, SMALL.to_vec())));
    assert!(
        !pieces
            .iter()
            .any(|piece| matches!(piece, StreamPiece::Frame(_, frame) if memchr::memmem::find(frame, JOINT).is_some()))
    );
}

fn split(stream: &[u8], read: usize) -> Vec<StreamPiece> {
    let mut splitter = Splitter::default();
    let mut pieces = Vec::new();
    for bytes in stream.chunks(read) {
        splitter.push(bytes);
        pieces.extend(std::iter::from_fn(|| splitter.take_piece()));
    }
    splitter.end();
    pieces.extend(std::iter::from_fn(|| splitter.take_piece()));
    assert_eq!(splitter.held_bytes(), 0);
    pieces
}

fn seeds() -> Vec<Vec<u8>> {
    let photo = |code: u8, parts: &[&[u8]]| {
        let data = parts.concat();
        [&[0, 0xff, 0xd8, 0xff, code, 0, data.len() as u8 + 2], &data[..], &SMALL[2..], SMALL, b"\0x", SMALL].concat()
    };
    vec![
        photo(0xe1, &[b"Exif\0\0MM\0*\0\0\0\x08\0\0\0\0\0\x0e\0\x01\x02\x01\0\x04\0\0\0\x01\0\0\0\x1c", SMALL]),
        photo(
            0xe2,
            &[b"MPF\0II*\0\x08\0\0\0\x01\0\x02\xb0\x07\0\x20\0\0\0\x16\0\0\0", &[0; 20], b"\x14\0\0\0\0\0\0\0"],
        ),
        photo(0xe1, &[b"http://ns.adobe.com/xap/1.0/\0Item:Length='19' hdrgm:GainMapMax"]),
        [b"\0--b\r\nContent-Type: text/xml\r\n\r\n<a/>--b\r\nContent-Length: 1\r\n\r\n", SMALL, b"\r\n--b--"].concat(),
        [b"\0text\r\n--b \r\nX: \xfc\r\n y\r\n\r\n", &SMALL[..13], b"\r\n--b\r\n\r\n", &SMALL[13..], b"\n--b--\nend"]
            .concat(),
        b"\0Content-Type: multipart/mixed; boundary=b\n\n--b\nContent-Transfer-Encoding: base64\n\n/9j/2gAC/9k="
            .to_vec(),
        [b"\0", SMALL, b"cam1", SMALL, b"\0cam2", SMALL, b"\xff\xe1", SMALL, b"GIF8"].concat(),
        b"\0\x89PNG\r\n\x1a\n\0\0\0\0IDAT\x35\xaf\x06\x1e\0\0\0\0IEND\xae\x42\x60\x82".to_vec(),
    ]
}
