//! The bundles at an ingest: one entry, one placement and one message to each holder for all images of a bundle.
//!
//! ```text
//! Bundle --StoreBundle--> storing --all holders have all images--> asked --the leader accepts them--> gone
//!                            '------------------ anything else ------'--> dissolved into ordinary uploads
//! ```
//! A bundle is only a shortcut for a first attempt. It repeats nothing, and knows no refusal.

use std::collections::{BTreeMap, BTreeSet};

use proto::bundles::{AcceptedBundle, BUNDLE_IMAGES_MAX, Bundle, BundledImage};
use proto::client::ClientReply;
use proto::ids::{CoreAddress, Holder, ImageId, Incarnation, LogIndex, ObjectId, RequestId};
use proto::peer::Intent;
use proto::time::Timestamp;

use crate::image::batches::BatchWriter;
use crate::image::quotas::QuotaOwner;
use crate::io::context::Context;
use crate::io::events::{ConnId, Effect};

/// The bundles that pass through this core.
#[derive(Debug, Default)]
pub(super) struct Bundles {
    /// By the request of their first image. The other images have the next numbers.
    by_request: BTreeMap<RequestId, IngestBundle>,
    /// The request of each image that is not accepted yet.
    requests: BTreeMap<ImageId, RequestId>,
    /// Whether a bundle may be ready to be asked for.
    is_due: bool,
}

/// One bundle, from its arrival until its last image is accepted.
#[derive(Debug)]
pub(super) struct IngestBundle {
    pub conn: ConnId,
    pub quota_owner: QuotaOwner,
    pub bundle: Bundle,
    pub replicas: Vec<BundleReplica>,
    pub started_at: Timestamp,
    /// When the leader was asked.
    pub asked_at: Option<Timestamp>,
    accepted: Positions,
}

/// The progress of a bundle at one holder.
#[derive(Clone, Copy, Debug)]
pub(super) struct BundleReplica {
    pub address: CoreAddress,
    /// The core that placement chose. Another core of its node may stand in for it.
    pub planned: CoreAddress,
    /// From its reports.
    incarnation: Incarnation,
    stored: Positions,
}

/// A set of images of one bundle, by their positions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Positions(u128);

const _: () = assert!(BUNDLE_IMAGES_MAX < u128::BITS as usize);

/// What the leader has said about an image that it accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Acceptance<'a> {
    pub index: LogIndex,
    pub holders: &'a [Holder],
    pub timeline: u64,
}

