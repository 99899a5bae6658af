//! Extracts labels from a path by a pattern (`--labels-from-path`), which is compiled to a regular expression.

use std::ops::Range;
use std::str::FromStr;

use heliograph::Details;
use proto::limits::PATH_BYTES_MAX;
use proto::text_matching::{case_folded, normalized};
use regex_automata::meta::Regex;

use crate::error::{Error, LabelError};

/// A pattern that makes labels of a path, such as `{day}/{serial}_{verdict:pass|fail}.*`. See
/// docs/guides/sending.md#labels-from-the-path.
#[derive(Clone, Debug)]
pub struct PathLabels {
    text: String,
    fields: Vec<LabelField>,
    /// Two expressions for folded paths: in one every field is greedy, in the other lazy. If they disagree, the path is
    /// ambiguous.
    readings: [Regex; 2],
}

/// A field of the pattern. It has a capture group in the expression, and after that one for each of its `words`.
#[derive(Clone, Debug)]
struct LabelField {
    key: String,
    /// The literal text between the wildcards of its choices.
    words: Vec<String>,
}

#[derive(Clone, Copy, PartialEq)]
enum Spelling {
    OfPattern,
    OfPath,
}

impl FromStr for PathLabels {
    type Err = Error;

    fn from_str(text: &str) -> Result<PathLabels, Error> {
        let wrong = |why: &str| Error::Setting("--labels-from-path", why.to_owned());
        if text.len() > PATH_BYTES_MAX
            || text.contains('\\')
            || text.split('/').any(|part| ["", ".", ".."].contains(&part))
        {
            return Err(wrong("write a path below the directory, with / between its parts, like {day}/{serial}.jpg"));
        }
        if text.contains("**") {
            return Err(wrong("leave out **: the pattern is for the end of a path, below any directories"));
        }
        let mut fields = Vec::new();
        let mut expression = String::new();
        let mut rest = text;
        while let Some(start) = rest.find(['{', '}']) {
            let field = rest[start..].strip_prefix('{').and_then(|field| field.split_once('}'));
            let (field, after) = field.ok_or_else(|| wrong("a brace is unmatched; write a label as {KEY}"))?;
            let (key, choices) = field.split_once(':').unwrap_or((field, "?*"));
            let mut field = LabelField { key: key.to_owned(), words: Vec::new() };
            let choices: Vec<_> = choices.split('|').map(|choice| field.add_choice(choice)).collect();
            expression += &format!("{}({})", expression_of(&rest[..start]), choices.join("|"));
            fields.push(field);
            rest = after;
        }
        expression += &expression_of(rest);
        if fields.is_empty() {
            return Err(wrong("it names no label; write one as {KEY}, like {serial}.jpg"));
        }
        let labels = fields.iter().try_fold(Details::default(), |details, field| details.with_label(&field.key, ""));
        labels.map_err(|error| wrong(&error.to_string()))?;
        let reading =
            |flags| Regex::new(&format!("{flags}(?:^|/){expression}$")).map_err(|error| wrong(&error.to_string()));
        Ok(PathLabels { text: text.to_owned(), fields, readings: [reading("")?, reading("(?U)")?] })
    }
}

impl PathLabels {
    // A field or wildcard matches within one name, and a plain field takes at least one character. `A7_FAIL.JPG` fits
    // `{serial}_{verdict:pass|fail}.jpg`: the serial keeps the file's letters, and the verdict gets the pattern's. If
    // `--label` or a sidecar says `verdict=FAIL`, all labels keep the path's spelling instead.
    /// Adds the labels of a relative path. Fails unless its last parts fit the pattern in exactly one way.
    pub fn add_to(&self, details: Details, path: &str) -> Result<Details, LabelError> {
        let added = self.add(details.clone(), path, Spelling::OfPattern);
        added.or_else(|error| self.add_as_in_path(details, path).or(Err(error)))
    }

    /// The same, with each value spelled as in the path. For a sidecar that repeats those values: `FAIL` would
    /// contradict the pattern's `fail`.
    pub fn add_as_in_path(&self, details: Details, path: &str) -> Result<Details, LabelError> {
        self.add(details, path, Spelling::OfPath)
    }

