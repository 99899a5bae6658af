//! Notes what was sent, and checks that exactly this was received (promises P1 to P3, as seen from outside).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use heliograph::{Inbox, Options};
use proto::ids::{ImageId, InboxSeq};

use crate::problem::{Problem, problem};

/// How long an inbox is watched for images that should not come.
const EXTRA_WATCH: Duration = Duration::from_millis(250);

/// An image handed to the client.
#[derive(Clone, Debug)]
pub struct LedgerEntry {
    /// File name: unique in the ledger.
    pub name: String,
    /// The names that it was sent to.
    pub receivers: Vec<String>,
    /// The bytes.
    pub bytes: Arc<Vec<u8>>,
    /// The moment just before it was handed over.
    pub started: Instant,
    /// When it was known to be accepted. `None`: unknown, it may arrive or not.
    pub accepted: Option<Instant>,
    /// The id that it was accepted under, if that is known.
    pub image: Option<ImageId>,
}

impl LedgerEntry {
    fn is_for(&self, receiver: &str) -> bool {
        self.receivers.iter().any(|name| name == receiver)
    }
}

/// An image that came out of an inbox.
#[derive(Clone, Debug)]
pub struct ArrivedImage {
    /// Place in the inbox.
    pub seq: InboxSeq,
    /// Which image.
    pub image: ImageId,
    /// File name.
    pub name: String,
    /// The bytes.
    pub bytes: Vec<u8>,
    /// When it was complete.
    pub at: Instant,
}

/// The record of all images that were sent.
#[derive(Debug, Default)]
pub struct Ledger {
    sent: Vec<LedgerEntry>,
    by_name: HashMap<String, usize>,
}

impl Ledger {
    /// An empty ledger.
    pub fn new() -> Ledger {
        Ledger::default()
    }

    /// Notes an image that is about to be handed over, and returns its number.
    pub fn begin(&mut self, name: &str, receivers: &[String], bytes: Arc<Vec<u8>>) -> usize {
        let number = self.sent.len();
        let known = self.by_name.insert(name.to_owned(), number);
        assert!(known.is_none(), "{name} is in the ledger already");
        self.sent.push(LedgerEntry {
            name: name.to_owned(),
            receivers: receivers.to_vec(),
            bytes,
            started: Instant::now(),
            accepted: None,
            image: None,
        });
        number
    }

    /// Notes that an image is accepted.
    pub fn accepted(&mut self, number: usize) {
        self.sent[number].accepted.get_or_insert_with(Instant::now);
    }

    /// Notes that an image is accepted, and under which id: it must arrive under the same one.
    pub fn accepted_as(&mut self, number: usize, image: ImageId) {
        self.accepted(number);
        self.sent[number].image = Some(image);
    }

    /// All that was sent.
    pub fn sent(&self) -> &[LedgerEntry] {
        &self.sent
    }

    /// How many images `receiver` must get.
    pub fn due(&self, receiver: &str) -> usize {
        self.for_receiver(receiver).filter(|sent| sent.accepted.is_some()).count()
    }

    fn for_receiver<'a>(&'a self, receiver: &'a str) -> impl Iterator<Item = &'a LedgerEntry> {
        self.sent.iter().filter(move |sent| sent.is_for(receiver))
    }

    /// Checks `received`, in order of arrival: the inbox has no gap, every accepted image is there, none twice, every
    /// byte is equal, and an image accepted before another was begun comes before it.
    pub fn check(&self, receiver: &str, received: &[ArrivedImage]) -> Result<(), Problem> {
        self.findings(receiver, received).first.map_or(Ok(()), |first| Err(Problem(first)))
    }

