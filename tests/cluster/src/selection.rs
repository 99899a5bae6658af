//! Chooses among the tests of a program without cargo's harness. A word that chooses nothing is an error.

/// Flags for cargo's harness, which change nothing here.
const IGNORED: [&str; 5] = ["--nocapture", "--quiet", "-q", "--show-output", "--test-threads"];

/// What the command line asks for: `[--full] [--only] [WORD...]`.
#[derive(Debug, Default)]
pub struct Selection {
    /// Whether the long forms run.
    pub is_full: bool,
    words: Vec<String>,
}

impl Selection {
    /// Reads the arguments of a program that has these tests. Wrong ones end it with code 2.
    pub fn from_arguments(names: &[&str]) -> Selection {
        Selection::parse(std::env::args().skip(1), names).unwrap_or_else(|word| {
            eprintln!("no test matches {word:?}: use --full, or any of {}", names.join(", "));
            std::process::exit(2)
        })
    }

    /// Whether a test runs. Without words, `by_default` decides.
    pub fn has(&self, name: &str, by_default: bool) -> bool {
        if self.words.is_empty() { by_default } else { self.words.iter().any(|word| name.contains(word)) }
    }

    fn parse(mut arguments: impl Iterator<Item = String>, names: &[&str]) -> Result<Selection, String> {
        let mut selection = Selection::default();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--full" => selection.is_full = true,
                "--only" => {}
                "--test-threads" => _ = arguments.next(),
                flag if IGNORED.iter().any(|ignored| flag.split('=').next() == Some(ignored)) => {}
                word if names.iter().any(|name| name.contains(word)) => selection.words.push(argument),
                _ => return Err(argument),
            }
        }
        Ok(selection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_must_match_a_test() {
        let parse = |line: &str| Selection::parse(line.split(' ').map(str::to_owned), &["ring", "mesh"]);
        assert!(parse("--only ring").is_ok_and(|chosen| chosen.has("ring", false) && !chosen.has("mesh", true)));
        assert_eq!(parse("ring star").err().as_deref(), Some("star"));
        assert_eq!(parse("--ful").err().as_deref(), Some("--ful"));
    }
}
