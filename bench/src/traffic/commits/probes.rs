//! Commits probes through one connection to a node. It does not reconnect: a measurement with a gap is worthless.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use heliograph::Options;
use heliograph::connecting::actions::ConnectFailure;
use heliograph::connecting::connection::Connection;
use heliograph::limits::CONNECT_MAX;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::ids::{NodeId, RequestId};

use super::generator::{CommitReply, CommitService};
use crate::failure::BenchError;

pub struct ProbeClient {
    /// The node at the other end.
    pub node: NodeId,
    /// Refusals by reason, including those of the warm-up.
    pub refusals: BTreeMap<String, u64>,
    connection: Connection,
    id_last: u64,
}

impl ProbeClient {
    pub fn connect(address: &str, options: &Options) -> Result<ProbeClient, BenchError> {
        let timeout = CONNECT_MAX;
        match Connection::open(address, options.key.as_ref(), CoreSelector::Any, options.cluster, timeout) {
            Ok((connection, welcome)) => {
                Ok(ProbeClient { node: welcome.node, refusals: BTreeMap::new(), connection, id_last: 0 })
            }
            Err(
                ConnectFailure::Unreachable { text }
                | ConnectFailure::Untrusted { text }
                | ConnectFailure::Refused { text, .. },
            ) => Err(BenchError::Check(format!("{address}: {text}"))),
        }
    }
}

impl CommitService for ProbeClient {
    fn queue(&mut self, bytes: usize) -> io::Result<u64> {
        self.id_last += 1;
        let probe = ClientRequest::Probe { request: RequestId(self.id_last), payload: vec![0x5a; bytes] };
        self.connection.send(&probe, &[])?;
        Ok(self.id_last)
    }

    fn exchange(&mut self, mut timeout: Duration, answers: &mut Vec<CommitReply>) -> io::Result<()> {
        self.connection.flush()?;
        while let Some(reply) = self.connection.receive(&mut Vec::new(), Some(timeout))? {
            match reply {
                ClientReply::Done { request, .. } => answers.push(CommitReply { id: request.0, refusal: None }),
                ClientReply::Failure { request: Some(request), refusal, text, .. } if refusal.is_transient() => {
                    *self.refusals.entry(text.clone()).or_default() += 1;
                    answers.push(CommitReply { id: request.0, refusal: Some(text) });
                }
                ClientReply::Failure { text, .. } => return Err(io::Error::other(text)),
                // Other messages, such as ring updates.
                _ => {}
            }
            if !self.connection.has_buffered() {
                break;
            }
            timeout = Duration::ZERO;
        }
        Ok(())
    }
}
