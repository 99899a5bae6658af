//! Text files as editors and shells save them: keys, configurations and lists.
//!
//! Notepad and PowerShell write UTF-8 with a byte order mark, or UTF-16, and end lines with CR LF. Parsers see none of that. Text in
//! any other encoding is refused, since a guess could change a name or a path.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;

/// The bound of `read`. Half a million known receivers fit.
const FILE_BYTES_MAX: u64 = 64 << 20;
const BYTE_ORDER_MARK: char = '\u{feff}';

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16Little,
    Utf16Big,
}

/// The text of a file, as `plain` returns it. Fails with `InvalidData` and a remedy if it is not text, or too long.
pub fn read(path: &Path) -> io::Result<String> {
    read_at_most(path, FILE_BYTES_MAX)
}

/// Like `read`, for a kind of file that is smaller.
pub fn read_at_most(path: &Path, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(io::Error::new(ErrorKind::InvalidData, format!("it has more than {bytes_max} bytes")));
    }
    decode(&bytes)
}

/// Like `read`, for the bytes of a file.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, is_whole) = match Encoding::of(bytes) {
        Encoding::Utf8 => {
            let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
            (valid.to_owned(), valid.len() == bytes.len())
        }
        Encoding::Utf16Little => decode_utf16(bytes, u16::from_le_bytes),
        Encoding::Utf16Big => decode_utf16(bytes, u16::from_be_bytes),
    };
    // NUL is valid in both, but shows another encoding: UTF-32, or UTF-16 that `>>` has appended to UTF-8.
    let Some(end) = text.find('\0').or((!is_whole).then_some(text.len())) else { return Ok(plain(&text)) };
    let line = 1 + text[..end].matches('\n').count();
    let text = format!("line {line} is in an unknown encoding: check that line, and save the file as UTF-8");
    Err(io::Error::new(ErrorKind::InvalidData, text))
}

/// The text with LF at the ends of lines, and without byte order marks. Files that were joined have several.
pub fn plain(text: &str) -> String {
    text.replace(BYTE_ORDER_MARK, "").replace("\r\n", "\n").replace('\r', "\n")
}

/// Appends with one write, in the encoding that the file has, and syncs. Creates a file that is missing.
pub(crate) fn append(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().create(true).read(true).append(true).open(path)?;
    let mut head = Vec::new();
    (&file).take(2).read_to_end(&mut head)?;
    let bytes: Vec<u8> = match Encoding::of(&head) {
        Encoding::Utf8 => text.into(),
        Encoding::Utf16Little => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        Encoding::Utf16Big => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    };
    file.write_all(&bytes)?;
    file.sync_all()
}

impl Encoding {
    /// Without a byte order mark, UTF-16 shows in the first character, which is ASCII in all our files.
    fn of(bytes: &[u8]) -> Encoding {
        match bytes {
            [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => Encoding::Utf16Little,
            [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => Encoding::Utf16Big,
            _ => Encoding::Utf8,
        }
    }
}

/// The text up to the first error, and whether that is all.
fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> (String, bool) {
    let units = bytes.chunks_exact(2).map(|pair| unit([pair[0], pair[1]]));
    let mut text: String = char::decode_utf16(units).map_while(Result::ok).collect();
    // Bytes of UTF-8 that were appended pair up to valid characters. They give themselves away by their line feed.
    let is_appended =
        |found: char| !found.is_ascii() && matches!((found as u32).to_be_bytes(), [0, 0, b'\n', _] | [0, 0, _, b'\n']);
    if text.ends_with(is_appended) {
        text.pop();
    }
    let is_whole = 2 * text.encode_utf16().count() == bytes.len();
    (text, is_whole)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;

    use super::{append, decode, read, read_at_most};

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_form_gives_the_same_text_and_can_be_appended_to() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("list");
        for text in ["a ü\n写真 📷\n", "\u{feff}a ü\r\n写真 📷\r\n", "\u{feff}a ü\r\u{feff}写真 📷\r"] {
            for bytes in [text.into(), utf16(text, u16::to_le_bytes), utf16(text, u16::to_be_bytes)] {
                fs::write(&path, &bytes).unwrap();
                append(&path, "b é\n").unwrap();
                assert_eq!(read(&path).unwrap(), "a ü\n写真 📷\nb é\n", "{bytes:x?}");
            }
        }
        assert_eq!(read_at_most(&path, 3).unwrap_err().to_string(), "it has more than 3 bytes");
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn other_and_mixed_encodings_are_refused_with_their_line() {
        let wide = utf16("\u{feff}a b\r\n", u16::to_le_bytes);
        let cases = [
            (b"a b\n# M\xfcller\n".to_vec(), 2),
            ([b"a b\n", &wide[2..]].concat(), 2),
            ([&wide, &b"c d\n"[..]].concat(), 2),
            ([&wide, &b"c de\n"[..]].concat(), 2),
            ([&wide, &b"\x00\xd8a\0"[..]].concat(), 2),
            ("\u{feff}a".chars().flat_map(|letter| u32::from(letter).to_le_bytes()).collect(), 1),
        ];
        for (bytes, line) in cases {
            let said = decode(&bytes).unwrap_err().to_string();
            assert!(said.starts_with(&format!("line {line} ")) && said.contains("as UTF-8"), "{bytes:x?}: {said}");
        }
    }
}
