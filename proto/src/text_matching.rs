//! Text comparison for patterns, rules, searches and erasures: Unicode normalisation, case folding and globs. What is
//! stored keeps its bytes.
//!
//! Every node must decide alike. So the tables are fixed, and a test fails if they change: other tables need a new
//! `Version`.

mod case;

use std::borrow::Cow;

use unicode_normalization::{UnicodeNormalization, is_nfc};

/// One spelling for texts that differ only in how their accents are stored: Unicode's NFC.
pub fn normalized(text: &str) -> Cow<'_, str> {
    if text.is_ascii() || is_nfc(text) { text.into() } else { text.nfc().collect::<String>().into() }
}

/// One spelling for texts that also differ in case. It has as many characters as `normalized`.
pub fn case_folded(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.nfc().map(fold).collect() }
}

/// Whether two values of a label are equal. `7.0` is `7`, since some languages cannot tell them apart.
pub fn is_same_value(one: &str, other: &str) -> bool {
    one == other || normalized(without_zero_fraction(one)) == normalized(without_zero_fraction(other))
}

/// The other way to write a boolean. The Python module of version 0.2.0 wrote `True`; later ones write `true`.
pub fn other_spelling(value: &str) -> Option<&'static str> {
    match value {
        "true" => Some("True"),
        "True" => Some("true"),
        "false" => Some("False"),
        "False" => Some("false"),
        _ => None,
    }
}

/// Whether two values of a label match.
pub fn is_equivalent(one: &str, other: &str) -> bool {
    is_same_value(one, other) || other_spelling(one) == Some(other)
}

/// Whether two texts are equal if letter case is ignored.
pub(crate) fn is_same_but_for_case(one: &str, other: &str) -> bool {
    if one.is_ascii() && other.is_ascii() {
        one.eq_ignore_ascii_case(other)
    } else {
        case_folded(one) == case_folded(other)
    }
}

/// Whether a pattern fits a whole path or its file name. Both are `case_folded`; ASCII letters need not be.
pub fn path_matches(pattern: &str, path: &str) -> bool {
    glob_matches(pattern, path)
        || !pattern.contains('/') && path.rsplit_once('/').is_some_and(|(_, name)| glob_matches(pattern, name))
}

/// Whether a pattern fits a text. `*` stands for any text, and ASCII letters match in either case.
///
/// Texts are short, and most rules fail at once. So a plain walk beats preparing a search for each part.
pub(crate) fn glob_matches(pattern: &str, text: &str) -> bool {
    let mut pattern = pattern.as_bytes();
    let mut text = text.as_bytes();
    let mut retry = None; // what follows the last star, and from where that was tried
    loop {
        match (pattern, text) {
            ([b'*'], _) | ([], []) => return true,
            ([b'*', rest @ ..], _) => {
                pattern = rest;
                retry = Some((rest, text));
            }
            ([wanted, rest @ ..], [found, more @ ..]) if wanted.eq_ignore_ascii_case(found) => {
                pattern = rest;
                text = more;
            }
            _ => {
                let Some((rest, [_, more @ ..])) = retry else { return false };
                pattern = rest;
                text = more;
                retry = Some((rest, more));
            }
        }
    }
}

fn fold(letter: char) -> char {
    let code = u32::from(letter);
    let runs = &case::RUNS[..case::RUNS.partition_point(|(first, ..)| *first <= code)];
    let run = runs.last().filter(|(first, last, step, _)| code <= *last && (code - first).is_multiple_of(*step));
    run.and_then(|(.., added)| char::from_u32(code.wrapping_add_signed(*added))).unwrap_or(letter.to_ascii_lowercase())
}

fn without_zero_fraction(value: &str) -> &str {
    let is_whole = |number: &&str| {
        matches!(
            number.strip_prefix('-').unwrap_or(number).as_bytes(),
            [b'0'] | [b'1'..=b'9', ..] if number.bytes().skip(1).all(|digit| digit.is_ascii_digit())
        )
    };
    value.strip_suffix(".0").filter(is_whole).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use unicode_normalization::char::canonical_combining_class;

    use super::*;
    use crate::checksum::crc64;
    use crate::grants::matches;

    #[test]
    fn tables_never_change() {
        let mut all = String::new();
        for letter in ('\0'..'\u{20000}').chain('\u{2f800}'..'\u{2fb00}') {
            let apart: String = letter.to_string().nfd().collect();
            all.extend([fold(letter), canonical_combining_class(letter).into()]);
            all += &apart;
            all += &normalized(&apart);
        }
        assert_eq!(crc64(all.as_bytes()), 17_090_968_028_122_088_664);
    }

    #[test]
    fn case_and_accents_fold_in_every_alphabet() {
        let same = [("PRU\u{308}FUNG", "prüfung"), ("ΟΔΌΣ", "οδός"), ("ЛИЧНОЕ", "личное"), ("\u{1112}\u{1161}", "하")];
        for (one, other) in same {
            assert_eq!(case_folded(one), case_folded(other));
        }
        for (one, other) in [("prufung", "prüfung"), ("maße", "masse"), ("２", "2")] {
            assert_ne!(case_folded(one), case_folded(other));
        }
    }

    #[test]
    fn values_are_equal_only_if_nobody_could_mean_them_apart() {
        for (one, other) in [("e\u{301}", "é"), ("7.0", "7"), ("-10", "-10.0"), ("0.0", "0")] {
            assert!(is_same_value(one, other), "{one} {other}");
        }
        for (one, other) in
            [("fail", "FAIL"), ("1.10", "1.1"), ("07.0", "07"), ("1.2.0", "1.2"), ("v1.0", "v1"), (".0", "")]
        {
            assert!(!is_same_value(one, other), "{one} {other}");
        }
    }

    #[test]
    fn walk_agrees_with_the_patterns_of_keys_but_ignores_case() {
        let words = |letters: [char; 3]| {
            (0..=4).flat_map(move |length| {
                (0..3usize.pow(length))
                    .map(move |code| String::from_iter((0..length).map(|at| letters[code / 3usize.pow(at) % 3])))
            })
        };
        for pattern in words(['a', 'é', '*']) {
            for text in words(['a', 'é', 'A']) {
                assert_eq!(glob_matches(&pattern, &text), matches(&pattern, &text.to_lowercase()), "{pattern} {text}");
            }
        }
    }
}