impl Bundles {
    /// The number of images.
    pub fn images(&self) -> usize {
        self.requests.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = &IngestBundle> {
        self.by_request.values()
    }

    pub fn request_of(&self, image: ImageId) -> Option<RequestId> {
        self.requests.get(&image).copied()
    }

    /// Adds a bundle whose bytes are on their way to its holders.
    pub fn add(&mut self, cx: &mut Context<'_>, bundle: IngestBundle) {
        let first = cx.requests.reserve(bundle.bundle.images.len());
        for (image, request) in bundle.bundle.images.iter().zip(first.0..) {
            let before = self.requests.insert(image.image, RequestId(request));
            assert!(before.is_none(), "{} is in two bundles", image.image);
        }
        self.by_request.insert(first, bundle);
    }

    /// Notes that a core has the first of these images, and the next ones as far as they follow it in its bundle.
    /// Returns how many that are; 0 if no bundle has the first one's id.
    pub fn on_stored(&mut self, cx: &mut Context<'_>, holder: Holder, objects: &[ObjectId]) -> usize {
        let Some(request) = self.request_of(objects[0].image) else { return 0 };
        let (bundle, first) = self.find(request).expect("each image has its bundle");
        let all = bundle.all();
        let images = bundle.bundle.images.iter().enumerate().skip(first);
        let is_next = |((position, image), object): &((usize, &BundledImage), &ObjectId)| {
            image.object() == **object && !bundle.accepted.contains(*position)
        };
        let count = images.zip(objects).take_while(is_next).count();
        let replica = bundle.replicas.iter_mut().find(|replica| replica.address == holder.address);
        // A report of other bytes, or from another core, counts for nothing.
        let Some(replica) = replica.filter(|_| count > 0) else { return 1 };
        if replica.incarnation != holder.incarnation {
            replica.incarnation = holder.incarnation;
            replica.stored = Positions::default();
        }
        let had_all = replica.stored == all;
        for position in first..first + count {
            replica.stored.insert(position);
        }
        if !had_all && replica.stored == all {
            cx.lanes.on_advanced(holder.address, bundle.started_at);
            self.is_due = true;
        }
        count
    }

    /// Asks for the bundles that have their copies. Those of one connection keep their order, since the leader takes a
    /// run at once only if it is its turn.
    pub fn turn(&mut self, cx: &mut Context<'_>, batch: &mut BatchWriter) {
        if !std::mem::take(&mut self.is_due) {
            return;
        }
        let mut waiting = BTreeSet::new();
        for (first, bundle) in self.by_request.iter_mut().filter(|(_, bundle)| bundle.asked_at.is_none()) {
            let is_stored = bundle.replicas.iter().all(|replica| replica.stored == bundle.all());
            if is_stored && !waiting.contains(&bundle.conn) {
                bundle.ask(cx, *first, batch);
            } else {
                waiting.insert(bundle.conn);
            }
        }
    }

    /// Tells the sender that an image is accepted. `note` gets the image and its bundle, which may be finished by that.
    /// Returns false if no bundle waits for this answer.
    pub fn on_accepted(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        acceptance: Acceptance<'_>,
        note: impl FnOnce(&mut Context<'_>, &IngestBundle, &BundledImage),
    ) -> bool {
        let Some((bundle, position)) = self.find(request) else { return false };
        bundle.accepted.insert(position);
        let image = &bundle.bundle.images[position];
        let id = image.image;
        note(cx, bundle, image);
        reply(cx, bundle.conn, id, acceptance);
        if bundle.is_finished() {
            self.by_request.remove(&RequestId(request.0 - position as u64));
        }
        self.requests.remove(&id);
        cx.requests.release(1);
        true
    }

    /// Removes the bundle that waits for the answer to this request. Returns it with the request of its first image.
    pub fn take(&mut self, cx: &mut Context<'_>, request: RequestId) -> Option<(RequestId, IngestBundle)> {
        let (_, position) = self.find(request)?;
        let (first, bundle) = self.by_request.remove_entry(&RequestId(request.0 - position as u64))?;
        self.forget(cx, &bundle);
        Some((first, bundle))
    }

    /// Like `take`, for all bundles that fit.
    pub fn take_if(
        &mut self,
        cx: &mut Context<'_>,
        fits: impl Fn(&IngestBundle) -> bool,
    ) -> Vec<(RequestId, IngestBundle)> {
        let taken = Vec::from_iter(self.by_request.extract_if(.., |_, bundle| fits(bundle)));
        for (_, bundle) in &taken {
            self.forget(cx, bundle);
        }
        taken
    }

    fn forget(&mut self, cx: &mut Context<'_>, bundle: &IngestBundle) {
        for (_, image) in bundle.undecided() {
            self.requests.remove(&image.image);
            cx.requests.release(1);
        }
        self.is_due = true; // Later ones may have waited for it.
    }

    /// The bundle that waits for the answer to a request, and the position of that image.
    fn find(&mut self, request: RequestId) -> Option<(&mut IngestBundle, usize)> {
        let (first, bundle) = self.by_request.range_mut(..=request).next_back()?;
        let position = usize::try_from(request.0 - first.0).ok()?;
        let is_waiting = position < bundle.bundle.images.len() && !bundle.accepted.contains(position);
        if is_waiting { Some((bundle, position)) } else { None }
    }
}

impl IngestBundle {
    pub fn new(
        conn: ConnId,
        quota_owner: QuotaOwner,
        bundle: Bundle,
        replicas: Vec<BundleReplica>,
        now: Timestamp,
    ) -> IngestBundle {
        IngestBundle {
            conn,
            quota_owner,
            bundle,
            replicas,
            started_at: now,
            asked_at: None,
            accepted: Positions::default(),
        }
    }

    /// The images that are not accepted yet, with their positions.
    pub fn undecided(&self) -> impl Iterator<Item = (usize, &BundledImage)> {
        self.bundle.images.iter().enumerate().filter(|(position, _)| !self.accepted.contains(*position))
    }

    /// The bytes of those images.
    pub fn bytes(&self) -> u64 {
        self.undecided().map(|(_, image)| image.fingerprint.length).sum()
    }

    pub fn undecided_count(&self) -> u64 {
        self.bundle.images.len() as u64 - u64::from(self.accepted.0.count_ones())
    }

    pub fn is_finished(&self) -> bool {
        self.accepted == self.all()
    }

    /// The cores that have reported the image at this position.
    pub fn holders_of(&self, position: usize) -> impl Iterator<Item = Holder> {
        let stored = self.replicas.iter().filter(move |replica| replica.stored.contains(position));
        stored.map(|replica| Holder { address: replica.address, incarnation: replica.incarnation })
    }

    fn all(&self) -> Positions {
        Positions((1 << self.bundle.images.len()) - 1)
    }

    fn ask(&mut self, cx: &mut Context<'_>, first: RequestId, batch: &mut BatchWriter) {
        self.asked_at = Some(cx.now.mono);
        let holders = Vec::from_iter(self.holders_of(0));
        // One intent serves all images, so that their receivers are not copied for each.
        let mut intent = Intent::from_begin(&self.bundle.begin(&self.bundle.images[0]));
        for (image, request) in self.bundle.images.iter().zip(first.0..) {
            let BundledImage { key, image, low_water, fingerprint, description, after, input, output, proof } =
                image.clone();
            intent = Intent { key, image, low_water, fingerprint, description, after, input, output, proof, ..intent };
            batch.add(RequestId(request), &intent, holders.clone());
        }
    }
}

impl BundleReplica {
    pub fn new(planned: CoreAddress, address: CoreAddress) -> BundleReplica {
        BundleReplica { address, planned, incarnation: Incarnation::default(), stored: Positions::default() }
    }
}

impl Positions {
    fn contains(self, position: usize) -> bool {
        self.0 >> position & 1 == 1
    }

    fn insert(&mut self, position: usize) {
        self.0 |= 1 << position;
    }
}

/// Tells a sender of an acceptance, by extending the last effect if that is a reply which fits. So none is delayed.
fn reply(cx: &mut Context<'_>, conn: ConnId, image: ImageId, Acceptance { index, holders, timeline }: Acceptance<'_>) {
    if let Some(Effect::ClientSend { conn: to, message: ClientReply::AcceptedBundle(last), .. }) = cx.out.last_mut()
        && *to == conn
        && last.holders == holders
        && last.timeline == timeline
        && last.images.len() < BUNDLE_IMAGES_MAX
    {
        last.images.push(image);
        last.records.push(index);
        return;
    }
    let accepted = AcceptedBundle { images: vec![image], records: vec![index], holders: holders.to_vec(), timeline };
    cx.reply(conn, ClientReply::AcceptedBundle(accepted));
}
