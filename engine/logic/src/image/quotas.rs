//! Per-client rate limits and quotas on one core, so that one client cannot slow the others. A client that exceeds one
//! hears "busy", with the limit's name.
//!
//! All connections with one key share one account. Without a key, each connection has its own, and only queries are
//! counted: such nodes trust whoever reaches them.
//!
//! A request for image bytes or for news of an inbox is counted as a query, and given back once it has found some. So a
//! client reads as fast as it takes the bytes, and still cannot ask without end for what is not there.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::grants::{Grant, KeyId};
use proto::request_class::RequestKind;
use proto::time::{Timestamp, micros};

use crate::image::rights::key_of;
use crate::io::events::{Caller, ConnId};
use crate::io::limits::{
    ABANDONED_DECAY, QUERIES_PER_SECOND, RECORDS_PER_SECOND, REFUSALS_PER_SECOND, REPEATED_BEGINS_PER_SECOND,
    UNACCEPTED_BYTES_MAX,
};
use crate::io::view::GrantMap;

/// See `RateQuota`.
const BURST: Duration = Duration::from_secs(2);
/// A final refusal costs as much of the refusal quota as this many announced images.
const REFUSAL_WEIGHT: u64 = 10;
/// An image with an idempotency key needs a session, and `helio send` asks in a second one whether it was sent before.
const SESSIONS_PER_IMAGE: u64 = 2;

/// The key or connection to which usage is charged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum QuotaOwner {
    Key(KeyId),
    Conn(ConnId),
}

impl QuotaOwner {
    pub fn new(caller: Caller, conn: ConnId) -> QuotaOwner {
        key_of(caller).map_or(QuotaOwner::Conn(conn), QuotaOwner::Key)
    }

    /// What the owner's key allows. A derived key is charged to its parent, and has the parent's rights.
    pub fn grant(self, grants: &GrantMap) -> Option<&Grant> {
        match self {
            QuotaOwner::Key(key) => grants.get(&key).map(|grant| &**grant),
            QuotaOwner::Conn(_) => None,
        }
    }
}

/// The accounts of one core.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    by_owner: BTreeMap<QuotaOwner, Quota>,
}

#[derive(Debug, Default)]
struct Quota {
    queries: RateQuota,
    records: RateQuota,
    refusals: RateQuota,
    repeated_begins: RateQuota,
    /// Bytes of images that are on their way.
    unaccepted: u64,
    /// Bytes that were on their way when a connection ended; they are forgotten in time.
    abandoned: u64,
}

/// A rate limiter (GCRA, equivalent to a token bucket) that allows bursts of `BURST` times the rate.
#[derive(Debug, Default)]
struct RateQuota {
    /// The theoretical arrival time: when the bucket will be full again.
    due_at: Timestamp,
}

impl RateQuota {
    fn take(&mut self, now: Timestamp, per_second: u64) -> bool {
        self.take_many(now, per_second, 1)
    }

    /// Takes all of so many tokens, or none.
    fn take_many(&mut self, now: Timestamp, per_second: u64, count: u32) -> bool {
        let due_at = self.due_at.max(now) + interval(per_second) * count;
        let is_allowed = due_at <= now + BURST;
        if is_allowed {
            self.due_at = due_at;
        }
        is_allowed
    }

    /// Charges an extra cost that was unknown when the token was taken.
    fn spend(&mut self, now: Timestamp, cost: Duration) {
        self.due_at = (self.due_at.max(now) + cost).min(now + BURST);
    }

    /// Returns one token.
    fn refund(&mut self, per_second: u64) {
        self.due_at = self.due_at - interval(per_second);
    }
}

/// The time between two events at that rate.
fn interval(per_second: u64) -> Duration {
    Duration::from_micros(1_000_000 / per_second)
}

impl Quotas {
    /// Why a request must wait; `None` if it need not. One that is allowed is counted.
    pub fn take(&mut self, quota_owner: QuotaOwner, now: Timestamp, kind: RequestKind) -> Option<String> {
        let refused = |what: &str, count: u64| format!("more than {count} {what} a second from one client; try again");
        match (kind, quota_owner) {
            (RequestKind::Transfer | RequestKind::Work, _) | (RequestKind::Leader, QuotaOwner::Conn(_)) => None,
            (RequestKind::Local | RequestKind::Query(_), _) => {
                let is_allowed = self.quota(quota_owner).queries.take(now, QUERIES_PER_SECOND);
                if is_allowed { None } else { Some(refused("questions", QUERIES_PER_SECOND)) }
            }
            (RequestKind::Leader, QuotaOwner::Key(_)) => {
                let is_allowed = self.quota(quota_owner).records.take(now, RECORDS_PER_SECOND);
                if is_allowed { None } else { Some(refused("changes", RECORDS_PER_SECOND)) }
            }
        }
    }

