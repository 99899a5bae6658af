//! Why a measurement has failed. The program prints that as one line, and exits with code 1.

use std::error::Error;
use std::fmt;
use std::process::ExitStatus;

type Cause = Box<dyn Error + Send + Sync>;

#[derive(Debug)]
pub enum BenchError {
    /// A library or the system has failed. `step` names the operation, unless the cause is clear without it.
    Step { step: Option<String>, cause: Cause },
    /// A gateway has answered with a status other than 2xx.
    Http { request: String, status_line: String, body: String },
    /// A Python script has ended without printing its result.
    Python { status: ExitStatus, stderr: String },
    /// A thread of the measurement has panicked.
    Panicked,
    /// One of a command's own checks has failed: of its arguments, the machine, or what has arrived.
    Check(String),
}

impl BenchError {
    /// Wraps an error that needs no further context.
    pub fn from_cause(cause: impl Into<Cause>) -> BenchError {
        BenchError::Step { step: None, cause: cause.into() }
    }

    /// Whether the cluster or a gateway had no space for an image.
    pub fn is_no_space(&self) -> bool {
        // A gateway whose own disk is full answers 503 without a reason code, so only its text tells.
        matches!(self, BenchError::Http { status_line, body, .. }
            if status_line.starts_with("HTTP/1.1 507") || body.contains("has no room"))
    }
}

/// Names the step at which an error happened, for `map_err`.
pub fn failed<E: Into<Cause>>(step: &str) -> impl FnOnce(E) -> BenchError + '_ {
    move |cause| BenchError::Step { step: Some(step.to_owned()), cause: cause.into() }
}

impl fmt::Display for BenchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BenchError::Step { step: Some(step), cause } => write!(f, "{step}: {cause}"),
            BenchError::Step { step: None, cause } => write!(f, "{cause}"),
            BenchError::Http { request, status_line, body } => write!(f, "{request}: {status_line} {body}"),
            BenchError::Python { status, stderr } => write!(f, "Python ended with {status}: {stderr}"),
            BenchError::Panicked => f.write_str("a thread panicked"),
            BenchError::Check(text) => f.write_str(text),
        }
    }
}

impl Error for BenchError {}

impl From<String> for BenchError {
    fn from(text: String) -> BenchError {
        BenchError::Check(text)
    }
}

impl From<&str> for BenchError {
    fn from(text: &str) -> BenchError {
        BenchError::Check(text.to_owned())
    }
}
