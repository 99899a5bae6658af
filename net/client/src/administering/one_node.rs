//! Calls that ask one certain node, once. Connecting, the handshake and the answer may take `timeout` each.

use std::time::{Duration, Instant};

use futures_lite::future::block_on;
use proto::client::{ClientReply, ClientRequest, CoreSelector, NodeStatus};
use proto::condition::NodeCondition;
use proto::ids::{ClusterId, CoreId, NodeId, RequestId};
use proto::refusal::Refusal;
use proto::selftest::{SelfTestPart, Speeds};
use proto::timelines::Timelines;

use crate::connecting::connection::{Connection, Dialer};
use crate::connecting::credentials::KeySource;
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::limits::CONNECT_MAX;

/// All that a node says about itself. [`crate::health`] judges it.
#[derive(Debug)]
#[non_exhaustive]
pub struct NodeReport {
    /// Its state.
    pub status: NodeStatus,
    /// Its faults.
    pub condition: NodeCondition,
    /// The node's certificate, if the connection is encrypted.
    pub certificate: Option<Vec<u8>>,
}

/// Asks the node at `address` for its status and condition, without trying again.
pub fn report_of(
    address: &str,
    key: Option<&KeySource>,
    cluster: ClusterId,
    timeout: Duration,
) -> Result<NodeReport, ClientError> {
    block_on(async { NodeConnection::open(Runtime::Threads, address, key, cluster, timeout).await?.report().await })
}

impl NodeReport {
    /// [`report_of`] for a caller that has connected by itself, to tell the ways apart in which that can fail.
    #[doc(hidden)]
    pub fn from_connection(
        connection: Connection,
        address: &str,
        timeout: Duration,
    ) -> Result<NodeReport, ClientError> {
        // The request has no body, so it needs no credit.
        block_on(NodeConnection { address, connection, timeout, credit: 0, sent: 0 }.report())
    }
}

#[cfg(feature = "tokio")]
impl NodeReport {
    /// [`report_of`] for tokio.
    pub async fn fetch(
        address: &str,
        key: Option<&KeySource>,
        cluster: ClusterId,
        timeout: Duration,
    ) -> Result<NodeReport, ClientError> {
        NodeConnection::open(Runtime::Tokio, address, key, cluster, timeout).await?.report().await
    }
}

/// Asks the node at `address` for the cluster's timelines.
pub fn timelines_of(
    address: &str,
    key: Option<&KeySource>,
    cluster: ClusterId,
    timeout: Duration,
) -> Result<Timelines, ClientError> {
    let mut node_connection = block_on(NodeConnection::open(Runtime::Threads, address, key, cluster, timeout))?;
    block_on(node_connection.ask(&ClientRequest::Timelines { request: RequestId(1), is_whole: true }, |reply| {
        match reply {
            ClientReply::Timelines { timelines, applied, .. } => Some(Timelines::new(timelines, applied)),
            _ => None,
        }
    }))
}

/// Has the node at `address` count these among the refusals in its status.
pub fn report_refusals(
    refusals: &[(Refusal, u64)],
    address: &str,
    key: Option<&KeySource>,
    cluster: ClusterId,
    timeout: Duration,
) -> Result<(), ClientError> {
    let mut node_connection = block_on(NodeConnection::open(Runtime::Threads, address, key, cluster, timeout))?;
    for &(refusal, times) in refusals {
        let times = u16::try_from(times).unwrap_or(u16::MAX);
        block_on(node_connection.send(&ClientRequest::CountRefusals { refusal, times }, &[]))?;
    }
    block_on(node_connection.ask(&ClientRequest::Ping, |reply| matches!(reply, ClientReply::Pong).then_some(())))
}

/// Makes `node`, at `address`, give up the copies that it cannot read now. Images that have no other copy are lost for
/// good.
pub fn give_up_unreadable(
    node: NodeId,
    address: &str,
    key: Option<&KeySource>,
    cluster: ClusterId,
    timeout: Duration,
) -> Result<(), ClientError> {
    let mut node_connection = block_on(NodeConnection::open(Runtime::Threads, address, key, cluster, timeout))?;
    let request = ClientRequest::GiveUp { request: RequestId(1), node };
    block_on(node_connection.ask(&request, |reply| matches!(reply, ClientReply::Done { .. }).then_some(())))
}

