//! Encrypted connections: the keys of a node, and the handshake of a new socket.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use glommio::io::PollableFd;
use proto::ids::NodeId;
use proto::tunnel::{ANY_NODE, Awaits, Tunnel, name_of_node};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};

/// What a node encrypts its connections with. Clones share it. It may be replaced at any time, for connections that begin later.
#[derive(Clone, Debug)]
pub struct Keys {
    pair: Arc<RwLock<KeyPair>>,
    distrusted: Arc<AtomicU64>,
}

/// The two sides of `Keys`.
#[derive(Clone, Debug)]
pub struct KeyPair {
    /// For connections that others open.
    pub server: Arc<ServerConfig>,
    /// For connections to other nodes.
    pub client: Arc<ClientConfig>,
}

impl Keys {
    /// Begins with this pair.
    pub fn new(pair: KeyPair) -> Keys {
        Keys { pair: Arc::new(RwLock::new(pair)), distrusted: Arc::default() }
    }

    /// From now on, new connections use this pair.
    pub fn replace(&self, pair: KeyPair) {
        *self.pair.write().unwrap_or_else(PoisonError::into_inner) = pair;
    }

    /// The pair no longer trusts an authority that an earlier one did.
    pub fn on_distrusted(&self) {
        self.distrusted.fetch_add(1, Ordering::AcqRel);
    }

    /// How often that has happened.
    pub fn distrusted(&self) -> u64 {
        self.distrusted.load(Ordering::Acquire)
    }

    /// The pair of now.
    pub fn pair(&self) -> KeyPair {
        self.pair.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Who must answer at an address, and how this end shows who it is.
#[derive(Clone, Debug)]
pub struct Expected {
    /// The keys of this end.
    pub config: Arc<ClientConfig>,
    /// The name in the certificate of the other end.
    pub name: ServerName<'static>,
}

impl Expected {
    /// Any node of the cluster that `config` trusts.
    pub fn any_node(config: Arc<ClientConfig>) -> Expected {
        Expected { config, name: ServerName::try_from(ANY_NODE).expect("a constant") }
    }

    /// This node of the same cluster.
    pub fn node(keys: &Keys, node: NodeId) -> Expected {
        let name = ServerName::try_from(name_of_node(node)).expect("a word and a number make a name");
        Expected { config: keys.pair().client, name }
    }
}

/// A socket that no core has adopted yet.
pub(crate) struct Socket {
    socket: PollableFd<TcpStream>,
    tunnel: Option<Box<Tunnel>>,
}

impl Socket {
    pub(crate) fn new(socket: PollableFd<TcpStream>) -> Socket {
        Socket { socket, tunnel: None }
    }

    /// The other end connected. It encrypts if it likes, and if this end has keys.
    pub(crate) async fn welcome(&mut self, keys: Option<&Keys>) -> io::Result<()> {
        let mut first = [0];
        let peeked = loop {
            match self.socket.get_ref().peek(&mut first) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.socket.readable().await?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                peeked => break peeked?,
            }
        };
        match keys {
            Some(keys) if peeked > 0 && Tunnel::begins_with(first[0]) => {
                self.shake_hands(Tunnel::from(keys.pair().server)?).await
            }
            _ => Ok(()),
        }
    }

    /// This end connected.
    pub(crate) async fn expect(&mut self, expected: Expected) -> io::Result<()> {
        self.shake_hands(Tunnel::to(expected.config, expected.name)?).await
    }

    async fn shake_hands(&mut self, tunnel: Tunnel) -> io::Result<()> {
        let mut tunnel = Box::new(tunnel);
        loop {
            let awaits = tunnel.shake_hands();
            // Also after an error: the other end is told why.
            let sent = self.send(&mut tunnel).await;
            let awaits = awaits?;
            sent?;
            match awaits {
                Awaits::Nothing => break,
                Awaits::Sending => {}
                Awaits::Receiving => {
                    let received = self.receive(tunnel.room()).await?;
                    if received == 0 {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                    tunnel.fill(received);
                }
            }
        }
        self.tunnel = Some(tunnel);
        Ok(())
    }

    /// Reads some bytes. 0 means that the other end has closed.
    pub(crate) async fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some(mut tunnel) = self.tunnel.take() else { return self.receive(into).await };
        let read = loop {
            let read = tunnel.read(into)?;
            if read > 0 {
                break read;
            }
            let received = self.receive(tunnel.room()).await?;
            if received == 0 {
                break 0;
            }
            tunnel.fill(received);
        };
        self.tunnel = Some(tunnel);
        Ok(read)
    }

    async fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.socket.get_ref().read(into) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.socket.readable().await?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                received => return received,
            }
        }
    }

    async fn send(&self, tunnel: &mut Tunnel) -> io::Result<()> {
        while !tunnel.to_send().is_empty() {
            match self.socket.get_ref().write(tunnel.to_send()) {
                Ok(sent) => tunnel.sent(sent),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.socket.writable().await?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The socket without its executor, and what decrypts it.
    pub(crate) fn into_parts(self) -> (TcpStream, Option<Box<Tunnel>>) {
        (self.socket.into_inner(), self.tunnel)
    }
}