    /// A query has turned out to be a transfer, which has bounds of its own.
    pub fn on_transfer(&mut self, quota_owner: QuotaOwner) {
        self.quota(quota_owner).queries.refund(QUERIES_PER_SECOND);
    }

    /// Counts so many new images of a client. Why they may not begin now; `None` if they may.
    pub fn begin(&mut self, quota_owner: QuotaOwner, now: Timestamp, images: u32) -> Option<String> {
        let quota = self.quota(quota_owner);
        if quota.unaccepted + quota.abandoned > UNACCEPTED_BYTES_MAX {
            let most = UNACCEPTED_BYTES_MAX;
            return Some(format!("more than {most} bytes of unfinished images from one client; finish some"));
        }
        // Charge it as a refusal in advance. `refund_refusal` undoes that once the outcome is known.
        let is_allowed = quota.refusals.take_many(now, REFUSALS_PER_SECOND, images);
        if is_allowed {
            None
        } else {
            Some(format!("more than {REFUSALS_PER_SECOND} refusals a second for one client; try again"))
        }
    }

    /// Counts a repeated or invalid `Begin`. Returns whether the client should be throttled.
    pub fn on_repeated(&mut self, quota_owner: QuotaOwner, now: Timestamp) -> bool {
        !self.quota(quota_owner).repeated_begins.take(now, REPEATED_BEGINS_PER_SECOND)
    }

    /// Refunds the charge of `begin`, since the image was not refused for good.
    pub fn refund_refusal(&mut self, quota_owner: QuotaOwner) {
        self.quota(quota_owner).refusals.refund(REFUSALS_PER_SECOND);
    }

    /// Charges an image that was refused for good, with `REFUSAL_WEIGHT` times the cost of announcing it.
    pub fn charge_refusal(&mut self, quota_owner: QuotaOwner, now: Timestamp) {
        self.quota(quota_owner)
            .refusals
            .spend(now, Duration::from_micros((REFUSAL_WEIGHT - 1) * 1_000_000 / REFUSALS_PER_SECOND));
    }

    /// Counts a refused request. Returns whether the client should be throttled: refusing costs as much as serving.
    pub fn on_refused(&mut self, quota_owner: QuotaOwner, now: Timestamp) -> bool {
        !self.quota(quota_owner).refusals.take(now, REFUSALS_PER_SECOND)
    }

    /// Updates each client's bytes in flight, decays its abandoned bytes, and drops idle accounts.
    pub fn on_tick(&mut self, now: Timestamp, elapsed: Duration, in_flight: &BTreeMap<QuotaOwner, u64>) {
        for (quota_owner, bytes) in in_flight {
            self.quota(*quota_owner).unaccepted = *bytes;
        }
        let decay = UNACCEPTED_BYTES_MAX * micros(elapsed) / micros(ABANDONED_DECAY);
        self.by_owner.retain(|quota_owner, quota| {
            quota.unaccepted = in_flight.get(quota_owner).copied().unwrap_or_default();
            quota.abandoned = quota.abandoned.saturating_sub(decay);
            let is_idle = [&quota.queries, &quota.records, &quota.refusals, &quota.repeated_begins]
                .iter()
                .all(|spent| spent.due_at <= now);
            !is_idle || quota.unaccepted + quota.abandoned > 0
        });
    }

    /// Charges the bytes that were in flight when a connection ended, since the holders still store them.
    pub fn on_abandoned(&mut self, quota_owner: QuotaOwner, bytes: u64) {
        if let (QuotaOwner::Key(_), 1..) = (quota_owner, bytes) {
            self.quota(quota_owner).abandoned += bytes;
        }
    }

