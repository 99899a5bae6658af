//! Other ways to store a field than that of its type: `#[wire(with = sparse)]`.

use flatbuffers::Vector;

use super::{DecodeError, Encoder, Offset, Put, Take};
use crate::grants::KeyId;
use crate::limits::TEXT_BYTES_MAX;

pub(crate) type Bytes = Offset<Vector<'static, u8>>;
type Taken<T> = Result<T, DecodeError>;

/// Bytes with a zero after them. The builder copies those in one piece, but pushes the items of other lists one by one.
pub(crate) mod bytes {
    use super::{Bytes, Encoder, Offset, Taken, Vector};

    pub fn put(bytes: &[u8], encoder: &mut Encoder) -> Bytes {
        Offset::new(encoder.builder.create_byte_string(bytes).value())
    }

    pub fn take(found: Vector<'_, u8>) -> Taken<Vec<u8>> {
        Ok(found.bytes().to_vec())
    }
}

/// A text for people, cut to at most `TEXT_BYTES_MAX`.
pub(crate) mod text {
    use super::{Encoder, Offset, TEXT_BYTES_MAX, Taken};

    pub fn put(text: &str, encoder: &mut Encoder) -> Offset<&'static str> {
        encoder.builder.create_string(&text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
    }

    pub fn take(text: &str) -> Taken<String> {
        Ok(text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned())
    }
}

/// Always written, but empty if another program left it out.
pub(crate) mod optional {
    use super::{Encoder, Put, Take, Taken};

    pub fn put<T: Put>(value: &T, encoder: &mut Encoder) -> T::Out {
        value.put(encoder)
    }

    pub fn take<Found, T: Take<Found> + Default>(found: Option<Found>) -> Taken<T> {
        found.map_or_else(|| Ok(T::default()), T::take)
    }
}

/// Left out if it is empty.
pub(crate) mod sparse {
    pub use super::optional::take;
    use super::{Encoder, Put};

    pub fn put<T: Put + Default + PartialEq>(value: &T, encoder: &mut Encoder) -> Option<T::Out> {
        if *value == T::default() {
            return None;
        }
        Some(value.put(encoder))
    }
}

/// A number for which 0 means none.
pub(crate) mod zero {
    use super::{Encoder, Put, Take, Taken};

    pub fn put<T: Put<Out: Default>>(value: &Option<T>, encoder: &mut Encoder) -> T::Out {
        value.put(encoder).unwrap_or_default()
    }

    pub fn take<Found: Default + PartialEq, T: Take<Found>>(found: Found) -> Taken<Option<T>> {
        if found == Found::default() { Ok(None) } else { T::take(found).map(Some) }
    }
}

/// A weight, for which 255 means none.
pub(crate) mod weight {
    use super::{Encoder, Taken};

    pub fn put(weight: &Option<u8>, _: &mut Encoder) -> u8 {
        weight.unwrap_or(u8::MAX)
    }

    pub fn take(found: u8) -> Taken<Option<u8>> {
        Ok(Some(found).filter(|&weight| weight != u8::MAX))
    }
}

/// A key, or no bytes.
pub(crate) mod key {
    use super::{Bytes, Encoder, KeyId, Take, Taken, Vector, bytes};

    pub fn put(key: &Option<KeyId>, encoder: &mut Encoder) -> Bytes {
        bytes::put(key.as_ref().map_or(&[], |key| &key.0[..]), encoder)
    }

    pub fn take(found: Vector<'_, u8>) -> Taken<Option<KeyId>> {
        if found.is_empty() { Ok(None) } else { KeyId::take(found).map(Some) }
    }
}
