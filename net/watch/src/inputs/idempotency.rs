//! `--idempotency-key`: finds out whether an image was accepted before, and else under which key it is sent.
//!
//! The cluster remembers one image for each key, so each image has a key of its own: `KEY/NUMBER/STEM`. The stem is the
//! image's path below the directory that the user named. Images with one stem share the numbers from 1 on. Which image
//! has which number is never inferred from their order, since files come and go between two runs: the cluster is asked.
//!
//! A stem has as many numbers for new images as the command has images with it. If all of those stand for something
//! else, a file was changed or the key was used for other files, and the image is refused.

// So if one file of a stem was removed since the first run, a new file with that stem may be refused. A second run
// tries the images that were refused again, and keeps their order. For an image that was accepted before, the time and
// content type of that attempt count.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use heliograph::{OpenKey, PendingKey, Recalled, Receipt, SendError, Sender};
use proto::refusal::Refusal;

use super::image::InputImage;

/// Keys are opened this many images before they are needed, since each takes a commit.
pub const IMAGES_AHEAD: usize = 32;
/// The most keys that are opened ahead.
const KEYS_AHEAD_MAX: usize = 2 * IMAGES_AHEAD;
/// A key that was opened longer ago is opened again: the cluster may have forgotten it, or another process used it.
const KEY_FRESH: Duration = Duration::from_secs(10);

/// Asks whether a key stands for the image.
pub type Recall<'r> = &'r dyn Fn(OpenKey) -> Result<Recalled, SendError>;

pub enum KeyLookup {
    /// The image was accepted before.
    Accepted(Receipt),
    /// It is to be sent under this key. If it is not accepted, its number must be given back.
    New(OpenKey, ReservedNumber),
}

/// The number of a stem that an image has reserved.
pub struct ReservedNumber(u64);

/// The idempotency keys of one command.
pub struct IdempotencyKeys<'a> {
    opener: KeyOpener<'a>,
    stems: BTreeMap<String, StemNumbers>,
}

/// Opens keys, also ahead of their use.
struct KeyOpener<'a> {
    sender: &'a Sender,
    key: &'a str,
    ahead: BTreeMap<String, (PendingKey, Instant)>,
}

/// What is known about the numbers of one stem. Those that this command's images have are in neither `taken` nor
/// `free`.
#[derive(Default)]
struct StemNumbers {
    /// How many images of this command have the stem.
    images: u64,
    /// Every number up to here was looked at.
    asked_upto: u64,
    /// Every number up to here was looked at, or its key is being opened.
    ahead_upto: u64,
    /// Whether no later number is in use.
    is_complete: bool,
    /// Numbers in use by an image that was not recognised yet.
    taken: Vec<KeyNumber>,
    /// Unused numbers: ascending, <= images.
    free: VecDeque<KeyNumber>,
}

/// A number of a stem, with its open key while that may still be up to date.
#[derive(Clone, Copy)]
struct KeyNumber {
    number: u64,
    opened: Option<(OpenKey, Instant)>,
}

