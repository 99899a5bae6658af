//! `helio send`: sends images with their paths, times and labels, many at once or each under its idempotency key.

mod arguments;
mod image;
mod keyed;
mod receipts;
mod selection;
mod tally;
mod writing;

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;

use client::{Description, Details, ImageSource, PendingImage, Recalled, Receipt, Sender};
use proto::limits::RECEIVERS_MAX;
use proto::name::{check_file_name, check_receiver};

pub use self::arguments::SendArguments;
use self::image::Image;
use self::keyed::{Asker, Found, Keys};
use self::tally::Tally;
use self::writing::Writers;
use crate::connect::{self, Watch};
use crate::details;
use crate::exit::{Cause, Failure, send_failure};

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
    connect::options(&arguments.nodes)?;
    let mut tally = Tally::new(arguments);
    // Files that cannot be read are reported before anything is sent. The others are sent all the same.
    let mut images = Vec::new();
    for choice in selection::choose(arguments)? {
        match choice {
            Ok(image) => images.push(image),
            Err((subject, failure)) => tally.failed(&subject, &failure),
        }
    }
    if !images.is_empty() {
        tally.bar.set_length(images.iter().map(Image::bytes).sum());
        let bar = tally.bar.clone();
        let watch = Watch::start(&arguments.nodes, move |text| bar.suspend(|| note!("{text}")))?;
        let (writers, keeps_details) = (Writers::default(), Cell::new(None));
        let mut sending = Sending { arguments, given, watch, writers, tally: &mut tally, keeps_details };
        match &arguments.idempotency_key {
            Some(key) => sending.send_keyed(Keys::new(key, &images), images),
            None => sending.send_together(images)?,
        }
    }
    let receipts = std::mem::take(&mut tally.receipts);
    let accepted = tally.finish();
    let received = receipts::wait(arguments, &receipts);
    accepted.and(received)
}

/// One run of the command.
struct Sending<'a, 't> {
    arguments: &'a SendArguments,
    given: Details, // by the user, for all images
    watch: Watch,
    writers: Writers,
    tally: &'a mut Tally<'t>,
    keeps_details: Cell<Option<bool>>, // once the cluster was asked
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
}

impl Sending<'_, '_> {
    /// Sends the images in one session, several at a time.
    fn send_together(&mut self, images: Vec<Image>) -> Result<(), Failure> {
        let sender = self.connect(None)?;
        let mut under: VecDeque<Under> = VecDeque::new();
        for mut image in images {
            if under.len() >= self.arguments.in_flight.max(1) {
                self.settle(under.pop_front().expect("there is at least one"));
            }
            match self.open(&mut image).and_then(|opened| self.submit(&sender, opened)) {
                Ok((description, pending)) => under.push_back(Under { image, description, pending }),
                Err(failure) => self.tally.failed(&image.subject, &failure),
            }
        }
        under.into_iter().for_each(|under| self.settle(under));
        Ok(())
    }

    /// Sends the images that were not accepted before, one after the other.
    fn send_keyed(&mut self, mut keys: Keys<'_>, images: Vec<Image>) {
        for mut image in images {
            if let Err(failure) = self.send_once(&mut keys, &mut image) {
                self.tally.failed(&image.subject, &failure);
            }
        }
    }

    fn send_once(&mut self, keys: &mut Keys<'_>, image: &mut Image) -> Result<(), Failure> {
        let opened = self.open(image)?;
        let (description, receipt) = match keys.find(image, &(&*self, &opened))? {
            Found::Accepted(receipt) => {
                self.tally.bar.inc(image.bytes());
                (self.reduced(&opened.description), receipt)
            }
            Found::AcceptedBare(receipt) => {
                self.tally.bar.inc(image.bytes());
                self.tally
                    .warn(&image.subject, "was accepted earlier without path, time and labels, and is not sent again");
                (Description::named(&image.former_name), receipt)
            }
            Found::New(sender) => {
                let (description, pending) = self.submit(&sender, opened)?;
                let receipt = self.wait(image, pending)?;
                keys.on_accepted(image);
                (description, receipt)
            }
        };
        self.accepted(image, &description, receipt);
        Ok(())
    }

    fn connect(&self, idempotency_key: Option<String>) -> Result<Sender, Failure> {
        let mut options = client::Options { idempotency_key, ..connect::options(&self.arguments.nodes)? };
        options.seals.pinned.clone_from(&self.arguments.receiver_key);
        let own = options.key.as_ref().and_then(|key| Some(key.load().ok()?.name()?.to_owned()));
        let name = self.arguments.from.clone().or(own).unwrap_or_else(|| "helio".to_owned());
        let sender = Sender::connect(options, &name)?;
        self.watch.follow(&sender);
        Ok(sender)
    }

    fn open(&mut self, image: &mut Image) -> Result<Opened, Failure> {
        if self.tally.is_cut_off {
            // Otherwise each further image would wait for the whole timeout, too.
            return Err(Failure::new(Cause::Unreachable, "not sent, as the cluster does not answer"));
        }
        let source = image.open(&mut self.writers, |subject, text| self.tally.warn(subject, text))?;
        let description = image.description(&self.given, |subject, text| self.tally.warn(subject, text))?;
        Ok(Opened { source, description })
    }

    fn submit(&self, sender: &Sender, opened: Opened) -> Result<(Description, PendingImage), Failure> {
        let description = self.for_cluster(sender, &opened.description)?;
        let pending = sender.submit_described(opened.source, &description, &self.arguments.to);
        Ok((description, pending.map_err(|error| send_failure(&error))?))
    }

    /// What of a description is sent to the cluster of `sender`.
    fn for_cluster(&self, sender: &Sender, description: &Description) -> Result<Description, Failure> {
        if self.keeps_details.get().is_none() {
            // What the user asked for is sent in any case, so that the cluster says why it cannot keep it.
            let keeps = !self.given.is_empty()
                || sender.keeps_details(&self.arguments.to).map_err(|error| send_failure(&error))?;
            self.keeps_details.set(Some(keeps));
            if !keeps {
                let text = "paths, times and content types are not sent until every node of the cluster is upgraded";
                self.tally.bar.suspend(|| note!("helio: {text}"));
            }
        }
        Ok(self.reduced(description))
    }

    fn reduced(&self, description: &Description) -> Description {
        match self.keeps_details.get() {
            Some(false) => Description::named(description.name()),
            _ => description.clone(),
        }
    }

    fn settle(&mut self, Under { image, description, pending }: Under) {
        match self.wait(&image, pending) {
            Ok(receipt) => self.accepted(&image, &description, receipt),
            Err(failure) => self.tally.failed(&image.subject, &failure),
        }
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

impl Asker for (&Sending<'_, '_>, &Opened) {
    fn connect(&self, key: String) -> Result<Sender, Failure> {
        self.0.connect(Some(key))
    }

    fn recall(&self, sender: Sender, description: Option<&Description>) -> Result<Recalled, Failure> {
        let (sending, opened) = self;
        let own = sending.for_cluster(&sender, &opened.description)?;
        let recalled = sender.recall(opened.source.clone(), description.unwrap_or(&own), &sending.arguments.to);
        recalled.map_err(|error| send_failure(&error))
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
