//! TLS for connections: the keys of a node, and the handshake of a new socket.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use glommio::io::PollableFd;
use proto::ids::NodeId;
use proto::tls::{ANY_NODE, HandshakeState, TlsConnection, node_name};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};

/// What a node encrypts its connections with. Clones share it. It may be replaced at any time, for connections that
/// begin later.
#[derive(Clone, Debug)]
pub struct TlsKeys {
    configs: Arc<RwLock<TlsConfigs>>,
    distrusted: Arc<AtomicU64>,
}

/// The server and client configurations of `TlsKeys`.
#[derive(Clone, Debug)]
pub struct TlsConfigs {
    /// For connections that others open.
    pub server: Arc<ServerConfig>,
    /// For connections to other nodes.
    pub client: Arc<ClientConfig>,
}

impl TlsKeys {
    /// Starts with these configurations.
    pub fn new(configs: TlsConfigs) -> TlsKeys {
        TlsKeys { configs: Arc::new(RwLock::new(configs)), distrusted: Arc::default() }
    }

    /// From now on, new connections use these configurations.
    pub fn replace(&self, configs: TlsConfigs) {
        *self.configs.write().unwrap_or_else(PoisonError::into_inner) = configs;
    }

    /// Records that the configurations no longer trust a certificate authority that earlier ones did.
    pub fn on_distrusted(&self) {
        self.distrusted.fetch_add(1, Ordering::AcqRel);
    }

    /// How often `on_distrusted` was called.
    pub fn distrusted(&self) -> u64 {
        self.distrusted.load(Ordering::Acquire)
    }

    /// The current configurations.
    pub fn configs(&self) -> TlsConfigs {
        self.configs.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// The peer that must answer at an address, and the credentials that this end presents.
#[derive(Clone, Debug)]
pub struct ExpectedPeer {
    /// The keys of this end.
    pub config: Arc<ClientConfig>,
    /// The name in the certificate of the other end.
    pub name: ServerName<'static>,
}

impl ExpectedPeer {
    /// Any node of the cluster that `config` trusts.
    pub fn any_node(config: Arc<ClientConfig>) -> ExpectedPeer {
        ExpectedPeer { config, name: ServerName::try_from(ANY_NODE).expect("a constant") }
    }

    /// This node of the same cluster.
    pub fn node(keys: &TlsKeys, node: NodeId) -> ExpectedPeer {
        let name = ServerName::try_from(node_name(node)).expect("a word and a number make a name");
        ExpectedPeer { config: keys.configs().client, name }
    }
}

/// A socket that no core has adopted yet.
pub(crate) struct HandshakeSocket {
    socket: PollableFd<TcpStream>,
    tls: Option<Box<TlsConnection>>,
}

impl HandshakeSocket {
    pub(crate) fn new(socket: PollableFd<TcpStream>) -> HandshakeSocket {
        HandshakeSocket { socket, tls: None }
    }

    /// The server side of the handshake. It uses TLS if the client starts it and this end has keys.
    pub(crate) async fn accept_tls(&mut self, keys: Option<&TlsKeys>) -> io::Result<()> {
        let mut first = [0];
        let peeked = loop {
            match self.socket.get_ref().peek(&mut first) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.socket.readable().await?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                peeked => break peeked?,
            }
        };
        match keys {
            Some(keys) if peeked > 0 && TlsConnection::begins_with(first[0]) => {
                self.handshake(TlsConnection::server(keys.configs().server)?).await
            }
            _ => Ok(()),
        }
    }

    /// The client side of the TLS handshake.
    pub(crate) async fn connect_tls(&mut self, expected: ExpectedPeer) -> io::Result<()> {
        self.handshake(TlsConnection::client(expected.config, expected.name)?).await
    }

    async fn handshake(&mut self, tls: TlsConnection) -> io::Result<()> {
        let mut tls = Box::new(tls);
        loop {
            let awaits = tls.handshake();
            // Send even after an error, so that the other end gets the TLS alert.
            let sent = self.send(&mut tls).await;
            let awaits = awaits?;
            sent?;
            match awaits {
                HandshakeState::Done => break,
                HandshakeState::Sending => {}
                HandshakeState::Receiving => {
                    let received = self.receive(tls.receive_buffer()).await?;
                    if received == 0 {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                    tls.on_received(received);
                }
            }
        }
        self.tls = Some(tls);
        Ok(())
    }

    /// Reads some bytes. 0 means that the other end has closed.
    pub(crate) async fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some(mut tls) = self.tls.take() else { return self.receive(into).await };
        let read = loop {
            let read = tls.read(into)?;
            if read > 0 {
                break read;
            }
            let received = self.receive(tls.receive_buffer()).await?;
            if received == 0 {
                break 0;
            }
            tls.on_received(received);
        };
        self.tls = Some(tls);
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

    async fn send(&self, tls: &mut TlsConnection) -> io::Result<()> {
        while !tls.pending_output().is_empty() {
            match self.socket.get_ref().write(tls.pending_output()) {
                Ok(sent) => tls.on_sent(sent),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.socket.writable().await?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Splits this into the socket, detached from its executor, and its TLS state.
    pub(crate) fn into_parts(self) -> (TcpStream, Option<Box<TlsConnection>>) {
        (self.socket.into_inner(), self.tls)
    }
}
