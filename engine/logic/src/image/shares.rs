//! What one client may take of a core, so that others do not notice it. Whoever exceeds a bound hears "busy" with its name.
//!
//! All connections with one key share one account. Without a key, each connection has its own, and only questions are counted: such
//! nodes trust whoever reaches them.
//!
//! A request for image bytes or for news of an inbox is counted as a question, and given back once it has found some. So a client
//! reads as fast as it takes the bytes, and still cannot ask without end for what is not there.

use std::collections::BTreeMap;

use proto::class::RequestKind;
use proto::grants::{Grant, KeyId};

use crate::image::rights::key_of;
use crate::seam::io::{Caller, ConnId};
use crate::seam::limits::{
    ABANDONED_LEAK_US, QUESTIONS_PER_SECOND, RECORDS_PER_SECOND, REFUSALS_PER_SECOND, REPETITIONS_PER_SECOND,
    UNACCEPTED_BYTES_MAX,
};
use crate::seam::view::Grants;

/// See `Allowance`.
const BURST_US: u64 = 2_000_000;
/// So many images may begin for one that may be refused.
const REFUSAL_WEIGHT: u64 = 10;
/// An image with an idempotency key needs a session, and `helio send` asks in a second one whether it was sent before.
const SESSIONS_AN_IMAGE: u64 = 2;

/// Whose account it is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Payer {
    Key(KeyId),
    Conn(ConnId),
}

impl Payer {
    pub fn of(caller: Caller, conn: ConnId) -> Payer {
        key_of(caller).map_or(Payer::Conn(conn), Payer::Key)
    }

    /// What its key allows. A derived key has the rights of the one that pays for it.
    pub fn grant(self, grants: &Grants) -> Option<&Grant> {
        match self {
            Payer::Key(key) => grants.get(&key).map(|grant| &**grant),
            Payer::Conn(_) => None,
        }
    }
}

/// The accounts of one core.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    accounts: BTreeMap<Payer, Account>,
}

#[derive(Debug, Default)]
struct Account {
    questions: Allowance,
    records: Allowance,
    refusals: Allowance,
    repetitions: Allowance,
    unaccepted: u64, // bytes of images that are on their way
    abandoned: u64,  // bytes that were on their way when a connection ended; they are forgotten in time
}

/// So many a second, and as many as in `BURST_US` at once.
#[derive(Debug, Default)]
struct Allowance {
    due_us: u64, // when all that was taken will have been earned
}

impl Allowance {
    fn take(&mut self, now_us: u64, per_second: u64) -> bool {
        let due_us = self.due_us.max(now_us) + 1_000_000 / per_second;
        let is_allowed = due_us <= now_us + BURST_US;
        if is_allowed {
            self.due_us = due_us;
        }
        is_allowed
    }

    /// Something cost more than was known when it was taken.
    fn spend(&mut self, now_us: u64, us: u64) {
        self.due_us = (self.due_us.max(now_us) + us).min(now_us + BURST_US);
    }

    /// One of them did not count.
    fn give_back(&mut self, per_second: u64) {
        self.due_us = self.due_us.saturating_sub(1_000_000 / per_second);
    }
}

impl Shares {
    /// Why a request must wait; `None` if it need not. One that is allowed is counted.
    pub fn take(&mut self, payer: Payer, now_us: u64, kind: RequestKind) -> Option<String> {
        let refused = |what: &str, count: u64| format!("more than {count} {what} a second from one client; try again");
        match (kind, payer) {
            (RequestKind::Transfer | RequestKind::Work, _) | (RequestKind::Leader, Payer::Conn(_)) => None,
            (RequestKind::Question | RequestKind::Query(_), _) => {
                let is_allowed = self.account(payer).questions.take(now_us, QUESTIONS_PER_SECOND);
                (!is_allowed).then(|| refused("questions", QUESTIONS_PER_SECOND))
            }
            (RequestKind::Leader, Payer::Key(_)) => {
                let is_allowed = self.account(payer).records.take(now_us, RECORDS_PER_SECOND);
                (!is_allowed).then(|| refused("changes", RECORDS_PER_SECOND))
            }
        }
    }

    /// A question has turned out to be a transfer, which has bounds of its own.
    pub fn on_transfer(&mut self, payer: Payer) {
        self.account(payer).questions.give_back(QUESTIONS_PER_SECOND);
    }

    /// Counts a new image of a client. Why it may not begin now; `None` if it may.
    pub fn begin(&mut self, payer: Payer, now_us: u64) -> Option<String> {
        let account = self.account(payer);
        if account.unaccepted + account.abandoned > UNACCEPTED_BYTES_MAX {
            let most = UNACCEPTED_BYTES_MAX;
            return Some(format!("more than {most} bytes of unfinished images from one client; finish some"));
        }
        // As if it were refused: that is known only later.
        let is_allowed = account.refusals.take(now_us, REFUSALS_PER_SECOND);
        (!is_allowed).then(|| format!("more than {REFUSALS_PER_SECOND} refusals a second for one client; try again"))
    }

    /// An image was announced again, or in vain. Returns whether the client should rest.
    pub fn on_repeated(&mut self, payer: Payer, now_us: u64) -> bool {
        !self.account(payer).repetitions.take(now_us, REPETITIONS_PER_SECOND)
    }

    /// An image was not refused for good after all.
    pub fn on_good(&mut self, payer: Payer) {
        self.account(payer).refusals.give_back(REFUSALS_PER_SECOND);
    }

