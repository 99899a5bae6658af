//! A node's Prometheus metrics. Labels name cores, drives, reasons, links, and a bounded number of inboxes,
//! rules and senders.

mod gauges;
mod health;
mod inboxes;
mod load;
mod pools;
mod routes;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use admin::inboxes::history;
use admin::status::health::snake_case;
use admin::status::repair::RepairEstimate;
use admin::status::survey;
use admin::text::utc_time::now_ms;
use heliograph::health::Health;
use heliograph::{Client, ClientError, Histories, Options, Routing, report_of};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use proto::client::{CoreStatus, DriveStatus, NodeStatus, RaftRole};
use proto::condition::NodeCondition;
use proto::counters::{Histogram, NodeCounters};
use proto::links::link_of;
use proto::refusal::Refusal;

use self::gauges::{gauge, signed};
use self::inboxes::InboxMetrics;
use self::pools::PoolMetrics;
use self::routes::RouteMetrics;

/// How long the node may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The metrics of the first node that `options` name, with those of at most `inboxes_max` inboxes.
pub fn render(options: &Options, inboxes_max: usize) -> Result<String, ClientError> {
    let address = options.nodes.first().ok_or(ClientError::NoNodes)?;
    let report = report_of(address, options.key.as_ref(), options.cluster, TIMEOUT)?;
    let status = report.status.clone();
    let condition = report.condition.clone();
    let survey = survey::collect_from(options, address, report);
    let key_until_ms = survey.keys.get(&status.node).copied();
    let fixed =
        Options { nodes: vec![address.clone()], routing: Routing::Fixed, deadline: Some(TIMEOUT), ..options.clone() };
    let mut client = if inboxes_max > 0 { Client::new(fixed).ok() } else { None };
    let inboxes = client.as_mut().and_then(|client| InboxMetrics::query(client, inboxes_max, TIMEOUT));
    let pools =
        client.as_mut().zip(inboxes.as_ref()).and_then(|(client, all)| PoolMetrics::query(client, &status, &all.shown));
    let routes =
        client.and_then(|mut client| client.routes().ok()).map(|all| RouteMetrics::new(&all, inboxes_max, now_ms()));
    let histories = survey::client_for_node(options, address, TIMEOUT).and_then(|mut client| client.histories().ok());
    Ok(Scrape {
        status,
        condition,
        health: survey.health(),
        repair: survey.repair(),
        is_partial: survey.is_partial,
        key_until_ms,
        inboxes,
        pools,
        routes,
        histories,
    }
    .page())
}

/// What the node said at one moment.
#[derive(Debug)]
struct Scrape {
    status: NodeStatus,
    condition: NodeCondition,
    health: Health,
    repair: Option<RepairEstimate>,
    /// Whether only this node was asked.
    is_partial: bool,
    key_until_ms: Option<u64>,
    inboxes: Option<InboxMetrics>,
    pools: Option<PoolMetrics>,
    routes: Option<RouteMetrics>,
    histories: Option<Histories>,
}

impl Scrape {
    fn repair(&self, page: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let Some((all, own)) = self.repair.zip(self.condition.repair) else {
            return Ok(());
        };
        gauge(page, "repair_left_bytes", "Bytes that the cluster still has to copy or repair.", all.bytes_left)?;
        gauge(
            page,
            "repair_bytes_per_second",
            "How fast this node fetches bytes for copies and repairs.",
            own.bytes_per_second,
        )?;
        let seconds = all.seconds_left().filter(|_| !self.is_partial);
        seconds.map_or(Ok(()), |left| {
            gauge(
                page,
                "repair_left_seconds",
                "How long the cluster still needs for copies and repairs. Absent with more than nine members.",
                left,
            )
        })
    }

    fn page(self) -> String {
        let mut registry = Registry::with_prefix("heliograph");
        let mut page = String::new();
        registry.register_collector(Box::new(self));
        prometheus_text::encode(&mut page, &registry).expect("writing to a string cannot fail");
        page
    }
}

