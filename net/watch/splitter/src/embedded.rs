//! Parses what the segments of a JPEG say about other images: Exif, JFXX and Photoshop thumbnails, the Multi-Picture
//! Format of CIPA DC-007, and gain maps. Editors leave such segments behind, so none of it is certain.

use memchr::memmem;

const IMAGES_MAX: usize = 1024;
const THUMBNAIL_OFFSET: usize = 0x0201;
const MP_ENTRIES: usize = 0xb002;
const MP_ENTRY_BYTES: usize = 16;
/// The gain map of ISO 21496-1 has its values after this. The main image has only four bytes of versions.
const ISO_GAIN_MAP: &[u8] = b"urn:iso:std:iso:ts:21496:-1\0";
/// Photoshop's resource 1036 has so many bytes before its thumbnail.
const PHOTOSHOP_HEAD_BYTES: usize = 40;

/// The thumbnails and secondary images that a JPEG announces. Offsets count from the JPEG's start.
#[derive(Default)]
pub struct EmbeddedImages {
    pub thumbnails: Vec<usize>,
    /// The images that follow the JPEG's end marker.
    pub further: Vec<SecondaryImage>,
    has_index: bool,
    has_secondary_marker: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecondaryImage {
    /// 0 if unknown.
    pub offset: usize,
    pub length: usize,
}

impl EmbeddedImages {
    /// Whether the JPEG says that it belongs to another image.
    pub fn is_secondary(&self) -> bool {
        self.has_secondary_marker && !self.has_index && self.further.is_empty()
    }

    /// Parses a segment, given with its marker, which may be truncated. Adding it again changes nothing.
    pub fn add(&mut self, offset: usize, segment: &[u8]) {
        let data = &segment[4..];
        let thumbnail = match segment[1] {
            0xe0 if data.starts_with(b"JFXX\0\x10") => Some(6),
            0xe1 if let Some(tiff) = data.strip_prefix(b"Exif\0\0") => {
                TagDirectories(tiff).thumbnail().map(|at| 6 + at)
            }
            0xed => memmem::find(data, b"8BIM\x04\x0c").map(|at| at + PHOTOSHOP_HEAD_BYTES),
            _ => None,
        };
        let is_new = |at: &usize| self.thumbnails.len() < IMAGES_MAX && !self.thumbnails.contains(at);
        let length = usize::from(u16::from_be_bytes([segment[2], segment[3]]));
        // If the segment was cut just there, the next frame is in its place.
        let has_exif = |at: usize| data.windows(6).skip(at).take(32).any(|word| word == b"Exif\0\0");
        let thumbnail = thumbnail.filter(|at| *at < length && !has_exif(*at)).map(|at| offset + 4 + at).filter(is_new);
        self.thumbnails.extend(thumbnail);
        match segment[1] {
            0xe1 if data.starts_with(b"http://ns.adobe.com/xap/") => self.add_xmp(&String::from_utf8_lossy(data)),
            0xe2 if data.starts_with(ISO_GAIN_MAP) => self.has_secondary_marker |= data.len() > ISO_GAIN_MAP.len() + 4,
            0xe2 if let Some(tiff) = data.strip_prefix(b"MPF\0") => match TagDirectories(tiff).further(offset + 8) {
                Some(further) => {
                    self.further = further;
                    self.has_index = true;
                }
                None => self.has_secondary_marker = true,
            },
            _ => {}
        }
    }

    fn add_xmp(&mut self, text: &str) {
        self.has_secondary_marker |= text.contains("hdrgm:GainMapMax") || text.contains("apdi:AuxiliaryImageType");
        if self.further.is_empty() {
            let number =
                |rest: &str| rest.split(['=', '"', '\'', '>', '<']).find(|word| !word.is_empty())?.parse().ok();
            let lengths = text.split("Item:Length").skip(1).filter_map(number).filter(|length: &u32| *length > 0);
            self.further
                .extend(lengths.take(IMAGES_MAX).map(|length| SecondaryImage { offset: 0, length: length as usize }));
        }
    }
}

/// Directories of tags, as Exif and the Multi-Picture Format have them. `None` if something is missing.
struct TagDirectories<'a>(&'a [u8]);

impl TagDirectories<'_> {
    fn thumbnail(&self) -> Option<usize> {
        let first = self.number(4, 4)?;
        let second = self.number(first + 2 + 12 * self.number(first, 2)?, 4).filter(|at| *at > 0)?;
        self.number(self.field(second, THUMBNAIL_OFFSET)? + 8, 4)
    }

    /// The secondary images that a Multi-Picture index lists. `base` is the offset of the index itself.
    fn further(&self, base: usize) -> Option<Vec<SecondaryImage>> {
        let field = self.field(self.number(4, 4)?, MP_ENTRIES)?;
        let entries = self.number(field + 8, 4)?;
        let entry = |number| {
            let at = entries + number * MP_ENTRY_BYTES;
            Some(SecondaryImage { offset: base + self.number(at + 8, 4)?, length: self.number(at + 4, 4)? })
        };
        let count = (self.number(field + 4, 4)? / MP_ENTRY_BYTES).min(IMAGES_MAX);
        let mut further = Vec::from_iter((1..count).filter_map(entry).filter(|image| image.length > 0));
        further.sort_unstable();
        Some(further)
    }

    fn field(&self, directory: usize, tag: usize) -> Option<usize> {
        let fields = (0..self.number(directory, 2)?).map(|number| directory + 2 + 12 * number);
        fields.take_while(|at| *at < self.0.len()).find(|at| self.number(*at, 2) == Some(tag))
    }

    fn number(&self, at: usize, length: usize) -> Option<usize> {
        let bytes = self.0.get(at..at + length)?.iter();
        let add = |sum, byte: &u8| sum << 8 | usize::from(*byte);
        Some(if self.0.starts_with(b"MM") { bytes.fold(0, add) } else { bytes.rev().fold(0, add) })
    }
}
