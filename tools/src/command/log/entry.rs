//! One entry of the log as the inspector shows it: decodes its record once, and formats it as a line or as JSON.

use std::sync::LazyLock;

use admin::keys::display::{self, rights};
use admin::settings::named;
use admin::text::{details, utc_time};
use clap::ValueEnum;
use inspect::log::{RecordError, record_of};
use logic::group::log::{DecodedEntry, EntryKind, SegmentHeader};
use proto::capacity::NodeCapacity;
use proto::cluster_change::{ClusterSettings, SeatChange};
use proto::elections::Election;
use proto::history::{HistoryAction, HistoryChange};
use proto::ids::{InboxId, InboxSeq};
use proto::key_restrictions::{SignIn, SignInStep};
use proto::links::LinkChange;
use proto::record::{HolderCopies, Record, RecordBody};
use proto::versions::{VersionRange, VersionReport};
use serde_json::{Value, json};

use super::{changes, history};
use crate::output::{elections, routes};

/// The kind of an entry, with its name in the output and for `--kind`.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// A receiver got an inbox.
    Register,
    /// A sender's session began.
    #[value(name = "session", alias = "open-session")]
    OpenSession,
    /// An image was accepted.
    Ready,
    /// Receivers acknowledged.
    Acked,
    /// A node was marked as up or down.
    #[value(name = "ring", alias = "ring-change")]
    RingChange,
    /// The cluster was founded.
    Genesis,
    /// Unused sessions ended.
    #[value(name = "expire", alias = "expire-sessions")]
    ExpireSessions,
    /// A commit was measured.
    Probe,
    /// A holder lost its copy.
    Lost,
    /// Images were deleted that nobody will receive, or a whole inbox.
    Dropped,
    /// An image was refused for good.
    Refused,
    /// A sender ended its session.
    #[value(name = "end", alias = "end-session")]
    EndSession,
    /// A change of a link to another cluster.
    #[value(name = "link", alias = "change-link")]
    ChangeLink,
    /// A node gets copies of images that too few nodes store.
    Copying,
    /// A key allows something.
    Grant,
    /// A key allows nothing any more.
    Revoke,
    /// A node has these copies.
    Copied,
    /// A node that is down is not expected back.
    Gone,
    /// A change of the cluster's settings.
    Set,
    /// A node got another weight or zone.
    Seat,
    /// Other nodes vote from then on.
    Voters,
    /// A node is to be removed.
    Leave,
    /// A node that leaves need not store images any more.
    Released,
    /// A node has the bytes of damaged images after all.
    Found,
    /// A leader begins its timeline, and says why it was elected.
    Timeline,
    /// Each timeline, and the entry with which a cluster of 0.7.0 began to list its elections.
    Election,
    /// A node was removed.
    Removed,
    /// A node reported its version.
    Version,
    /// The records of a newer version may be used from then on.
    Enable,
    /// A node was found to be slow or far away, or no longer.
    Slow,
    /// A node's memory, or how full it is, has changed.
    Capacity,
    /// The rules of an inbox changed, or images of a pool were leased, finished, given back or deleted.
    Inbox,
    /// An image was sent again, without its bytes.
    Forward,
    /// A retention changed, retained images were deleted, or an image was erased.
    History,
    /// A route was made, changed or removed.
    Route,
    /// The first entry of a term: no record.
    #[value(name = "term", alias = "empty")]
    Empty,
    /// The last entry of a segment.
    Seal,
}

/// An entry whose checksums are right.
pub struct PrintableEntry<'a> {
    pub segment: &'a SegmentHeader,
    pub found: &'a DecodedEntry<'a>,
    /// `None` for the seal that ends a segment, and for the first entry of a term. An error if another version wrote
    /// the record.
    pub record: Option<Result<Record, RecordError>>,
}

