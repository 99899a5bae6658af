//! `--idempotency-key`: finds out whether an image was accepted before, and else under which key it is sent.
//!
//! The cluster remembers one image for each key, so each image has a key of its own: `KEY/NUMBER/STEM`. The stem is the image's
//! path below the directory that the user named. Images with one stem share the numbers from 1 on. Which image has which number is
//! never inferred from their order, since files come and go between two runs: the cluster is asked.
//!
//! Releases without paths used the file name as the stem, and left gaps where an image was refused. So those keys are asked, too.
//!
//! A stem has as many numbers for new images as the command has images with it. If all of those stand for something else, a file
//! was changed or the key was used for other files, and the image is refused.

use std::collections::{BTreeMap, VecDeque};

use client::{Description, Recalled, Receipt, SendError, Sender};
use proto::error::Refusal;

use super::image::Image;
use crate::exit::{Failure, send_failure};

/// What the search needs from the command.
pub trait Asker {
    /// Opens the session of this idempotency key.
    fn connect(&self, key: String) -> Result<Sender, Failure>;
    /// Asks whether the key of `sender` stands for the image: as it is sent today, or under the given description.
    fn recall(&self, sender: Sender, description: Option<&Description>) -> Result<Recalled, Failure>;
}

/// The result of a search.
pub enum Found {
    /// The image was accepted before.
    Accepted(Receipt),
    /// The same, but under its former name and without any details.
    AcceptedBare(Receipt),
    /// It is to be sent with this sender.
    New(Box<Sender>),
}

/// The keys of one command.
pub struct Keys<'a> {
    key: &'a str,
    stems: BTreeMap<String, Numbers>,
}

/// What is known about the numbers of one stem. Those of this command's accepted images are in neither list.
#[derive(Default)]
struct Numbers {
    images: u64,         // of this command
    asked_upto: u64,     // every number up to here was looked at
    is_complete: bool,   // no later one is in use
    taken: Vec<u64>,     // by an image that was not recognised yet
    free: VecDeque<u64>, // ascending, <= images
}

impl<'a> Keys<'a> {
    /// The keys for these images, under the user's key.
    pub fn new(key: &'a str, images: &[Image]) -> Keys<'a> {
        let mut stems: BTreeMap<String, Numbers> = BTreeMap::new();
        for image in images {
            stems.entry(image.inner_path.clone()).or_default().images += 1;
            if image.former_name != image.inner_path {
                stems.entry(image.former_name.clone()).or_default().images += 1;
            }
        }
        Keys { key, stems }
    }

    /// Looks for the image under every key that it may have. Sends nothing.
    pub fn find(&mut self, image: &Image, asker: &impl Asker) -> Result<Found, Failure> {
        let mut unused = None;
        if let Some(receipt) = self.search(&image.inner_path, None, asker, &mut unused)? {
            return Ok(Found::Accepted(receipt));
        }
        let bare = Description::named(&image.former_name);
        if let Some(receipt) = self.search(&image.former_name, Some(&bare), asker, &mut unused)? {
            return Ok(Found::AcceptedBare(receipt));
        }
        let [Some(&number), Some(_)] =
            [&image.inner_path, &image.former_name].map(|stem| self.stems[stem].free.front())
        else {
            let text =
                "other bytes, another path, other labels or other receivers; use a new image id or key".to_owned();
            return Err(send_failure(&SendError::Refused { refusal: Refusal::DifferentBytes, text }));
        };
        let key = format!("{}/{number}/{}", self.key, image.inner_path);
        let sender = match unused {
            Some((opened, sender)) if opened == key => sender,
            _ => asker.connect(key)?,
        };
        Ok(Found::New(Box::new(sender)))
    }

    /// The image was accepted with the sender that `find` gave. The number of one that was not goes to the next, which leaves no gap.
    pub fn on_accepted(&mut self, image: &Image) {
        self.numbers(&image.inner_path).free.pop_front();
        if image.former_name != image.inner_path {
            self.numbers(&image.former_name).free.pop_back();
        }
    }

    /// Asks under the numbers of one stem. `unused` keeps the first session that is new, since opening one costs a record.
    fn search(
        &mut self,
        stem: &str,
        description: Option<&Description>,
        asker: &impl Asker,
        unused: &mut Option<(String, Sender)>,
    ) -> Result<Option<Receipt>, Failure> {
        let user_key = self.key;
        let key_of = |number: u64| format!("{user_key}/{number}/{stem}");
        let numbers = self.numbers(stem);
        for at in 0..numbers.taken.len() {
            if let Recalled::Accepted(receipt) = asker.recall(asker.connect(key_of(numbers.taken[at]))?, description)? {
                numbers.taken.remove(at);
                return Ok(Some(receipt));
            }
        }
        while !numbers.is_complete {
            let number = numbers.asked_upto + 1;
            let sender = asker.connect(key_of(number))?;
            let recalled = if sender.was_key_used() {
                asker.recall(sender, description)?
            } else {
                numbers.is_complete = number >= numbers.images;
                unused.get_or_insert((key_of(number), sender));
                Recalled::Nothing
            };
            numbers.asked_upto = number;
            match recalled {
                Recalled::Accepted(receipt) => return Ok(Some(receipt)),
                Recalled::Other => numbers.taken.push(number),
                Recalled::Nothing => numbers.free.extend((number <= numbers.images).then_some(number)),
            }
        }
        Ok(None)
    }

    fn numbers(&mut self, stem: &str) -> &mut Numbers {
        self.stems.get_mut(stem).expect("`new` saw every image")
    }
}
