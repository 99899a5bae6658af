//! Scripts about history and routes, in a new cluster with two ordered inboxes and a pool. The simulator's models judge
//! each record.

#[allow(dead_code)]
#[path = "../../../sim/src/history/model.rs"]
mod model;
#[allow(dead_code)]
#[path = "../../../sim/src/routes/model.rs"]
mod routes;

use logic::group::state::State;
use proto::audit::Author;
use proto::description::Description;
use proto::history::{ForwardRecord, HistoryAction, HistoryChange, Retention};
use proto::ids::{ClusterId, Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, Sequence, SessionId};
use proto::peer::Intent;
use proto::pools::{InboxAction, InboxChange, PoolPlace};
use proto::record::{HolderCopies, Ready, Record, RecordBody};
use proto::ring::Member;
use proto::routes::{Route, RouteChange, RouteRule};
use proto::rules::Rules;
use proto::versions::Version;

use self::model::HistoryModel;
use self::routes::RouteModel;
use super::{RECORDS_MAX, check_codec, some_holder};
use crate::script::Script;

const POOL: &str = "detect";
const NAMES: [&str; 3] = ["gallery", "archive", POOL];
/// A route without an inbox of its name.
const LINE: &str = "line";
/// Each has a session. The first one is a receiver too, and so is notified of damaged images.
const SENDERS: [&str; 3] = ["gallery", "camera", "operator"];
const SESSION_FIRST: u64 = 3;

#[derive(Default)]
struct Cluster {
    state: State,
    model: HistoryModel,
    routes: RouteModel,
    time_ms: u64,
}

pub(super) fn check(script: &mut Script<'_>) {
    let mut cluster = Cluster::default();
    let members = samples::ring().members().iter().map(|member| Member::clone(member)).collect();
    cluster.apply(RecordBody::Genesis {
        cluster: ClusterId(1),
        members,
        copies: 1,
        image_bytes_max: 1 << 20,
        is_new: true,
    });
    cluster.apply(RecordBody::Enable { version: Version(9), is_new: true });
    for (key, sender) in (1..).zip(SENDERS) {
        cluster.apply(RecordBody::OpenSession { sender: sender.to_owned(), key });
    }
    NAMES.into_iter().for_each(|name| cluster.apply(configure(name, Rules::default())));
    for _ in 0..RECORDS_MAX {
        if script.is_done() {
            break;
        }
        cluster.time_ms += u64::from(script.byte());
        // The second record is made before the first one is applied, as a leader does.
        let bodies = [cluster.body(script), (script.below(4) == 0).then(|| cluster.body(script)).flatten()];
        bodies.into_iter().flatten().for_each(|body| cluster.apply(body));
    }
}

/// Scripts of arbitrary bytes. Most of their records count.
pub(super) fn seeds() -> impl Iterator<Item = Vec<u8>> {
    let byte = |seed: u32, at: u32| (crc32fast::hash((seed * at * at).to_string().as_bytes()) >> 8) as u8;
    (1..=4).map(move |seed| (0..1000).map(|at| byte(seed, at)).collect())
}

impl Cluster {
    fn apply(&mut self, body: RecordBody) {
        let by = (self.state.enabled() >= Version(11)).then(|| Author::new(SENDERS[0], "0a1b2c3d").into());
        let record = Record { time_ms: self.time_ms, behind_s: 0, by, body };
        if record.check().is_err() {
            return;
        }
        let outcome = self.state.apply(LogIndex(self.state.applied().0 + 1), &check_codec(&record));
        self.model.after(&record, &outcome, &self.state);
        self.routes.after(&record.body, &outcome, &self.state);
        let owners = self.state.images().owners().map(|(record, _)| record);
        assert!(owners.eq(self.model.needed.keys().copied()), "other bytes are kept than are needed, after {record:?}");
    }

