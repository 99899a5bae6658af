//! Exit codes: one per cause, so that scripts need not read texts. The same list is in `helio --help` and
//! docs/commands.md.

use std::fmt;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use admin::error::{ErrorKind, one_line};
use heliograph::connecting::actions::SessionFailure;
use heliograph::files::file_name::printable;
use heliograph::{ClientError, SendError};
use proto::refusal::Refusal;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Why a command did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Cause {
    /// The demo failed, or anything else that has no code of its own.
    Failed = 1,
    /// The command line or the configuration is wrong. clap ends with the same code.
    Usage = 2,
    /// The cluster refused: unknown receiver, image too large or empty, wrong cluster, bad name.
    Refused = 3,
    /// No node can be reached, or the nodes have no majority.
    Unreachable = 4,
    /// The data directory is in use, not ours, damaged, or needs what this version cannot do.
    Data = 5,
    /// A port is taken or cannot be bound.
    Port = 6,
    /// The machine lacks something: io_uring, locked memory, a filesystem with O_DIRECT.
    Machine = 7,
    /// The node ended itself because a promise could not be kept otherwise, e.g. after a failed sync.
    Fatal = 8,
    /// The disks of the cluster have no space, or its queues are full.
    NoSpace = 9,
    /// A file of yours is missing, empty, or cannot be read or written.
    File = 10,
    /// `log verify`: the last round was never finished.
    TornWrite = 11,
    /// `log verify`: entries are missing that may have been acknowledged. `migrate`, `salvage`: accepted images may be
    /// unknown.
    Uncertain = 12,
    /// `log verify`: entries that were durable are missing or damaged; `snapshot inspect`: a snapshot is.
    Corrupt = 13,
    /// `log verify`: the node would refuse to start.
    WouldNotStart = 14,
    /// `trace`: no directory knows the image. `where`, `erase`: the cluster does not.
    NotFound = 15,
    /// `inbox`: an image came without bytes, because no node has them any more. `migrate`, `salvage`, `take-back`: no
    /// directory has them. `log verify`: this one lacks them.
    /// `find`, `replay`: some images were gone when it was their turn.
    Damaged = 16,
    /// `send --wait received`: the images are accepted, and not everybody has received them yet.
    Unreceived = 17,
    /// `inbox`, `find`: a sealed image cannot be opened with the keys that are here.
    Sealed = 18,
    /// `inbox` without `--follow`: interrupted before the inbox was empty. `send --frames`: before the stream ended.
    Interrupted = 130,
}

/// The list of exit codes in `helio --help`.
pub const EXIT_CODES: &str = "\
Exit codes:
   0  done; for `send`: all images accepted
   1  failed in a way that has no code of its own
   2  wrong command line or configuration
   3  refused: unknown receiver, no rule matches, image too large, wrong cluster, another receiver took over, --yes is missing
   4  no node reachable, or no majority
   5  data directory in use, damaged, or not of this node
   6  port taken
   7  machine unsuitable (`helio doctor` says why)
   8  the node ended itself to keep a promise, e.g. after a failed sync
   9  the cluster's disks, memory or queues are full
  10  a local file is missing, empty, or cannot be read or written
`log verify`, and `log repair` without --yes; the worst finding counts:
  11  the last write to the log was never finished: the node drops it
  12  entries are missing that may have been acknowledged: the node gets them from the others
  13  durable entries are missing or damaged: the node gets them from the others; `snapshot inspect`: a snapshot is damaged
  14  the node would refuse to start
  16  `log verify` only: chunk files or bytes of images are missing or damaged
`trace`:
  15  the image is in none of the data directories
`where`, `erase`:
  15  the cluster does not know the image, or no longer
`find --out`, `replay`:
  16  some images were deleted or lost before their turn; all others are saved or replayed
  18  `find`: some sealed images cannot be opened with the keys on this machine
`archive`, and --archive:
   3  the store refuses the credentials; `erase`: the bucket keeps old versions
   4  the store does not answer
  16  images or index files are missing, damaged or in cold storage
`inbox`:
  16  some of the received images are lost: no node has their bytes any more
  18  a sealed image cannot be opened with the keys on this machine
 130  interrupted before the inbox was empty; for `send --frames`, before the stream ended
