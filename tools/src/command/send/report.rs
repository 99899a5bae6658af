//! What `helio send` prints: a progress bar on a terminal, and a line for each image: accepted, or why not.

use std::io::IsTerminal;
use std::path::Path;
use std::time::Instant;

use admin::text::details;
use admin::text::numbers::counted;
use heliograph::files::file_name::printable;
use heliograph::{Details, Receipt};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::{Value, json};
use watch::inputs::ImageName;

use super::arguments::{SendArguments, WaitFor};
use crate::output::holders::node_names;
use crate::terminal::exit::{Cause, Failure};

/// The results of all images.
pub struct SendReport<'a> {
    arguments: &'a SendArguments,
    /// Counts bytes.
    pub bar: ProgressBar,
    /// Whether the cluster did not answer until the deadline.
    pub is_unreachable: bool,
    /// The accepted images for which `--wait received` waits.
    pub receipts: Vec<(ImageName, Receipt)>,
    start: Instant,
    accepted: usize,
    accepted_bytes: u64,
    failed: usize,
    first: Option<Cause>,
    /// The reason of the last failure.
    last_reason: String,
}

impl SendReport<'_> {
    /// An empty report.
    pub fn new(arguments: &SendArguments) -> SendReport<'_> {
        let is_endless = arguments.watching.watch || arguments.frames;
        let is_shown = !arguments.json && !is_endless && std::io::stderr().is_terminal();
        let target = if is_shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
        let style = ProgressStyle::with_template(
            "{bar:30} {binary_bytes} of {binary_total_bytes}  {binary_bytes_per_sec}  {msg}",
        )
        .expect("the template is constant");
        SendReport {
            arguments,
            bar: ProgressBar::with_draw_target(Some(0), target).with_style(style),
            is_unreachable: false,
            receipts: Vec::new(),
            start: Instant::now(),
            accepted: 0,
            accepted_bytes: 0,
            failed: 0,
            first: None,
            last_reason: String::new(),
        }
    }

    /// Reports an image that was accepted with these details.
    pub fn accepted(&mut self, subject: &ImageName, sent: &Details, receipt: Receipt) {
        let bytes = receipt.fingerprint.length;
        self.accepted += 1;
        self.accepted_bytes += bytes;
        let ms = receipt.elapsed.as_secs_f64() * 1e3;
        if self.arguments.json {
            let line = json!({ "accepted": true, "image": receipt.image.to_string(), "bytes": bytes,
                "checksum": format!("{:016x}", receipt.fingerprint.checksum), "index": receipt.index.0,
                "holders": receipt.holders.iter().map(|holder| holder.address.node.0).collect::<Vec<_>>(),
                "accepted_ms": ms });
            say!("{}", details::add_to_json(with_name(line, subject), "relative_path", sent));
        } else {
            let stored = if receipt.holders.is_empty() {
                "and no node has it any more".to_owned()
            } else {
                format!("on {}", node_names(&receipt.holders))
            };
            let line = format!(
                "{}: accepted as {}, {} in {ms:.1} ms, log index {}, {stored}",
                subject.brief(),
                receipt.image,
                counted(bytes, "byte"),
                receipt.index,
            );
            self.bar.suspend(|| say!("{line}"));
        }
        if self.arguments.wait == WaitFor::Received {
            self.receipts.push((subject.clone(), receipt));
        }
    }

    /// Reports an image whose acceptance was not heard of at the time.
    pub fn accepted_earlier(&self, subject: &ImageName, image: proto::ids::ImageId) {
        if self.arguments.json {
            say!("{}", with_name(json!({ "accepted": true, "image": image.to_string()}), subject));
        } else {
            say!("{subject}: was accepted earlier, as {image}");
        }
    }

    /// Reports what was not sent, or not accepted.
    pub fn failed(&mut self, subject: &ImageName, failure: &Failure) {
        self.failed += 1;
        self.first.get_or_insert(failure.cause);
        self.is_unreachable |= failure.cause == Cause::Unreachable;
        self.skipped(subject, failure);
        self.last_reason.clone_from(&failure.text);
    }

    /// As `failed`, without counting it.
    pub fn skipped(&self, subject: &ImageName, failure: &Failure) {
        if self.arguments.json {
            let code = failure.cause as u8;
            say!("{}", with_name(json!({ "accepted": false, "error": failure.text, "exit_code": code}), subject));
        }
        let is_repeated = match failure.cause {
            Cause::NoSpace => without_numbers(&failure.text) == without_numbers(&self.last_reason),
            Cause::Refused => failure.text == self.last_reason,
            _ => false,
        };
        if is_repeated {
            return self.warn(subject, "not accepted, for the same reason");
        }
        // The text may begin with the image's name or path already.
        let parts = failure.text.split_once(&format!("{}: ", subject.name));
        let rest = parts.filter(|(folders, _)| folders.is_empty() || folders.ends_with('/'));
        self.warn(subject, rest.map_or(&failure.text, |(_, rest)| rest));
    }

    /// Tells the user something about a file.
    pub fn warn(&self, subject: &ImageName, text: &str) {
        self.bar.suspend(|| note!("helio: {subject}: {}", printable(text)));
    }

    /// Prints the totals, or fails with the cause of the first image that failed.
    pub fn finish(self) -> Result<(), Failure> {
        self.bar.finish_and_clear();
        let seconds = self.start.elapsed().as_secs_f64();
        let all = self.accepted + self.failed;
        if let Some(cause) = self.first {
            if all == 1 {
                return Err(Failure::already_printed(cause));
            }
            return Err(Failure::new(cause, format!("{} of {all} images accepted", self.accepted)));
        }
        if all > 1 && !self.arguments.json {
            let rate = self.accepted_bytes as f64 / 1e6 / seconds.max(1e-9);
            let images = counted(all as u64, "image");
            let bytes = counted(self.accepted_bytes, "byte");
            say!("{images} accepted, {bytes} in {seconds:.2} s, {rate:.1} MB/s");
        }
        Ok(())
    }
}

/// Adds the fields that name an image to a JSON object.
pub fn with_name(mut object: Value, subject: &ImageName) -> Value {
    object["file"] = subject.name.as_str().into();
    object["path"] = subject.path.as_deref().map(Path::to_string_lossy).into();
    object
}

/// Removes the numbers from a reason: a lack of space is the same reason, whichever node or size it names.
fn without_numbers(text: &str) -> String {
    text.replace(|letter: char| letter.is_ascii_digit(), "")
}
