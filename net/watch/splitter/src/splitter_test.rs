//! Tests with generated streams, divided into reads at random. `HELIO_SEED` chooses other streams.

use base64::prelude::{BASE64_STANDARD, Engine};
use proto::checksum::crc32;

use super::{Format, PNG_START, SkipReason, SkippedRun, Splitter, StreamPiece};

struct Maker {
    state: u64,
    has_oddities: bool,
}

impl Maker {
    fn below(&mut self, end: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % end
    }

    /// One of the texts between `|`.
    fn one_of(&mut self, texts: &'static [u8]) -> &'static [u8] {
        let all = Vec::from_iter(texts.split(|byte| *byte == b'|'));
        all[self.below(all.len())]
    }

    /// What libjpeg passes over between two segments.
    fn oddity(&mut self) -> &'static [u8] {
        const ALL: &[u8] = b"\0\0|\xff\xff|stray|\xff\0|\xff\x01|\xff\xd3|\xff\xfe\0\0|\xff\xe5\0\x01|\x89PN|\
            \xff\xe1\0\x06\xff\xd9\xff\xd8|\xff\xfe\0\x08\xff\xd8\xff\xe0\xff\xd9";
        let number = if self.has_oddities { self.below(40) } else { usize::MAX };
        ALL.split(|byte| *byte == b'|').nth(number).unwrap_or_default()
    }

    /// A grey baseline image, in which any bits decode. `first` are further segments.
    fn jpeg(&mut self, first: &[u8]) -> Vec<u8> {
        let blocks = 1 + self.below(8) as u8;
        let table = |class: u8| segment(0xc4, &[&[class, 1][..], &[0; 16]].concat());
        let mut parts = vec![
            segment(0xe0, b"JFIF\0\x01\x01\0\0\x01\0\x01\0\0"),
            first.to_vec(),
            segment(0xdb, &[&[0][..], &[1; 64]].concat()),
            segment(0xc0, &[8, 0, 8, 0, 8 * blocks, 1, 1, 0x11, 0]),
            table(0),
            table(0x10),
            segment(0xdd, &[0, 1]),
            segment(0xda, &[1, 1, 0, 0, 63, 0]),
        ];
        for block in 0..blocks {
            let bits = Vec::from_iter((0..=self.below(200)).map(|_| self.below(256) as u8));
            let marker = [0xff, 0xd0 + block].into_iter().filter(|_| block + 1 < blocks);
            parts[7].extend(bits.iter().flat_map(|byte| [*byte, 0].into_iter().take(1 + usize::from(*byte == 0xff))));
            parts[7].extend(marker);
        }
        parts.push(b"\xff\xd9".to_vec());
        parts.retain(|part| !part.is_empty());
        parts.iter().fold(b"\xff\xd8".to_vec(), |all, part| [&all, self.oddity(), part].concat())
    }

    /// A progressive JPEG, with a second scan.
    fn progressive(&mut self) -> Vec<u8> {
        let mut jpeg = self.jpeg(&[]);
        let find = |marker: &[u8]| memchr::memmem::find(&jpeg, marker).unwrap();
        let size_at = find(b"\xff\xc0");
        let scan_at = find(b"\xff\xc4");
        jpeg[size_at + 1] = 0xc2;
        [&jpeg[..jpeg.len() - 2], &jpeg[scan_at..]].concat()
    }

    fn with_thumbnail(&mut self) -> Vec<u8> {
        const EXIF: &[u8] = b"Exif\0\0MM\0*\0\0\0\x08\0\0\0\0\0\x0e\0\x01\x02\x01\0\x04\0\0\0\x01\0\0\0\x20\0\0\0\0";
        let thumbnail = self.jpeg(&[]);
        self.jpeg(&segment(0xe1, &[EXIF, &thumbnail, &[0; 9]].concat()))
    }

