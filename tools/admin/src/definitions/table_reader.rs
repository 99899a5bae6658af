//! Reads one table of a file. A field that is named like a flag goes through that flag's parser.

use std::collections::BTreeMap;
use std::error::Error;

use clap::{Args, Command};
use toml::{Spanned, Value};

pub type Table = BTreeMap<Spanned<String>, Value>;

/// What is wrong, and at which byte of the file.
#[derive(Debug)]
pub struct DefinitionError {
    pub offset: usize,
    pub text: String,
}

/// A table whose fields are asked for one by one. `finish` refuses those that nobody asked for.
pub struct TableReader {
    offset: usize,
    fields: BTreeMap<String, (usize, Value)>,
    known: Vec<String>,
}

impl TableReader {
    pub fn new(offset: usize, table: Table) -> TableReader {
        let fields = table.into_iter().map(|(name, value)| (name.get_ref().clone(), (name.span().start, value)));
        TableReader { offset, fields: fields.collect(), known: Vec::new() }
    }

    /// An error about the table as a whole.
    pub fn error(&self, text: impl ToString) -> DefinitionError {
        DefinitionError { offset: self.offset, text: text.to_string() }
    }

    pub fn flag(&mut self, name: &str) -> Result<Option<bool>, DefinitionError> {
        self.read(name, |value| value.as_bool().ok_or_else(|| "write true or false, without quotes".to_owned()))
    }

    pub fn one<T>(
        &mut self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, DefinitionError> {
        self.read(name, |value| parse(&word_of(value)?))
    }

    /// Reads a list. A single string counts as a list of one.
    pub fn list(
        &mut self,
        name: &str,
        check: fn(&str) -> Result<(), String>,
    ) -> Result<Option<Vec<String>>, DefinitionError> {
        self.read(name, |value| {
            let words = words_of(value)?;
            words.iter().try_for_each(|word| check(word).map_err(|error| format!("{word:?}: {error}")))?;
            Ok(words)
        })
    }

    /// Parses fields as the flags of a command, with `_` in place of `-`.
    pub fn flags<T: Args>(&mut self) -> Result<T, DefinitionError> {
        let mut command = T::augment_args(Command::new("helio").no_binary_name(true).disable_help_flag(true));
        let flags: Vec<String> = command.get_arguments().filter_map(|flag| Some(flag.get_long()?.to_owned())).collect();
        let mut all = Vec::new();
        for flag in flags {
            let words = self.read(&field_of(&flag), |value| {
                let words: Vec<String> = words_of(value)?.iter().map(|word| format!("--{flag}={word}")).collect();
                command.try_get_matches_from_mut(&words).map_err(|error| reason_of(&error))?;
                Ok(words)
            })?;
            all.extend(words.unwrap_or_default());
        }
        let parsed = command.try_get_matches_from(all).and_then(|matches| T::from_arg_matches(&matches));
        parsed.map_err(|error| self.error(reason_of(&error)))
    }

    pub fn finish(&mut self) -> Result<(), DefinitionError> {
        let Some((name, (offset, _))) = self.fields.iter().find(|(name, _)| !self.known.contains(name)) else {
            return Ok(());
        };
        self.known.sort_unstable();
        self.known.dedup();
        let remedy = match self.fields[name].1 {
            Value::Table(_) => "put a name with a dot in quotes".to_owned(),
            _ => format!("use {}", self.known.join(", ")),
        };
        Err(DefinitionError { offset: *offset, text: format!("unknown field `{name}`: {remedy}") })
    }

    fn read<T>(
        &mut self,
        name: &str,
        parse: impl FnOnce(&Value) -> Result<T, String>,
    ) -> Result<Option<T>, DefinitionError> {
        self.known.push(name.to_owned());
        let Some((offset, value)) = self.fields.get(name) else { return Ok(None) };
        parse(value).map(Some).map_err(|error| DefinitionError { offset: *offset, text: format!("{name}: {error}") })
    }
}

/// The field that stands for a flag. Saved definitions have `keep_for`.
fn field_of(flag: &str) -> String {
    if flag == "ttl" { "keep_for".to_owned() } else { flag.replace('-', "_") }
}

/// A value as it would be typed after a flag.
fn word_of(value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Datetime(time) => Ok(time.to_string()),
        other => Err(format!("write a whole number or a text in quotes, not this {}", other.type_str())),
    }
}

fn words_of(value: &Value) -> Result<Vec<String>, String> {
    match value {
        Value::Array(values) => values.iter().map(word_of).collect(),
        one => Ok(vec![word_of(one)?]),
    }
}

/// The message of clap's error, without its advice about a command line.
fn reason_of(error: &clap::Error) -> String {
    let whole = || error.to_string().split("\n\n").next().unwrap_or_default().replacen("error: ", "", 1);
    error.source().map_or_else(whole, ToString::to_string)
}
