//! `helio send`: sends images with their paths, times and labels, many at once, and perhaps each under its idempotency
//! key.

mod arguments;
mod frames;
mod inputs;
mod receipts;
mod report;
mod watcher;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use admin::access::connect::{self, StallMonitor};
use admin::text::details;
use heliograph::files::writers::WriterCheck;
use heliograph::{Description, Details, ImageSource, OpenKey, PendingImage, Receipt, Sender};
use proto::ids::ClusterId;
use proto::limits::RECEIVERS_MAX;
use proto::name::{check_file_name, check_receiver};
use watch::inputs::{IMAGES_AHEAD, IdempotencyKeys, InputImage, KeyLookup, ReservedNumber, choose};

pub use self::arguments::SendArguments;
use self::report::SendReport;
use crate::process::signals::DelayedEnd;
use crate::terminal::exit::{Cause, Failure, send_failure};
use crate::terminal::notices;

/// How long an interrupted command waits for the outcomes of the images in flight.
const GRACE: Duration = Duration::from_secs(2);
const OUTCOMES_UNKNOWN: &str = "interrupted; images that are not listed may have been accepted, too: with --idempotency-key, a second run sends none twice";

/// Sends; the exit code is that of the first image that failed.
pub fn run(arguments: &SendArguments) -> Result<(), Failure> {
    check_receivers(&arguments.to)?;
    if let Some(Err(reason)) = arguments.name.as_deref().map(check_file_name) {
        return Err(Failure::new(Cause::Usage, format!("--name: {reason}")));
    }
    for key in &arguments.receiver_key {
        seal::check_public(key).map_err(|error| Failure::new(Cause::Usage, format!("--receiver-key: {error}")))?;
    }
    let mut given = details::from_labels(&arguments.labels)?;
    if let Some(text) = &arguments.content_type {
        let invalid = |error| Failure::new(Cause::Usage, format!("--content-type {text}: {error}"));
        given = given.with_content_type(text).map_err(invalid)?;
    }
    if arguments.watching.watch {
        return watcher::run(arguments, given);
    }
    let options = connect::pinned_options_if_known(&arguments.nodes)?;
    if arguments.frames {
        return frames::run(arguments, given, options);
    }
    let mut report = SendReport::new(arguments);
    // Files that cannot be read are reported before anything is sent. The others are sent all the same.
    let mut images = Vec::new();
    let ask_limit = || {
        let _monitor = StallMonitor::start(&arguments.nodes, notices::print);
        Ok(arguments.connect_for_receivers(options.clone())?.image_bytes_max())
    };
    for choice in choose(&arguments.request(), &ask_limit, &inputs::print_notice)? {
        match choice {
            Ok(image) => images.push(image),
            Err((subject, error)) => report.failed(&subject, &Failure::from(*error)),
        }
    }
    let mut cluster = ClusterId::UNKNOWN;
    let mut pasts = Vec::new();
    if !images.is_empty() {
        report.bar.set_length(images.iter().map(InputImage::bytes).sum());
        let bar = report.bar.clone();
        let monitor = StallMonitor::start(&arguments.nodes, move |notice| bar.suspend(|| notices::print(notice)))?;
        let writers = WriterCheck::default();
        let sender = match arguments.connect_for_receivers(options).map_err(Failure::from) {
            Ok(sender) => sender,
            // With a key, each image has a result of its own, whatever happens.
            Err(failure) if arguments.idempotency_key.is_some() => {
                for image in &images {
                    report.failed(&image.subject, &failure);
                }
                return report.finish();
            }
            Err(failure) => return Err(failure),
        };
        cluster = sender.cluster();
        monitor.follow(&sender);
        let keys = arguments.idempotency_key.as_ref().map(|key| IdempotencyKeys::new(&sender, key, &images));
        let sender = &sender;
        let report = &mut report;
        let in_flight = VecDeque::new();
        let end = DelayedEnd::start(GRACE, OUTCOMES_UNKNOWN)?;
        SendRun { arguments, given, sender, keys, in_flight, bytes_in_flight: 0, monitor, writers, report }
            .send(images.into(), end);
        pasts = sender.pasts();
    }
    let receipts = std::mem::take(&mut report.receipts);
    let accepted = report.finish();
    let received = receipts::wait(arguments, cluster, &pasts, &receipts);
    accepted.and(received)
}

/// One run of the command.
struct SendRun<'a, 't> {
    arguments: &'a SendArguments,
    /// The details that the user gave for all images.
    given: Details,
    sender: &'a Sender,
    keys: Option<IdempotencyKeys<'a>>,
    in_flight: VecDeque<InFlightImage>,
    bytes_in_flight: u64,
    monitor: StallMonitor,
    writers: WriterCheck,
    report: &'a mut SendReport<'t>,
}

/// An image that is ready to be sent.
struct OpenedImage {
    source: Arc<dyn ImageSource>,
    description: Description,
}

/// An image that was handed to the client.
struct InFlightImage {
    image: InputImage,
    description: Description,
    pending: PendingImage,
    reserved: Option<ReservedNumber>,
}

