//! The keys of ordered pools, as commands show them.

use heliograph::{Client, ClientError, PoolOrder};
use proto::ids::InboxSeq;
use proto::inboxes::InboxStatus;
use proto::key_order::ORDER_BY_ORIGIN;
use serde_json::{Value, json};

use crate::text::numbers::{counted, grouped};

/// Pages of inboxes that the status looks through, and the pools that it names.
const PAGES_MAX: usize = 16;
const POOLS_MAX: usize = 8;

/// A pool in which failed images have stopped keys.
pub struct StoppedPool {
    name: String,
    order: PoolOrder,
    /// The first of those keys, each with the place of its failed image.
    keys: Vec<(String, InboxSeq)>,
}

impl StoppedPool {
    /// The first such pools that the client's node knows.
    pub fn find_all(client: &mut Client) -> Result<Vec<StoppedPool>, ClientError> {
        let mut found = Vec::new();
        let mut after = String::new();
        for _ in 0..PAGES_MAX {
            let page = client.inboxes("", &after)?;
            for inbox in &page.inboxes {
                if found.len() < POOLS_MAX {
                    found.extend(StoppedPool::read(client, inbox)?);
                }
            }
            let Some(last) = page.inboxes.last().filter(|_| page.more) else { break };
            after.clone_from(&last.name);
        }
        Ok(found)
    }

    /// One line for people, with the remedy.
    pub fn text(&self) -> String {
        let StoppedPool { name, order, keys } = self;
        let keys = Vec::from_iter(keys.iter().map(|(key, place)| format!("{key:?} at place {place}")));
        let more = if order.stopped_keys > keys.len() as u64 { ", and more" } else { "" };
        format!(
            "pool {name}: failed images have stopped {} ({}{more}), with {} behind them; see `helio peek {name} --failed`, \
             and retry or drop those",
            counted(order.stopped_keys, "key"),
            keys.join(", "),
            counted(order.stopped_images, "image"),
        )
    }

    pub fn json(&self) -> Value {
        let keys = self.keys.iter().map(|(key, place)| json!({ "order_key": key, "place": place.0 }));
        json!({ "name": self.name, "order": json_of(&self.order), "stopped": Vec::from_iter(keys) })
    }

    fn read(client: &mut Client, inbox: &InboxStatus) -> Result<Option<StoppedPool>, ClientError> {
        let Some(order) = inbox.order.as_deref().filter(|order| order.stopped_keys > 0) else { return Ok(None) };
        let mut keys = Vec::new();
        for &place in &order.stopped_at {
            let page = client.waiting(&inbox.name, InboxSeq(place.0.saturating_sub(1)), false)?;
            let turn = page.images.into_iter().next().filter(|image| image.seq == place).and_then(|image| image.turn);
            keys.extend(turn.map(|turn| (turn.key, place)));
        }
        Ok(Some(StoppedPool { name: inbox.name.clone(), order: order.clone(), keys }))
    }
}

/// What a pool is ordered by. A mistyped `origin` shows as a label.
pub fn rule_of(order: &PoolOrder) -> String {
    format!("ordered by {}{}", if order.by == ORDER_BY_ORIGIN { "" } else { "the label " }, order.by)
}

/// How a pool is ordered, and how its keys stand.
pub fn text_of(order: &PoolOrder) -> String {
    let mut text = format!("{}: {}", rule_of(order), counted(order.keys, "key"));
    if order.retrying_keys > 0 {
        text += &format!(", {} retrying", grouped(order.retrying_keys));
    }
    if order.stopped_keys > 0 {
        text += &format!(
            ", {} stopped, holding up {}",
            grouped(order.stopped_keys),
            counted(order.stopped_images, "image")
        );
    }
    text
}

/// The same as JSON.
pub fn json_of(order: &PoolOrder) -> Value {
    json!({
        "by": order.by, "keys": order.keys, "retrying_keys": order.retrying_keys, "stopped_keys": order.stopped_keys,
        "stopped_images": order.stopped_images, "stopped_at": Vec::from_iter(order.stopped_at.iter().map(|place| place.0)),
    })
}
