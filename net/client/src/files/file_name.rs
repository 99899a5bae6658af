//! File names: as they are sent with an image, as they are safe to use at the receiver, and as they are shown.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::path::Path;

use proto::limits::FILE_NAME_BYTES_MAX;

/// The maximum length of a safe name. With a sequence of up to 20 digits, a dash and a suffix of the user's, it fits
/// any filesystem.
const SAFE_NAME_BYTES_MAX: usize = 200;
/// An extension up to this length survives when a name is shortened.
const EXTENSION_BYTES_MAX: usize = 16;

const _: () = assert!(SAFE_NAME_BYTES_MAX + 21 <= FILE_NAME_BYTES_MAX);

/// The file name to send with the file at `path`: without directories, cut to the permitted length. Bytes that are not
/// UTF-8 are lost; `name_as_text` keeps them.
pub fn file_hint(path: &Path) -> String {
    let name = path.file_name().map(|name| name.to_string_lossy()).unwrap_or_default();
    // A file name has no separator; NUL cannot be in a path.
    shorten(&name, FILE_NAME_BYTES_MAX)
}

/// The name of a file or folder as text. One in UTF-8 is unchanged, unless it is too long. In any other, the bytes that
/// are no text, '%' and the backslash are written as in a URL, so that different names stay different: `M%FCller.jpg`.
pub fn name_as_text(name: &OsStr) -> String {
    if let Some(text) = name.to_str() {
        return shorten(text, FILE_NAME_BYTES_MAX);
    }
    let mut text = String::new();
    for chunk in name.as_encoded_bytes().utf8_chunks() {
        // In Shift-JIS the second byte of a character may be that of the backslash.
        text += &chunk.valid().replace('%', "%25").replace('\\', "%5C");
        text.extend(chunk.invalid().iter().map(|byte| format!("%{byte:02X}")));
    }
    shorten(&text, FILE_NAME_BYTES_MAX)
}

/// Makes text safe for a terminal: control characters, and those that hide or reverse text, become escapes such as
/// `\u001b`. JSON has the same escapes, so a line of JSON keeps its meaning.
pub fn printable(text: &str) -> Cow<'_, str> {
    // Persian, Indic scripts and emoji are spelled with the two joiners.
    let needs_escape = |c: char| c.is_control() || is_invisible_or_bidi(c) && !matches!(c, '\u{200c}' | '\u{200d}');
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    text.chars().map(|c| if needs_escape(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() }).collect()
}

/// As `printable`, for a local path. Bytes that are not UTF-8 become escapes such as `\xfc`.
pub fn printable_path(path: &Path) -> String {
    let chunks = path.as_os_str().as_encoded_bytes().utf8_chunks();
    chunks.map(|chunk| format!("{}{}", printable(chunk.valid()), chunk.invalid().escape_ascii())).collect()
}

/// A file name that is safe in any directory, made from the one that the sender proposed.
///
/// It has no path separators, no control characters, no characters that hide or reverse text or that some filesystem
/// refuses, and no dots or blanks at either end. It is never empty and has at most `SAFE_NAME_BYTES_MAX` bytes. A short
/// extension is kept.
pub fn safe_name(name: &str) -> String {
    portable_name(name.rsplit(['/', '\\']).next().unwrap_or_default())
}

/// A path of a sender without hidden files or folders: the leading dot of each part becomes `_`.
pub fn visible_path(path: &str) -> String {
    Vec::from_iter(path.split('/').map(visible_name)).join("/")
}

/// As `visible_path`, for one part.
pub(crate) fn visible_name(name: &str) -> String {
    name.strip_prefix('.').map_or_else(|| name.to_owned(), |rest| format!("_{rest}"))
}

/// As `safe_name`, but a separator is replaced like any other unsafe character.
pub(crate) fn portable_name(name: &str) -> String {
    let replaced: String = name.chars().map(|c| if is_safe(c) { c } else { '_' }).collect();
    let trimmed = replaced.trim_matches(|c: char| c == '.' || c.is_whitespace());
    let shortened = shorten(trimmed, SAFE_NAME_BYTES_MAX);
    let shortened = shortened.trim_end_matches(|c: char| c == '.' || c.is_whitespace());
    if shortened.is_empty() { "image".to_owned() } else { shortened.to_owned() }
}

fn is_safe(c: char) -> bool {
    let is_refused = matches!(c, '/' | '\\' | ':' | '*' | '?' | '"' | '<' | '>' | '|' | '\u{fffc}' | '\u{fffd}');
    !c.is_control() && !is_invisible_or_bidi(c) && !is_refused
}