    fn add(&self, details: Details, path: &str, spelling: Spelling) -> Result<Details, LabelError> {
        let pattern = &self.text;
        let [Some(longest), Some(shortest)] =
            self.readings.each_ref().map(|reading| self.values(reading, path, spelling))
        else {
            return Err(LabelError(format!(
                "the path {path} does not fit --labels-from-path '{pattern}'; correct the pattern, send a directory \
                 further up if the path is too short, or leave the file out with --exclude"
            )));
        };
        if longest != shortest {
            return Err(LabelError(format!(
                "its path fits --labels-from-path '{pattern}' as {longest:?} and as {shortest:?}; say what a label may be, \
                 like {{verdict:pass|fail}} or {{line:??}}"
            )));
        }
        let mut labels = self.fields.iter().zip(longest);
        let merged = labels.try_fold(details, |details, (field, value)| details.with_label(&field.key, &value));
        merged.map_err(|error| LabelError(format!("--labels-from-path: {error}")))
    }

    /// What a wildcard has matched is spelled as in the path, and the rest as `spelling` says.
    fn values(&self, reading: &Regex, path: &str, spelling: Spelling) -> Option<Vec<String>> {
        let letters: Vec<char> = normalized(path).chars().collect();
        let path = case_folded(path);
        let mut captures = reading.create_captures();
        reading.captures(&path, &mut captures);
        let letters_of = |bytes: Range<usize>| path[..bytes.start].chars().count()..path[..bytes.end].chars().count();
        let mut groups = captures.iter().skip(1).map(|group| Some(letters_of(group?.range())));
        let mut values = Vec::new();
        for field in &self.fields {
            let whole = groups.next()??;
            let mut spelled = letters.clone();
            for (word, found) in field.words.iter().zip(&mut groups) {
                if let Some(found) = found {
                    spelled.splice(found, word.chars());
                }
            }
            let [given, spelled] = [&letters, &spelled].map(|all| String::from_iter(&all[whole.clone()]));
            // Choices may differ only in case.
            values.push(if spelling == Spelling::OfPath || field.words.contains(&given) { given } else { spelled });
        }
        Some(values)
    }
}

impl LabelField {
    /// Adds one alternative of the field, and returns its regular expression.
    fn add_choice(&mut self, choice: &str) -> String {
        let mut expression = String::new();
        for part in choice.split_inclusive(['*', '?']) {
            let word = part.trim_end_matches(['*', '?']);
            if !word.is_empty() {
                expression += &format!("({})", expression_of(word));
                self.words.push(normalized(word).into_owned());
            }
            expression += &expression_of(&part[word.len()..]);
        }
        expression
    }
}

fn expression_of(text: &str) -> String {
    let part_of = |letter| match letter {
        '*' => "[^/]*".to_owned(),
        '?' => "[^/]".to_owned(),
        _ => format!(r"\x{{{:x}}}", u32::from(letter)),
    };
    case_folded(text).chars().map(part_of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_gives_labels_only_if_it_fits_in_one_way() {
        for (pattern, path, expected) in [
            ("{day}/{serial}_{verdict}.jpg", "x/mon/Ü7_pass.JPG", "day=mon;serial=Ü7;verdict=pass;"),
            ("{a}_{b:pass|fail}.*", "1_2_fail.tar.gz", "a=1_2;b=fail;"),
            ("{a}_{b:pass|fail}.jpg", "Ab_FAIL.JPG", "a=Ab;b=fail;"),
            ("{a:L??-x|K}/{b:geprüft}", "lİb-X/GEPRU\u{308}FT", "a=Lİb-x;b=geprüft;"),
            ("{a:x|X}{b:y|Y}", "Xy", "a=X;b=y;"),
            ("(ü)+{a:??}{b}", "(u\u{308})+123", "a=12;b=3;"),
            ("{a}_{b}.jpg", "7_not_ok.jpg", "and as"),
            ("{a}_{b}.jpg", "7_.jpg", "does not fit"),
            ("{a}_{b}.jpg", "7_x/y.jpg", "does not fit"),
            ("{a}/{a}.jpg", "1/2.jpg", "twice"),
            ("{a", "", "brace"),
            ("{a b}", "", "a key has"),
            ("/srv/{a}", "", "below the directory"),
            ("*.jpg", "", "no label"),
        ] {
            let said: String = match pattern.parse().map(|labels: PathLabels| labels.add_to(Details::default(), path)) {
                Ok(Ok(details)) => details.labels().map(|(key, value)| format!("{key}={value};")).collect(),
                Ok(Err(error)) => error.to_string(),
                Err(error) => error.to_string(),
            };
            assert!(said.contains(expected), "{pattern} on {path}: {said}");
        }
    }
}