impl Collector for Scrape {
    fn encode(&self, mut page: DescriptorEncoder<'_>) -> fmt::Result {
        counts(&mut page, &self.status.counts)?;
        state(&mut page, &self.status)?;
        health::verdict(&mut page, &self.health, self.is_partial)?;
        health::faults(&mut page, &self.condition)?;
        self.condition.load.iter().try_for_each(|own| load::encode(&mut page, &own.total))?;
        self.repair(&mut page)?;
        parts(&mut page, &self.status)?;
        drives(&mut page, &self.status.drives)?;
        self.inboxes.iter().try_for_each(|inboxes| inboxes.encode(&mut page))?;
        self.pools.iter().try_for_each(|pools| pools.encode(&mut page))?;
        self.routes.iter().try_for_each(|routes| routes.encode(&mut page))?;
        self.histories.iter().try_for_each(|all| retained(&mut page, all, self.inboxes.as_ref()))?;
        let help = "When the node's key expires, as a Unix time.";
        self.key_until_ms.map_or(Ok(()), |until_ms| gauge(&mut page, "key_expires_seconds", help, until_ms / 1000))
    }
}

fn counts(page: &mut DescriptorEncoder<'_>, counts: &NodeCounters) -> fmt::Result {
    counter(page, "images_accepted", "Images that were sent to this node and accepted.", counts.accepted_images)?;
    counter(page, "image_bytes_accepted", "Bytes of accepted images.", counts.accepted_bytes)?;
    counter(page, "images_delivered", "Images that this node sent to their receivers.", counts.delivered_images)?;
    counter(page, "image_bytes_delivered", "Bytes of images sent to their receivers.", counts.delivered_bytes)?;
    let help = "Images that were refused, by reason. It includes routine retries and misses some refusals, so \
             alert on heliograph_recent_refusals instead.";
    let mut refused = page.encode_descriptor("images_refused", help, None, MetricType::Counter)?;
    // Prometheus sees no increase in a series that begins above 0.
    for refusal in Refusal::ALL {
        let histogram =
            &counts.refused.iter().find(|(other, _)| *other == refusal).map_or(0, |(_, histogram)| *histogram);
        let labels = [("reason", snake_case(refusal))];
        refused.encode_family(&labels)?.encode_counter::<NoLabelSet, u64, u64>(histogram, None)?;
    }
    histogram(
        page,
        "acceptance_seconds",
        "Time from the first message about an image to its acceptance.",
        &counts.acceptance,
    )?;
    histogram(page, "commit_seconds", "Time from a small request to the commit of its record.", &counts.commit)
}

fn state(page: &mut DescriptorEncoder<'_>, status: &NodeStatus) -> fmt::Result {
    let down = status.ring.members().iter().filter(|member| !member.up).count();
    let free_bytes = status.cores.iter().map(|core| core.free_bytes).max().unwrap_or(0);
    let all = [
        ("has_leader", "Whether the node hears a leader.", u64::from(status.leader.0 > 0)),
        ("leads", "Whether the node is the leader.", u64::from(status.role == RaftRole::Leader)),
        ("nodes_down", "Nodes of the cluster that are down.", down as u64),
        ("nodes_slow", "Nodes of the cluster that are avoided because they are slow.", status.slow.len() as u64),
        ("slow", "Whether this node is avoided because it is slow.", u64::from(status.slow.contains(&status.node))),
        ("images_waiting", "Accepted images in the cluster that are not received yet.", status.undelivered),
        (
            "images_with_few_copies",
            "Waiting and retained images that fewer nodes store than they should.",
            status.under_replicated,
        ),
        ("images_with_copy_down", "Images with a copy on a node that is down.", status.copies_down),
        ("images_damaged", "Waiting images whose bytes no node has any more.", status.damaged),
        ("room_bytes", "Free space for images on this node. An image of this size always fits.", free_bytes),
        (
            "late_scrub_seconds",
            "How long a check of all stored data takes, if longer than scrub_seconds; else 0.",
            status.scrub_seconds,
        ),
        ("log_bytes", "Bytes of entries in the log.", status.log_bytes),
    ];
    all.into_iter().try_for_each(|(name, help, value)| gauge(page, name, help, value))?;
    counter(page, "records_applied", "Log entries that the node has applied.", status.applied.0)
}