    /// The main image, and all that follows it.
    fn photo(&mut self, mark: &[u8]) -> [Vec<u8>; 2] {
        const INDEX: &[u8] = b"MPF\0II*\0\x08\0\0\0\x01\0\x02\xb0\x07\0\x20\0\0\0\x1a\0\0\0\0\0\0\0";
        let gap = &b"\0\0maker"[..self.below(8)];
        let second = [self.jpeg(mark), vec![0; self.below(3)]].concat();
        let mut first = self.jpeg(&segment(0xe2, &[INDEX, &[0; 32]].concat()));
        let at = memchr::memmem::find(&first, INDEX).unwrap();
        let entry = [second.len(), first.len() + gap.len() - at - 4].map(|number| (number as u32).to_le_bytes());
        first[at + INDEX.len() + 20..][..8].copy_from_slice(entry.as_flattened());
        [first, [gap, &second].concat()]
    }

    fn any(&mut self) -> Vec<u8> {
        match self.below(6) {
            0 => png(),
            1 => self.with_thumbnail(),
            2 => self.photo(&[]).concat(),
            // Its second image was removed, and is longer than any here.
            3 => self.photo(&segment(0xfe, &[1; 9000]))[0].clone(),
            _ => self.jpeg(&[]),
        }
    }

    fn split(&mut self, mut stream: &[u8]) -> Vec<StreamPiece> {
        let mut splitter = Splitter::default();
        let mut pieces = Vec::new();
        let read_max = 1 << self.below(14);
        while !stream.is_empty() {
            splitter.push(stream.split_off(..stream.len().min(1 + self.below(read_max))).unwrap());
            pieces.extend(std::iter::from_fn(|| splitter.take_piece()));
        }
        splitter.end();
        pieces.extend(std::iter::from_fn(|| splitter.take_piece()));
        pieces
    }
}

fn segment(code: u8, data: &[u8]) -> Vec<u8> {
    [&[0xff, code], &(data.len() as u16 + 2).to_be_bytes(), data].concat()
}

fn gain_map_marker() -> Vec<u8> {
    segment(0xe1, b"http://ns.adobe.com/xap/1.0/\0<rdf:Description hdrgm:GainMapMax=\"2\"/>")
}

fn png() -> Vec<u8> {
    let mut png = PNG_START.to_vec();
    for chunk in [&b"IHDRhead"[..], b"IDAT\0\0\0\0IEND", b"IEND"] {
        png.extend((chunk.len() as u32 - 4).to_be_bytes());
        png.extend(chunk);
        png.extend(crc32(chunk).to_be_bytes());
    }
    png
}

fn frames(pieces: &[StreamPiece]) -> Vec<&[u8]> {
    pieces
        .iter()
        .filter_map(|piece| if let StreamPiece::Frame(_, bytes) = piece { Some(&bytes[..]) } else { None })
        .collect()
}

fn is_loss(piece: &StreamPiece) -> bool {
    !matches!(piece, StreamPiece::Frame(..) | StreamPiece::Skipped(SkippedRun { kind: SkipReason::Harmless, .. }))
}

fn seeds() -> std::ops::Range<u64> {
    let first = std::env::var("HELIO_SEED").map_or(0, |seed| seed.parse().unwrap());
    first..first + 1000
}

fn kinds(pieces: &[StreamPiece]) -> Vec<SkipReason> {
    pieces
        .iter()
        .filter_map(|piece| if let StreamPiece::Skipped(run) = piece { Some(run.kind) } else { None })
        .collect()
}

#[test]
fn each_image_arrives_once_and_unchanged() {
    const JOINTS: [[&[u8]; 2]; 7] = [
        [b"", b""],
        [b"\0\xff", b"\r\n"],
        [b"", b"\xff\xd9"],
        [b"--b\r\nContent-Type: image/jpeg\r\nContent-Length: 7\r\nX-Time: 1.5\r\n\r\n", b"\r\n"],
        [b"--b\ncontent-type: image/jpeg\n\n", b""],
        [b"bare\r\nContent-type: image/jpeg\r\n\r\n", b"\r\n"],
        [b"--b\r\nContent-Type: text/xml\r\n\r\n<motion/>\r\n--b\r\n\r\n", b"\r\n"],
    ];
    for seed in seeds() {
        let mut maker = Maker { state: seed, has_oddities: true };
        let pictures = Vec::from_iter((0..8).map(|_| maker.any()));
        let [before, after] = JOINTS[maker.below(JOINTS.len())];
        let pieces = maker.split(&Vec::from_iter(pictures.iter().flat_map(|bytes| [before, bytes, after].concat())));
        assert!(frames(&pieces) == pictures && !pieces.iter().any(is_loss), "seed {seed}");
    }
}

