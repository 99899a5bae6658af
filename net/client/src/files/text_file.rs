//! Text files as editors and shells save them: keys, configurations and lists.
//!
//! Notepad and PowerShell write UTF-8 with a byte order mark, or UTF-16 with one, and end lines with CR LF. Parsers see
//! none of that. Text in any other encoding is refused, since a guess could change a name or a path.

// A mixture of encodings, which `>>` in Windows PowerShell can cause, is refused too.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

use super::tilde;

/// The bound of `read`. Half a million known receivers fit.
const FILE_BYTES_MAX: u64 = 64 << 20;
const BYTE_ORDER_MARK: char = '\u{feff}';

/// The text of a file, as `plain` returns it. Fails with `InvalidData` and a remedy if it is not text, or too long.
pub fn read(path: &Path) -> io::Result<String> {
    read_at_most(path, FILE_BYTES_MAX)
}

/// Like `read`, for a kind of file that is smaller.
pub fn read_at_most(path: &Path, bytes_max: u64) -> io::Result<String> {
    if tilde::is_unexpanded(path) {
        return Err(io::Error::new(ErrorKind::NotFound, tilde::UNEXPANDED_TEXT));
    }
    decode(&bytes_of(&File::open(path)?, bytes_max)?)
}

/// Like `read`, for the bytes of a file.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    // A byte order mark overrides UTF-8.
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    // NUL is valid, but shows another encoding: UTF-32, UTF-16 without a mark, or UTF-16 that `>>` has appended to
    // UTF-8.
    let invalid_at = text.find(|letter| letter == '\0' || (is_malformed && letter == char::REPLACEMENT_CHARACTER));
    // UTF-8 that was appended to UTF-16 pairs up to valid characters, and the last one swallows its line feed.
    let is_mixed = bytes.ends_with(b"\n") && !text.ends_with('\n');
    let end = match invalid_at {
        Some(at) => at,
        None if is_mixed => text.len(),
        None => return Ok(plain(&text)),
    };
    let line = 1 + text[..end].matches('\n').count();
    let text = format!(
        "line {line} is in an unknown encoding (a file must be all UTF-8, or all UTF-16 with a byte order mark): \
         check that line, and save the file as UTF-8"
    );
    Err(io::Error::new(ErrorKind::InvalidData, text))
}

/// The text with LF at the ends of lines, and without byte order marks. Files that were joined have several.
pub fn plain(text: &str) -> String {
    text.replace(BYTE_ORDER_MARK, "").replace("\r\n", "\n").replace('\r', "\n")
}

/// Appends with one write, in the encoding that the file has, and syncs. Creates a file that is missing, and leaves
/// one alone that `read` refuses.
pub(crate) fn append(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().create(true).read(true).append(true).open(path)?;
    let present = bytes_of(&file, FILE_BYTES_MAX)?;
    decode(&present)?;
    // `encoding_rs` does not write UTF-16.
    let bytes: Vec<u8> = match Encoding::for_bom(&present) {
        Some((encoding, _)) if encoding == UTF_16LE => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        Some((encoding, _)) if encoding == UTF_16BE => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        _ => text.into(),
    };
    file.write_all(&bytes)?;
    file.sync_all()
}

fn bytes_of(file: &File, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(io::Error::new(ErrorKind::InvalidData, format!("it has more than {bytes_max} bytes")));
    }
    Ok(bytes)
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
            let marked = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
            for bytes in [text.into(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes)] {
                fs::write(&path, &bytes).unwrap();
                append(&path, "b é\n").unwrap();
                assert_eq!(read(&path).unwrap(), "a ü\n写真 📷\nb é\n", "{bytes:x?}");
            }
        }
        assert_eq!(read_at_most(&path, 3).unwrap_err().to_string(), "it has more than 3 bytes");
        assert_eq!(decode(b"").unwrap(), "");
        assert_eq!(decode("a \u{fffd}".as_bytes()).unwrap(), "a \u{fffd}");
    }

    #[test]
    fn other_and_mixed_encodings_are_refused_with_their_line_and_not_appended_to() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("list");
        let wide = utf16("\u{feff}a b\r\n", u16::to_le_bytes);
        let cases = [
            (b"a b\n# M\xfcller\n".to_vec(), 2),
            (utf16("a b\r\n", u16::to_le_bytes), 1),
            (utf16("a b\r\n", u16::to_be_bytes), 1),
            ("\u{feff}a".chars().flat_map(|letter| u32::from(letter).to_be_bytes()).collect(), 1),
            ([&utf16("\u{feff}a b\r\n", u16::to_be_bytes), &b"c de\r\n"[..]].concat(), 2),
            ([b"a b\n", &wide[..]].concat(), 2),
            ([b"a b\n", &wide[2..]].concat(), 2),
            ([&wide, &b"c d\n"[..]].concat(), 2),
            ([&wide, &b"c de\n"[..]].concat(), 2),
            ([&wide, &b"\x00\xd8a\0"[..]].concat(), 2),
            ("\u{feff}a".chars().flat_map(|letter| u32::from(letter).to_le_bytes()).collect(), 1),
        ];
        for (bytes, line) in cases {
            let said = decode(&bytes).unwrap_err().to_string();
            assert!(said.starts_with(&format!("line {line} ")) && said.contains("as UTF-8"), "{bytes:x?}: {said}");
            fs::write(&path, &bytes).unwrap();
            assert_eq!(append(&path, "e f\n").unwrap_err().to_string(), said);
            assert_eq!(fs::read(&path).unwrap(), bytes);
        }
    }
}
