//! The error type of the demo and the tests: a message for people.

/// What went wrong, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem(pub String);

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Problem {}

/// `context: error`, to be used with `map_err`.
pub fn problem<E: std::fmt::Display>(context: impl std::fmt::Display) -> impl FnOnce(E) -> Problem {
    move |error| Problem(format!("{context}: {error}"))
}

/// Fails with the text of `otherwise` unless `is_true`.
pub fn ensure(is_true: bool, otherwise: impl FnOnce() -> String) -> Result<(), Problem> {
    if is_true { Ok(()) } else { Err(Problem(otherwise())) }
}
