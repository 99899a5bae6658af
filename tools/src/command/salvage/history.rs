//! What the records of one directory say about images: who sent them, to whom, and whether they still wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use logic::group::state::content_of;
use proto::description::Description;
use proto::ids::{InboxId, ObjectId, SessionId};
use proto::pools::{InboxAction, Stage};
use proto::record::{Ready, Record, RecordBody};
use proto::ring::Ring;
use proto::rules::Rules;
use proto::snapshot::{Piece, UndeliveredItem};

/// An image in one inbox. Two histories use the same ids, so its bytes and its description are part of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub object: ObjectId,
    pub content: u64,
    pub inbox: InboxId,
}

/// Whether a receiver still needs an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// It was received, deleted or refused.
    Finished,
    /// It may be any of these, or wait.
    Doubtful,
    Waiting,
}

/// What an image's record says.
#[derive(Clone, Default)]
pub struct Image {
    pub object: ObjectId,
    pub index: u64,
    pub sender: Option<Arc<str>>,
    pub description: Description,
    pub receivers: Vec<InboxId>,
    pub accepted_ms: Option<u64>,
}

/// How an image stands in one inbox.
#[derive(Clone)]
pub struct Standing {
    pub image: Arc<Image>,
    pub need: Need,
    /// The log index at which `need` held.
    pub upto: u64,
    pub place: Option<u64>,
    pub stage: Option<Stage>,
}

#[derive(Clone, Default)]
pub struct Receiver {
    pub name: String,
    pub seal: String,
    pub is_pool: bool,
    pub rules: Rules,
}

#[derive(Default)]
pub struct History {
    pub images: BTreeMap<Key, Standing>,
    pub receivers: BTreeMap<InboxId, Receiver>,
    pub unregistered: BTreeSet<InboxId>,
    pub senders: BTreeMap<SessionId, Arc<str>>,
    /// Objects whose ids the snapshot had decided, and refused ones. Nobody needs them unless `images` says so.
    pub decided: BTreeSet<ObjectId>,
    /// Objects that lost their last holder. Their receivers acknowledged only a notice.
    pub damaged: BTreeSet<ObjectId>,
    /// No record up to this index is missing.
    pub exact_upto: u64,
    pub ring: Ring,
}

impl Image {
    pub fn of_item(item: &UndeliveredItem) -> Arc<Image> {
        Arc::new(Image {
            object: ObjectId { image: item.image, fingerprint: item.fingerprint },
            index: item.index.0,
            sender: Some(item.sender.clone()).filter(|sender| !sender.is_empty()),
            description: item.description.clone(),
            receivers: item.receivers.clone(),
            accepted_ms: Some(u64::from(item.accepted_s) * 1000),
        })
    }

    pub fn key(&self, inbox: InboxId) -> Key {
        Key { object: self.object, content: content_of(&self.description, std::iter::empty(), None), inbox }
    }
}

impl Standing {
    pub fn new(image: &Arc<Image>, need: Need) -> Standing {
        Standing { image: image.clone(), need, upto: 0, place: None, stage: None }
    }
}

impl History {
    pub fn image_of(&self, index: u64, record: &Record, ready: &Ready) -> Arc<Image> {
        let origin = ready.origin.as_ref().map_or("", |origin| &origin.sender);
        Arc::new(Image {
            object: ObjectId { image: ready.image, fingerprint: ready.fingerprint },
            index,
            sender: self.senders.get(&ready.image.session).map(|sender| format!("{origin}{sender}").into()),
            description: ready.description.clone(),
            receivers: ready.receivers.clone(),
            accepted_ms: Some(record.wall_ms()),
        })
    }

    /// Notes an image for all its receivers. Doubt replaces nothing that is known.
    pub fn add(&mut self, image: &Arc<Image>, need: Need) {
        for key in image.receivers.iter().map(|inbox| image.key(*inbox)) {
            if need != Need::Doubtful || !self.images.contains_key(&key) {
                self.images.insert(key, Standing::new(image, need));
            }
        }
    }

    /// Takes the names and the damaged images in a piece of a snapshot.
    pub fn learn_piece(&mut self, piece: &Piece) {
        let damaged = piece.undelivered.iter().filter(|item| item.holders.is_empty());
        self.damaged.extend(damaged.map(|item| ObjectId { image: item.image, fingerprint: item.fingerprint }));
        self.senders.extend(piece.sessions.iter().map(|item| (item.session, item.sender.clone())));
        for item in &piece.inboxes {
            let extra = item.extra.unwrap_or_default();
            let receiver = Receiver {
                name: item.name.to_string(),
                seal: item.seal.clone(),
                is_pool: extra.is_pool,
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
                (InboxId(index), Receiver { name: name.clone(), seal: seal.clone(), ..Receiver::default() })
            }
            RecordBody::ChangeInbox(change, _) => {
                let named = Receiver { name: change.name.clone(), ..Receiver::default() };
                match &change.body {
                    InboxAction::Configure { is_pool, rules, seal } => {
                        (InboxId(index), Receiver { seal: seal.clone(), is_pool: *is_pool, rules: *rules, ..named })
                    }
                    action => (change.inbox, Receiver { is_pool: action.is_work(), ..named }),
                }
            }
            _ => return,
        };
        self.receivers.entry(inbox).or_insert(receiver);
    }
}