    /// An image was refused for good. It counts as several: as long as nothing is accepted, little is to be refused.
    pub fn on_bad(&mut self, payer: Payer, now_us: u64) {
        self.account(payer).refusals.spend(now_us, (REFUSAL_WEIGHT - 1) * 1_000_000 / REFUSALS_PER_SECOND);
    }

    /// Something was refused. Returns whether the client should rest: refusing costs as much as serving.
    pub fn on_refused(&mut self, payer: Payer, now_us: u64) -> bool {
        !self.account(payer).refusals.take(now_us, REFUSALS_PER_SECOND)
    }

    /// Bytes that each client has under way now.
    pub fn on_tick(&mut self, now_us: u64, tick_us: u64, under_way: &BTreeMap<Payer, u64>) {
        for (payer, bytes) in under_way {
            self.account(*payer).unaccepted = *bytes;
        }
        let leak = UNACCEPTED_BYTES_MAX * tick_us / ABANDONED_LEAK_US;
        self.accounts.retain(|payer, account| {
            account.unaccepted = under_way.get(payer).copied().unwrap_or_default();
            account.abandoned = account.abandoned.saturating_sub(leak);
            let is_idle = [&account.questions, &account.records, &account.refusals, &account.repetitions]
                .iter()
                .all(|spent| spent.due_us <= now_us);
            !is_idle || account.unaccepted + account.abandoned > 0
        });
    }

    /// A connection ended with so many bytes under way. Others still store them.
    pub fn on_abandoned(&mut self, payer: Payer, bytes: u64) {
        if let (Payer::Key(_), 1..) = (payer, bytes) {
            self.account(payer).abandoned += bytes;
        }
    }

    /// An image was accepted: its client does not only begin, or only open sessions.
    pub fn on_accepted(&mut self, payer: Payer, bytes: u64) {
        if let Some(account) = self.accounts.get_mut(&payer) {
            account.abandoned = account.abandoned.saturating_sub(bytes);
            (0..SESSIONS_AN_IMAGE).for_each(|_| account.records.give_back(RECORDS_PER_SECOND));
        }
    }

    fn account(&mut self, payer: Payer) -> &mut Account {
        self.accounts.entry(payer).or_default()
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

    #[test]
    fn one_client_cannot_ask_without_end_and_others_do_not_notice() {
        let (mut shares, busy, other) = (Shares::default(), Payer::Key(KeyId([1; 32])), Payer::Key(KeyId([2; 32])));
        let allowed = |shares: &mut Shares, payer, now_us, request: &ClientRequest| {
            (0..100_000).filter(|_| shares.take(payer, now_us, request.class().kind).is_none()).count() as u64
        };
        assert_eq!(allowed(&mut shares, busy, 0, &STATUS), 2 * QUESTIONS_PER_SECOND);
        assert_eq!(allowed(&mut shares, busy, 1_000_000, &STATUS), QUESTIONS_PER_SECOND);
        assert_eq!(allowed(&mut shares, busy, 1_000_000, &register()), 2 * RECORDS_PER_SECOND);
        assert_eq!(shares.take(other, 1_000_000, STATUS.class().kind), None);
        let keyless = Payer::Conn(ConnId(1));
        assert_eq!(allowed(&mut shares, keyless, 0, &register()), 100_000, "such nodes trust everybody");
        shares.on_tick(20_000_000, 50_000, &BTreeMap::new());
        assert!(shares.accounts.is_empty(), "nothing is kept for ever");
    }

    #[test]
    fn who_leaves_images_unfinished_must_finish_some_or_wait() {
        let (mut shares, payer) = (Shares::default(), Payer::Key(KeyId([1; 32])));
        shares.on_tick(0, 50_000, &BTreeMap::from([(payer, UNACCEPTED_BYTES_MAX)]));
        let is_full = |shares: &mut Shares| shares.begin(payer, 0).is_some();
        assert!(!is_full(&mut shares));
        shares.on_abandoned(payer, UNACCEPTED_BYTES_MAX + 9);
        shares.on_tick(0, 0, &BTreeMap::new());
        assert!(is_full(&mut shares));
        shares.on_accepted(payer, 10);
        assert!(!is_full(&mut shares));
        shares.on_abandoned(payer, UNACCEPTED_BYTES_MAX);
        shares.on_tick(0, ABANDONED_LEAK_US, &BTreeMap::new());
        assert!(!is_full(&mut shares), "an hour later");
    }

    #[test]
    fn who_sends_only_what_is_refused_must_wait() {
        let (mut shares, payer) = (Shares::default(), Payer::Key(KeyId([1; 32])));
        let most = 2 * REFUSALS_PER_SECOND;
        for _ in 0..3 * most {
            assert_eq!(shares.begin(payer, 0), None, "accepted images do not count");
            shares.on_good(payer);
        }
        assert_eq!((0..2 * most).filter(|_| shares.begin(payer, 0).is_none()).count() as u64, most);
        assert!(shares.on_refused(payer, 0));
        let hasty = Payer::Key(KeyId([2; 32]));
        let refused = (0..2 * most).take_while(|_| {
            let may = shares.begin(hasty, 0).is_none();
            shares.on_bad(hasty, 0);
            may
        });
        assert_eq!(refused.count() as u64, most / REFUSAL_WEIGHT);
        assert_eq!(shares.begin(payer, 1_000_000), None);
    }
}