#[test]
fn frame_that_is_cut_anywhere_is_reported_and_costs_no_other() {
    let mut maker = Maker { state: 1, has_oddities: false };
    let whole = [maker.jpeg(&[]), maker.jpeg(&[])];
    for (format, cut) in [(Format::Jpeg, maker.with_thumbnail()), (Format::Png, png())] {
        // A frame that begins just where the thumbnail should cannot be told from that.
        for end in (PNG_START.len()..cut.len()).filter(|end| !cut[*end..].starts_with(b"\xff\xd8")) {
            let run = StreamPiece::Skipped(SkippedRun { offset: 0, bytes: end as u64, kind: SkipReason::Broken });
            let expected = [StreamPiece::Broken(format), run];
            assert_eq!(maker.split(&cut[..end]), expected);
            let stream = [&cut[..end], &whole.concat()].concat();
            let pieces = maker.split(&stream);
            assert!(pieces[..2] == expected && frames(&pieces) == whole, "{format:?} of {end} bytes");
        }
    }
}

#[test]
fn thumbnail_or_gain_map_of_a_damaged_frame_is_no_frame() {
    let mut maker = Maker { state: 2, has_oddities: false };
    let whole = maker.jpeg(&[]);
    let [first, second] = maker.photo(&[]);
    let marked =
        [gain_map_marker(), segment(0xe2, b"MPF\0II*\0\x08\0\0\0\0\0")].map(|mark| maker.photo(&mark).concat());
    let headless = marked.into_iter().chain([maker.with_thumbnail()]).map(|bytes| bytes[26..].to_vec());
    for (number, damaged) in headless.chain([[&first[..first.len() - 2], &second].concat()]).enumerate() {
        let pieces = maker.split(&[&whole[..], &damaged, &whole].concat());
        assert!(frames(&pieces) == [&whole, &whole] && pieces.iter().any(is_loss), "case {number}");
    }
    let framed = maker.with_thumbnail();
    let before = memchr::memmem::rfind(&framed, b"\xff\xd8").unwrap();
    assert_eq!(frames(&maker.split(&[&framed[..before], &framed].concat())), [&framed]);
    assert_eq!(frames(&maker.split(&[&whole, &b"rest"[..], &whole, b"\x008BIM"].concat())), [&whole]);
    let alone = maker.jpeg(&gain_map_marker());
    assert_eq!(frames(&maker.split(&alone)), [alone]);
}

#[test]
fn frame_goes_with_its_last_byte_and_an_oversized_chunk_is_not_awaited() {
    let mut maker = Maker { state: 3, has_oddities: false };
    let mut splitter = Splitter::default();
    for frame in [maker.with_thumbnail(), maker.photo(&[]).concat()] {
        splitter.push(&frame);
        assert_eq!(splitter.take_piece(), Some(StreamPiece::Frame(Format::Jpeg, frame)));
    }
    splitter.push(&[PNG_START, b"\x7f\0\0\0IDAT"].concat());
    assert_eq!(splitter.take_piece(), Some(StreamPiece::Broken(Format::Png)));
    assert_eq!(maker.split(b"GIF89a\0")[0], StreamPiece::Foreign);
}

