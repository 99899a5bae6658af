//! `helio send`: sends images, with a progress bar on a terminal. Each image gets a line: accepted, or why not.

mod arguments;
mod receipts;
mod selection;

use std::collections::{BTreeMap, VecDeque};
use std::io::IsTerminal;
use std::time::Instant;

use client::{PendingImage, Receipt, Sender};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use proto::limits::RECEIVERS_MAX;
use proto::name::{check_file_name, check_receiver};
use serde_json::json;

pub use self::arguments::SendArguments;
use self::arguments::WaitFor;
use crate::command::node_names;
use crate::connect::{self, Watch};
use crate::exit::{Cause, Failure};
use crate::table::counted;

use selection::Chosen;

/// An image that was handed to the client.
struct Under {
    name: String,
    bytes: u64,
    pending: PendingImage,
}

/// The results of all images.
struct Tally<'a> {
    arguments: &'a SendArguments,
    bar: ProgressBar,
    accepted: usize,
    accepted_bytes: u64,
    done_bytes: u64,
    failed: usize,
    first: Option<Cause>,
    is_cut_off: bool,                 // the cluster did not answer until the deadline
    receipts: Vec<(String, Receipt)>, // of images whose receipt is awaited
}

/// Sends; the exit code is that of the first image that failed.
pub fn run(arguments: &SendArguments) -> Result<(), Failure> {
    check_receivers(&arguments.to)?;
    if let Some(Err(reason)) = arguments.name.as_deref().map(check_file_name) {
        return Err(Failure::new(Cause::Usage, format!("--name: {reason}")));
    }
    for key in &arguments.receiver_key {
        seal::check_public(key).map_err(|error| Failure::new(Cause::Usage, format!("--receiver-key: {error}")))?;
    }
    connect::options(&arguments.nodes)?;
    let start = Instant::now();
    let mut tally = Tally::new(arguments);
    // Files that cannot be read are reported before anything is sent. The others are sent all the same.
    let mut images = Vec::new();
    for choice in selection::choose(arguments)? {
        match choice {
            Ok(image) => images.push(image),
            Err((name, failure)) => tally.failed(name, &failure),
        }
    }
    if !images.is_empty() {
        tally.bar.set_length(images.iter().map(|image| image.bytes).sum());
        send_all(arguments, images, &mut tally)?;
    }
    let receipts = std::mem::take(&mut tally.receipts);
    let accepted = tally.finish(start);
    let received = receipts::wait(arguments, &receipts);
    accepted.and(received)
}

fn send_all(arguments: &SendArguments, images: Vec<Chosen>, tally: &mut Tally<'_>) -> Result<(), Failure> {
    let bar = tally.bar.clone();
    let watch = Watch::start(&arguments.nodes, move |text| bar.suspend(|| note!("{text}")))?;
    let open = |idempotency_key: Option<String>| {
        let mut options = client::Options { idempotency_key, ..connect::options(&arguments.nodes)? };
        options.seals.pinned.clone_from(&arguments.receiver_key);
        let own = options.key.as_ref().and_then(|key| Some(key.load().ok()?.name()?.to_owned()));
        let sender = arguments.from.clone().or(own).unwrap_or_else(|| "helio".to_owned());
        Sender::connect(options, &sender)
            .inspect(|sender| watch.follow(sender))
            .map_err(|error| connect::failure(&error))
    };
    if let Some(key) = &arguments.idempotency_key {
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        for image in images {
            // A key is for one image. Files of several directories may have the same name.
            let count = counts.entry(image.name.clone()).or_default();
            *count += 1;
            let submitted = open(Some(format!("{key}/{count}/{}", image.name)))
                .and_then(|sender| Ok((submit(arguments, &sender, &image)?, sender)));
            let Chosen { name, bytes, .. } = image;
            match submitted {
                Ok((pending, _sender)) => settle(Some(Under { name, bytes, pending }), tally, &watch),
                Err(failure) => tally.failed(name, &failure),
            }
        }
        return Ok(());
    }
    let sender = open(None)?;
    let mut under: VecDeque<Under> = VecDeque::new();
    for image in images {
        while under.len() >= arguments.in_flight.max(1) {
            settle(under.pop_front(), tally, &watch);
        }
        if tally.is_cut_off {
            // Otherwise each further image would wait for the whole timeout, too.
            let failure = Failure::new(Cause::Unreachable, "not sent, as the cluster does not answer");
            tally.failed(image.name, &failure);
            continue;
        }
        let submitted = submit(arguments, &sender, &image);
        let Chosen { name, bytes, .. } = image;
        match submitted {
            Ok(pending) => under.push_back(Under { name, bytes, pending }),
            Err(failure) => tally.failed(name, &failure),
        }
    }
    while !under.is_empty() {
        settle(under.pop_front(), tally, &watch);
    }
    Ok(())
}

fn submit(arguments: &SendArguments, sender: &Sender, image: &Chosen) -> Result<PendingImage, Failure> {
    let source = image.open()?;
    sender.submit(source, &image.name, &arguments.to).map_err(|error| connect::send_failure(&error))
}