fn retained(page: &mut DescriptorEncoder<'_>, all: &Histories, inboxes: Option<&InboxMetrics>) -> fmt::Result {
    let (images, bytes) = history::total(&all.inboxes);
    gauge(
        page,
        "retained_images",
        "Received images that are retained. An image that two inboxes retain counts twice.",
        images,
    )?;
    gauge(page, "retained_bytes", "Bytes of retained images.", bytes)?;
    gauge(page, "retained_damaged", "Retained images whose bytes no node has any more.", all.damaged)?;
    inboxes.map_or(Ok(()), |inboxes| inboxes.encode_retained(page, all))
}

/// The gauges of each core and each link.
fn parts(page: &mut DescriptorEncoder<'_>, status: &NodeStatus) -> fmt::Result {
    type Getter = fn(&CoreStatus) -> u64;
    let core_gauges: [(&str, &str, Getter); 4] = [
        ("connections", "Client connections.", |core| core.connections),
        ("stored_images", "Images that this core stores, including retained ones.", |core| core.images),
        ("stored_bytes", "Bytes of the images that this core stores.", |core| core.image_bytes),
        ("repairs", "Images whose bytes are being fetched from other nodes.", |core| core.repairs),
    ];
    for (name, help, source) in core_gauges {
        let mut gauges = page.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for core in &status.cores {
            gauges.encode_family(&[("core", core.core.0)])?.encode_gauge(&signed(source(core)))?;
        }
    }
    let mut links = BTreeMap::new();
    for relay in &status.relays {
        let works = links.entry(link_of(&relay.outbox).unwrap_or_default()).or_insert(true);
        *works &= relay.up;
    }
    let help = "Whether another cluster accepts the images that this node sends to it.";
    let mut gauges = page.encode_descriptor("link_works", help, None, MetricType::Gauge)?;
    links
        .into_iter()
        .try_for_each(|(link, works)| gauges.encode_family(&[("link", link)])?.encode_gauge(&i64::from(works)))
}

fn drives(page: &mut DescriptorEncoder<'_>, drives: &[DriveStatus]) -> fmt::Result {
    type Getter = fn(&DriveStatus) -> u64;
    let drive_gauges: [(&str, &str, Getter); 2] = [
        ("drive_stored_bytes", "Bytes of images on a drive.", |drive| drive.image_bytes),
        ("drive_room_bytes", "Free space for images on a drive.", |drive| drive.free_bytes),
    ];
    for (name, help, source) in drive_gauges {
        let mut gauges = page.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for drive in drives {
            gauges.encode_family(&[("path", drive.path.as_str())])?.encode_gauge(&signed(source(drive)))?;
        }
    }
    Ok(())
}

/// Writes a counter. Its name gets the suffix `_total`.
fn counter(page: &mut DescriptorEncoder<'_>, name: &str, help: &str, value: u64) -> fmt::Result {
    page.encode_descriptor(name, help, None, MetricType::Counter)?.encode_counter::<NoLabelSet, u64, u64>(&value, None)
}

fn histogram(page: &mut DescriptorEncoder<'_>, name: &str, help: &str, source: &Histogram) -> fmt::Result {
    let bound = |bucket| Histogram::bound_us(bucket).map_or(f64::INFINITY, |us| us as f64 / 1e6);
    let buckets: Vec<(f64, u64)> =
        source.buckets.iter().enumerate().map(|(bucket, count)| (bound(bucket), *count)).collect();
    let mut histogram = page.encode_descriptor(name, help, None, MetricType::Histogram)?;
    histogram.encode_histogram::<NoLabelSet>(source.sum_us as f64 / 1e6, source.buckets.iter().sum(), &buckets, None)
}

