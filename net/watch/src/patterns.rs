//! The glob patterns of `--include` and `--exclude`. What was typed may have several interpretations, and each of them
//! counts: a pattern or a plain name, one item or a list, a path below the directory or one that leads through it.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use globset::GlobBuilder;
use heliograph::files::file_name::printable;
use proto::text_matching::case_folded;
use regex_automata::meta::Regex;

use crate::error::Error;

const INCLUDE: &str = "--include";
const EXCLUDE: &str = "--exclude";

/// Which entries of one directory the user wants.
pub struct Patterns {
    include: Vec<Pattern>,
    exclude: Vec<Pattern>,
}

/// One item of a list.
struct Pattern {
    shown: String,
    interpretations: Regex,
    has_matched: Cell<bool>,
}

impl Patterns {
    /// Fails if a pattern is invalid.
    pub fn new(include: &[String], exclude: &[String], directory: &Path) -> Result<Patterns, Error> {
        let directory = directory.canonicalize().unwrap_or_default();
        Ok(Patterns { include: parse(INCLUDE, include, &directory)?, exclude: parse(EXCLUDE, exclude, &directory)? })
    }

    /// Whether an entry is wanted. `path` is relative to the directory. Folders can only be excluded.
    pub fn allow(&self, path: &Path, is_folder: bool) -> bool {
        if self.include.is_empty() && self.exclude.is_empty() {
            return true;
        }
        let path = case_folded(&path.to_string_lossy());
        let is_included = is_folder || self.include.is_empty() || match_all(&self.include, &path);
        !match_all(&self.exclude, &path) && is_included
    }

    /// The patterns that have matched nothing in any call of `allow`, each with its flag.
    pub fn unmatched(&self) -> Vec<String> {
        let all = self.include.iter().chain(&self.exclude);
        all.filter(|pattern| !pattern.has_matched.get()).map(|pattern| pattern.shown.clone()).collect()
    }
}

/// Tries every pattern, and returns whether any matches.
fn match_all(patterns: &[Pattern], path: &str) -> bool {
    let mut is_match = false;
    for pattern in patterns.iter().filter(|pattern| pattern.interpretations.is_match(path)) {
        pattern.has_matched.set(true);
        is_match = true;
    }
    is_match
}

fn parse(flag: &'static str, values: &[String], directory: &Path) -> Result<Vec<Pattern>, Error> {
    let mut patterns = Vec::new();
    for value in values {
        let wrong = |error: String| Error::Setting(flag, error);
        let whole = interpretations_of(value, directory).map_err(wrong)?;
        for item in items_of(flag, value) {
            let own = interpretations_of(item, directory).map_err(wrong)?;
            let interpretations =
                Regex::new_many(&[&own[..], &whole].concat()).map_err(|error| wrong(error.to_string()))?;
            let shown = format!("{flag} '{}'", printable(item));
            patterns.push(Pattern { shown, interpretations, has_matched: Cell::new(false) });
        }
    }
    Ok(patterns)
}

/// The items of a list, or the value itself if its commas belong to a name, as in `*,v`.
fn items_of<'v>(flag: &str, value: &'v str) -> Vec<&'v str> {
    let mut items = Vec::new();
    let mut start = 0;
    for end in value.match_indices(',').map(|(at, _)| at) {
        // What precedes a comma in braces, in brackets or after a backslash is not a complete pattern.
        if GlobBuilder::new(value[start..end].trim()).build().is_ok() {
            items.push(value[start..end].trim());
            start = end + 1;
        }
    }
    items.push(value[start..].trim());
    items.retain(|item| !item.is_empty());
    let is_item = |item: &&str| {
        let matches_everything = item.chars().all(|letter| matches!(letter, '*' | '/'));
        // `Smith, J*` must not send everything that begins with a J.
        !matches_everything && (flag == EXCLUDE || item.contains(['*', '?', '.']))
    };
    if start > 0 && !items.is_empty() && items.iter().all(is_item) { items } else { vec![value] }
}

// Case is ignored in every alphabet, and so is how accents are stored. A pattern such as `scans [old]` also matches the
// name that is spelled exactly so. Below `/srv/camera`, the pattern `/srv/camera/private` means `/private`.
/// Regular expressions for folded paths below the directory.
fn interpretations_of(text: &str, directory: &Path) -> Result<Vec<String>, String> {
    let text = text.trim_end_matches('/');
    let usual = match text.strip_prefix("./").or(text.strip_prefix('/')) {
        Some(rest) => ("", rest),
        None if text.contains('/') => ("", text),
        None => ("**/", text),
    };
    let inner = below(text, directory);
    let mut interpretations = Vec::new();
    for (folders, rest) in [usual].into_iter().chain(inner.as_deref().map(|rest| ("", rest))) {
        let rest = case_folded(rest);
        let plain = globset::escape(&rest).replace('\\', r"\\");
        interpretations.push(expression_of(&format!("{folders}{rest}"))?);
        interpretations.extend(expression_of(&format!("{folders}{plain}")));
    }
    Ok(interpretations)
}

