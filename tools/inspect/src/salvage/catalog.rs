//! The catalog of one directory: the images that its records name, their senders and receivers, and whether they still
//! wait.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use logic::group::state::{StoredImage, content_checksum};
use proto::description::Description;
use proto::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, ObjectId, SessionId};
use proto::pools::{InboxAction, PoolStage};
use proto::record::{Ready, Record, RecordBody};
use proto::ring::Ring;
use proto::routes::Route;
use proto::rules::Rules;
use proto::snapshot::{SnapshotPiece, UndeliveredItem};

/// Identifies an image in one inbox. Divergent logs use the same ids, so its bytes and description are part of the key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct InboxCopyKey {
    pub object: ObjectId,
    pub content: u64,
    pub inbox: InboxId,
}

/// Whether a receiver still needs an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeliveryState {
    /// It was erased from this inbox.
    Erased,
    /// It was received. Lost records would tell whether it is still retained.
    Received,
    /// It was received, deleted or refused, and is not retained.
    Finished,
    Retained,
    /// The image may be in any of these states, or waiting.
    Doubtful,
    Waiting,
}

/// What an image's record says.
#[derive(Clone, Default)]
pub struct RecordedImage {
    pub object: ObjectId,
    pub index: u64,
    /// The id under which its bytes are stored: another one, if it is a forward or was passed on.
    pub original: ImageId,
    /// It has the bytes of another image, and no record says of which: see `owners`.
    pub lacks_owner: bool,
    /// The record with its description.
    pub described: u64,
    /// The sender of the original, if it is a forward.
    pub first_sender: Option<Arc<str>>,
    pub sender: Option<Arc<str>>,
    pub description: Description,
    pub receivers: Vec<InboxId>,
    pub accepted_ms: Option<u64>,
}

/// The delivery state of an image in one inbox.
#[derive(Clone)]
pub struct InboxCopy {
    pub image: Arc<RecordedImage>,
    pub state: DeliveryState,
    /// The log index at which `state` held.
    pub upto: u64,
    pub place: Option<u64>,
    pub stage: Option<PoolStage>,
}

#[derive(Clone, Default)]
pub struct RecordedInbox {
    pub name: String,
    pub seal: String,
    pub is_pool: bool,
    pub order_by: String,
    pub rules: Rules,
}

#[derive(Default)]
pub struct SalvageCatalog {
    pub images: BTreeMap<InboxCopyKey, InboxCopy>,
    pub receivers: BTreeMap<InboxId, RecordedInbox>,
    pub unregistered: BTreeSet<InboxId>,
    pub senders: BTreeMap<SessionId, Arc<str>>,
    /// Objects whose ids the snapshot or a later record has decided. Nobody needs them unless `images` says so.
    pub decided: BTreeSet<ObjectId>,
    /// Objects that lost their last holder. Their receivers acknowledged only a notice.
    pub damaged: BTreeSet<ObjectId>,
    /// Objects that were erased from the whole cluster.
    pub erased: BTreeSet<ObjectId>,
    /// Results that were taken back. That says nothing about the bytes which they shared.
    pub withdrawn: BTreeSet<ObjectId>,
    /// Results named by an undo past a gap, with the undo's record and the pool.
    pub perhaps_withdrawn: BTreeMap<ObjectId, (u64, String)>,
    /// Forwards that could not be followed: their record, id and source.
    pub unfollowed: Vec<(u64, ImageId, (InboxId, InboxSeq))>,
    /// No record up to this index is missing.
    pub exact_upto: u64,
    pub ring: Ring,
    /// By name.
    pub routes: BTreeMap<String, Arc<Route>>,
    /// The last known record that changed a route.
    pub routes_revision: u64,
    records: BTreeMap<(u64, Fingerprint), Arc<RecordedImage>>,
}

impl InboxCopyKey {
    /// All keys of an object.
    pub fn range_of(object: ObjectId) -> RangeInclusive<InboxCopyKey> {
        InboxCopyKey { object, content: 0, inbox: InboxId(0) }..=InboxCopyKey {
            object,
            content: u64::MAX,
            inbox: InboxId(u64::MAX),
        }
    }
}

impl RecordedImage {
    pub fn from_item(item: &UndeliveredItem) -> RecordedImage {
        RecordedImage {
            object: ObjectId { image: item.image, fingerprint: item.fingerprint },
            index: item.index.0,
            original: item.image,
            lacks_owner: false,
            described: item.index.0,
            first_sender: None,
            sender: Some(item.sender.clone()).filter(|sender| !sender.is_empty()),
            description: item.description.clone(),
            receivers: item.receivers.clone(),
            accepted_ms: Some(u64::from(item.accepted_s) * 1000),
        }
    }

    /// Makes it a forward of `source`.
    pub fn sharing(self, source: &RecordedImage) -> RecordedImage {
        RecordedImage {
            described: source.described,
            description: source.description.clone(),
            ..self.with_bytes_of(source)
        }
    }

    fn with_bytes_of(self, source: &RecordedImage) -> RecordedImage {
        let is_owner = source.original == source.object.image && !source.lacks_owner;
        RecordedImage {
            object: ObjectId { image: self.object.image, ..source.object },
            original: source.original,
            lacks_owner: source.lacks_owner,
            first_sender: if is_owner { source.sender.clone() } else { source.first_sender.clone() },
            ..self
        }
    }

    /// What the slots of its chunks name.
    pub fn bytes(&self) -> ObjectId {
        ObjectId { image: self.original, ..self.object }
    }

