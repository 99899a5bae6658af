//! Runs the user's command for one image. Nothing that a sender wrote gets into its arguments.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use admin::text::details;
use heliograph::{Fault, Job};
use serde_json::{Map, Value};

use super::guard::ProcessGuard;
use super::results::{LABELS, OUTPUTS};
use super::scratch::ScratchFolder;
use super::supervisor::{CommandEnd, OutputCapture, RunningCommand};

/// `EX_DATAERR` of sysexits.h.
const REJECTED: i32 = 65;

/// A name for the image's file. Programs go by its ending.
pub fn file_name(name: &str) -> String {
    let is_plain =
        |ending: &&str| (1..=16).contains(&ending.len()) && ending.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let ending = name.rsplit_once('.').map(|(_, ending)| ending).filter(is_plain);
    ending.map_or_else(|| "image".to_owned(), |ending| format!("image.{ending}"))
}

/// One run of the command.
pub struct Invocation<'a> {
    pub command: &'a [OsString],
    pub job: &'a Job,
    pub input: &'a Path,
    pub scratch: &'a ScratchFolder,
    pub output: Option<OutputCapture<'a>>,
    pub guard: &'a ProcessGuard,
}

impl Invocation<'_> {
    /// Runs the command. Returns why the attempt failed, if it did, and the same without the command's own words. An
    /// `Err` is not about this image.
    pub fn run(&self, overtime: impl Fn() -> Option<Duration>) -> io::Result<Option<(Fault, String)>> {
        let (child, registration) = self.guard.spawn(&mut self.command()?, self.scratch)?;
        let (end, stderr_tail) = RunningCommand::new(child, registration, self.output).finish(overtime)?;
        let (code, summary) = match end {
            CommandEnd::Exited(status) => (status.code(), status.to_string()),
            CommandEnd::Killed(reason) => (None, reason),
        };
        let fault = match (
            code,
            String::from_utf8_lossy(&stderr_tail).trim_start_matches(char::REPLACEMENT_CHARACTER).trim(),
        ) {
            (Some(0), _) => return Ok(None),
            (Some(REJECTED), "") => Fault::Rejected(summary.clone()),
            (Some(REJECTED), stderr_tail) => Fault::Rejected(stderr_tail.to_owned()),
            (_, "") => Fault::Failed(summary.clone()),
            (_, stderr_tail) => Fault::Failed(format!("{stderr_tail}; {summary}")),
        };
        Ok(Some((fault, summary)))
    }

    fn command(&self) -> io::Result<Command> {
        let head = &self.job.head;
        let labels: Map<String, Value> =
            head.details.labels().map(|(key, value)| (key.to_owned(), value.into())).collect();
        let environment = [
            ("HELIO_IMAGE_PATH", head.details.path().unwrap_or(&head.name).replace('\0', "\u{fffd}")),
            ("HELIO_IMAGE_SENDER", head.sender.clone()),
            ("HELIO_IMAGE_ORIGIN", self.job.first_sender().to_owned()),
            ("HELIO_IMAGE_LABELS", Value::from(labels).to_string()),
            ("HELIO_IMAGE_TYPE", head.details.content_type().unwrap_or_default().to_owned()),
            ("HELIO_IMAGE_ID", head.image.to_string()),
            ("HELIO_IMAGE_ATTEMPT", self.job.attempt.to_string()),
            ("HELIO_IMAGE_ORDER_KEY", self.job.order_key().unwrap_or_default().to_owned()),
            ("HELIO_IMAGE_BEGINS_KEY", if self.job.begins_key { "1" } else { "" }.to_owned()),
            ("HELIO_IMAGE_NAME", head.name.replace('\0', "\u{fffd}")),
            ("HELIO_IMAGE_MODIFIED", details::modified(&head.details).unwrap_or_default()),
            ("HELIO_IMAGE_PLACE", head.seq.to_string()),
            ("HELIO_IMAGE_BYTES", head.fingerprint.length.to_string()),
            ("HELIO_IMAGE_CHECKSUM", format!("{:016x}", head.fingerprint.checksum)),
            ("HELIO_IMAGE_ACCEPTED_MS", self.job.accepted_ms().to_string()),
        ];
        let mut command = Command::new(&self.command[0]);
        command.args(self.command[1..].iter().map(|argument| with_file(argument, self.input))).envs(environment);
        command.env("HELIO_RESULT_LABELS", self.scratch.path(LABELS)).env("HELIO_OUTPUTS", self.scratch.path(OUTPUTS));
        if self.output.is_some() {
            // Not the file itself: whoever opens /dev/stdout would truncate that, and it does not show when the last
            // writer has left.
            command.stdout(Stdio::piped());
        }
        command.stdin(File::open(self.input)?).stderr(Stdio::piped());
        Ok(command)
    }
}

fn with_file(argument: &OsStr, file: &Path) -> OsString {
    let mut rest = argument.as_bytes();
    let mut all = Vec::new();
    while let Some(at) = rest.windows(2).position(|pair| pair == b"{}") {
        all.extend([&rest[..at], file.as_os_str().as_bytes()].concat());
        rest = &rest[at + 2..];
    }
    OsString::from_vec([&all, rest].concat())
}

#[cfg(test)]
mod tests {
    use super::{OsStr, Path, file_name, with_file};

    #[test]
    fn only_a_plain_ending_of_the_senders_name_gets_into_arguments() {
        let names = ["cat.JPG", "a.b.tiff", "x.$(rm -r)", "-rf", "a.", "a.p/g"].map(file_name);
        assert_eq!(names, ["image.JPG", "image.tiff", "image", "image", "image", "image"]);
        assert_eq!(with_file(OsStr::new("--in={},{}{"), Path::new("/f")), "--in=/f,/f{");
    }
}
