//! Paged searches, queries about retained images, and the JSON of an image that was found.

use heliograph::{Client, ClientError, Fate, Findings, FoundImage, Histories, InboxHistory, Query, Whereabouts};
use proto::ids::InboxId;
use proto::name::check_name;
use proto::refusal::Refusal;
use serde_json::{Value, json};

use crate::text::details;

/// A search in progress. It holds one page of results at a time.
pub struct PagedSearch {
    next_query: Option<Query>,
    page: std::vec::IntoIter<FoundImage>,
    find: fn(&mut Client, &Query) -> Result<Findings, ClientError>,
}

impl PagedSearch {
    pub fn new(query: Query) -> PagedSearch {
        PagedSearch { next_query: Some(query), page: Default::default(), find: Client::find }
    }

    /// See `Client::find_in_all`.
    pub fn in_all(query: Query) -> PagedSearch {
        PagedSearch { find: Client::find_in_all, ..PagedSearch::new(query) }
    }

    pub fn next(&mut self, client: &mut Client) -> Result<Option<FoundImage>, ClientError> {
        while self.page.len() == 0
            && let Some(query) = &self.next_query
        {
            let page = (self.find)(client, query)?;
            self.next_query = query.after(&page);
            self.page = page.images.into_iter();
        }
        Ok(self.page.next())
    }

    /// How many images it finds, and their bytes.
    pub fn total(mut self, client: &mut Client) -> Result<(u64, u64), ClientError> {
        let mut images = 0;
        let mut bytes = 0;
        while let Some(image) = self.next(client)? {
            images += 1;
            bytes += image.fingerprint.length;
        }
        Ok((images, bytes))
    }
}

/// The images that an inbox retains.
pub fn retained_by(history: &InboxHistory) -> Query {
    let mut query = Query::of(&history.name);
    query.inbox = history.inbox;
    query.fates = Fate::Received.bit();
    query
}

/// What an inbox retains now. Outboxes and unknown names have no history.
pub fn for_inbox(client: &mut Client, name: &str) -> Result<Option<InboxHistory>, ClientError> {
    if check_name(name).is_err() {
        return Ok(None);
    }
    // No image has place 0.
    match client.find(&Query::of(name).at(0)) {
        Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) => Ok(None),
        page => Ok(page?.history),
    }
}

/// The history of one inbox, if it retains images or has a retention of its own.
pub fn lookup(all: &Histories, inbox: InboxId) -> Option<&InboxHistory> {
    all.inboxes.binary_search_by_key(&inbox, |history| history.inbox).ok().map(|at| &all.inboxes[at])
}

/// The sum of the inboxes' retained images and bytes.
pub fn total<'a>(inboxes: impl IntoIterator<Item = &'a InboxHistory>) -> (u64, u64) {
    inboxes.into_iter().fold((0, 0), |(images, bytes), inbox| (images + inbox.images, bytes + inbox.bytes))
}

/// Adds an image to a JSON object, without its receivers.
pub fn add_image_to_json(mut object: Value, image: &FoundImage) -> Value {
    object["image"] = json!(image.image.to_string());
    object["index"] = json!(image.record.0);
    object["original"] = json!(image.original.to_string());
    object["from"] = json!(image.sender);
    object["name"] = json!(image.description.name());
    object["bytes"] = json!(image.fingerprint.length);
    object["checksum"] = json!(format!("{:016x}", image.fingerprint.checksum));
    object["accepted_ms"] = json!(image.accepted_ms);
    object["is_damaged"] = json!(image.is_damaged);
    object["is_erased"] = json!(image.is_erased);
    details::add_to_json(object, "path", image.description.details())
}

/// The delivery status of an image for one receiver, as JSON. What is not known is null.
pub fn json_of_fate(at: &Whereabouts) -> Value {
    let [place, since_ms] = [at.place.0, at.since_ms].map(|number| Some(number).filter(|number| *number > 0));
    let [worker, reason] = [&at.worker, &at.reason].map(|text| Some(text).filter(|text| !text.is_empty()));
    json!({
        "receiver": at.name, "place": place, "state": at.fate.to_string(), "since_ms": since_ms, "attempts": at.attempts,
        "worker": worker, "reason": reason,
    })
}