impl<'a> PrintableEntry<'a> {
    pub fn new(segment: &'a SegmentHeader, found: &'a DecodedEntry<'a>) -> PrintableEntry<'a> {
        PrintableEntry { segment, found, record: record_of(found) }
    }

    /// `None` if this program cannot decode the record.
    pub fn kind(&self) -> Option<RecordKind> {
        match (self.found.header.kind, &self.record) {
            (EntryKind::Seal, _) => Some(RecordKind::Seal),
            (EntryKind::Record, None) => Some(RecordKind::Empty),
            (EntryKind::Record, Some(Err(_))) => None,
            (EntryKind::Record, Some(Ok(record))) => Some(match record.body {
                RecordBody::Genesis { .. } => RecordKind::Genesis,
                RecordBody::Register { .. } => RecordKind::Register,
                RecordBody::OpenSession { .. } => RecordKind::OpenSession,
                RecordBody::Ready(_) => RecordKind::Ready,
                RecordBody::Acked { .. } => RecordKind::Acked,
                RecordBody::RingChange { .. } => RecordKind::RingChange,
                RecordBody::ExpireSessions { .. } => RecordKind::ExpireSessions,
                RecordBody::Probe { ref payload } if VersionReport::decode(payload).is_some() => RecordKind::Version,
                RecordBody::Probe { .. } => RecordKind::Probe,
                RecordBody::Enable { .. } => RecordKind::Enable,
                RecordBody::Capacity(_) => RecordKind::Capacity,
                RecordBody::Slow { .. } | RecordBody::Far { .. } => RecordKind::Slow,
                RecordBody::ChangeInbox(..) | RecordBody::Postpone(_) => RecordKind::Inbox,
                RecordBody::Forward(_) => RecordKind::Forward,
                RecordBody::ChangeHistory(HistoryChange { body: HistoryAction::DeleteWaiting { .. }, .. }) => {
                    RecordKind::Dropped
                }
                RecordBody::ChangeRoute(_) => RecordKind::Route,
                RecordBody::ChangeHistory(_) => RecordKind::History,
                RecordBody::Lost(_) => RecordKind::Lost,
                RecordBody::Dropped { .. } => RecordKind::Dropped,
                RecordBody::Refused { .. } => RecordKind::Refused,
                RecordBody::EndSession { .. } => RecordKind::EndSession,
                RecordBody::ChangeLink(_) => RecordKind::ChangeLink,
                RecordBody::Copying(_) | RecordBody::Replacing(..) => RecordKind::Copying,
                RecordBody::Copied(_) | RecordBody::Replaced(..) => RecordKind::Copied,
                RecordBody::Gone { .. } => RecordKind::Gone,
                RecordBody::Set(_) | RecordBody::RepairRate { .. } => RecordKind::Set,
                RecordBody::Grant(ref grant) if grant.is_revoked_token() => RecordKind::Revoke,
                RecordBody::SignIn(SignIn { step: SignInStep::End, .. }) => RecordKind::Revoke,
                RecordBody::Grant(_) | RecordBody::Restrict(_) | RecordBody::SignIn(_) => RecordKind::Grant,
                RecordBody::Revoke { .. } => RecordKind::Revoke,
                RecordBody::Seat(_) => RecordKind::Seat,
                RecordBody::Voters { .. } => RecordKind::Voters,
                RecordBody::Leave { .. } => RecordKind::Leave,
                RecordBody::Released(_) => RecordKind::Released,
                RecordBody::Found(_) => RecordKind::Found,
                RecordBody::Timeline { .. } => RecordKind::Timeline,
                RecordBody::Elected { .. } => RecordKind::Election,
                RecordBody::Removed { .. } => RecordKind::Removed,
            }),
        }
    }

    /// The name of the kind in the output.
    pub fn kind_name(&self) -> &'static str {
        static NAMES: LazyLock<Vec<String>> = LazyLock::new(|| {
            let name = |kind: &RecordKind| Some(kind.to_possible_value()?.get_name().to_owned());
            RecordKind::value_variants().iter().map(|kind| name(kind).expect("no kind is skipped")).collect()
        });
        self.kind().map_or("unknown", |kind| &NAMES[kind as usize])
    }

    /// The record, if there is one and it can be decoded.
    pub fn known(&self) -> Option<&Record> {
        self.record.as_ref().and_then(|record| record.as_ref().ok())
    }

    pub fn line(&self) -> String {
        let header = &self.found.header;
        let found = self.found;
        let last = if header.round_last { "." } else { "" };
        format!(
            "{:>5} {:>10}  term {:<3} index {:<8} round {}{last:1} commit {:<8} {:>5} B  {}",
            self.segment.segment.0,
            found.offset,
            header.term.0,
            header.index,
            header.round,
            header.commit,
            found.next - found.offset,
            self.describe()
        )
    }