    fn body(&self, script: &mut Script<'_>) -> Option<RecordBody> {
        let name = NAMES[script.below(3)];
        let Some((inbox, _)) = self.state.inboxes().inbox_of(name) else {
            return Some(configure(name, Rules::default()));
        };
        let last = self.state.inboxes().last_of(inbox).unwrap_or_default();
        let upto = InboxSeq((last.0 + 1).saturating_sub(script.below(6) as u64));
        let record = self.model.stays.get(&(inbox, upto)).map_or(LogIndex(1), |stay| stay.record);
        let owner = self.model.images.get(&record).map(|image| &self.model.images[&image.owner]);
        let erase = HistoryAction::Erase { record, original: owner.map(|owner| owner.id).unwrap_or_default() };
        let of_inbox = |body| RecordBody::ChangeHistory(HistoryChange { name: name.to_owned(), inbox, body });
        let for_cluster = |body| RecordBody::ChangeHistory(HistoryChange::for_cluster(body));
        Some(match script.below(43) {
            0 => for_cluster(HistoryAction::RetainByDefault { for_ms: 20 * u64::from(script.byte()) }),
            1 => {
                let retention = script.flag().then(|| Retention::new(limit(script), limit(script)));
                of_inbox(HistoryAction::Retain { retention })
            }
            2 => of_inbox(HistoryAction::DeleteWaiting { upto }),
            3 => of_inbox(HistoryAction::DeleteRetained { upto }),
            4 => of_inbox(erase),
            5 => for_cluster(erase),
            6 if script.flag() => {
                for_cluster(HistoryAction::NoteErasure { order: String::new(), images: limit(script).unwrap_or(0) })
            }
            6 | 7 => for_cluster(HistoryAction::Trim { bytes: limit(script).unwrap_or(0) }),
            8 => configure(name, Rules { max_images: limit(script), keep_ms: limit(script), ..Rules::default() }),
            9 => RecordBody::Lost(HolderCopies { holder: some_holder(1), records: vec![record] }),
            10 => RecordBody::Dropped { inbox, upto: InboxSeq(u64::MAX), unregister: script.flag() },
            11..=13 if name == POOL => {
                let body = InboxAction::Discard { places: vec![upto], is_received: script.flag(), lease: 0 };
                RecordBody::ChangeInbox(InboxChange { name: name.to_owned(), inbox, body }, None)
            }
            11..=13 => RecordBody::Acked { upto: vec![(inbox, upto)] },
            14..=18 => RecordBody::Forward(ForwardRecord {
                order_keys: Vec::new(),
                session: SessionId(SESSION_FIRST + 1 + script.below(2) as u64),
                source: (inbox, upto),
                previous: InboxSeq(upto.0.saturating_sub(script.below(16) as u64)),
                receivers: receivers(script).map(str::to_owned).collect(),
                is_send_only: upto.0.is_multiple_of(2),
            }),
            19..=21 => self.change_route(script, name),
            22 if script.below(4) == 0 => RecordBody::Register { name: name.to_owned(), seal: "age1x".to_owned() },
            23..=26 => {
                let input = Some(PoolPlace { name: name.to_owned(), inbox, place: upto, worker: 0 }.into());
                let intent = self.intent(script);
                let fingerprint =
                    owner.filter(|_| script.below(8) > 0).map_or(intent.fingerprint, |owner| owner.fingerprint);
                self.ready(&Intent { input, fingerprint, reuses_input: true, ..intent })?
            }
            33.. => self.review(script)?,
            _ => self.ready(&self.intent(script))?,
        })
    }

