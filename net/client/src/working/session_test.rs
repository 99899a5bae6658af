use proto::inboxes::WaitingImage;
use proto::lease_batches::LeasedImage;
use proto::time::Timestamp;

use super::*;

/// Its head explains the format.
const TRACES: &str = include_str!("../../../../tests/workers/traces");

#[derive(Default)]
struct Trace {
    session: WorkerSession,
    now: Timestamp,
    batch: u32,
    sent: Vec<PoolRequest>,
}

fn taken(leases: impl IntoIterator<Item = u64>, lease_ms: u64) -> LeaseGrant {
    let image = |lease| WaitingImage {
        turn: None,
        seq: InboxSeq(lease),
        image: Default::default(),
        fingerprint: Fingerprint { length: 1, checksum: 0 },
        sender: String::new(),
        name: String::new(),
        details: Default::default(),
        accepted_ms: 0,
        is_damaged: false,
        work: None,
        last_output: None,
    };
    let images = leases.into_iter().map(|lease| LeasedImage { lease, image: image(lease) }).collect();
    LeaseGrant { images, lease_ms, is_over: false, expiry_costs_no_attempt: true }
}

impl Trace {
    fn on_event(&mut self, event: &str, numbers: &[u64]) {
        let mut job = jobs_of(self.session.pool, taken([1], 0)).remove(0);
        match (event, numbers) {
            ("worker", &[prefetch, batch]) => {
                *self = Trace { batch: batch.max(1) as u32, ..Trace::default() };
                self.session.limit_prefetch(prefetch as u32);
            }
            ("calls", &[count, images, time_ms]) => (0..count).for_each(|_| {
                self.call(images, 0..images);
                self.now += Duration::from_millis(time_ms);
                self.session.on_returned(self.now, &job);
            }),
            ("done", []) => _ = self.session.on_end(self.now, &job, JobEnd::Done),
            ("failed", &[count, attempt]) => (0..count).for_each(|_| {
                job.attempt = attempt as u32;
                self.session.on_end(self.now, &job, JobEnd::Fault(GiveBackKind::Retry, String::new()));
            }),
            ("rested", []) => {
                let pause = self.time_until(|trace, now| trace.ask(now).is_some());
                self.now += pause;
            }
            ("waiting", &[images, time_ms]) => {
                self.call(1, 0..=images);
                self.sent = self.session.poll_renewer(self.now + Duration::from_millis(time_ms));
                self.session.take_ahead();
            }
            ("leased", &[lease_ms]) => {
                let request = self.ask(self.now).unwrap();
                self.session.on_answer(self.now, &request, Some(taken([1], lease_ms)));
            }
            ("untouched", leases) => {
                self.call(1, leases.iter().copied());
                let Some(WorkerAction::Ask(sent)) = self.session.settle(Signals::default()) else {
                    panic!("it keeps them")
                };
                self.sent = sent;
            }
            _ => panic!("unknown event {event} {numbers:?}"),
        }
    }

    fn decision(&mut self, name: &str) -> String {
        let returned = self.sent.iter().filter_map(|request| match request.action {
            InboxAction::GiveBack { lease, how: GiveBackKind::Untouched, .. } => Some((lease, request.worker.batch)),
            _ => None,
        });
        match name {
            "ask" => self.ask(self.now).unwrap().worker.batch.to_string(),
            "ahead" => self.session.sizer.images().to_string(),
            "failures" => self.session.status.facts().failures.to_string(),
            "pause" => self.time_until(|trace, now| trace.ask(now).is_some()).as_millis().to_string(),
            "renew" => {
                self.time_until(|trace, now| !trace.session.poll_renewer(now).is_empty()).as_millis().to_string()
            }
            "back" => returned.map(|(_, count)| count).sum::<u32>().to_string(),
            "requests" => Vec::from_iter(returned.map(|(first, count)| format!("{first}+{count}"))).join(","),
            _ => panic!("unknown decision {name}"),
        }
    }

    /// The function gets the first `images` of these leases.
    fn call(&mut self, images: u64, leases: impl IntoIterator<Item = u64>) {
        self.session.pursue(self.now, Goal::Call(Batching::of(images as u32)));
        self.session.add_ahead(self.now, jobs_of(self.session.pool, taken(leases, 0)), LEASE_BATCH_IMAGES_MAX);
        self.session.on_fetched(&self.session.unfetched(), BTreeMap::new());
        assert!(matches!(self.session.poll(self.now, Signals::default()), WorkerAction::Admit(_)));
    }

    fn ask(&mut self, now: Timestamp) -> Option<PoolRequest> {
        self.session.pursue(now, Goal::Call(Batching::of(self.batch)));
        if let WorkerAction::Ask(mut sent) = self.session.poll(now, Signals::default()) { sent.pop() } else { None }
    }

    fn time_until(&mut self, is_due: fn(&mut Trace, Timestamp) -> bool) -> Duration {
        (0..60_000).map(Duration::from_millis).find(|time| is_due(self, self.now + *time)).unwrap()
    }
}

#[test]
fn session_follows_the_shared_traces() {
    let mut trace = Trace::default();
    for (number, line) in (1..).zip(TRACES.lines()).filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let (event, decisions) = line.split_once("=>").unwrap_or((line, ""));
        let mut words = event.split_whitespace();
        trace.on_event(words.next().unwrap(), &Vec::from_iter(words.map(|word| word.parse().unwrap())));
        for (name, value) in decisions.split_whitespace().map(|decision| decision.split_once('=').unwrap()) {
            assert_eq!(trace.decision(name), value, "{name} in line {number}: {line}");
        }
    }
}

#[test]
fn broken_worker_takes_two_images_a_minute_however_many_jobs_it_has() {
    let status = WorkerStatus::default();
    for now in (0..3600).map(|seconds| Timestamp::ZERO + Duration::from_secs(seconds)) {
        let taken = (0..4).filter(|id| status.may_take(*id, now)).count();
        (0..taken).for_each(|_| status.on_failed(1, now));
    }
    assert!((120..140).contains(&status.facts().failures), "{status:?}");
}