    pub fn json(&self) -> Value {
        let header = &self.found.header;
        let found = self.found;
        json!({
            "segment": self.segment.segment.0,
            "offset": found.offset,
            "bytes": found.next - found.offset,
            "payload_bytes": found.payload.len(),
            "term": header.term.0,
            "index": header.index.0,
            "round": header.round,
            "round_last": header.round_last,
            "durable_round": header.durable,
            "commit": header.commit.0,
            "kind": self.kind_name(),
            "record": self.record_json(),
        })
    }

    fn describe(&self) -> String {
        let record = match &self.record {
            None if self.found.header.kind == EntryKind::Seal => return "seal".into(),
            None => return "term begins".into(),
            Some(Err(error)) => return format!("unknown record: {error}"),
            Some(Ok(record)) => record,
        };
        let index = self.found.header.index;
        let what = match &record.body {
            RecordBody::Genesis { cluster, members, copies, image_bytes_max, is_new: _ } => {
                let members = list(members, |member| member.node.to_string());
                format!(
                    "genesis of {cluster}: members {members}, copies {copies}, images up to {image_bytes_max} bytes"
                )
            }
            RecordBody::Register { name, seal } if seal.is_empty() => format!("register {name:?} as b{index}"),
            RecordBody::Register { name, seal } => format!("register {name:?} as b{index}, sealed for {seal}"),
            RecordBody::OpenSession { sender, key } => format!("session s{index} of {sender:?}, key {key:032x}"),
            RecordBody::Ready(ready) => {
                let receivers = list(&ready.receivers, InboxId::to_string);
                let holders = list(&ready.holders, |holder| holder.address.to_string());
                let stored = if ready.reuses_input() {
                    "with the bytes of its input".to_owned()
                } else {
                    format!("on {holders}")
                };
                let routed = routes::text_suffix(ready);
                let input = ready
                    .input
                    .map(|(inbox, place)| format!(", result of place {place} in {inbox}"))
                    .unwrap_or_default();
                let length = ready.fingerprint.length;
                let checksum = ready.fingerprint.checksum;
                format!(
                    "ready {} {:?} {length} bytes {checksum:016x} for {receivers} {stored}, low water {}{}{input}{routed}",
                    ready.image,
                    ready.description.shown(),
                    ready.low_water,
                    details::text_suffix(ready.description.details())
                )
            }
            RecordBody::ChangeInbox(change, worker) => changes::text_of(change, worker.as_deref()),
            RecordBody::Postpone(postponement) => changes::text_of_postponement(postponement),
            RecordBody::Forward(forward) => history::text_of_forward(forward),
            RecordBody::ChangeRoute(change) => routes::text_of(change),
            RecordBody::ChangeHistory(change) => history::text_of(change),
            RecordBody::Acked { upto } => format!("acked {}", list(upto, |&(inbox, seq)| acknowledged(inbox, seq))),
            RecordBody::RingChange { node, incarnation, up, rejoin, .. } => {
                let begins = if rejoin.is_some() { " begins with a new data directory" } else { "" };
                format!("ring: {node} {incarnation}{begins} {}", if *up { "up" } else { "down" })
            }
            RecordBody::ExpireSessions { idle_since_ms } => {
                let idle_ms = record.time_ms.saturating_sub(*idle_since_ms);
                format!("expire sessions idle for more than {}", utc_time::age(idle_ms))
            }
            RecordBody::Probe { payload } => match VersionReport::decode(payload) {
                Some(VersionReport { node, incarnation, versions: VersionRange { min_version, running } }) => {
                    format!("{node} {incarnation} runs version {running}, and none below {min_version}")
                }
                None => format!("probe of {} bytes", payload.len()),
            },
            RecordBody::Capacity(NodeCapacity { node, memory_bytes, disk_bytes, is_filling, is_full }) => {
                let fill = if *is_full {
                    ", nearly full"
                } else if *is_filling {
                    ", filling"
                } else {
                    ""
                };
                format!("{node} has {memory_bytes} bytes of memory and {disk_bytes} for images{fill}")
            }
            RecordBody::Enable { version, is_new: _ } => format!("version {version} is enabled"),
            RecordBody::Lost(copies) => format!("{} lost the bytes of {}", copies.holder.address, records(copies)),
            RecordBody::Copying(copies) => format!("{} gets the bytes of {}", copies.holder.address, records(copies)),
            RecordBody::Copied(copies) => format!("{} has the bytes of {}", copies.holder.address, records(copies)),
            RecordBody::Replacing(copies, replaced) => {
                format!(
                    "{} gets the bytes of {}, to replace {}",
                    copies.holder.address,
                    records(copies),
                    replaced.address
                )
            }
            RecordBody::Replaced(copies, replaced) => {
                format!(
                    "{} has the bytes of {}, in place of {}",
                    copies.holder.address,
                    records(copies),
                    replaced.address
                )
            }
            RecordBody::Gone { node, incarnation } => format!("{node} {incarnation} is gone"),
            RecordBody::Slow { node, incarnation, slow: true } => format!("{node} {incarnation} is slow"),
            RecordBody::Slow { node, incarnation, slow: false } => format!("{node} {incarnation} has recovered"),
            RecordBody::Far { node, incarnation, far: true } => format!("{node} {incarnation} is far away"),
            RecordBody::Far { node, incarnation, far: false } => format!("{node} {incarnation} is no longer far away"),
            RecordBody::Voters { nodes } => format!("{} vote", list(nodes, ToString::to_string)),
            RecordBody::Leave { node, .. } => format!("{node} leaves"),
            RecordBody::Grant(grant) if grant.is_revoked() => format!("{:?} of {} is revoked", grant.key, grant.name),
            RecordBody::Grant(grant) => format!("{:?} of {} {}", grant.key, grant.name, rights(grant)),
            RecordBody::Restrict(grant) => {
                format!("{:?} of {} {}{}", grant.key, grant.name, rights(grant), display::RESTRICTION_SUFFIX)
            }
            RecordBody::SignIn(SignIn { step, key, by, .. }) => format!("sign-in with {key:?}: {step:?}, by {by:?}"),
            RecordBody::Revoke { key } => format!("{key:?} is revoked"),
            RecordBody::Removed { node, incarnation } => format!("{node} {incarnation} is removed"),
            RecordBody::Found(copies) => {
                format!("{} has found the bytes of {}", copies.holder.address, records(copies))
            }
            RecordBody::Timeline { id, election: Some(election), .. } => {
                format!("{}; timeline {id:016x}", text_of_election(election))
            }
            RecordBody::Timeline { id, election: None, .. } => format!("leader and cause unknown; timeline {id:016x}"),
            RecordBody::Elected { election } => format!("the list of elections begins: {}", text_of_election(election)),
            RecordBody::Released(copies) => {
                format!("{} need not store the bytes of {}", copies.holder.address, records(copies))
            }
            RecordBody::RepairRate { bytes_per_second } => {
                format!("repairs of at least {bytes_per_second} bytes a second")
            }
            RecordBody::Set(ClusterSettings {
                copies,
                image_bytes_max,
                gone_s,
                voters,
                inbox_images_max,
                inbox_bytes_max,
            }) => {
                let inbox = inbox_images_max.map(|images| format!(" {images} images an inbox"));
                let inbox_bytes = inbox_bytes_max.map(|bytes| format!(" {bytes} bytes an inbox"));
                let voters = voters.map(|voters| format!(" voters {voters}"));
                let copies = copies.map(|copies| format!(" copies {copies}"));
                let bytes = image_bytes_max.map(|bytes| format!(" largest image {bytes} bytes"));
                let gone = gone_s.map(|seconds| format!(" nodes are gone after {seconds} s"));
                format!(
                    "settings:{}",
                    [copies, bytes, gone, voters, inbox, inbox_bytes].into_iter().flatten().collect::<String>()
                )
            }
            RecordBody::Seat(SeatChange { node, weight, zone }) => {
                let weight = weight.map(|weight| format!(" weight {weight}")).unwrap_or_default();
                let zone = zone.as_ref().map(|zone| format!(" zone {zone:?}")).unwrap_or_default();
                format!("{node} has{weight}{zone}")
            }
            RecordBody::Dropped { inbox, upto, unregister } => {
                let also = if *unregister { ", unregistered if nothing is left" } else { "" };
                format!("dropped {}{also}", acknowledged(*inbox, *upto))
            }
            RecordBody::Refused { image, text, .. } => format!("refused {image}: {text}"),
            RecordBody::EndSession { session } => format!("session {session} ended"),
            RecordBody::ChangeLink(LinkChange { action, link }) => {
                format!("link {:?}: {action:?}, cluster {} at {}", link.name, link.cluster, link.addresses.join(","))
            }
        };
        format!("{what}, at {}", utc_time::format(time_ms_of(record)))
    }

