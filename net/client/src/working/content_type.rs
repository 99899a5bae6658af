//! The content type of bytes that a worker has made.

/// The number of leading bytes that `content_type_of` needs.
pub const TYPE_BYTES: usize = 16;

/// The type that the first bytes show, or else the one that the name says.
pub fn content_type_of(first_bytes: &[u8], name: Option<&str>) -> Option<&'static str> {
    let has = |offset: usize, magic: &[u8]| first_bytes.get(offset..).is_some_and(|rest| rest.starts_with(magic));
    Some(match first_bytes {
        _ if has(0, b"\xff\xd8\xff") => "image/jpeg",
        _ if has(0, b"\x89PNG\r\n\x1a\n") => "image/png",
        _ if has(0, b"GIF87a") || has(0, b"GIF89a") => "image/gif",
        _ if has(0, b"RIFF") && has(8, b"WEBP") => "image/webp",
        _ if has(4, b"ftypavif") || has(4, b"ftypavis") => "image/avif",
        _ if has(4, b"ftypheic") || has(4, b"ftypheix") => "image/heic",
        _ if has(0, b"\0\0\0\x0cjP  ") => "image/jp2",
        _ if has(0, b"\0\0\0\x0cJXL ") => "image/jxl",
        _ if has(0, b"BM") && has(6, &[0; 4]) => "image/bmp",
        _ if has(0, b"%PDF-") => "application/pdf",
        [b'I', b'I', b'*' | b'+', 0, ..] | [b'M', b'M', 0, b'*' | b'+', ..] => "image/tiff",
        _ => return mime_guess::from_path(name?).first_raw(),
    })
}