/// The rest of a path that leads through the directory, by any link.
fn below(text: &str, directory: &Path) -> Option<String> {
    let path = match text.strip_prefix("~/") {
        Some(rest) => std::env::home_dir()?.join(rest),
        None => PathBuf::from(text),
    };
    let start = path.ancestors().skip(1).find(|start| start.canonicalize().is_ok_and(|real| real == directory))?;
    Some(path.strip_prefix(start).ok()?.to_str()?.to_owned())
}

/// `globset` matches bytes, so `?` and `[ä]` would each stand for half a letter. This is its expression for whole
/// letters.
fn expression_of(glob: &str) -> Result<String, String> {
    let glob = GlobBuilder::new(glob).literal_separator(true).build().map_err(|error| error.to_string())?;
    let mut rest = glob.regex().trim_start_matches("(?-u)");
    let mut bytes = b"(?s)".to_vec();
    while let Some((plain, escaped)) = rest.split_once('\\') {
        bytes.extend(plain.bytes());
        let byte = escaped.strip_prefix('x').and_then(|digits| u8::from_str_radix(digits.get(..2)?, 16).ok());
        match byte {
            Some(byte) => bytes.push(byte),
            None => bytes.extend([b'\\', escaped.as_bytes()[0]]),
        }
        rest = &escaped[if byte.is_some() { 3 } else { 1 }..];
    }
    bytes.extend(rest.bytes());
    String::from_utf8(bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn patterns(include: &[&str], exclude: &[&str], directory: &Path) -> Result<Patterns, Error> {
        let texts = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>();
        Patterns::new(&texts(include), &texts(exclude), directory)
    }

    fn check(include: &[&str], exclude: &[&str], allowed: &[&str], left_out: &[&str]) -> Vec<String> {
        let patterns = patterns(include, exclude, Path::new("")).unwrap();
        for path in allowed.iter().chain(left_out) {
            let is_allowed = patterns.allow(Path::new(path.trim_end_matches('/')), path.ends_with('/'));
            assert_eq!(is_allowed, allowed.contains(path), "{include:?} {exclude:?} {path}");
        }
        patterns.unmatched()
    }

    #[test]
    fn pattern_is_for_the_name_unless_it_has_a_slash() {
        check(
            &["*.{jpg,cr3}", "raw/*"],
            &["thumbs/", "/top.jpg"],
            &["a.jpg", "DCIM/100/A.JPG", "b.cr3", "raw/x.bin", "DCIM/", "a/top.jpg", "a\nb/c.jpg"],
            &["a.png", "raw/deep/x.bin", "a/raw/x.bin", "a/Thumbs/", "top.jpg"],
        );
        assert!(patterns(&["[a"], &[], Path::new("")).is_err_and(|error| error.to_string().contains("--include")));
    }

    #[test]
    fn comma_makes_a_list_unless_it_belongs_to_a_name() {
        let unmatched = check(&["*.{jpg,cr3}, *.png,*.gif,"], &["x,y"], &["a.cr3", "b.png"], &["c.txt", "x/", "y/"]);
        assert_eq!(unmatched, ["--include '*.gif'"]);
        check(&["Smith, J*"], &[], &["Smith, Jo.jpg"], &["Jo.jpg"]);
        check(&[], &["*,v", r"a\,b", "c[,]d"], &["a", "b", "c", "v"], &["a,v", "a,b", "c,d"]);
        assert!(check(&[], &["a,b", "{12-34}", "x [raw]"], &[], &["a,b/", "{12-34}/", "x [raw]/"]).is_empty());
    }

    #[test]
    fn case_and_storage_of_accents_count_in_no_alphabet() {
        check(&[], &["личное", "οδός", "Büro", "cafe\u{301}"], &["Buro"], &["ЛИЧНОЕ", "ΟΔΌΣ", "BU\u{308}RO", "CAFÉ"]);
        check(&["??.jpg", "[а-я].png", r"\\x41"], &[], &["写真.jpg", "Ж.png", r"\x41"], &["ü.jpg", "z.png"]);
    }

    #[test]
    fn whole_path_may_lead_through_a_link() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("card [1], left");
        std::fs::create_dir(&directory).unwrap();
        std::os::unix::fs::symlink(&directory, folder.path().join("link")).unwrap();
        for start in [directory.clone(), folder.path().join("link")] {
            let patterns = patterns(&[], &[start.join("priv*/").to_str().unwrap()], &directory).unwrap();
            assert!(!patterns.allow(Path::new("private"), true));
            assert!(patterns.allow(Path::new("a/private"), true));
        }
    }
}