    fn record_json(&self) -> Value {
        let record = match &self.record {
            None => return Value::Null,
            Some(Err(error)) => return json!({ "error": error.to_string() }),
            Some(Ok(record)) => record,
        };
        let body = match &record.body {
            RecordBody::Genesis { cluster, members, copies, image_bytes_max, is_new: _ } => json!({
                "cluster": cluster.to_string(), "copies": copies, "image_bytes_max": image_bytes_max,
                "members": members.iter().map(|member| json!({ "node": member.node.0, "cores": member.cores,
                    "client": member.client_address, "peer": member.peer_address })).collect::<Vec<_>>(),
            }),
            RecordBody::Register { name, seal } => json!({ "name": name, "key": seal }),
            RecordBody::OpenSession { sender, key } => json!({ "sender": sender, "key": format!("{key:032x}") }),
            RecordBody::Ready(ready) => details::add_to_json(
                json!({
                    "image": ready.image.to_string(), "name": ready.description.name(), "low_water": ready.low_water.0,
                    "length": ready.fingerprint.length, "checksum": format!("{:016x}", ready.fingerprint.checksum),
                    "receivers": ready.receivers.iter().map(|inbox| inbox.0).collect::<Vec<_>>(),
                    "input": ready.input.map(|(inbox, place)| json!({ "inbox": inbox.0, "place": place.0 })),
                    "passed_on": ready.reuses_input(), "routed": ready.routed.as_deref().map(routes::json_of_routed),
                    "holders": ready.holders.iter().map(|holder| holder.address.node.0).collect::<Vec<_>>(),
                }),
                "path",
                ready.description.details(),
            ),
            RecordBody::ChangeInbox(change, worker) => changes::json_of(change, worker.as_deref()),
            RecordBody::Postpone(postponement) => changes::json_of_postponement(postponement),
            RecordBody::Forward(forward) => history::json_of_forward(forward),
            RecordBody::ChangeRoute(change) => routes::json_of(change),
            RecordBody::ChangeHistory(change) => history::json_of(change),
            RecordBody::Acked { upto } => json!({
                "upto": upto.iter().map(|(inbox, seq)| json!({ "inbox": inbox.0, "seq": seq.0 })).collect::<Vec<_>>(),
            }),
            RecordBody::RingChange { node, incarnation, cores, up, client_address, peer_address, rejoin } => json!({
                "node": node.0, "incarnation": incarnation.0, "cores": cores, "up": up, "client": client_address,
                "peer": peer_address, "rejoin": rejoin.map(|nonce| format!("{nonce:032x}")),
            }),
            RecordBody::ExpireSessions { idle_since_ms } => json!({ "idle_since_ms": idle_since_ms }),
            RecordBody::Probe { payload } => match VersionReport::decode(payload) {
                Some(VersionReport { node, incarnation, versions }) => json!({
                    "node": node.0, "incarnation": incarnation.0, "version": versions.running.0, "floor": versions.min_version.0,
                }),
                None => json!({ "payload_bytes": payload.len() }),
            },
            RecordBody::Capacity(NodeCapacity { node, memory_bytes, disk_bytes, is_filling, is_full }) => json!({
                "node": node.0, "memory_bytes": memory_bytes, "disk_bytes": disk_bytes, "filling": is_filling, "full": is_full,
            }),
            RecordBody::Enable { version, is_new: _ } => json!({ "version": version.0 }),
            RecordBody::Slow { node, incarnation, slow } => {
                json!({ "node": node.0, "incarnation": incarnation.0, "slow": slow })
            }
            RecordBody::Far { node, incarnation, far } => {
                json!({ "node": node.0, "incarnation": incarnation.0, "far": far })
            }
            RecordBody::Timeline { id, election, .. } => {
                json!({ "timeline": format!("{id:016x}"), "election": election.as_ref().map(elections::json_of) })
            }
            RecordBody::Elected { election } => json!({ "election": elections::json_of(election) }),
            RecordBody::Lost(HolderCopies { holder, records })
            | RecordBody::Found(HolderCopies { holder, records })
            | RecordBody::Copying(HolderCopies { holder, records })
            | RecordBody::Released(HolderCopies { holder, records })
            | RecordBody::Copied(HolderCopies { holder, records }) => json!({
                "node": holder.address.node.0, "core": holder.address.core.0, "incarnation": holder.incarnation.0,
                "records": records.iter().map(|index| index.0).collect::<Vec<_>>(),
            }),
            RecordBody::Replacing(HolderCopies { holder, records }, replaced)
            | RecordBody::Replaced(HolderCopies { holder, records }, replaced) => json!({
                "node": holder.address.node.0, "core": holder.address.core.0, "incarnation": holder.incarnation.0,
                "records": records.iter().map(|index| index.0).collect::<Vec<_>>(),
                "replaces": { "node": replaced.address.node.0, "core": replaced.address.core.0 },
            }),
            RecordBody::Gone { node, incarnation } | RecordBody::Removed { node, incarnation } => {
                json!({ "node": node.0, "incarnation": incarnation.0 })
            }
            RecordBody::Voters { nodes } => json!({ "nodes": nodes.iter().map(|node| node.0).collect::<Vec<_>>() }),
            RecordBody::Grant(grant) => display::json_of(grant),
            RecordBody::Restrict(grant) => {
                let mut fields = display::json_of(grant);
                fields["no_manage"] = json!(true);
                fields
            }
            RecordBody::SignIn(SignIn { step, key, by, .. }) => {
                json!({ "key": key.to_string(), "sign_in": format!("{step:?}").to_lowercase(), "by": by.to_string() })
            }
            RecordBody::Revoke { key } => json!({ "key": key.to_string() }),
            RecordBody::Leave { node, leaving } => {
                json!({ "node": node.0, "leaving": format!("{leaving:?}").to_lowercase() })
            }
            RecordBody::RepairRate { bytes_per_second } => json!({ "repair_rate_min": bytes_per_second }),
            RecordBody::Set(settings) => Value::from_iter(named(settings)),
            RecordBody::Seat(SeatChange { node, weight, zone }) => {
                json!({ "node": node.0, "weight": weight, "zone": zone })
            }
            RecordBody::Dropped { inbox, upto, unregister } => {
                json!({ "inbox": inbox.0, "upto": upto.0, "unregister": unregister })
            }
            RecordBody::Refused { image, refusal, text, .. } => {
                json!({ "image": image.to_string(), "refusal": format!("{refusal:?}"), "text": text })
            }
            RecordBody::EndSession { session } => json!({ "session": session.0 }),
            RecordBody::ChangeLink(LinkChange { action, link }) => json!({
                "action": format!("{action:?}").to_lowercase(), "link": link.name, "cluster": link.cluster.to_string(),
                "addresses": link.addresses, "image_bytes_max": link.image_bytes_max,
            }),
        };
        json!({ "time_ms": time_ms_of(record), "body": body })
    }
}

fn text_of_election(election: &Election) -> String {
    format!("{} leads, cause: {}", election.leader, elections::text_of_cause(election.cause))
}

fn records(copies: &HolderCopies) -> String {
    list(&copies.records, |index| index.0.to_string())
}

fn list<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    items.iter().map(text).collect::<Vec<_>>().join(" ")
}

fn acknowledged(inbox: InboxId, upto: InboxSeq) -> String {
    format!("{inbox} upto {upto}")
}

/// When a record was written. Its own time is right to within a second, and that of an election exactly, as
/// `helio cluster elections` shows it.
pub(super) fn time_ms_of(record: &Record) -> u64 {
    match record.body {
        RecordBody::Timeline { election: Some(election), .. } => election.time_ms,
        _ => record.wall_ms(),
    }
}
