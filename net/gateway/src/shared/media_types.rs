//! Detects the image formats that a browser may show inline, by their magic bytes. Everything else is a download: an
//! SVG, for example, may contain scripts, which would run as part of this site.

/// The media type of an image that begins with these bytes.
pub fn sniff_image_type(head: &[u8]) -> Option<&'static str> {
    let is = |offset: usize, magic: &[u8]| head.get(offset..).is_some_and(|rest| rest.starts_with(magic));
    Some(match head {
        _ if is(0, b"\xff\xd8\xff") => "image/jpeg",
        _ if is(0, b"\x89PNG\r\n\x1a\n") => "image/png",
        _ if is(0, b"GIF87a") || is(0, b"GIF89a") => "image/gif",
        _ if is(0, b"RIFF") && is(8, b"WEBP") => "image/webp",
        _ if is(4, b"ftypavif") || is(4, b"ftypavis") => "image/avif",
        _ if is(0, b"BM") => "image/bmp",
        _ => return None,
    })
}

/// The sender's content type without its parameters, if no browser runs a file of that type.
pub fn safe_image_type(content_type: &str) -> Option<String> {
    let kind = content_type.split(';').next()?.trim().to_ascii_lowercase();
    let subtype = kind.strip_prefix("image/")?;
    // That leaves out `+xml`, and lists of types, of which a browser takes the last.
    let is_plain = subtype.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
    if is_plain && !subtype.contains("svg") { Some(kind) } else { None }
}

#[cfg(test)]
mod tests {
    use super::sniff_image_type;

    #[test]
    fn only_raster_images_are_shown() {
        assert_eq!(sniff_image_type(b"\xff\xd8\xff\xe0\0\x10JFIF"), Some("image/jpeg"));
        assert_eq!(sniff_image_type(b"RIFF\0\0\0\0WEBPVP8 "), Some("image/webp"));
        for other in [&b""[..], b"\xff\xd8", b"<svg xmlns=", b"<!DOCTYPE html>", b"RIFF\0\0\0\0WAVE", b"II*\0"] {
            assert_eq!(sniff_image_type(other), None, "{other:?}");
        }
    }
}
