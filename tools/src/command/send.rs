//! `helio send`: sends images with their paths, times and labels, many at once, and perhaps each under its idempotency key.

mod arguments;
mod frames;
mod receipts;
mod tally;
mod watching;

use std::collections::VecDeque;
use std::sync::Arc;

use admin::access::connect::{self, Watch};
use client::{Description, Details, ImageSource, OpenKey, PendingImage, Receipt, Sender};
use proto::ids::ClusterId;
use proto::limits::RECEIVERS_MAX;
use proto::name::{check_file_name, check_receiver};
use sources::image::Image;
use sources::keyed::{Found, IMAGES_AHEAD, Keys, Reserved};
use sources::selection;
use sources::writing::Writers;
use terminal::details;
use terminal::exit::{Cause, Failure, send_failure};

pub use self::arguments::SendArguments;
use self::tally::Tally;

/// Sends; the exit code is that of the first image that failed.
pub fn run(arguments: &SendArguments) -> Result<(), Failure> {
    check_receivers(&arguments.to)?;
    if let Some(Err(reason)) = arguments.name.as_deref().map(check_file_name) {
        return Err(Failure::new(Cause::Usage, format!("--name: {reason}")));
    }
    for key in &arguments.receiver_key {
        seal::check_public(key).map_err(|error| Failure::new(Cause::Usage, format!("--receiver-key: {error}")))?;
    }
    let mut given = details::of_labels(&arguments.labels)?;
    if let Some(text) = &arguments.content_type {
        let invalid = |error| Failure::new(Cause::Usage, format!("--content-type {text}: {error}"));
        given = given.with_content_type(text).map_err(invalid)?;
    }
    let options = connect::options(&arguments.nodes)?;
    if arguments.watching.watch {
        return watching::run(arguments, given);
    }
    if arguments.frames {
        return frames::run(arguments, given, options);
    }
    let mut tally = Tally::new(arguments);
    // Files that cannot be read are reported before anything is sent. The others are sent all the same.
    let mut images = Vec::new();
    let ask_limit = || {
        let _watch = Watch::start(&arguments.nodes, |text| note!("{text}"))?;
        Ok(arguments.connect_for_receivers(options.clone())?.image_bytes_max())
    };
    for choice in selection::choose(&arguments.request(), &ask_limit)? {
        match choice {
            Ok(image) => images.push(image),
            Err((subject, failure)) => tally.failed(&subject, &failure),
        }
    }
    let mut cluster = ClusterId::UNKNOWN;
    let mut pasts = Vec::new();
    if !images.is_empty() {
        tally.bar.set_length(images.iter().map(Image::bytes).sum());
        let bar = tally.bar.clone();
        let watch = Watch::start(&arguments.nodes, move |text| bar.suspend(|| note!("{text}")))?;
        let writers = Writers::default();
        let sender = match arguments.connect_for_receivers(options).map_err(Failure::from) {
            Ok(sender) => sender,
            // With a key, each image has a result of its own, whatever happens.
            Err(failure) if arguments.idempotency_key.is_some() => {
                images.iter().for_each(|image| tally.failed(&image.subject, &failure));
                return tally.finish();
            }
            Err(failure) => return Err(failure),
        };
        cluster = sender.cluster();
        watch.follow(&sender);
        let keys = arguments.idempotency_key.as_ref().map(|key| Keys::new(&sender, key, &images));
        let (sender, tally, under) = (&sender, &mut tally, VecDeque::new());
        Sending { arguments, given, sender, keys, under, watch, writers, tally }.send(images.into());
        pasts = sender.pasts();
    }
    let receipts = std::mem::take(&mut tally.receipts);
    let accepted = tally.finish();
    let received = receipts::wait(arguments, cluster, &pasts, &receipts);
    accepted.and(received)
}

/// One run of the command.
struct Sending<'a, 't> {
    arguments: &'a SendArguments,
    given: Details, // by the user, for all images
    sender: &'a Sender,
    keys: Option<Keys<'a>>,
    under: VecDeque<Under>,
    watch: Watch,
    writers: Writers,
    tally: &'a mut Tally<'t>,
}

/// An image that is ready to be sent.
struct Opened {
    source: Arc<dyn ImageSource>,
    description: Description,
}

/// An image that was handed to the client.
struct Under {
    image: Image,
    description: Description,
    pending: PendingImage,
    reserved: Option<Reserved>,
}