fn settle(under: Option<Under>, tally: &mut Tally<'_>, watch: &Watch) {
    let Some(Under { name, bytes, pending }) = under else { return };
    let (bar, before) = (tally.bar.clone(), tally.done_bytes);
    bar.set_message(name.clone());
    let outcome = pending.wait_with(|durable, _| {
        watch.on_news();
        bar.set_position(before + durable);
    });
    watch.on_news();
    tally.done_bytes += bytes;
    bar.set_position(tally.done_bytes);
    match outcome {
        Ok(receipt) => {
            tally.accepted(&name, &receipt);
            if tally.arguments.wait == WaitFor::Received {
                tally.receipts.push((name, receipt));
            }
        }
        Err(error) => tally.failed(name, &connect::send_failure(&error)),
    }
}

impl Tally<'_> {
    fn new(arguments: &SendArguments) -> Tally<'_> {
        let is_shown = !arguments.json && std::io::stderr().is_terminal();
        let target = if is_shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
        let style = ProgressStyle::with_template(
            "{bar:30} {binary_bytes} of {binary_total_bytes}  {binary_bytes_per_sec}  {msg}",
        )
        .expect("the template is constant");
        let bar = ProgressBar::with_draw_target(Some(0), target).with_style(style);
        Tally {
            arguments,
            bar,
            accepted: 0,
            accepted_bytes: 0,
            done_bytes: 0,
            failed: 0,
            first: None,
            is_cut_off: false,
            receipts: Vec::new(),
        }
    }

    fn accepted(&mut self, name: &str, receipt: &Receipt) {
        let bytes = receipt.fingerprint.length;
        self.accepted += 1;
        self.accepted_bytes += bytes;
        let ms = receipt.elapsed.as_secs_f64() * 1e3;
        let holders = node_names(&receipt.holders);
        if self.arguments.json {
            say!(
                "{}",
                json!({ "file": name, "accepted": true, "image": receipt.image.to_string(), "bytes": bytes,
                    "checksum": format!("{:016x}", receipt.fingerprint.checksum), "index": receipt.index.0,
                    "holders": receipt.holders.iter().map(|holder| holder.address.node.0).collect::<Vec<_>>(),
                    "accepted_ms": ms })
            );
        } else {
            let line = format!(
                "{name}: accepted as {}, {} in {ms:.1} ms, log index {}, on {holders}",
                receipt.image,
                counted(bytes, "byte"),
                receipt.index
            );
            self.bar.suspend(|| say!("{line}"));
        }
    }

    fn failed(&mut self, name: String, failure: &Failure) {
        self.failed += 1;
        self.first.get_or_insert(failure.cause);
        self.is_cut_off |= failure.cause == Cause::Unreachable;
        if self.arguments.json {
            let code = failure.cause as u8;
            say!("{}", json!({ "file": name, "accepted": false, "error": failure.text, "exit_code": code }));
        }
        // The text may begin with the name already.
        let text = failure.text.strip_prefix(&format!("{name}: ")).unwrap_or(&failure.text);
        self.bar.suspend(|| note!("helio: {name}: {text}"));
    }

    fn finish(self, start: Instant) -> Result<(), Failure> {
        self.bar.finish_and_clear();
        let seconds = start.elapsed().as_secs_f64();
        let all = self.accepted + self.failed;
        if let Some(cause) = self.first {
            if all == 1 {
                return Err(Failure::said(cause));
            }
            return Err(Failure::new(cause, format!("{} of {all} images accepted", self.accepted)));
        }
        if all > 1 && !self.arguments.json {
            let rate = self.accepted_bytes as f64 / 1e6 / seconds.max(1e-9);
            let (images, bytes) = (counted(all as u64, "image"), counted(self.accepted_bytes, "byte"));
            say!("{images} accepted, {bytes} in {seconds:.2} s, {rate:.1} MB/s");
        }
        Ok(())
    }
}

/// Checks the receivers before anything is sent: names that no cluster accepts are an error of the command line.
fn check_receivers(receivers: &[String]) -> Result<(), Failure> {
    let wrong = |text: String| Err(Failure::new(Cause::Usage, format!("--to: {text}")));
    if receivers.len() > RECEIVERS_MAX {
        return wrong(format!("{} receivers, an image has at most {RECEIVERS_MAX}", receivers.len()));
    }
    for (at, receiver) in receivers.iter().enumerate() {
        if let Err(reason) = check_receiver(receiver) {
            return wrong(format!("the name {receiver:?} cannot be a client's: {reason}"));
        }
        if receivers[..at].contains(receiver) {
            return wrong(format!("{receiver:?} is named twice; name each receiver once"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{RECEIVERS_MAX, check_receivers};
    use crate::exit::Cause;

    #[test]
    fn receivers_are_checked_before_anything_is_sent() {
        let check = |receivers: &[&str], expected: &str| {
            let receivers: Vec<String> = receivers.iter().map(|&name| name.to_owned()).collect();
            match check_receivers(&receivers) {
                Ok(()) => assert_eq!(expected, "ok"),
                Err(failure) => {
                    assert!(failure.cause == Cause::Usage && failure.text.contains(expected), "{}", failure.text);
                }
            }
        };
        check(&["a", "b"], "ok");
        check(&["a", "b", "a"], "\"a\" is named twice");
        check(&["not/a name"], "\"not/a name\" cannot be");
        check(&[""], "\"\" cannot be");
        check(&["x"; RECEIVERS_MAX + 1], "at most 1000");
    }
}