impl SendRun<'_, '_> {
    /// Sends the images in their order, several at a time. After a signal it only reports those in flight.
    fn send(&mut self, mut images: VecDeque<InputImage>, end: DelayedEnd) {
        if let Some(keys) = &mut self.keys {
            for image in images.iter().take(IMAGES_AHEAD) {
                keys.prepare(image);
            }
        }
        while let Some(image) = images.pop_front() {
            while !watch::may_begin(self.arguments.in_flight(), self.in_flight.len(), self.bytes_in_flight) {
                self.drain_to(self.in_flight.len() - 1);
            }
            if end.is_due() {
                self.drain_to(0);
                self.report.bar.finish_and_clear();
                return self.report.warn(&image.subject, "interrupted; this image and all after it were not sent");
            }
            if let Some(keys) = &mut self.keys {
                if let Some(later) = images.get(IMAGES_AHEAD - 1) {
                    keys.prepare(later);
                }
                // The number of an image with the same path may become free again.
                if self.in_flight.iter().any(|in_flight| in_flight.image.inner_path == image.inner_path) {
                    self.drain_to(0);
                }
            }
            let subject = image.subject.clone();
            if let Err(failure) = self.begin(image) {
                self.report.failed(&subject, &failure);
            }
        }
        self.drain_to(0);
    }

    /// Hands an image to the client, unless it was accepted under its key before.
    fn begin(&mut self, mut image: InputImage) -> Result<(), Failure> {
        let OpenedImage { source, description } = self.open(&mut image)?;
        let sender = self.sender;
        let outgoing = heliograph::Image::new(source).description(description.clone()).to(&self.arguments.to);
        let recall = |key: OpenKey| sender.recall(key, &outgoing);
        let (pending, reserved) = match self.keys.as_mut().map(|keys| keys.find(&image, &recall)).transpose()? {
            None => (sender.start(outgoing), None),
            Some(KeyLookup::New(key, reserved)) => (sender.start(outgoing.under(key)), Some(reserved)),
            Some(KeyLookup::Accepted(receipt)) => {
                self.accepted_before(&image, &description, receipt);
                return Ok(());
            }
        };
        match pending {
            Ok(pending) => {
                self.bytes_in_flight += image.bytes();
                self.in_flight.push_back(InFlightImage { image, description, pending, reserved });
            }
            Err(error) => self.failed(&image, reserved, &send_failure(&error)),
        }
        Ok(())
    }

    fn open(&mut self, image: &mut InputImage) -> Result<OpenedImage, Failure> {
        if self.report.is_unreachable {
            // Otherwise each further image would wait for the whole timeout, too.
            return Err(Failure::new(Cause::Unreachable, "not sent, as the cluster does not answer"));
        }
        let source = image.open(&mut self.writers, |subject, text| self.report.warn(subject, text))?;
        if self.arguments.sidecar.is_some() {
            image.wait_for_sidecar(&mut self.writers)?;
        }
        let description = image
            .description(&self.given, &self.arguments.request(), |subject, text| self.report.warn(subject, text))?;
        Ok(OpenedImage { source, description })
    }

    /// Waits for the oldest images until at most `count` are in flight.
    fn drain_to(&mut self, count: usize) {
        while self.in_flight.len() > count {
            let InFlightImage { image, description, pending, reserved } =
                self.in_flight.pop_front().expect("there are some");
            self.bytes_in_flight -= image.bytes();
            match self.wait(&image, pending) {
                Ok(receipt) => self.accepted(&image, &description, receipt),
                Err(failure) => self.failed(&image, reserved, &failure),
            }
        }
    }

    fn failed(&mut self, image: &InputImage, reserved: Option<ReservedNumber>, failure: &Failure) {
        if let (Some(keys), Some(reserved)) = (&mut self.keys, reserved) {
            keys.give_back(image, reserved);
        }
        self.report.failed(&image.subject, failure);
    }

    fn accepted_before(&mut self, image: &InputImage, description: &Description, receipt: Receipt) {
        self.drain_to(0); // Results are printed in the order of the images.
        self.monitor.on_progress();
        self.report.bar.inc(image.bytes());
        self.accepted(image, description, receipt);
    }

    fn wait(&self, image: &InputImage, pending: PendingImage) -> Result<Receipt, Failure> {
        let bar = &self.report.bar;
        let before = self.report.bar.position();
        bar.set_message(image.subject.brief());
        let outcome = pending.wait_with(|durable, _| {
            self.monitor.on_progress();
            bar.set_position(before + durable);
        });
        self.monitor.on_progress();
        bar.set_position(before + image.bytes());
        outcome.map_err(|error| send_failure(&error))
    }

    fn accepted(&mut self, image: &InputImage, description: &Description, receipt: Receipt) {
        self.report.accepted(&image.subject, description.details(), receipt);
        if image.has_changed() {
            self.report.warn(&image.subject, "changed after it was read; receivers get it as it was before");
        }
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
            return wrong(format!("the name {receiver:?} cannot be a receiver's: {reason}"));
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
    use crate::terminal::exit::Cause;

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
