//! A measurement that fails ends with one line of text.

/// Makes the text `context: error` for a failed measurement.
pub fn failed<E: std::fmt::Display>(context: &str) -> impl FnOnce(E) -> String + '_ {
    move |error| format!("{context}: {error}")
}

/// The same for an error that says enough by itself.
pub fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