#[test]
fn cut_frame_takes_no_bytes_of_the_next_one_wherever_its_last_segment_leads() {
    for seed in seeds().skip(5).take(4) {
        let mut maker = Maker { state: seed, has_oddities: false };
        let with_jfif = [maker.with_thumbnail(), maker.with_thumbnail(), maker.jpeg(&[]), maker.progressive()];
        // Many cameras begin with Exif, or with their tables.
        let without = with_jfif.clone().map(|jpeg| [&jpeg[..2], &jpeg[20..]].concat());
        for [cut, others @ ..] in [with_jfif, without] {
            for (end, next) in (4..cut.len()).flat_map(|end| others.iter().map(move |next| (end, next))) {
                let stream = [&cut[..end], next].concat();
                let pieces = maker.split(&stream);
                let is_joined = frames(&pieces).iter().any(|frame| frame.len() > end && stream.starts_with(frame));
                // Metadata that lacks its last two bytes, and a frame that begins otherwise: byte for byte, that is
                // a sound image whose metadata is padded with FF D8.
                let is_padding = stream[4..6] == (end as u16 - 2).to_be_bytes() && next[3] != cut[3];
                assert!(!is_joined || is_padding, "seed {seed}, {end} bytes");
            }
        }
    }
}

#[test]
fn frame_is_not_taken_for_an_image_that_an_editor_has_removed() {
    let mut maker = Maker { state: 4, has_oddities: false };
    let second = maker.jpeg(&[]);
    let xmp = format!("http://ns.adobe.com/xap/1.0/\0Item:Length='{}' Item:Length='9999'", second.len());
    let photo = [maker.jpeg(&segment(0xe1, xmp.as_bytes())), second].concat();
    let next = maker.jpeg(&[]);
    assert_eq!(frames(&maker.split(&[&photo[..], &next].concat())), [&photo, &next]);
}

#[test]
fn whatever_rfc_2046_allows_is_taken() {
    const PREAMBLES: &[u8] =
        b"|\r\n|This is MIME.\r\n|Gr\xfc\xdfe\r\n---\r\n\r\nmore\r\n|a: b\r\n|-- note --\r\n\r\ntext\r\n";
    const HEADERS: &[u8] = b"|Content-Type: image/jpeg\r\n|X-Place: K\xf6ln \xfc\xff\r\ncontent-length: 1\r\n|\
        X-$!~: \x1b$B\x83\x4a\0\r\n|Content-Type:\r\n\timage/jpeg;\r\n name=\"a\"\r\n|X-\xc4 : 1\r\n";
    for seed in seeds() {
        let mut maker = Maker { state: seed, has_oddities: true };
        let boundary = maker.one_of(b"--shot|--a b'()+_,-./:=?|------|--=_1");
        let mut stream = maker.one_of(PREAMBLES).to_vec();
        let mut pictures = Vec::new();
        for _ in 0..6 {
            stream.extend([boundary, maker.one_of(b"| \t"), b"\r\n"].concat());
            // Within a line, a boundary is ordinary text.
            let quoting = maker.jpeg(&segment(0xfe, &[b"see ", boundary, b"\r\n\r\n"].concat()));
            let image = if maker.below(4) == 0 { quoting } else { maker.any() };
            let part = match maker.below(8) {
                0 => {
                    let lines = BASE64_STANDARD.encode(&image).into_bytes().chunks(76).collect::<Vec<_>>().join(&b'\n');
                    [b"Content-Transfer-Encoding: BASE64\r\n\r\n", &lines[..]].concat()
                }
                1 => {
                    let head = b"Content-Type: multipart/mixed;\r\n boundary=\"inner\"\r\n\r\nhello\r\n--inner\r\n\r\n";
                    [head, &image[..], b"\r\n--inner--\r\nbye"].concat()
                }
                2 => [b"\r\n\r\n", boundary, b"\r\nX-Long: ", &[b'x'; 5000], b"\r\n\r\n", &image].concat(),
                _ => [maker.one_of(HEADERS), b"\r\n", &image].concat(),
            };
            stream.extend([&part[..], b"\r\n"].concat());
            pictures.push(image);
        }
        stream.extend([boundary, maker.one_of(b"|--|--\r\n|-- \r\nThe end.\r\n\x01")].concat());
        let pieces = maker.split(&stream);
        assert!(frames(&pieces) == pictures && !pieces.iter().any(is_loss), "seed {seed}");
    }
}