    /// Like `check`, but counts everything that is wrong.
    pub fn findings(&self, receiver: &str, received: &[ArrivedImage]) -> LedgerFindings {
        let mut found = LedgerFindings { received: received.len(), ..LedgerFindings::default() };
        for pair in received.windows(2) {
            if pair[1].seq.0 != pair[0].seq.0 + 1 {
                found.gaps += 1;
                found.describe_first(|| format!("{receiver}: place {} follows {}", pair[1].seq, pair[0].seq));
            }
        }
        let mut positions: HashMap<usize, usize> = HashMap::new();
        for (position, image) in received.iter().enumerate() {
            let known = self.by_name.get(&image.name).copied();
            let Some(number) = known.filter(|&number| self.sent[number].is_for(receiver)) else {
                found.unexpected += 1;
                found.describe_first(|| match known {
                    None => format!("{receiver}: {} was never sent", image.name),
                    Some(_) => format!("{receiver}: {} is for others", image.name),
                });
                continue;
            };
            if let Some(before) = positions.insert(number, position) {
                found.duplicates += 1;
                found.describe_first(|| format!("{receiver}: {} came twice, {before} and {position}", image.name));
            }
            if self.sent[number].image.is_some_and(|expected| expected != image.image) {
                found.wrong_ids += 1;
                found.describe_first(|| {
                    format!("{receiver}: {} came as {}, not as it was accepted", image.name, image.image)
                });
            }
            if *self.sent[number].bytes != image.bytes {
                found.wrong_bytes += 1;
                found.describe_first(|| format!("{receiver}: {} has other bytes than were sent", image.name));
            }
        }
        for sent in self.for_receiver(receiver).filter(|sent| sent.accepted.is_some()) {
            if !positions.contains_key(&self.by_name[&sent.name]) {
                found.lost += 1;
                found.describe_first(|| format!("{receiver}: {} was accepted and did not come", sent.name));
            }
        }
        self.check_order(receiver, &positions, &mut found);
        found
    }

    /// An image that was accepted before another was begun must come before it.
    fn check_order(&self, receiver: &str, positions: &HashMap<usize, usize>, found: &mut LedgerFindings) {
        let mut in_order: Vec<(usize, usize)> =
            positions.iter().map(|(&number, &position)| (position, number)).collect();
        in_order.sort_unstable();
        let mut last_begun: Option<usize> = None; // of those so far, the one that was begun last
        for (_, number) in in_order {
            let sent = &self.sent[number];
            if let (Some(accepted), Some(other)) = (sent.accepted, last_begun.map(|number| &self.sent[number]))
                && accepted < other.started
            {
                found.out_of_order += 1;
                found.describe_first(|| {
                    let first = &sent.name;
                    let second = &other.name;
                    format!("{receiver}: {first} was accepted before {second} was begun, but comes after it")
                });
            }
            if last_begun.is_none_or(|last| self.sent[last].started < sent.started) {
                last_begun = Some(number);
            }
        }
    }
}

/// What is wrong with the images that one or several receivers got.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LedgerFindings {
    /// Images that came, right or wrong.
    pub received: usize,
    /// Accepted, but did not come.
    pub lost: usize,
    /// Came at more than one place.
    pub duplicates: usize,
    /// Accepted before another was begun, and came after it.
    pub out_of_order: usize,
    /// Came with other bytes than were sent.
    pub wrong_bytes: usize,
    /// Came under another id than it was accepted under.
    pub wrong_ids: usize,
    /// Places of an inbox that are missing.
    pub gaps: usize,
    /// Never sent to this receiver.
    pub unexpected: usize,
    /// The first finding, as text.
    pub first: Option<String>,
}

impl LedgerFindings {
    /// How many things are wrong.
    pub fn wrong(&self) -> usize {
        self.lost
            + self.duplicates
            + self.out_of_order
            + self.wrong_bytes
            + self.wrong_ids
            + self.gaps
            + self.unexpected
    }

    /// Adds the findings of another receiver.
    pub fn add(&mut self, other: LedgerFindings) {
        self.received += other.received;
        self.lost += other.lost;
        self.duplicates += other.duplicates;
        self.out_of_order += other.out_of_order;
        self.wrong_bytes += other.wrong_bytes;
        self.wrong_ids += other.wrong_ids;
        self.gaps += other.gaps;
        self.unexpected += other.unexpected;
        self.first = self.first.take().or(other.first);
    }

    fn describe_first(&mut self, text: impl FnOnce() -> String) {
        self.first.get_or_insert_with(text);
    }
}

/// Receives and acknowledges `count` images, and makes sure that no others follow.
pub fn receive(options: Options, name: &str, count: usize, timeout: Duration) -> Result<Vec<ArrivedImage>, Problem> {
    let mut received = receive_some(options, name, count, timeout)?;
    let extra = received.split_off(count);
    match extra.first() {
        Some(extra) => Err(Problem(format!("{name}: one too many: {} {} at {}", extra.name, extra.image, extra.seq))),
        None => Ok(received),
    }
}

