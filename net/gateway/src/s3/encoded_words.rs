//! Encodes and decodes labels in headers. As in S3, text beyond printable ASCII travels as the encoded words of RFC
//! 2047.

use axum::http::HeaderValue;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;

/// Encodes a text if a header cannot carry it unchanged, or if `decoded` would change it.
pub fn encoded(text: &str) -> HeaderValue {
    let is_plain =
        text.bytes().all(|byte| matches!(byte, b' '..=b'~')) && text.trim() == text && decoded(text).is_none();
    let text = if is_plain { text.to_owned() } else { format!("=?UTF-8?B?{}?=", STANDARD.encode(text)) };
    HeaderValue::try_from(text).expect("it is printable")
}

/// `None` unless the whole value is encoded words in UTF-8.
pub fn decoded(value: &str) -> Option<String> {
    let words: Option<Vec<Vec<u8>>> = value.split(' ').map(bytes_of).collect();
    String::from_utf8(words?.concat()).ok()
}

fn bytes_of(word: &str) -> Option<Vec<u8>> {
    let (charset, rest) = word.strip_prefix("=?")?.strip_suffix("?=")?.split_once('?')?;
    if !charset.eq_ignore_ascii_case("utf-8") {
        return None;
    }
    match rest.split_once('?')? {
        ("B" | "b", text) => STANDARD.decode(text).ok(),
        ("Q" | "q", text) => {
            Some(percent_decode_str(&text.replace('%', "%25").replace('_', " ").replace('=', "%")).collect())
        }
        _ => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn every_value_comes_back_as_it_was() {
        for text in ["plain", "", " a ", "Prüfung", "a\nb", "=?UTF-8?B?YQ==?=", "=?x"] {
            let header = encoded(text);
            let header = header.to_str().unwrap();
            assert_eq!(decoded(header).as_deref().unwrap_or(header), text);
        }
        assert_eq!(decoded("=?utf-8?q?5%_Pr=C3?= =?UTF-8?Q?=BCfung?=").unwrap(), "5% Prüfung");
    }
}
