//! The rules for names. The codecs check every message, so no other code has to check names again.

use crate::limits::{
    ADDRESS_BYTES_MAX, FILE_NAME_BYTES_MAX, INTERNAL_NAME_BYTES_MAX, LINK_NAME_BYTES_MAX, NAME_BYTES_MAX,
};

/// Why a client name or a file name is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NameError {
    /// A client name needs at least one character.
    #[error("the name is empty")]
    Empty,
    /// More than `NAME_BYTES_MAX` or `FILE_NAME_BYTES_MAX` bytes.
    #[error("the name has {found} bytes, at most {max} are allowed")]
    TooLong {
        /// Bytes of the name.
        found: usize,
        /// Bytes allowed.
        max: usize,
    },
    /// A client name may have only ASCII letters, digits, '.', '_' and '-'. A file name may not have '/' or NUL.
    #[error("the name has {found:?} at byte {position}, which is not allowed there")]
    BadCharacter {
        /// The first character that is not allowed.
        found: char,
        /// Where it begins.
        position: usize,
    },
    /// The file name is "." or "..".
    #[error("the file name names a directory")]
    Directory,
    /// The name of a link looks like the id of a cluster.
    #[error("the name of a link must not consist of 32 hexadecimal digits")]
    LooksLikeId,
}

/// Whether `name` may be the name of a client: 1 to `NAME_BYTES_MAX` ASCII letters, digits, '.', '_' and '-'.
///
/// '@' is not allowed: it separates the name of a client from that of its cluster.
pub fn check_name(name: &str) -> Result<(), NameError> {
    check_word(name, NAME_BYTES_MAX)
}

/// Whether `name` may be the name of a link: as that of a client, but shorter, and not like the id of a cluster.
pub fn check_link_name(name: &str) -> Result<(), NameError> {
    check_word(name, LINK_NAME_BYTES_MAX)?;
    let looks_like_id = name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    if looks_like_id { Err(NameError::LooksLikeId) } else { Ok(()) }
}

/// Whether images may be sent to `name`: a client, or `client@link`.
pub fn check_receiver(name: &str) -> Result<(), NameError> {
    match name.split_once('@') {
        Some((client, link)) => check_name(client).and_then(|()| check_link_name(link)),
        None => check_name(name),
    }
}

/// Whether nodes may use `name` among themselves: also for outboxes, and for senders in other clusters (see `links`).
pub fn check_internal_name(name: &str) -> Result<(), NameError> {
    let Some((client, rest)) = name.split_once('@') else { return check_name(name) };
    if !client.is_empty() {
        check_name(client)?;
    }
    let (cluster, number) = rest.split_once('/').unwrap_or((rest, "0"));
    check_word(cluster, LINK_NAME_BYTES_MAX)?;
    check_word(number, 2)
}

/// Whether names that nodes use among themselves may begin with `prefix`.
pub fn check_prefix(prefix: &str) -> Result<(), NameError> {
    if prefix.len() > INTERNAL_NAME_BYTES_MAX {
        return Err(NameError::TooLong { found: prefix.len(), max: INTERNAL_NAME_BYTES_MAX });
    }
    reject_characters(prefix, |character| !(character.is_ascii_alphanumeric() || "._-@/".contains(character)))
}

fn check_word(name: &str, bytes_max: usize) -> Result<(), NameError> {
    if name.is_empty() {
        return Err(NameError::Empty);
    }
    if name.len() > bytes_max {
        return Err(NameError::TooLong { found: name.len(), max: bytes_max });
    }
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if name.bytes().all(allowed) {
        return Ok(());
    }
    reject_characters(name, |character| !character.is_ascii() || !allowed(character as u8))
}

/// Whether `text` has the form "host:port". The host need not exist.
pub fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_host = !host.is_empty() && !host.contains(|c: char| c == '/' || c.is_whitespace() || c.is_control());
    is_host && port.parse::<u16>().is_ok() && text.len() <= ADDRESS_BYTES_MAX
}

