//! Gives one core the bytes of images that the cluster misses, as `helio cluster take-back` does.

use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use futures_lite::future::block_on;
use proto::checksum::crc32;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::copies::MISSING_PAGE;
use proto::ids::{ClusterId, CoreId, ObjectId, RequestId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::refusal::Refusal;

use crate::administering::one_node::NodeConnection;
use crate::connecting::credentials::KeySource;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;

const REQUEST: RequestId = RequestId(1);
/// The delay before a busy node is asked again.
const PAUSE: Duration = Duration::from_millis(50);

/// A connection to one core, for an administrator. All calls block.
pub struct TakeBackClient<'a> {
    connection: NodeConnection<'a>,
    timeout: Duration,
}

impl<'a> TakeBackClient<'a> {
    /// Connects to a core of the node at `address`. This and each later step may take `timeout`.
    pub fn open(
        address: &'a str,
        core: CoreId,
        key: Option<&KeySource>,
        cluster: ClusterId,
        timeout: Duration,
    ) -> Result<TakeBackClient<'a>, ClientError> {
        let connection = block_on(NodeConnection::open_at(
            Runtime::Threads,
            address,
            CoreSelector::Core(core),
            key,
            cluster,
            timeout,
        ))?;
        Ok(TakeBackClient { connection, timeout })
    }

    /// The waiting and retained images whose bytes no node has. Any core accepts their bytes.
    pub fn damaged(&mut self) -> Result<Vec<ObjectId>, ClientError> {
        self.list(false)
    }

    /// How many further images will probably be `damaged` soon. After a rejoin, the cluster needs a moment to tell.
    pub fn unconfirmed(&mut self) -> Result<u64, ClientError> {
        self.count(false)
    }

    /// How many of its copies this core still tries to repair. They may end up `stranded` or `damaged`.
    pub fn repairing(&mut self) -> Result<u64, ClientError> {
        self.count(true)
    }

    /// The images that this core cannot read, and that no other holder supplies. Only this core accepts their bytes.
    /// While a node is down, those that the core has not asked for yet are among them.
    pub fn stranded(&mut self) -> Result<Vec<ObjectId>, ClientError> {
        self.list(true)
    }

    /// Sends one chunk of a damaged or stranded image. The image is restored only once it has left that list.
    pub fn send(&mut self, object: ObjectId, offset: u64, chunk: &[u8]) -> Result<(), ClientError> {
        let ObjectId { image, fingerprint } = object;
        let request = ClientRequest::TakeBack { request: REQUEST, image, fingerprint, offset, crc32: crc32(chunk) };
        if request.check().is_err() || !(1..=CHUNK_BYTES_MAX).contains(&chunk.len()) {
            let text = "this is no chunk of an image: send pieces of 1 MiB, and then the rest".to_owned();
            return Err(ClientError::Refused { refusal: Refusal::BadRequest, text });
        }
        self.ask(&request, chunk, |reply| matches!(reply, ClientReply::Done { .. }).then_some(()))
    }

    fn count(&mut self, is_stranded: bool) -> Result<u64, ClientError> {
        let request = ClientRequest::Missing { request: REQUEST, after: Default::default(), is_stranded };
        self.ask(&request, &[], |reply| match reply {
            ClientReply::Missing { unconfirmed, .. } => Some(unconfirmed),
            _ => None,
        })
    }

    fn list(&mut self, is_stranded: bool) -> Result<Vec<ObjectId>, ClientError> {
        let mut all: Vec<ObjectId> = Vec::new();
        loop {
            let after = all.last().map(|object| object.image).unwrap_or_default();
            let page =
                self.ask(&ClientRequest::Missing { request: REQUEST, after, is_stranded }, &[], |reply| match reply {
                    ClientReply::Missing { objects, .. } => Some(objects),
                    _ => None,
                })?;
            all.extend(&page);
            if page.len() < MISSING_PAGE {
                return Ok(all);
            }
        }
    }

    fn ask<T>(
        &mut self,
        request: &ClientRequest,
        body: &[u8],
        pick: fn(ClientReply) -> Option<T>,
    ) -> Result<T, ClientError> {
        let began = Instant::now();
        loop {
            block_on(self.connection.send(request, body))?;
            match block_on(self.connection.reply(pick)) {
                Err(ClientError::Refused { refusal: Refusal::Busy | Refusal::NotReady, .. })
                    if began.elapsed() < self.timeout =>
                {
                    thread::sleep(PAUSE)
                }
                answer => return answer,
            }
        }
    }
}

impl fmt::Debug for TakeBackClient<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("TakeBackClient").finish_non_exhaustive()
    }
}