    /// See `Details::origin`.
    pub fn origin(&self) -> Option<&str> {
        self.description.details().origin().or(self.first_sender.as_deref())
    }

    pub fn key(&self, inbox: InboxId) -> InboxCopyKey {
        InboxCopyKey {
            object: self.object,
            content: content_checksum(&self.description, std::iter::empty(), None),
            inbox,
        }
    }
}

/// The image that a worker has made this one of, as its label says.
pub fn input_of(description: &Description) -> Option<ImageId> {
    description.details().label("input")?.parse().ok()
}

impl DeliveryState {
    pub fn may_be_retained(self) -> bool {
        matches!(self, DeliveryState::Received | DeliveryState::Retained)
    }
}

impl InboxCopy {
    pub fn new(image: &Arc<RecordedImage>, state: DeliveryState) -> InboxCopy {
        InboxCopy { image: image.clone(), state, upto: 0, place: None, stage: None }
    }
}

impl SalvageCatalog {
    pub fn image_of(&self, index: u64, record: &Record, ready: &Ready) -> Arc<RecordedImage> {
        let origin = ready.origin.as_ref().map_or("", |origin| &origin.sender);
        let image = RecordedImage {
            object: ObjectId { image: ready.image, fingerprint: ready.fingerprint },
            index,
            original: ready.image,
            lacks_owner: ready.reuses_input(),
            described: index,
            first_sender: None,
            sender: self.senders.get(&ready.image.session).map(|sender| format!("{origin}{sender}").into()),
            description: ready.description.clone(),
            receivers: ready.receivers.clone(),
            accepted_ms: Some(record.wall_ms()),
        };
        Arc::new(match self.passed_by(ready) {
            Some(input) => image.with_bytes_of(input),
            None => image,
        })
    }

    /// The input whose bytes a record passes on. It is found by its label, which also works where places are unknown.
    fn passed_by(&self, ready: &Ready) -> Option<&RecordedImage> {
        let image = input_of(&ready.description).filter(|_| ready.reuses_input())?;
        let (_, input) =
            self.images.range(InboxCopyKey::range_of(ObjectId { image, fingerprint: ready.fingerprint })).next()?;
        Some(&input.image)
    }

    /// The image of a row. Notes whether it is erased. An owner must be added before its forwards.
    pub fn learn_row(&mut self, row: &StoredImage) -> Arc<RecordedImage> {
        let known = |index: LogIndex| self.records.get(&(index.0, row.item.fingerprint));
        let lacks_owner = row.owner != row.item.index;
        let mut image =
            RecordedImage { described: row.described.0, lacks_owner, ..RecordedImage::from_item(&row.item) };
        if lacks_owner && let Some(owner) = known(row.owner) {
            image = image.with_bytes_of(owner);
        }
        if image.description == Description::default()
            && let Some(described) = known(row.described)
            && (row.described != row.item.index || described.object == image.object)
        {
            image.description = described.description.clone();
        }
        if row.is_withdrawn {
            self.withdrawn.insert(image.object);
        } else if row.is_erased {
            self.erased.insert(image.bytes());
        }
        Arc::new(image)
    }

    /// Adds an image for all its receivers. `Doubtful` does not replace a known state.
    pub fn add(&mut self, image: &Arc<RecordedImage>, state: DeliveryState) {
        self.records.entry((image.index, image.object.fingerprint)).or_insert_with(|| image.clone());
        for key in image.receivers.iter().map(|inbox| image.key(*inbox)) {
            if state != DeliveryState::Doubtful || !self.images.contains_key(&key) {
                self.images.insert(key, InboxCopy::new(image, state));
            }
        }
    }

    /// Takes the names in a piece of a snapshot.
    pub fn learn_piece(&mut self, piece: &SnapshotPiece) {
        self.senders.extend(piece.sessions.iter().map(|item| (item.session, item.sender.clone())));
        for item in &piece.inboxes {
            let extra = item.extra.unwrap_or_default();
            let receiver = RecordedInbox {
                name: item.name.to_string(),
                seal: item.seal.clone(),
                is_pool: extra.is_pool,
                order_by: item.order_by.clone(),
                rules: extra.rules,
            };
            self.receivers.insert(item.inbox, receiver);
        }
    }

    /// Takes the names in a record. If it repeats a registration, no image ever names the id that it gets here.
    pub fn learn_record(&mut self, index: u64, record: &Record) {
        let (inbox, receiver) = match &record.body {
            RecordBody::OpenSession { sender, .. } => {
                self.senders.insert(SessionId(index), sender.as_str().into());
                return;
            }
            RecordBody::Register { name, seal } => {
                (InboxId(index), RecordedInbox { name: name.clone(), seal: seal.clone(), ..RecordedInbox::default() })
            }
            RecordBody::ChangeInbox(change, _) => {
                let named = RecordedInbox { name: change.name.clone(), ..RecordedInbox::default() };
                match &change.body {
                    InboxAction::Configure { is_pool, rules, seal, order_by } => (
                        InboxId(index),
                        RecordedInbox {
                            seal: seal.clone(),
                            is_pool: *is_pool,
                            order_by: order_by.clone(),
                            rules: *rules,
                            ..named
                        },
                    ),
                    action => (change.inbox, RecordedInbox { is_pool: action.is_work(), ..named }),
                }
            }
            _ => return,
        };
        self.receivers.entry(inbox).or_insert(receiver);
    }
}
