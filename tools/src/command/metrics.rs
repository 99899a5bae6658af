//! What a node has done and how it is, as Prometheus reads it. Labels name cores, reasons and links, never clients.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::time::Duration;

use client::{ClientError, Look, Options, look_at};
use node::keys::valid_until_ms;
use proto::client::{CoreStatus, NodeStatus, RoleKind};
use proto::counts::{Histogram, TIMES};
use proto::links::link_of;

/// How long the node may take to answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// The metrics of the first node that `options` name.
pub fn of_node(options: &Options) -> Result<String, ClientError> {
    let address = options.nodes.first().ok_or(ClientError::NoNodes)?;
    let Look { status, certificate } = look_at(address, options.key.as_ref(), options.cluster, PATIENCE)?;
    let mut page = Page(String::new());
    page.counts(&status);
    page.state(&status);
    if let Some(until_ms) = certificate.and_then(|certificate| valid_until_ms(&certificate)) {
        page.one("key_expires_seconds", "gauge", "When the node's key expires, since 1970.", until_ms / 1000);
    }
    Ok(page.0)
}

struct Page(String);

impl Page {
    fn head(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "# HELP heliograph_{name} {help}\n# TYPE heliograph_{name} {kind}");
    }

    fn line(&mut self, name: &str, labels: &str, value: impl Display) {
        let _ = writeln!(self.0, "heliograph_{name}{labels} {value}");
    }

    fn one(&mut self, name: &str, kind: &str, help: &str, value: impl Display) {
        self.head(name, kind, help);
        self.line(name, "", value);
    }

    fn counts(&mut self, status: &NodeStatus) {
        let counts = &status.counts;
        let all = [
            ("images_accepted_total", "Images that were sent to this node and accepted.", counts.accepted_images),
            ("image_bytes_accepted_total", "Bytes of accepted images.", counts.accepted_bytes),
            ("images_delivered_total", "Images that this node sent to their receivers.", counts.delivered_images),
            ("image_bytes_delivered_total", "Bytes of images sent to their receivers.", counts.delivered_bytes),
        ];
        for (name, help, value) in all {
            self.one(name, "counter", help, value);
        }
        self.head("images_refused_total", "counter", "Images that were refused, by reason.");
        for (refusal, times) in &counts.refused {
            self.line("images_refused_total", &format!("{{reason=\"{}\"}}", snake(&format!("{refusal:?}"))), times);
        }
        self.times(
            "acceptance_seconds",
            "From the first message about an image to its acceptance.",
            &counts.acceptance,
        );
        self.times("commit_seconds", "From a small request to its committed record.", &counts.commit);
    }

    fn times(&mut self, name: &str, help: &str, of: &Histogram) {
        self.head(name, "histogram", help);
        let mut upto = 0;
        for bucket in 0..TIMES {
            upto += of.buckets[bucket];
            let bound = Histogram::bound_us(bucket).map_or("+Inf".to_owned(), |us| (us as f64 / 1e6).to_string());
            self.line(&format!("{name}_bucket"), &format!("{{le=\"{bound}\"}}"), upto);
        }
        self.line(&format!("{name}_sum"), "", of.sum_us as f64 / 1e6);
        self.line(&format!("{name}_count"), "", upto);
    }

    fn state(&mut self, status: &NodeStatus) {
        let has_leader = u8::from(status.leader.0 > 0);
        let leads = u8::from(status.role == RoleKind::Leader);
        let down = status.ring.members().iter().filter(|member| !member.up).count();
        let room = status.cores.iter().map(|core| core.room_bytes).max().unwrap_or(0);
        let all = [
            ("has_leader", "Whether the node hears a leader.", has_leader.into()),
            ("leads", "Whether the node is the leader.", leads.into()),
            ("nodes_down", "Nodes of the cluster that are down.", down as u64),
            ("images_waiting", "Accepted images in the cluster that are not received yet.", status.undelivered),
            ("images_with_few_copies", "Those that fewer nodes store than they should.", status.few_copies),
            ("room_bytes", "Bytes of images that the node can still take.", room),
            ("log_bytes", "Bytes of entries in the log.", status.log_bytes),
        ];
        for (name, help, value) in all {
            self.one(name, "gauge", help, value);
        }
        self.one("records_applied_total", "counter", "Log entries that the node has applied.", status.applied.0);
        type Of = fn(&CoreStatus) -> u64;
        let of_cores: [(&str, &str, Of); 4] = [
            ("connections", "Client connections.", |core| core.connections),
            ("stored_images", "Images in the store.", |core| core.images),
            ("stored_bytes", "Their bytes.", |core| core.image_bytes),
            ("repairs", "Images whose bytes are being fetched from other nodes.", |core| core.repairs),
        ];
        for (name, help, of) in of_cores {
            self.head(name, "gauge", help);
            for core in &status.cores {
                self.line(name, &format!("{{core=\"{}\"}}", core.core.0), of(core));
            }
        }
        let mut links = BTreeMap::new();
        for relay in &status.relays {
            let works = links.entry(link_of(&relay.outbox).unwrap_or_default()).or_insert(true);
            *works &= relay.up;
        }
        self.head("link_works", "gauge", "Whether another cluster accepts the images that this node sends to it.");
        for (link, works) in links {
            self.line("link_works", &format!("{{link=\"{link}\"}}"), u8::from(works));
        }
    }
}

/// "NoSpace" as "no_space".
fn snake(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}

#[cfg(test)]
mod tests {
    use super::{Page, snake};
    use proto::client::NodeStatus;
    use proto::error::Refusal;

    #[test]
    fn histogram_adds_up_and_reasons_are_labels() {
        let mut status = NodeStatus::default();
        status.counts.refuse(Refusal::NoSpace, 3);
        [200, 400, 9_000_000].into_iter().for_each(|us| status.counts.acceptance.add(us));
        let mut page = Page(String::new());
        page.counts(&status);
        for line in [
            "heliograph_images_refused_total{reason=\"no_space\"} 3\n",
            "heliograph_acceptance_seconds_bucket{le=\"0.00025\"} 1\n",
            "heliograph_acceptance_seconds_bucket{le=\"0.0005\"} 2\n",
            "heliograph_acceptance_seconds_bucket{le=\"+Inf\"} 3\n",
            "heliograph_acceptance_seconds_sum 9.0006\n",
            "heliograph_acceptance_seconds_count 3\n",
        ] {
            assert!(page.0.contains(line), "{line} in {}", page.0);
        }
        assert_eq!(snake("Busy"), "busy");
    }
}