#[test]
fn damaged_or_foreign_part_costs_no_other_and_joins_none() {
    const JOINTS: &[u8] =
        b"\r\n--shot\r\n\r\n|\n--shot\nContent-Type: image/jpeg\n\n|--shot\r\nContent-Length: 5\r\n\r\n|\
        \r\nframe\r\nContent-Type: image/jpeg\r\n\r\n";
    for seed in seeds() {
        let mut maker = Maker { state: seed, has_oddities: false };
        let joint = maker.one_of(JOINTS);
        let mut stream = Vec::new();
        let mut pictures = Vec::new();
        let mut losses = 0;
        for _ in 0..8 {
            let image = maker.jpeg(&[]);
            let cut = 3 + maker.below(image.len() - 3);
            let part = match maker.below(6) {
                0 => &image[..cut],
                1 => &image[cut.min(100)..],
                2 => maker.one_of(b"<event>door</event>|\x01\x02 sound"),
                _ => &image[..],
            };
            stream.extend([joint, part].concat());
            if part == image {
                pictures.push(image);
            } else {
                losses += 1;
            }
        }
        let pieces = maker.split(&[&stream, joint].concat());
        assert!(frames(&pieces) == pictures && !pieces.contains(&StreamPiece::Foreign), "seed {seed}");
        let reported =
            kinds(&pieces).iter().filter(|kind| matches!(kind, SkipReason::Broken | SkipReason::Unknown)).count();
        assert!(reported >= losses, "seed {seed}");
    }
}

#[test]
fn frame_of_a_part_does_not_wait_for_the_next_boundary_which_may_be_new() {
    let mut maker = Maker { state: 5, has_oddities: false };
    let mut splitter = Splitter::default();
    for number in 0..20 {
        let frame = maker.jpeg(&[]);
        splitter.push(
            &[format!("\r\n--shot{}\r\nContent-Type: image/jpeg\r\n\r\n", number / 2).as_bytes(), &frame].concat(),
        );
        assert_eq!(splitter.take_piece(), Some(StreamPiece::Frame(Format::Jpeg, frame)));
    }
}

#[test]
fn boundaries_inside_a_part_do_not_displace_that_of_the_stream() {
    let mut maker = Maker { state: 7, has_oddities: false };
    let frame = maker.jpeg(&[]);
    let (top, bottom) = frame.split_at(frame.len() - 8);
    let joint = b"\r\n--shot\r\n\r\n";
    let others = b"--1\r\n--2\r\n--3\r\n--4\r\n--5\r\n\r\n";
    let stream = [joint, &frame[..], joint, others, top, joint, bottom].concat();
    assert_eq!(frames(&maker.split(&stream)), [&frame]);
}

#[test]
fn steady_trailer_is_distinguished_from_a_loss() {
    for seed in seeds() {
        let mut maker = Maker { state: seed, has_oddities: false };
        let joint = maker.one_of(b"|\r\n--shot\r\nContent-Type: image/jpeg\r\n\r\n");
        let pictures = Vec::from_iter((0..8).map(|_| maker.jpeg(&[])));
        let mut stream = Vec::new();
        for (number, image) in pictures.iter().enumerate() {
            // Once it is steady, it may even look like a marker.
            let start = maker.one_of(if number < 3 { b"c|\0\0c|\xffc" } else { b"c|\xff\xd8\0|\xff\xe1" });
            let trailer = [start, format!("am{}", number * 37).as_bytes()].concat();
            stream.extend([joint, image, &trailer].concat());
        }
        let pieces = maker.split(&stream);
        assert!(frames(&pieces) == pictures, "seed {seed}");
        assert_eq!(
            kinds(&pieces),
            [&[SkipReason::MaybeTrailer][..], &[SkipReason::Trailer; 7]].concat(),
            "seed {seed}"
        );
    }
    let mut maker = Maker { state: 6, has_oddities: false };
    let frame = maker.jpeg(&[]);
    for other in [&b"GIF89a"[..], b"BM\x46\0\0\0\0\0\0\0\x36", &[1; 5000]] {
        assert_eq!(kinds(&maker.split(&[&frame, other].concat().repeat(3))), [SkipReason::Unknown; 3]);
    }
    let seldom = [&frame[..], b"x", &frame].concat().repeat(3);
    assert_eq!(kinds(&maker.split(&seldom)), [SkipReason::MaybeTrailer; 3]);
}