    /// The next step of a reviewer, who often undoes a decision, and may name it wrongly.
    fn review(&self, script: &mut Script<'_>) -> Option<RecordBody> {
        if self.state.enabled() < Version(11) {
            return Some(RecordBody::Enable { version: Version(11), is_new: false });
        }
        let name = POOL.to_owned();
        let (inbox, _) = self.state.inboxes().inbox_of(POOL)?;
        if script.below(3) == 0 {
            let mut body = self.model.undo_of(*self.model.decisions.keys().nth_back(script.below(5) / 3)?)?;
            if let HistoryAction::Undo { reviewer, result, proof, .. } = &mut body {
                match script.below(10) {
                    0 => reviewer.push('2'),
                    1 => *result = self.model.images.values().nth_back(script.below(8)).map(|image| image.id),
                    2 => *result = None,
                    3 => *proof = script.number(u64::MAX),
                    _ => {}
                }
            }
            return Some(RecordBody::ChangeHistory(HistoryChange { name, inbox, body }));
        }
        let &(_, place) = self.model.waiting.iter().find(|place| place.0 == inbox)?;
        let body = if !self.state.leases().is_reviewed((inbox, place)) {
            InboxAction::Lease { lease: self.state.applied().0, lease_ms: 1000, place, done: InboxSeq(0), wait_ms: 0 }
        } else if script.below(3) == 0 {
            InboxAction::Done { places: vec![place] }
        } else {
            let input = Some(PoolPlace { name, inbox, place, worker: 0 }.into());
            let fingerprint = self.model.image_at((inbox, place)).fingerprint;
            return self.ready(&Intent { input, fingerprint, reuses_input: script.flag(), ..self.intent(script) });
        };
        Some(RecordBody::ChangeInbox(InboxChange { name, inbox, body }, None))
    }

    fn change_route(&self, script: &mut Script<'_>, inbox: &str) -> RecordBody {
        let name = if script.flag() { LINE } else { inbox };
        let mut route = self.routes.route(name).cloned().unwrap_or_else(|| Route::new(name));
        let mut rule = RouteRule::to(receivers(script));
        rule.path = ["", "*.PNG", "b*"][script.below(3)].to_owned();
        route.rules.retain(|_| script.flag());
        route.add(&rule);
        route.default = receivers(script).skip(1).map(str::to_owned).collect();
        let is_removed = script.below(4) == 0;
        RecordBody::ChangeRoute(RouteChange { revision: self.routes.revision, route: route.into(), is_removed })
    }

    fn intent(&self, script: &mut Script<'_>) -> Intent {
        let session = SessionId(SESSION_FIRST);
        let line = (script.below(4) == 0).then_some(LINE);
        Intent {
            key: 1,
            image: ImageId { session, sequence: self.state.sessions().next_of(session).expect("no record ends it") },
            low_water: Sequence(1),
            fingerprint: Fingerprint { length: script.number(1 << 20), checksum: 0 },
            description: Description::named(["a.png", "b.jpg"][script.below(2)]),
            receivers: receivers(script).chain(line).map(str::to_owned).collect(),
            origin: None,
            seals: 0,
            after: None,
            input: None,
            output: 0,
            reuses_input: false,
            proof: 0,
        }
    }

    /// `None` if a leader would refuse the image.
    fn ready(&self, intent: &Intent) -> Option<RecordBody> {
        let addressed = self.state.resolve_recipients(intent).ok()?;
        Some(RecordBody::Ready(Ready {
            image: intent.image,
            low_water: intent.low_water,
            fingerprint: intent.fingerprint,
            description: intent.description.clone(),
            receivers: addressed.inboxes,
            holders: if intent.reuses_input { Vec::new() } else { vec![some_holder(1)] },
            origin: None,
            after: None,
            input: intent.input.as_ref().map(|input| (input.inbox, input.place)),
            routed: addressed.routed,
            output: None,
            worker: 0,
        }))
    }
}

fn configure(name: &str, rules: Rules) -> RecordBody {
    let body = InboxAction::Configure { is_pool: name == POOL, rules, seal: String::new(), order_by: String::new() };
    RecordBody::ChangeInbox(InboxChange { name: name.to_owned(), inbox: InboxId(0), body }, None)
}

fn limit(script: &mut Script<'_>) -> Option<u64> {
    script.flag().then(|| script.number(u64::MAX))
}

fn receivers(script: &mut Script<'_>) -> impl Iterator<Item = &'static str> {
    NAMES.into_iter().cycle().skip(script.below(3)).take(1 + script.below(3))
}
