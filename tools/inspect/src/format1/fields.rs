//! Little-endian integers, checksummed sectors and flatbuffers. Whatever lies outside the bytes is `None`.

/// Headers of files have this size, and end with their CRC-32.
pub const SECTOR_BYTES: usize = 512;

fn array_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

pub fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    array_at(bytes, at).map(u16::from_le_bytes)
}

pub fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    array_at(bytes, at).map(u32::from_le_bytes)
}

pub fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    array_at(bytes, at).map(u64::from_le_bytes)
}

pub fn u128_at(bytes: &[u8], at: usize) -> Option<u128> {
    array_at(bytes, at).map(u128::from_le_bytes)
}

/// Continues the CRC-32 `seed` over `bytes`.
pub fn crc32_from(seed: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(seed);
    hasher.update(bytes);
    hasher.finalize()
}

/// Whether `bytes` begin with `magic` and end with the CRC-32 of all before it.
pub fn is_whole(bytes: &[u8], magic: &[u8; 8]) -> bool {
    let Some((content, crc)) = bytes.split_last_chunk() else { return false };
    content.starts_with(magic) && crc32fast::hash(content) == u32::from_le_bytes(*crc)
}

/// The first sector of `bytes`, if it is whole and of format 1.
pub fn sector<'a>(bytes: &'a [u8], magic: &[u8; 8]) -> Option<&'a [u8]> {
    bytes.get(..SECTOR_BYTES).filter(|sector| is_whole(sector, magic) && u16_at(sector, 8) == Some(1))
}

/// A table of a flatbuffer. Fields are numbered from 0 in the order of the schema; a union takes two numbers.
///
/// The crate `flatbuffers` reads tables safely only through generated code, which would be larger than this whole
/// module.
#[derive(Clone, Copy)]
pub struct FlatTable<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> FlatTable<'a> {
    pub fn root(bytes: &'a [u8]) -> Option<FlatTable<'a>> {
        Some(FlatTable { bytes, at: follow(bytes, 0)? })
    }

    /// The bytes from a scalar or struct on. `None` if it was left out.
    pub fn inline(&self, field: usize) -> Option<&'a [u8]> {
        self.bytes.get(self.position(field)?..)
    }

    /// A `ulong`; one that was left out is 0.
    pub fn u64(&self, field: usize) -> Option<u64> {
        self.inline(field).map_or(Some(0), |bytes| u64_at(bytes, 0))
    }

    /// A `uint`; one that was left out is 0.
    pub fn u32(&self, field: usize) -> Option<u32> {
        self.inline(field).map_or(Some(0), |bytes| u32_at(bytes, 0))
    }

    /// A struct of two `ulong`s.
    pub fn pair(&self, field: usize) -> Option<(u64, u64)> {
        pair(self.inline(field)?)
    }

    pub fn table(&self, field: usize) -> Option<FlatTable<'a>> {
        Some(FlatTable { bytes: self.bytes, at: follow(self.bytes, self.position(field)?)? })
    }

    pub fn text(&self, field: usize) -> Option<&'a str> {
        std::str::from_utf8(self.vector(field, 1)?.1).ok()
    }

    /// A vector of scalars or structs of `width` bytes each; one that was left out is empty.
    pub fn items(&self, field: usize, width: usize) -> Option<std::slice::ChunksExact<'a, u8>> {
        Some(self.vector(field, width)?.1.chunks_exact(width))
    }

    /// A vector of `ulong`s.
    pub fn numbers(&self, field: usize) -> Option<Vec<u64>> {
        self.items(field, 8)?.map(|item| u64_at(item, 0)).collect()
    }

    /// A vector of tables.
    pub fn tables(&self, field: usize) -> Option<Vec<FlatTable<'a>>> {
        let (start, offsets) = self.vector(field, 4)?;
        let table = |at| Some(FlatTable { bytes: self.bytes, at: follow(self.bytes, at)? });
        (start..start + offsets.len()).step_by(4).map(table).collect()
    }

    fn vector(&self, field: usize, width: usize) -> Option<(usize, &'a [u8])> {
        let Some(position) = self.position(field) else { return Some((0, &[])) };
        let at = follow(self.bytes, position)?;
        let length = (u32_at(self.bytes, at)? as usize).checked_mul(width)?;
        Some((at + 4, self.bytes.get(at + 4..)?.get(..length)?))
    }

    fn position(&self, field: usize) -> Option<usize> {
        let back = i32::from_le_bytes(array_at(self.bytes, self.at)?);
        let vtable = self.at.checked_add_signed(-(back as isize))?;
        let vtable = self.bytes.get(vtable..)?.get(..usize::from(u16_at(self.bytes, vtable)?))?;
        u16_at(vtable, 4 + 2 * field).filter(|offset| *offset != 0).map(|offset| self.at + usize::from(offset))
    }
}

/// A struct of two `ulong`s.
pub fn pair(bytes: &[u8]) -> Option<(u64, u64)> {
    Some((u64_at(bytes, 0)?, u64_at(bytes, 8)?))
}

fn follow(bytes: &[u8], at: usize) -> Option<usize> {
    at.checked_add(u32_at(bytes, at)? as usize).filter(|target| *target < bytes.len())
}
