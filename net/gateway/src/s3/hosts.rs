//! Notices a bucket in a host name that `Domains` does not know. The path of such a request begins with the object's
//! key, whose first part may be the name of another receiver.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::Method;
use client::ClientError;
use proto::checksum::session_key;
use proto::error::Refusal;
use proto::name::check_name;

use super::call::Call;
use super::fault::Fault;
use crate::shared::domains::name_of;
use crate::shared::problem::quoted;

/// How long it is remembered that a name is no bucket. Asking costs a log record.
const MEMORY: Duration = Duration::from_secs(5);
const REMEMBERED_MAX: usize = 1024;
/// A bucket in a host name may have dots. So many of the host's first labels are tried.
const LABELS_MAX: usize = 4;

/// The names that are no bucket for a client: a hash of both, and when that was asked.
#[derive(Default)]
pub struct Hosts(Mutex<VecDeque<(u128, Instant)>>);

impl Hosts {
    /// Refuses a change if its host begins with one bucket that the client may send to, and its path with another.
    pub async fn check(&self, call: &Call) -> Result<(), Fault> {
        let host = name_of(call.host());
        let is_clear = call.bucket.is_empty() || call.s3.domains.knows(call.host()) || host.parse::<IpAddr>().is_ok();
        if is_clear || matches!(call.head.method, Method::GET | Method::HEAD) {
            return Ok(());
        }
        for (dot, _) in host.match_indices('.').take(LABELS_MAX) {
            let (name, domain) = (&host[..dot], &host[dot + 1..]);
            if name != call.bucket && check_name(name).is_ok() && self.is_bucket(call, name).await? {
                let text = format!(
                    "the host names the bucket {}, and the path {}, so nothing was done. If the host is right, add \
                     {domain} to --s3-domains; if the path is, add {host} to --http-names",
                    quoted(name),
                    quoted(&call.bucket)
                );
                return Err(Fault::bad("InvalidRequest", text));
            }
        }
        Ok(())
    }

    async fn is_bucket(&self, call: &Call, name: &str) -> Result<bool, Fault> {
        let id = session_key(&format!("{:?}", call.owner), name);
        if self.lock().iter().any(|(known, asked_at)| *known == id && asked_at.elapsed() < MEMORY) {
            return Ok(false);
        }
        let asked_at = Instant::now();
        match call.caller.client()?.slip(call.sender(), name, "").await {
            Ok(_) => return Ok(true),
            Err(ClientError::Refused { refusal: Refusal::UnknownReceiver | Refusal::NotPermitted, .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let mut known = self.lock();
        known.truncate(REMEMBERED_MAX - 1);
        known.push_front((id, asked_at));
        Ok(false)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(u128, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