/// A page with a sample of every metric, for the reference.
#[cfg(test)]
pub fn sample_page() -> String {
    let mut status = NodeStatus::default();
    status.cores.push(CoreStatus::default());
    status.drives.push(DriveStatus::default());
    status.relays.push(Default::default());
    let mut condition = NodeCondition::default();
    condition.memory = Some(Default::default());
    condition.repair = Some(Default::default());
    let mut load = proto::load::NodeLoad::default();
    load.total.cores.push(Default::default());
    load.total.drives.push(Default::default());
    condition.load = Some(Box::new(load));
    let mut health = Health::from_reports(&[]);
    health.survives.zone = Some(true);
    let mut route = heliograph::RouteStatus::default();
    std::sync::Arc::make_mut(&mut route.route).default.push(String::new());
    route.senders.push(Default::default());
    Scrape {
        status,
        condition,
        health,
        repair: Some(RepairEstimate { bytes_left: 0, bytes_per_second: 0, bytes_per_second_min: 0 }),
        is_partial: false,
        key_until_ms: Some(0),
        inboxes: Some(InboxMetrics::sample()),
        pools: Some(PoolMetrics::sample()),
        routes: Some(RouteMetrics::new(&[route], 1, 0)),
        histories: Some(Histories::default()),
    }
    .page()
}

#[cfg(test)]
mod tests {
    use super::{Health, Scrape};
    use proto::client::{DriveStatus, NodeStatus};
    use proto::condition::NodeCondition;
    use proto::discards::DiscardReason;
    use proto::refusal::Refusal;

    #[test]
    fn histogram_adds_up_and_reasons_are_labels() {
        let mut status = NodeStatus::default();
        status.slow.push(status.node);
        status.drives.push(DriveStatus { path: "/a\"b".to_owned(), image_bytes: 1, free_bytes: 2 });
        status.counts.count_refusals(Refusal::NoSpace, 3);
        for us in [200, 400, 9_000_000] {
            status.counts.acceptance.add(us);
        }
        let mut histories = heliograph::Histories::default();
        histories.inboxes.resize_with(2, Default::default);
        for inbox in histories.inboxes.iter_mut() {
            inbox.images = 4;
        }
        let mut condition = NodeCondition::default();
        condition.stalled_relays = 2;
        condition.discarded.add(DiscardReason::QueueFull, 5);
        let page = Scrape {
            status,
            condition,
            health: Health::from_reports(&[]),
            repair: None,
            is_partial: true,
            key_until_ms: Some(7000),
            inboxes: None,
            pools: None,
            routes: None,
            histories: Some(histories),
        }
        .page();
        for line in [
            "heliograph_images_refused_total{reason=\"no_space\"} 3\n",
            "heliograph_acceptance_seconds_bucket{le=\"0.00025\"} 1\n",
            "heliograph_acceptance_seconds_bucket{le=\"0.0005\"} 2\n",
            "heliograph_acceptance_seconds_bucket{le=\"+Inf\"} 3\n",
            "heliograph_acceptance_seconds_sum 9.0006\n",
            "heliograph_acceptance_seconds_count 3\n",
            "# TYPE heliograph_records_applied_total counter\n",
            "heliograph_key_expires_seconds 7\n",
            "heliograph_stalled{stage=\"relay\"} 2\n",
            "heliograph_messages_discarded_total{reason=\"queue_full\"} 5\n",
            "heliograph_messages_discarded_total{reason=\"misrouted\"} 0\n",
            "heliograph_nodes_slow 1\n",
            "heliograph_slow 1\n",
            "heliograph_retained_images 8\n",
            "heliograph_drive_room_bytes{path=\"/a\\\"b\"} 2\n",
        ] {
            assert!(page.contains(line), "{line} in {page}");
        }
        assert!(!page.contains("survives"), "one node cannot know that");
    }
}