impl<'a> IdempotencyKeys<'a> {
    /// The keys for these images, under the user's key.
    pub fn new(sender: &'a Sender, key: &'a str, images: &[InputImage]) -> IdempotencyKeys<'a> {
        let mut stems: BTreeMap<String, StemNumbers> = BTreeMap::new();
        for image in images {
            stems.entry(image.inner_path.clone()).or_default().images += 1;
        }
        IdempotencyKeys { opener: KeyOpener { sender, key, ahead: BTreeMap::new() }, stems }
    }

    /// Begins to open the keys that the search for this image will need next, unless enough are being opened.
    pub fn prepare(&mut self, image: &InputImage) {
        let numbers = self.stems.get_mut(&image.inner_path).expect("`new` saw every image");
        numbers.open_ahead(&mut self.opener, &image.inner_path, numbers.asked_upto);
    }

    /// Looks for the image under every key that it may have. Sends nothing.
    pub fn find(&mut self, image: &InputImage, recall: Recall<'_>) -> Result<KeyLookup, SendError> {
        if let Some(receipt) = self.search(&image.inner_path, recall)? {
            return Ok(KeyLookup::Accepted(receipt));
        }
        let Some(&(mut number)) = self.stems[&image.inner_path].free.front() else {
            let text = "other bytes, another path, other labels or other receivers; use a new image id or key for \
                        this file alone"
                .to_owned();
            return Err(SendError::Refused { refusal: Refusal::DifferentBytes, text });
        };
        let key = self.opener.fresh(&mut number, &image.inner_path)?;
        self.numbers(&image.inner_path).free.pop_front();
        Ok(KeyLookup::New(key, ReservedNumber(number.number)))
    }

    /// Returns the number of an image that was not accepted. The next image gets it, which leaves no gap.
    pub fn give_back(&mut self, image: &InputImage, ReservedNumber(number): ReservedNumber) {
        let free = &mut self.numbers(&image.inner_path).free;
        free.insert(free.partition_point(|other| other.number < number), KeyNumber { number, opened: None });
    }

    /// Looks for the image under the numbers of one stem.
    fn search(&mut self, stem: &str, recall: Recall<'_>) -> Result<Option<Receipt>, SendError> {
        let numbers = self.stems.get_mut(stem).expect("`new` saw every image");
        for at in 0..numbers.taken.len() {
            if let Recalled::Accepted(receipt) = recall(self.opener.fresh(&mut numbers.taken[at], stem)?)? {
                numbers.taken.remove(at);
                return Ok(Some(receipt));
            }
        }
        while !numbers.is_complete {
            let mut number = KeyNumber { number: numbers.asked_upto + 1, opened: None };
            let key = self.opener.fresh(&mut number, stem)?;
            numbers.open_ahead(&mut self.opener, stem, number.number);
            let recalled = recall(key)?;
            numbers.asked_upto = number.number;
            numbers.is_complete = !key.was_used() && number.number >= numbers.images;
            match recalled {
                Recalled::Accepted(receipt) => return Ok(Some(receipt)),
                Recalled::Other => numbers.taken.push(number),
                Recalled::Nothing if number.number <= numbers.images => numbers.free.push_back(number),
                Recalled::Nothing => {}
            }
        }
        Ok(None)
    }

    fn numbers(&mut self, stem: &str) -> &mut StemNumbers {
        self.stems.get_mut(stem).expect("`new` saw every image")
    }
}

impl StemNumbers {
    /// A search asks for all numbers of a stem, so those past `asked` are opened as far as the limit allows.
    fn open_ahead(&mut self, opener: &mut KeyOpener<'_>, stem: &str, asked: u64) {
        self.ahead_upto = self.ahead_upto.max(asked);
        while self.ahead_upto < self.images && opener.open_ahead(self.ahead_upto + 1, stem) {
            self.ahead_upto += 1;
        }
    }
}

impl KeyOpener<'_> {
    /// Begins to open a key, and returns whether the limit allowed that. A failure shows when the key is needed.
    fn open_ahead(&mut self, number: u64, stem: &str) -> bool {
        if self.ahead.len() >= KEYS_AHEAD_MAX {
            self.ahead.retain(|_, (_, opened)| opened.elapsed() < KEY_FRESH);
        }
        if self.ahead.len() >= KEYS_AHEAD_MAX {
            return false;
        }
        let text = text_of(self.key, number, stem);
        let Ok(pending) = self.sender.open_key(&text) else { return false };
        self.ahead.insert(text, (pending, Instant::now()));
        true
    }

    /// The key of a number, opened a short while ago.
    fn fresh(&mut self, number: &mut KeyNumber, stem: &str) -> Result<OpenKey, SendError> {
        if let Some((key, _)) = number.opened.filter(|(_, opened)| opened.elapsed() < KEY_FRESH) {
            return Ok(key);
        }
        let text = text_of(self.key, number.number, stem);
        let (pending, opened) = match self.ahead.remove(&text).filter(|(_, opened)| opened.elapsed() < KEY_FRESH) {
            Some(ahead) => ahead,
            None => (self.sender.open_key(&text)?, Instant::now()),
        };
        let key = pending.wait()?;
        number.opened = Some((key, opened));
        Ok(key)
    }
}

fn text_of(key: &str, number: u64, stem: &str) -> String {
    format!("{key}/{number}/{stem}")
}
