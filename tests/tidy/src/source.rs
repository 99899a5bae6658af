//! The tree as the checks see it: all source files, with comments and literals blanked where that matters.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// A Rust file of the tree.
pub struct Source {
    /// Path from the root of the workspace, with `/`.
    pub path: String,
    /// The file as it is.
    pub text: String,
    /// The same length in lines, with comments and the content of string and char literals replaced by spaces.
    pub code: String,
}

impl Source {
    /// Line numbers (from 1) and text of the lines of code that contain `word` as a whole word.
    pub fn lines_with<'a>(&'a self, word: &'a str) -> impl Iterator<Item = (usize, &'a str)> + 'a {
        self.code.lines().enumerate().filter(move |(_, line)| has_word(line, word)).map(|(at, line)| (at + 1, line))
    }

    /// The code before the first test module. By convention tests are the end of a file or a file of their own.
    pub fn code_without_tests(&self) -> &str {
        if self.path.ends_with("_test.rs") || self.path.contains("/tests/") || self.path.starts_with("tests/") {
            return "";
        }
        let begins_tests = |&(at, _): &(usize, &str)| {
            // A module in a file of its own has only its name here.
            let after = &self.code[at..];
            after.find(['{', ';']).is_some_and(|end| after[end..].starts_with('{') && after[..end].contains("mod "))
        };
        match self.code.match_indices("#[cfg(test)]").find(begins_tests) {
            Some((end, _)) => &self.code[..end],
            None => &self.code,
        }
    }

    /// The modules that exist only in tests and have files of their own.
    pub fn test_modules(&self) -> Vec<&str> {
        let after = self.code.match_indices("#[cfg(test)]").filter_map(|(at, _)| {
            let named = self.code[at..].split_once("mod ")?.1;
            named.split_once(';').map(|(name, _)| name.trim())
        });
        after.filter(|name| !name.contains('{')).collect()
    }

    /// Whether a generator wrote the file.
    pub fn is_generated(&self) -> bool {
        self.path.contains("/generated/") || self.path.ends_with("/generated.rs")
    }
}

/// Whether `line` contains `word` with no letter, digit or underscore beside it.
pub fn has_word(line: &str, word: &str) -> bool {
    let edge = |character: Option<char>| !character.is_some_and(|c| c.is_alphanumeric() || c == '_');
    line.match_indices(word)
        .any(|(at, _)| edge(line[..at].chars().next_back()) && edge(line[at + word.len()..].chars().next()))
}

/// The root of the workspace.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).expect("this crate lies two folders below the root").to_path_buf()
}

/// Every Rust file under `folder` (from the root), sorted by path. Build output is left out.
pub fn sources(folder: &str) -> Vec<&'static Source> {
    static ALL: LazyLock<Vec<Source>> = LazyLock::new(|| {
        let mut found = Vec::new();
        collect(&root(), &root(), &mut found);
        found.sort_by(|a, b| a.path.cmp(&b.path));
        found
    });
    ALL.iter().filter(|file| Path::new(&file.path).starts_with(folder)).collect()
}

fn collect(root: &Path, folder: &Path, found: &mut Vec<Source>) {
    let Ok(entries) = std::fs::read_dir(folder) else { return };
    for entry in entries.flatten() {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if path.is_dir() {
            if name != "target" && name != "data" && !name.starts_with('.') {
                collect(root, &path, found);
            }
        } else if name.ends_with(".rs")
            && let Ok(text) = std::fs::read_to_string(&path)
        {
            let path = path.strip_prefix(root).expect("below the root").to_string_lossy().replace('\\', "/");
            let code = blank(&text);
            found.push(Source { path, text, code });
        }
    }
}

/// Replaces comments and the content of literals by spaces; line breaks stay.
pub fn blank(text: &str) -> String {
    let bytes: Vec<char> = text.chars().collect();
    let mut out = String::with_capacity(text.len());
    let mut at = 0;
    let space = |out: &mut String, c: char| out.push(if c == '\n' { '\n' } else { ' ' });
    while at < bytes.len() {
        let next = bytes.get(at + 1).copied();
        match bytes[at] {
            '/' if next == Some('/') => {
                while at < bytes.len() && bytes[at] != '\n' {
                    out.push(' ');
                    at += 1;
                }
            }
            '/' if next == Some('*') => {
                let mut depth = 0;
                loop {
                    if at >= bytes.len() {
                        break;
                    }
                    let pair = (bytes[at], bytes.get(at + 1).copied());
                    let step = match pair {
                        ('/', Some('*')) => {
                            depth += 1;
                            2
                        }
                        ('*', Some('/')) => {
                            depth -= 1;
                            2
                        }
                        _ => 1,
                    };
                    for _ in 0..step {
                        space(&mut out, bytes[at]);
                        at += 1;
                    }
                    if depth == 0 {
                        break;
                    }
                }
            }
            'r' if is_raw_string(&bytes, at) => {
                let hashes = bytes[at + 1..].iter().take_while(|&&c| c == '#').count();
                let close: Vec<char> = std::iter::once('"').chain(std::iter::repeat_n('#', hashes)).collect();
                let mut end = at + 2 + hashes;
                while end < bytes.len() && !bytes[end..].starts_with(&close) {
                    end += 1;
                }
                end = (end + close.len()).min(bytes.len());
                while at < end {
                    space(&mut out, bytes[at]);
                    at += 1;
                }
            }
            '"' => {
                out.push('"');
                at += 1;
                while at < bytes.len() && bytes[at] != '"' {
                    if bytes[at] == '\\' && at + 1 < bytes.len() {
                        space(&mut out, bytes[at]);
                        at += 1;
                    }
                    space(&mut out, bytes[at]);
                    at += 1;
                }
                if at < bytes.len() {
                    out.push('"');
                    at += 1;
                }
            }
            // A char literal, but not a lifetime.
            '\'' if next == Some('\\') || bytes.get(at + 2) == Some(&'\'') => {
                let skip = if next == Some('\\') { 2 } else { 1 };
                let end = (at + 1 + skip..bytes.len()).find(|&i| bytes[i] == '\'').unwrap_or(bytes.len() - 1);
                while at <= end {
                    space(&mut out, bytes[at]);
                    at += 1;
                }
            }
            character => {
                out.push(character);
                at += 1;
            }
        }
    }
    out
}

fn is_raw_string(bytes: &[char], at: usize) -> bool {
    let before = at.checked_sub(1).map(|i| bytes[i]);
    if before.is_some_and(|c| (c.is_alphanumeric() || c == '_') && c != 'b') {
        return false;
    }
    let hashes = bytes[at + 1..].iter().take_while(|&&c| c == '#').count();
    bytes.get(at + 1 + hashes) == Some(&'"')
}
