//! `--labels-from-path`.

use std::str::FromStr;

use client::Details;
use client::sidecar::merge_label;
use proto::limits::PATH_BYTES_MAX;
use regex_automata::meta::Regex;
use unicode_normalization::UnicodeNormalization;

use crate::error::{Error, LabelError};

/// A pattern that makes labels of a path, such as `{day}/{serial}_{verdict:pass|fail}.*`. See docs/labels.md.
#[derive(Clone, Debug)]
pub struct PathLabels {
    text: String,
    keys: Vec<String>,
    /// In one, each field takes as much as it can; in the other, as little. If they disagree, the path is ambiguous.
    readings: [Regex; 2],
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
            return Err(wrong("leave out **: the pattern is for the end of a path, below any folders"));
        }
        let mut keys = Vec::new();
        let mut expression = String::new();
        let mut rest = text;
        while let Some(start) = rest.find(['{', '}']) {
            let field = rest[start..].strip_prefix('{').and_then(|field| field.split_once('}'));
            let (field, after) = field.ok_or_else(|| wrong("a brace is unmatched; write a label as {KEY}"))?;
            let (key, choices) = field.split_once(':').unwrap_or((field, "?*"));
            let choices: Vec<_> = choices.split('|').map(expression_of).collect();
            expression += &format!("{}({})", expression_of(&rest[..start]), choices.join("|"));
            keys.push(key.to_owned());
            rest = after;
        }
        expression += &expression_of(rest);
        if keys.is_empty() {
            return Err(wrong("it names no label; write one as {KEY}, like {serial}.jpg"));
        }
        let labels = keys.iter().try_fold(Details::default(), |details, key| merge_label(details, key, ""));
        labels.map_err(|error| wrong(&error.to_string()))?;
        let reading =
            |flags| Regex::new(&format!("{flags}(?:^|/){expression}$")).map_err(|error| wrong(&error.to_string()));
        Ok(PathLabels { text: text.to_owned(), keys, readings: [reading("")?, reading("(?U)")?] })
    }
}

impl PathLabels {
    /// Adds the labels of a relative path. Fails unless its last parts fit the pattern in exactly one way.
    pub fn add_to(&self, details: Details, path: &str) -> Result<Details, LabelError> {
        let path: String = path.nfc().collect();
        let values = self.readings.each_ref().map(|reading| {
            let mut captures = reading.create_captures();
            reading.captures(&path, &mut captures);
            (1..=self.keys.len())
                .map(|group| Some(&path[captures.get_group(group)?.range()]))
                .collect::<Option<Vec<_>>>()
        });
        let pattern = &self.text;
        let [Some(longest), Some(shortest)] = values else {
            return Err(LabelError(format!(
                "the path {path} does not fit --labels-from-path '{pattern}'; rename the file, or leave it out with --exclude"
            )));
        };
        if longest != shortest {
            return Err(LabelError(format!(
                "its path fits --labels-from-path '{pattern}' as {longest:?} and as {shortest:?}; say what a label may be, \
                 like {{verdict:pass|fail}} or {{line:??}}"
            )));
        }
        let merged =
            self.keys.iter().zip(longest).try_fold(details, |details, (key, value)| merge_label(details, key, value));
        merged.map_err(|error| LabelError(format!("--labels-from-path: {error}")))
    }
}

fn expression_of(text: &str) -> String {
    let parts = text.nfc().map(|letter| match letter {
        '*' => "[^/]*".to_owned(),
        '?' => "[^/]".to_owned(),
        _ => format!(
            r"[\x{{{:x}}}\x{{{:x}}}]",
            u32::from(letter.to_ascii_lowercase()),
            u32::from(letter.to_ascii_uppercase())
        ),
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_gives_labels_only_if_it_fits_in_one_way() {
        for (pattern, path, expected) in [
            ("{day}/{serial}_{verdict}.jpg", "x/mon/Ü7_pass.JPG", "day=mon;serial=Ü7;verdict=pass;"),
            ("{a}_{b:pass|fail}.*", "1_2_fail.tar.gz", "a=1_2;b=fail;"),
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