/// Whether an image may have the file name `name`: at most `FILE_NAME_BYTES_MAX` bytes, no '/' or NUL, not "." or "..".
///
/// It may be empty if the sender gave none. It is only a hint: receivers put a number in front when they write a file.
pub fn check_file_name(name: &str) -> Result<(), NameError> {
    if name.len() > FILE_NAME_BYTES_MAX {
        return Err(NameError::TooLong { found: name.len(), max: FILE_NAME_BYTES_MAX });
    }
    if matches!(name, "." | "..") {
        return Err(NameError::Directory);
    }
    reject_characters(name, |character| matches!(character, '/' | '\0'))
}

fn reject_characters(name: &str, bad: impl Fn(char) -> bool) -> Result<(), NameError> {
    match name.char_indices().find(|&(_, character)| bad(character)) {
        Some((position, found)) => Err(NameError::BadCharacter { found, position }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::{NameError, check_file_name, check_internal_name, check_name, check_receiver, is_address};

    fn check(verdict: Result<(), NameError>, expected: &str) {
        let text = verdict.map_or_else(|error| error.to_string(), |()| "ok".to_owned());
        assert_eq!(text, expected);
    }

    #[test]
    fn client_name_is_letters_digits_dot_underscore_and_dash() {
        check(check_name("gallery"), "ok");
        check(check_name("A-z_0.9"), "ok");
        check(check_name(&"x".repeat(128)), "ok");
        check(check_name(""), "the name is empty");
        check(check_name(&"x".repeat(129)), "the name has 129 bytes, at most 128 are allowed");
        check(check_name("gallery@other"), "the name has '@' at byte 7, which is not allowed there");
        check(check_name("a b"), "the name has ' ' at byte 1, which is not allowed there");
        check(check_name("bäume"), "the name has 'ä' at byte 1, which is not allowed there");
        check(check_name("a\0"), "the name has '\\0' at byte 1, which is not allowed there");
    }

    #[test]
    fn receiver_may_be_a_client_of_a_link() {
        check(check_receiver("gallery"), "ok");
        check(check_receiver("gallery@east"), "ok");
        check(check_receiver("@east/3"), "the name is empty");
        check(check_receiver("gallery@"), "the name is empty");
        check(check_receiver("gallery@east@west"), "the name has '@' at byte 4, which is not allowed there");
        check(check_receiver(&format!("a@{}", "e".repeat(33))), "the name has 33 bytes, at most 32 are allowed");
        let id = format!("a@{:032x}", 77);
        check(check_receiver(&id), "the name of a link must not consist of 32 hexadecimal digits");
        check(check_internal_name(&id), "ok");
        check(check_internal_name("@east/15"), "ok");
        check(check_internal_name("@east/3/4"), "the name has 3 bytes, at most 2 are allowed");
    }

    #[test]
    fn address_is_a_host_and_a_port() {
        for address in ["localhost:7400", "127.0.0.1:0", "[::1]:7400", "::1:7400", "node-1.example.org:65535"] {
            assert!(is_address(address), "{address}");
        }
        for text in
            ["", ":", "localhost", "7400", ":7400", "a:", "a:65536", "a:-1", "http://a:7400", "a:7400/", "a b:1"]
        {
            assert!(!is_address(text), "{text}");
        }
    }

    #[test]
    fn file_name_is_never_a_path() {
        check(check_file_name(""), "ok");
        check(check_file_name("Bäume im Herbst (2).jpg"), "ok");
        check(check_file_name("...jpg"), "ok");
        check(check_file_name(&"x".repeat(255)), "ok");
        check(check_file_name(&"x".repeat(256)), "the name has 256 bytes, at most 255 are allowed");
        check(check_file_name("../x"), "the name has '/' at byte 2, which is not allowed there");
        check(check_file_name("x\0.jpg"), "the name has '\\0' at byte 1, which is not allowed there");
        check(check_file_name("."), "the file name names a directory");
        check(check_file_name(".."), "the file name names a directory");
    }
}