`migrate`, `salvage`:
  12  the directories are too few or too damaged to know every accepted image
  16  some images are in none of the directories; all others are migrated or saved
`send --wait received`:
  17  the images are accepted, and not yet received by all";

/// Prints a line. A closed output is not an error; any other error ends the command.
pub fn say(text: fmt::Arguments<'_>) {
    match writeln!(io::stdout(), "{}", printable_lines(text)) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            note!("helio: cannot print: {error}");
            std::process::exit(Cause::Failed as i32);
        }
        _ => {}
    }
}

/// Prints a line to standard error. Ignores errors, since there is nowhere left to report them.
pub fn note(text: fmt::Arguments<'_>) {
    let _ = writeln!(io::stderr(), "{}", printable_lines(text));
}

/// Escapes control characters, so that nothing a message quotes can control the terminal. Line breaks stay: only the
/// caller that quotes a name can tell its line breaks from ours.
pub fn printable_lines(text: fmt::Arguments<'_>) -> String {
    text.to_string().split('\n').map(printable).collect::<Vec<_>>().join("\n")
}

/// Whether the reader of standard output has gone, as after `| head`.
pub fn is_output_closed() -> bool {
    let output = io::stdout();
    let mut watched = [PollFd::new(&output, PollFlags::empty())];
    poll(&mut watched, Some(&Timespec::default())).is_ok() && watched[0].revents().contains(PollFlags::ERR)
}

/// Turns the result of printing into that of the command. A closed output is not an error.
pub fn printed(outcome: io::Result<()>) -> Result<(), Failure> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => other.map_err(|error| Failure::new(Cause::Failed, format!("cannot print: {error}"))),
    }
}

/// A command that failed: one line for people, with the remedy, and the cause for scripts.
#[derive(Debug)]
pub struct Failure {
    /// Decides the exit code.
    pub cause: Cause,
    /// One line.
    pub text: String,
}

impl Failure {
    /// Line breaks in `text` become spaces: every error is one line.
    pub fn new(cause: Cause, text: impl fmt::Display) -> Failure {
        Failure { cause, text: one_line(text) }
    }

    /// A failure that was printed already.
    pub fn already_printed(cause: Cause) -> Failure {
        Failure { cause, text: String::new() }
    }