/// Has one core of the node at `address` measure a part of its machine for `duration`.
pub fn self_test(
    address: &str,
    core: CoreId,
    options: &Options,
    part: SelfTestPart,
    duration: Duration,
) -> Result<Speeds, ClientError> {
    let timeout = options.deadline.unwrap_or(CONNECT_MAX) + duration;
    let target = CoreSelector::Core(core);
    let opening =
        NodeConnection::open_at(Runtime::Threads, address, target, options.key.as_ref(), options.cluster, timeout);
    let duration_ms = u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
    let request = ClientRequest::SelfTest { request: RequestId(1), part, duration_ms };
    block_on(block_on(opening)?.ask(&request, |reply| match reply {
        ClientReply::SelfTested { speeds, .. } => Some(*speeds),
        _ => None,
    }))
}

pub(super) struct NodeConnection<'a> {
    address: &'a str,
    connection: Connection,
    timeout: Duration,
    /// The total body bytes that the node has allowed.
    credit: u64,
    sent: u64,
}

impl<'a> NodeConnection<'a> {
    async fn open(
        runtime: Runtime,
        address: &'a str,
        key: Option<&KeySource>,
        cluster: ClusterId,
        timeout: Duration,
    ) -> Result<NodeConnection<'a>, ClientError> {
        NodeConnection::open_at(runtime, address, CoreSelector::Any, key, cluster, timeout).await
    }

    pub(crate) async fn open_at(
        runtime: Runtime,
        address: &'a str,
        target: CoreSelector,
        key: Option<&KeySource>,
        cluster: ClusterId,
        timeout: Duration,
    ) -> Result<NodeConnection<'a>, ClientError> {
        match Dialer::new(runtime, key.cloned(), target, cluster, timeout).open(address, |_| {}).await {
            Ok((connection, welcome)) => {
                Ok(NodeConnection { address, connection, timeout, credit: welcome.credit, sent: 0 })
            }
            Err(failure) => Err(ClientError::from_connect_failure(address, failure)),
        }
    }

    async fn report(&mut self) -> Result<NodeReport, ClientError> {
        let (status, condition) = self
            .ask(&ClientRequest::Status { request: RequestId(1) }, |reply| match reply {
                ClientReply::Status { status, condition: Some(condition), .. } => Some((*status, *condition)),
                _ => None,
            })
            .await?;
        Ok(NodeReport { status, condition, certificate: self.connection.certificate() })
    }

    async fn ask<T>(
        &mut self,
        request: &ClientRequest,
        pick: impl Fn(ClientReply) -> Option<T>,
    ) -> Result<T, ClientError> {
        self.send(request, &[]).await?;
        self.reply(pick).await
    }

    /// Sends a request, after waiting for enough credit for its body.
    pub(crate) async fn send(&mut self, request: &ClientRequest, body: &[u8]) -> Result<(), ClientError> {
        let sent = self.sent + body.len() as u64;
        if sent > self.credit {
            self.reply(|reply| matches!(reply, ClientReply::Credit { credit } if credit >= sent).then_some(())).await?;
        }
        self.sent = sent;
        let queued = self.connection.queue(request, body).and_then(|()| self.connection.push());
        queued.map_err(|error| ClientError::Connection { address: self.address.to_owned(), text: error.to_string() })
    }

    /// Waits for the reply that `pick` accepts. Others, such as membership updates, are skipped.
    pub(crate) async fn reply<T>(&mut self, pick: impl Fn(ClientReply) -> Option<T>) -> Result<T, ClientError> {
        let failed = |text: String| ClientError::Connection { address: self.address.to_owned(), text };
        let connection = &mut self.connection;
        let until = Instant::now() + self.timeout;
        loop {
            let left = until.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
            let reply =
                connection.next(&mut Vec::new(), Some(left)).await.map_err(|error| failed(error.to_string()))?;
            if let Some(ClientReply::Failure { refusal, text, .. }) = reply {
                return Err(ClientError::Refused { refusal, text });
            }
            if let Some(ClientReply::Credit { credit }) = reply {
                self.credit = self.credit.max(credit);
            }
            match reply.map(&pick) {
                Some(Some(answer)) => return Ok(answer),
                Some(None) if Instant::now() < until => {}
                Some(None) | None => return Err(failed("connected, but the node did not answer".to_owned())),
            }
        }
    }
}