    /// Credits an accepted image: offsets abandoned bytes, and refunds the sessions that it needed.
    pub fn on_accepted(&mut self, quota_owner: QuotaOwner, bytes: u64) {
        if let Some(quota) = self.by_owner.get_mut(&quota_owner) {
            quota.abandoned = quota.abandoned.saturating_sub(bytes);
            for _ in 0..SESSIONS_PER_IMAGE {
                quota.records.refund(RECORDS_PER_SECOND);
            }
        }
    }

    fn quota(&mut self, quota_owner: QuotaOwner) -> &mut Quota {
        self.by_owner.entry(quota_owner).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::client::ClientRequest;
    use proto::ids::RequestId;

    const STATUS: ClientRequest = ClientRequest::Status { request: RequestId(1) };

    fn register() -> ClientRequest {
        ClientRequest::Register { request: RequestId(1), name: "a".into(), seal: String::new() }
    }

    fn at(seconds: u64) -> Timestamp {
        Timestamp::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn one_client_cannot_ask_without_end_and_others_do_not_notice() {
        let mut quotas = Quotas::default();
        let busy = QuotaOwner::Key(KeyId([1; 32]));
        let other = QuotaOwner::Key(KeyId([2; 32]));
        let allowed = |quotas: &mut Quotas, quota_owner, now, request: &ClientRequest| {
            (0..100_000).filter(|_| quotas.take(quota_owner, now, request.class().kind).is_none()).count() as u64
        };
        assert_eq!(allowed(&mut quotas, busy, at(0), &STATUS), 2 * QUERIES_PER_SECOND);
        assert_eq!(allowed(&mut quotas, busy, at(1), &STATUS), QUERIES_PER_SECOND);
        assert_eq!(allowed(&mut quotas, busy, at(1), &register()), 2 * RECORDS_PER_SECOND);
        assert_eq!(quotas.take(other, at(1), STATUS.class().kind), None);
        let keyless = QuotaOwner::Conn(ConnId(1));
        assert_eq!(allowed(&mut quotas, keyless, at(0), &register()), 100_000, "such nodes trust everybody");
        quotas.on_tick(at(20), Duration::from_millis(50), &BTreeMap::new());
        assert!(quotas.by_owner.is_empty(), "nothing is kept for ever");
    }

    #[test]
    fn who_leaves_images_unfinished_must_finish_some_or_wait() {
        let mut quotas = Quotas::default();
        let quota_owner = QuotaOwner::Key(KeyId([1; 32]));
        quotas.on_tick(at(0), Duration::from_millis(50), &BTreeMap::from([(quota_owner, UNACCEPTED_BYTES_MAX)]));
        let is_full = |quotas: &mut Quotas| quotas.begin(quota_owner, at(0), 1).is_some();
        assert!(!is_full(&mut quotas));
        quotas.on_abandoned(quota_owner, UNACCEPTED_BYTES_MAX + 9);
        quotas.on_tick(at(0), Duration::ZERO, &BTreeMap::new());
        assert!(is_full(&mut quotas));
        quotas.on_accepted(quota_owner, 10);
        assert!(!is_full(&mut quotas));
        quotas.on_abandoned(quota_owner, UNACCEPTED_BYTES_MAX);
        quotas.on_tick(at(0), ABANDONED_DECAY, &BTreeMap::new());
        assert!(!is_full(&mut quotas), "an hour later");
    }

    #[test]
    fn who_sends_only_what_is_refused_must_wait() {
        let mut quotas = Quotas::default();
        let quota_owner = QuotaOwner::Key(KeyId([1; 32]));
        let most = 2 * REFUSALS_PER_SECOND;
        for _ in 0..3 * most {
            assert_eq!(quotas.begin(quota_owner, at(0), 1), None, "accepted images do not count");
            quotas.refund_refusal(quota_owner);
        }
        assert_eq!((0..2 * most).filter(|_| quotas.begin(quota_owner, at(0), 1).is_none()).count() as u64, most);
        assert!(quotas.on_refused(quota_owner, at(0)));
        let hasty = QuotaOwner::Key(KeyId([2; 32]));
        let refused = (0..2 * most).take_while(|_| {
            let may = quotas.begin(hasty, at(0), 1).is_none();
            quotas.charge_refusal(hasty, at(0));
            may
        });
        assert_eq!(refused.count() as u64, most / REFUSAL_WEIGHT);
        assert_eq!(quotas.begin(quota_owner, at(1), 1), None);
    }
}