    /// Prints the line to standard error and gives the exit code.
    pub fn report(&self) -> ExitCode {
        if !self.text.is_empty() {
            note!("helio: {}", self.text);
        }
        ExitCode::from(self.cause as u8)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Failure {}

impl From<ErrorKind> for Cause {
    fn from(kind: ErrorKind) -> Cause {
        match kind {
            ErrorKind::Usage => Cause::Usage,
            ErrorKind::Refused => Cause::Refused,
            ErrorKind::Unreachable => Cause::Unreachable,
            ErrorKind::NoSpace => Cause::NoSpace,
            ErrorKind::File => Cause::File,
            ErrorKind::Data => Cause::Data,
            ErrorKind::Machine => Cause::Machine,
            ErrorKind::Damaged => Cause::Damaged,
            ErrorKind::Sealed => Cause::Sealed,
            ErrorKind::Other => Cause::Failed,
        }
    }
}

impl From<admin::error::Error> for Failure {
    fn from(error: admin::error::Error) -> Failure {
        Failure::new(error.kind().into(), error)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        Failure::new(ErrorKind::from(&error).into(), error)
    }
}

impl From<SendError> for Failure {
    fn from(error: SendError) -> Failure {
        send_failure(&error)
    }
}

#[cfg(feature = "engine")]
impl From<admin::keys::authority::KeysError> for Failure {
    fn from(error: admin::keys::authority::KeysError) -> Failure {
        Failure::new(Cause::File, error)
    }
}

#[cfg(feature = "engine")]
impl From<inspect::Error> for Failure {
    fn from(error: inspect::Error) -> Failure {
        let cause = match error {
            inspect::Error::File(_) => Cause::File,
            inspect::Error::Data(_) => Cause::Data,
            inspect::Error::Usage(_) => Cause::Usage,
        };
        Failure::new(cause, error)
    }
}

#[cfg(feature = "engine")]
impl From<archive::Error> for Failure {
    fn from(error: archive::Error) -> Failure {
        Failure::new(ErrorKind::from(&error).into(), error)
    }
}

/// The failure of the client-only program for a command that it lacks.
#[cfg(not(feature = "engine"))]
pub fn needs_full_program() -> Failure {
    let text = "this build has only the commands of a client: use the full program, as on a node's machine";
    Failure::new(Cause::Usage, text)
}

/// For `map_err`: names the file that an error is about.
pub fn file_failure(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::new(Cause::File, format!("{}: {error}", path.display()))
}

/// The failure for an image that was not accepted.
pub fn send_failure(error: &SendError) -> Failure {
    Failure::new(ErrorKind::from(error).into(), error)
}

/// The failure for a watcher that ends, or has to wait.
pub fn watch_failure(error: &watch::Error) -> Failure {
    use watch::{Error, JournalError};
    let cause = match error {
        Error::Setting(..) | Error::SameFolder(_) => Cause::Usage,
        Error::Folder(..) | Error::Output(..) | Error::MoveTo(_) | Error::Journal(JournalError::Io(..)) => Cause::File,
        Error::FolderInUse(_) | Error::Journal(_) => Cause::Data,
        Error::Client(error) => ErrorKind::from(error).into(),
        Error::Send(error) => send_failure(error).cause,
        Error::Founding => Cause::Unreachable,
        Error::Diagnosed(finding) => finding.downcast_ref::<Failure>().map_or(Cause::Failed, |found| found.cause),
        _ => Cause::Failed,
    };
    Failure::new(cause, error)
}

/// The refusal with which the cluster answered a request, or the whole connection.
pub fn refusal_of(error: &ClientError) -> Option<Refusal> {
    match error {
        ClientError::Refused { refusal, .. } | ClientError::Session(SessionFailure::Refused { refusal, .. }) => {
            Some(*refusal)
        }
        _ => None,
    }
}

/// Prints why inboxes of a migration or salvage are unfinished, and fails if there are any.
#[cfg(feature = "engine")]
pub fn check_finished(what: &str, errors: &[admin::error::Error]) -> Result<(), Failure> {
    let Some(first) = errors.first() else { return Ok(()) };
    for error in errors {
        note!("{}", one_line(error));
    }
    Err(Failure::new(
        first.kind().into(),
        format!("{what} is not finished, for the reasons above; run it again to go on"),
    ))
}

/// Adds the last remedy to the failure of a node that cannot use its directory.
pub fn with_salvage_remedy(failure: Failure, data: &Path) -> Failure {
    if ["helio salvage", "helio migrate"].iter().any(|command| failure.text.contains(command)) {
        return failure;
    }
    let limit = if failure.text.contains("with --rejoin") { "The only node of a cluster cannot rejoin. " } else { "" };
    let remedy = format!("If nothing else helps, `helio salvage {} --out FOLDER` saves the pictures", data.display());
    Failure::new(failure.cause, format!("{}. {limit}{remedy}", failure.text.trim_end_matches('.')))
}

#[cfg(test)]
mod tests {
    use super::{Cause, EXIT_CODES, Failure};

    #[test]
    fn every_cause_is_listed_with_its_code_and_an_error_is_one_line() {
        for cause in [
            Cause::Failed,
            Cause::Usage,
            Cause::Refused,
            Cause::Unreachable,
            Cause::Data,
            Cause::Port,
            Cause::Machine,
            Cause::Fatal,
            Cause::NoSpace,
            Cause::File,
            Cause::TornWrite,
            Cause::Uncertain,
            Cause::Corrupt,
            Cause::WouldNotStart,
            Cause::NotFound,
            Cause::Unreceived,
            Cause::Interrupted,
        ] {
            let start = format!("{:>4}  ", cause as u8);
            assert!(EXIT_CODES.lines().any(|line| line.starts_with(&start)), "{cause:?} has no line");
        }
        assert_eq!(Failure::new(Cause::Failed, "a\n  b").text, "a b");
    }
}
