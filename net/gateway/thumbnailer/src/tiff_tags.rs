//! Overwrites tags in the first directory of a TIFF. A *word* has 4 bytes, or 8 in a BigTIFF.
//!
//! ```text
//! file        "II" or "MM" (big-endian), 42 or 43 (BigTIFF), padding to a word, offset of the directory (a word)
//! directory   number of entries (2 bytes, or 8 in a BigTIFF), the entries
//! entry       tag (2 bytes), type (2), number of values (a word), value (a word)
//! ```

use tiff::tags::{Tag, Type};

/// Gives each of these tags a single value, if the file has the tag. `None` if its directory is damaged.
pub fn overwrite(file: &mut [u8], tags: &[(Tag, usize)]) -> Option<()> {
    let is_big_endian = file.starts_with(b"MM");
    let decode = |bytes: &[u8]| {
        let append = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
        let number = if is_big_endian { bytes.iter().fold(0, append) } else { bytes.iter().rfold(0, append) };
        usize::try_from(number).ok()
    };
    let encode = |number: u32, width: usize| {
        let mut bytes = u64::from(number).to_le_bytes()[..width].to_vec();
        if is_big_endian {
            bytes.reverse();
        }
        bytes
    };
    let (count_bytes, word) = if decode(file.get(2..4)?)? == 43 { (8, 8) } else { (2, 4) };
    let directory = decode(file.get(word..2 * word)?)?;
    let (count, entries) = file.get_mut(directory..)?.split_at_mut_checked(count_bytes)?;
    for entry in entries.chunks_exact_mut(4 + 2 * word).take(decode(count)?) {
        let found = decode(&entry[..2])?;
        if let Some(&(_, value)) = tags.iter().find(|(tag, _)| usize::from(tag.to_u16()) == found) {
            let rest = [encode(Type::LONG.to_u16().into(), 2), encode(1, word), encode(value.try_into().ok()?, 4)];
            entry[2..8 + word].copy_from_slice(&rest.concat());
        }
    }
    Some(())
}
