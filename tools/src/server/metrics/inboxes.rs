//! The metrics of single inboxes. If there are too many, those with the oldest images are shown.

use std::fmt;
use std::time::{Duration, Instant};

use admin::inboxes::history;
use admin::text::utc_time::now_ms;
use heliograph::{Client, Histories, InboxHistory};
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use proto::inboxes::InboxStatus;

use super::gauges::{gauge, signed};

#[derive(Debug)]
pub struct InboxMetrics {
    pub shown: Vec<InboxStatus>,
    hidden: u64,
    now_ms: u64,
}

impl InboxMetrics {
    /// The inboxes as the node of `client` knows them; `None` if it does not say.
    pub fn query(client: &mut Client, limit: usize, timeout: Duration) -> Option<InboxMetrics> {
        let mut shown = Vec::new();
        let mut all = 0;
        let mut after = String::new();
        let began = Instant::now();
        loop {
            let page = client.inboxes("", &after).ok()?;
            let last =
                page.inboxes.last().filter(|_| page.more && began.elapsed() < timeout).map(|last| last.name.clone());
            all += page.inboxes.len();
            shown.extend(page.inboxes);
            shown.sort_by_key(|inbox| (inbox.images == 0, inbox.oldest_ms));
            shown.truncate(limit);
            let Some(last) = last else { break };
            after = last;
        }
        Some(InboxMetrics { hidden: (all - shown.len()) as u64, shown, now_ms: now_ms() })
    }

    #[cfg(test)]
    pub fn sample() -> InboxMetrics {
        InboxMetrics { shown: vec![InboxStatus::default()], hidden: 0, now_ms: 0 }
    }

    pub fn encode(&self, page: &mut DescriptorEncoder<'_>) -> fmt::Result {
        type Getter<'a> = &'a dyn Fn(&InboxStatus) -> u64;
        let age = |inbox: &InboxStatus| {
            if inbox.waiting_images() == 0 { 0 } else { self.now_ms.saturating_sub(inbox.oldest_ms) / 1000 }
        };
        let gauges: [(&str, &str, Getter<'_>); 8] = [
            (
                "inbox_images",
                "Images that wait in an inbox, including leased and failed ones.",
                &InboxStatus::waiting_images,
            ),
            ("inbox_bytes", "Bytes of the images that wait in an inbox.", &InboxStatus::waiting_bytes),
            ("inbox_oldest_seconds", "The age of the oldest image that waits in an inbox.", &age),
            ("inbox_full", "Whether an inbox's limits refuse new images.", &|inbox| inbox.is_full.into()),
            ("inbox_leased", "Images of a pool that workers have leased.", &|inbox| {
                inbox.pool.map_or(0, |pool| pool.leased)
            }),
            ("inbox_failed", "Failed images of a pool: its dead-letter queue.", &|inbox| {
                inbox.pool.map_or(0, |pool| pool.failed)
            }),
            ("inbox_stopped_keys", "Keys of an ordered pool that a failed image has stopped.", &|inbox| {
                inbox.order.as_ref().map_or(0, |order| order.stopped_keys)
            }),
            (
                "inbox_receivers",
                "Receivers that are connected to this node, so sum it over the nodes. The leader counts the workers \
             of a pool.",
                &|inbox| inbox.receivers,
            ),
        ];
        for (name, help, getter) in gauges {
            let mut family = page.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for inbox in &self.shown {
                family.encode_family(&[("inbox", inbox.name.as_str())])?.encode_gauge(&signed(getter(inbox)))?;
            }
        }
        let counters: [(&str, &str, Getter<'_>); 2] = [
            ("inbox_expired", "Images that were deleted because of their inbox's TTL.", &|inbox| inbox.expired),
            ("inbox_dropped", "Images that were deleted to make room, or from a pool by a client.", &|inbox| {
                inbox.dropped
            }),
        ];
        for (name, help, getter) in counters {
            let mut family = page.encode_descriptor(name, help, None, MetricType::Counter)?;
            for inbox in &self.shown {
                let labels = [("inbox", inbox.name.as_str())];
                family.encode_family(&labels)?.encode_counter::<NoLabelSet, u64, u64>(&getter(inbox), None)?;
            }
        }
        gauge(
            page,
            "inboxes_hidden",
            "Inboxes without metrics, because of the setting metrics_inboxes. Those with the oldest images are \
             shown.",
            self.hidden,
        )
    }

    pub fn encode_retained(&self, page: &mut DescriptorEncoder<'_>, all: &Histories) -> fmt::Result {
        type Getter<'a> = &'a dyn Fn(&InboxHistory) -> u64;
        let age = |history: &InboxHistory| {
            if history.images == 0 { 0 } else { self.now_ms.saturating_sub(history.oldest_ms) / 1000 }
        };
        let gauges: [(&str, &str, Getter<'_>); 4] = [
            ("inbox_retained_images", "Received images that an inbox retains.", &|history| history.images),
            ("inbox_retained_bytes", "Bytes of the images that an inbox retains.", &|history| history.bytes),
            ("inbox_retained_seconds", "How long ago an inbox's oldest retained image was received.", &age),
            ("inbox_rejected", "Failed images of a pool that reviewers have rejected.", &|history| history.rejected),
        ];
        for (name, help, getter) in gauges {
            let mut family = page.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for inbox in &self.shown {
                let value = history::lookup(all, inbox.inbox).map_or(0, getter);
                family.encode_family(&[("inbox", inbox.name.as_str())])?.encode_gauge(&signed(value))?;
            }
        }
        Ok(())
    }
}
