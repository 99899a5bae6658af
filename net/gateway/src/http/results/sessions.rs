//! The sessions in which this process forwards single images.
//!
//! The cluster remembers each session for days, so they are used again. One forwards only ascending places, for one request at a time.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use proto::ids::InboxSeq;

use crate::http::send::random_key;
use crate::shared::limits::FORWARD_SESSIONS_MAX;
use crate::shared::problem::Problem;

/// The one that was used last is at the back.
static IDLE: Mutex<VecDeque<Session>> = Mutex::new(VecDeque::new());

/// One that has not passed its place.
pub struct Session {
    pub key: String,
    route: String, // pool, sender and receivers
    place: InboxSeq,
}

impl Session {
    /// The idle one that is closest before this place, or else a new one.
    pub fn take(route: String, place: InboxSeq) -> Result<Session, Problem> {
        let mut idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner);
        let usable = idle.iter().enumerate().filter(|(_, session)| session.place < place && session.route == route);
        let best = usable.max_by_key(|(_, session)| session.place).map(|(at, _)| at);
        let key = best.and_then(|at| idle.remove(at)).map_or_else(random_key, |session| Ok(session.key))?;
        Ok(Session { key, route, place })
    }

    /// It may have forwarded its place, so it serves only later ones.
    pub fn give_back(self) {
        let mut idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() == FORWARD_SESSIONS_MAX {
            idle.pop_front();
        }
        idle.push_back(self);
    }

    /// It has not forwarded its place, so a retry can use it. If a late record does, the retry finds its own result.
    pub fn give_back_unused(self) {
        Session { place: InboxSeq(self.place.0 - 1), ..self }.give_back();
    }
}