impl Sending<'_, '_> {
    /// Sends the images in their order, several at a time.
    fn send(&mut self, mut images: VecDeque<Image>) {
        if let Some(keys) = &mut self.keys {
            images.iter().take(IMAGES_AHEAD).for_each(|image| keys.prepare(image));
        }
        while let Some(image) = images.pop_front() {
            self.settle_down_to(self.arguments.in_flight.max(1) - 1);
            if let Some(keys) = &mut self.keys {
                images.get(IMAGES_AHEAD - 1).into_iter().for_each(|later| keys.prepare(later));
                // The number of an image with the same path may become free again.
                if self.under.iter().any(|under| under.image.inner_path == image.inner_path) {
                    self.settle_down_to(0);
                }
            }
            let subject = image.subject.clone();
            if let Err(failure) = self.begin(image) {
                self.tally.failed(&subject, &failure);
            }
        }
        self.settle_down_to(0);
    }

    /// Hands an image to the client, unless it was accepted under its key before.
    fn begin(&mut self, mut image: Image) -> Result<(), Failure> {
        let Opened { source, description } = self.open(&mut image)?;
        let sender = self.sender;
        let outgoing = client::Image::new(source).description(description.clone()).to(&self.arguments.to);
        let recall = |key: OpenKey| sender.recall(key, &outgoing).map_err(|error| send_failure(&error));
        let (pending, reserved) = match self.keys.as_mut().map(|keys| keys.find(&image, &recall)).transpose()? {
            None => (sender.start(outgoing), None),
            Some(Found::New(key, reserved)) => (sender.start(outgoing.under(key)), Some(reserved)),
            Some(Found::Accepted(receipt)) => {
                self.accepted_before(&image, &description, receipt);
                return Ok(());
            }
        };
        match pending {
            Ok(pending) => self.under.push_back(Under { image, description, pending, reserved }),
            Err(error) => self.failed(&image, reserved, &send_failure(&error)),
        }
        Ok(())
    }

    fn open(&mut self, image: &mut Image) -> Result<Opened, Failure> {
        if self.tally.is_cut_off {
            // Otherwise each further image would wait for the whole timeout, too.
            return Err(Failure::new(Cause::Unreachable, "not sent, as the cluster does not answer"));
        }
        let source = image.open(&mut self.writers, |subject, text| self.tally.warn(subject, text))?;
        if self.arguments.sidecar.is_some() {
            image.wait_for_sidecar(&mut self.writers)?;
        }
        let description = image
            .description(&self.given, &self.arguments.request(), |subject, text| self.tally.warn(subject, text))?;
        Ok(Opened { source, description })
    }

    /// Waits for the oldest images until at most `count` are under way.
    fn settle_down_to(&mut self, count: usize) {
        while self.under.len() > count {
            let Under { image, description, pending, reserved } = self.under.pop_front().expect("there are some");
            match self.wait(&image, pending) {
                Ok(receipt) => self.accepted(&image, &description, receipt),
                Err(failure) => self.failed(&image, reserved, &failure),
            }
        }
    }

    fn failed(&mut self, image: &Image, reserved: Option<Reserved>, failure: &Failure) {
        if let (Some(keys), Some(reserved)) = (&mut self.keys, reserved) {
            keys.give_back(image, reserved);
        }
        self.tally.failed(&image.subject, failure);
    }

    fn accepted_before(&mut self, image: &Image, description: &Description, receipt: Receipt) {
        self.settle_down_to(0); // Results are printed in the order of the images.
        self.watch.on_news();
        self.tally.bar.inc(image.bytes());
        self.accepted(image, description, receipt);
    }

    fn wait(&self, image: &Image, pending: PendingImage) -> Result<Receipt, Failure> {
        let (bar, before) = (&self.tally.bar, self.tally.bar.position());
        bar.set_message(image.subject.brief());
        let outcome = pending.wait_with(|durable, _| {
            self.watch.on_news();
            bar.set_position(before + durable);
        });
        self.watch.on_news();
        bar.set_position(before + image.bytes());
        outcome.map_err(|error| send_failure(&error))
    }

    fn accepted(&mut self, image: &Image, description: &Description, receipt: Receipt) {
        self.tally.accepted(&image.subject, description.details(), receipt);
        if image.has_changed() {
            self.tally.warn(&image.subject, "changed after it was read; receivers get it as it was before");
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
    use terminal::exit::Cause;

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