fn is_invisible_or_bidi(c: char) -> bool {
    matches!(c,
        '\u{061c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}')
}

/// Cuts `name` to `bytes_max` bytes, between two characters, and keeps a short extension.
fn shorten(name: &str, bytes_max: usize) -> String {
    with_suffix(name, "", bytes_max)
}

/// Puts `suffix` before the extension of `name`, and cuts what comes before it until all fits into `bytes_max` bytes.
pub(crate) fn with_suffix(name: &str, suffix: &str, bytes_max: usize) -> String {
    let dot = name.rfind('.').filter(|&dot| dot > 0 && name.len() - dot <= EXTENSION_BYTES_MAX);
    let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
    let end = stem.floor_char_boundary(bytes_max - suffix.len() - extension.len());
    format!("{}{suffix}{extension}", &stem[..end])
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    use std::path::Path;

    use proto::name::check_file_name;

    use super::{SAFE_NAME_BYTES_MAX, file_hint, name_as_text, printable, printable_path, safe_name};

    #[test]
    fn name_in_another_encoding_keeps_all_its_bytes() {
        let text = |bytes: &[u8]| name_as_text(OsStr::from_bytes(bytes));
        assert_eq!(text("100% Müller\\.jpg".as_bytes()), "100% Müller\\.jpg");
        assert_eq!(text(b"100% M\xfcller.jpg"), "100%25 M%FCller.jpg");
        assert_eq!(text(b"\x97\\\x92\xe8\x95\\.jpg"), "%97%5C%92%E8%95%5C.jpg");
        let long = text(&[&[0xfc; 250][..], b".png"].concat());
        assert!(check_file_name(&long).is_ok() && long.ends_with(".png"), "{long}");
    }

    #[test]
    fn terminal_gets_text_only() {
        assert_eq!(printable("a\x1b[2J\n\u{9b}\u{202e}gpj"), "a\\u001b[2J\\u000a\\u009b\\u202egpj");
        assert_eq!(printable("写真 می\u{200c}خواهم.jpg"), "写真 می\u{200c}خواهم.jpg");
        assert_eq!(printable_path(Path::new(OsStr::from_bytes(b"a\r/M\xfcller"))), "a\\u000d/M\\xfcller");
    }

    #[test]
    fn safe_name_cannot_leave_its_directory_or_hide() {
        for (name, expected) in [
            ("photo.jpg", "photo.jpg"),
            ("Bäume im Herbst (2).jpg", "Bäume im Herbst (2).jpg"),
            ("", "image"),
            (".", "image"),
            ("..", "image"),
            ("...", "image"),
            (".bashrc", "bashrc"),
            ("../../etc/passwd", "passwd"),
            ("/etc/passwd", "passwd"),
            ("a/", "image"),
            ("C:\\Windows\\evil.png", "evil.png"),
            ("a\0b\n\x1b[2Jc.png", "a_b__[2Jc.png"),
            ("gnp.\u{202e}gpj.exe", "gnp._gpj.exe"),
            ("a\u{200b}b", "a_b"),
            ("what?*<|>\":.gif", "what_______.gif"),
            ("  blanks  ", "blanks"),
            ("trailing. . .", "trailing"),
            ("-rf", "-rf"),
            ("\u{7f}\u{85}", "__"),
        ] {
            assert_eq!(safe_name(name), expected, "of {name:?}");
        }
    }

    #[test]
    fn long_names_are_cut_at_a_character_and_keep_their_extension() {
        let long = format!("{}.jpeg", "ü".repeat(300));
        let safe = safe_name(&long);
        assert!(safe.len() <= SAFE_NAME_BYTES_MAX && safe.ends_with("ü.jpeg"), "{safe}");
        assert_eq!(safe_name(&"x".repeat(400)), "x".repeat(SAFE_NAME_BYTES_MAX));
        assert_eq!(safe_name(&format!("a.{}", "x".repeat(400))).len(), SAFE_NAME_BYTES_MAX);
        assert_eq!(safe_name(&safe), safe, "a safe name is its own safe name");
    }

    #[test]
    fn hint_of_a_path_is_a_valid_file_name() {
        for path in ["photo.jpg", "/a/b/photo.jpg", "/", "..", ""] {
            assert_eq!(check_file_name(&file_hint(Path::new(path))), Ok(()), "{path}");
        }
        assert_eq!(file_hint(Path::new("/a/b/photo.jpg")), "photo.jpg");
        let raw = [b"\xff".repeat(250).as_slice(), b".png"].concat();
        let hint = file_hint(Path::new(OsStr::from_bytes(&raw)));
        check_file_name(&hint).unwrap();
        assert!(hint.ends_with(".png"));
    }
}
