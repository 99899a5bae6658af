//! Runs the user's command for one image. Nothing that a sender wrote gets into its arguments.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use client::{Fault, Job};
use proto::pools::REASON_BYTES_MAX;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open};
use serde_json::{Map, Value};

use crate::exit::{Cause, Failure};

/// `EX_DATAERR` of sysexits.h.
const REJECTED: i32 = 65;
/// What a pipe holds. So much is read after the command has ended; its own children could write for ever.
const PIPE_BYTES: usize = 1 << 16;

/// A name for the image's file. Programs go by its ending.
pub fn file_name(name: &str) -> String {
    let is_plain =
        |ending: &&str| (1..=16).contains(&ending.len()) && ending.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let ending = name.rsplit_once('.').map(|(_, ending)| ending).filter(is_plain);
    ending.map_or_else(|| "image".to_owned(), |ending| format!("image.{ending}"))
}

/// One run of the command.
pub struct Task<'a> {
    pub command: &'a [OsString],
    pub job: &'a Job,
    pub input: &'a Path,
    pub output: Option<&'a File>,
}

impl Task<'_> {
    /// Returns why the attempt failed, if it did. An error is none of this image.
    pub fn run(&self, time: Duration) -> Result<Option<Fault>, Failure> {
        let program = self.command[0].to_string_lossy();
        let failed = |error| Failure::new(Cause::Usage, format!("cannot run {program}: {error}"));
        let mut child = self.spawn().map_err(failed)?;
        let heard = listen(&mut child, Instant::now() + time);
        if !matches!(heard, Ok(Some(_))) {
            // It fails only if they have just ended.
            let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        }
        let status = child.wait().map_err(failed)?;
        let Some(said) = heard.map_err(failed)? else {
            return Ok(Some(Fault::Failed(format!(
                "killed after {} s, the pool's time for an attempt",
                time.as_secs()
            ))));
        };
        let said = String::from_utf8_lossy(&said);
        let reason = if said.trim().is_empty() { status.to_string() } else { said.trim().to_owned() };
        Ok(match status.code() {
            Some(0) => None,
            Some(REJECTED) => Some(Fault::Rejected(reason)),
            _ => Some(Fault::Failed(reason)),
        })
    }

    fn spawn(&self) -> io::Result<Child> {
        let head = &self.job.head;
        let labels: Map<String, Value> =
            head.details.labels().map(|(key, value)| (key.to_owned(), value.into())).collect();
        let environment = [
            ("HELIO_IMAGE_PATH", head.details.path().unwrap_or(&head.name).replace('\0', "\u{fffd}")),
            ("HELIO_IMAGE_SENDER", head.sender.clone()),
            ("HELIO_IMAGE_LABELS", Value::from(labels).to_string()),
            ("HELIO_IMAGE_TYPE", head.details.content_type().unwrap_or_default().to_owned()),
            ("HELIO_IMAGE_ID", head.image.to_string()),
            ("HELIO_IMAGE_ATTEMPT", self.job.attempt.to_string()),
        ];
        let mut command = Command::new(&self.command[0]);
        command.args(self.command[1..].iter().map(|argument| with_file(argument, self.input))).envs(environment);
        if let Some(output) = self.output {
            command.stdout(output.try_clone()?);
        }
        // In a group of its own, Ctrl-C does not reach it.
        command.stdin(File::open(self.input)?).stderr(Stdio::piped()).process_group(0).spawn()
    }
}

fn with_file(argument: &OsStr, file: &Path) -> OsString {
    let (mut rest, mut all) = (argument.as_bytes(), Vec::new());
    while let Some(at) = rest.windows(2).position(|pair| pair == b"{}") {
        all.extend([&rest[..at], file.as_os_str().as_bytes()].concat());
        rest = &rest[at + 2..];
    }
    OsString::from_vec([&all, rest].concat())
}

/// Passes on what the child writes to standard error until it has ended, and returns the end of that; `None` if time is up first.
fn listen(child: &mut Child, until: Instant) -> io::Result<Option<Vec<u8>>> {
    let process = pidfd_open(Pid::from_child(child), PidfdFlags::empty())?;
    let (mut pipe, mut said, mut buffer) = (child.stderr.take(), Vec::new(), vec![0; PIPE_BYTES]);
    loop {
        let Some(left) = until.checked_duration_since(Instant::now()) else { return Ok(None) };
        let mut watched = vec![PollFd::new(&process, PollFlags::IN)];
        watched.extend(pipe.iter().map(|pipe| PollFd::new(pipe, PollFlags::IN)));
        match poll(&mut watched, Timespec::try_from(left).ok().as_ref()) {
            Err(rustix::io::Errno::INTR) => continue,
            polled => polled?,
        };
        let [has_ended, has_written] = [0, 1].map(|at| watched.get(at).is_some_and(|fd| !fd.revents().is_empty()));
        if let Some(open) = pipe.as_mut().filter(|_| has_written) {
            let count = open.read(&mut buffer)?;
            // The job does not depend on whether anybody reads along.
            let _ = io::stderr().write_all(&buffer[..count]);
            said.extend_from_slice(&buffer[..count]);
            said.drain(..said.len().saturating_sub(REASON_BYTES_MAX));
            pipe.take_if(|_| count == 0);
        }
        if has_ended {
            return Ok(Some(said));
        }
    }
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