/// Receives and acknowledges at least `count` images, and what comes within a moment after them.
pub fn receive_some(
    options: Options,
    name: &str,
    count: usize,
    timeout: Duration,
) -> Result<Vec<ArrivedImage>, Problem> {
    let start = Instant::now();
    let mut inbox = Inbox::open(options, name).map_err(problem(format!("inbox {name}")))?;
    let mut received: Vec<ArrivedImage> = Vec::with_capacity(count);
    loop {
        let is_enough = received.len() >= count;
        let left = if is_enough { EXTRA_WATCH } else { timeout.saturating_sub(start.elapsed()) };
        match inbox.receive(left).map_err(problem(format!("inbox {name} after {} images", received.len())))? {
            Some(delivery) => {
                let head = delivery.head;
                inbox.acknowledge(head.seq).map_err(problem(format!("acknowledging {}", head.seq)))?;
                received.push(ArrivedImage {
                    seq: head.seq,
                    image: head.image,
                    name: head.name,
                    bytes: delivery.bytes,
                    at: Instant::now(),
                });
            }
            None if is_enough => break,
            None => {
                return Err(Problem(format!("inbox {name}: {} of {count} images within {timeout:?}", received.len())));
            }
        }
    }
    let left = timeout.saturating_sub(start.elapsed()).max(Duration::from_secs(2));
    if inbox.flush(left).map_err(problem(format!("inbox {name}: acknowledgements")))? {
        Ok(received)
    } else {
        Err(Problem(format!("inbox {name}: acknowledgements not committed within {left:?}")))
    }
}

/// Pseudorandom bytes, the same for the same number and length.
pub fn bytes_of(number: u64, length: usize) -> Arc<Vec<u8>> {
    let mut state = number.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ 0x5851_F42D_4C95_7F2D;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        // xorshift64*
        state ^= state >> 12;
        state ^= state << 25;
        state ^= state >> 27;
        bytes.extend_from_slice(&state.wrapping_mul(0x2545_F491_4F6C_DD1D).to_le_bytes());
    }
    bytes.truncate(length);
    Arc::new(bytes)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::time::Instant;

    use proto::ids::{ImageId, InboxSeq};

    use super::{ArrivedImage, Ledger, bytes_of};

    fn received(seq: u64, name: &str, number: u64) -> ArrivedImage {
        let bytes = bytes_of(number, 100).to_vec();
        ArrivedImage { seq: InboxSeq(seq), image: ImageId::default(), name: name.to_owned(), bytes, at: Instant::now() }
    }

    /// "a" accepted, then "b" accepted, "c" unknown.
    fn ledger() -> Ledger {
        let mut ledger = Ledger::new();
        for (number, name) in ["a", "b", "c"].into_iter().enumerate() {
            let receivers = ["gallery".to_owned()];
            let at = ledger.begin(name, &receivers, bytes_of(number as u64, 100));
            if name != "c" {
                ledger.accepted(at);
            }
        }
        ledger
    }

    fn check(images: &[ArrivedImage], expected: &str) {
        let said = ledger().check("gallery", images).map_or_else(|problem| problem.0, |()| "ok".to_owned());
        assert!(said.contains(expected), "said {said:?}, expected {expected:?}");
    }

    #[test]
    fn ledger_finds_images_that_are_missing_doubled_changed_or_out_of_order() {
        let a = received(1, "a", 0);
        let b = received(2, "b", 1);
        let c = received(3, "c", 2);
        check(&[a.clone(), b.clone()], "ok");
        check(&[a.clone(), b.clone(), c.clone()], "ok");
        check(&[a.clone(), c.clone()], "place 3 follows 1");
        check(std::slice::from_ref(&a), "b was accepted and did not come");
        check(&[a.clone(), b.clone(), received(3, "b", 1)], "came twice");
        check(&[received(1, "b", 1), received(2, "a", 0)], "comes after it");
        check(&[a.clone(), received(2, "b", 5)], "other bytes");
        check(&[a.clone(), b.clone(), received(3, "d", 2)], "was never sent");

        let found = ledger().findings("gallery", &[received(1, "b", 7), received(3, "a", 0), received(4, "a", 0)]);
        let counts =
            (found.lost, found.duplicates, found.out_of_order, found.wrong_bytes, found.gaps, found.unexpected);
        assert_eq!(counts, (0, 1, 1, 1, 1, 0), "{found:?}");
        assert_eq!(ledger().findings("gallery", &[]).lost, 2);

        let mut ledger_of_ids = ledger();
        ledger_of_ids.accepted_as(0, a.image);
        assert_eq!(ledger_of_ids.findings("gallery", &[a.clone(), b.clone()]).wrong(), 0);
        ledger_of_ids.accepted_as(1, ImageId { sequence: proto::ids::Sequence(9), ..a.image });
        assert_eq!(ledger_of_ids.findings("gallery", &[a.clone(), b.clone()]).wrong_ids, 1);
        assert_eq!(ledger().findings("archive", &[a, b]).unexpected, 2);
    }
}
