use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::crypto::ring;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::{ANY_NODE, HandshakeState, TlsConnection, has_name, node_name};
use crate::ids::NodeId;

/// An authority, and what it signs.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    roots: Arc<RootCertStore>,
}

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pair = KeyPair::generate().unwrap();
        let own = params.self_signed(&pair).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(own.der().clone()).unwrap();
        Authority { issuer: Issuer::new(params, pair), roots: Arc::new(roots) }
    }

    /// The two ends of a connection to node 7. Each trusts the authority of the other.
    fn ends(&self, other: &Authority) -> (TlsConnection, TlsConnection) {
        #[expect(deprecated, reason = "as in `client`")]
        let provider = Arc::new(ring::default_provider());
        let pair = KeyPair::generate().unwrap();
        let names = vec![node_name(NodeId(7)), ANY_NODE.to_owned()];
        let signed = CertificateParams::new(names).unwrap().signed_by(&pair, &self.issuer).unwrap();
        let private = PrivateKeyDer::try_from(pair.serialize_der()).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider.clone());
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .unwrap()
            .with_client_cert_verifier(verifier.allow_unauthenticated().build().unwrap())
            .with_single_cert(vec![signed.der().clone()], private)
            .unwrap();
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .unwrap()
            .with_root_certificates(other.roots.clone())
            .with_no_client_auth();
        let name = ServerName::try_from(node_name(NodeId(7))).unwrap();
        (TlsConnection::client(Arc::new(client), name).unwrap(), TlsConnection::server(Arc::new(server)).unwrap())
    }
}

/// Moves at most `most` bytes, as a socket might.
fn carry(from: &mut TlsConnection, to: &mut TlsConnection, most: usize) {
    let count = from.pending_output().len().min(most).min(to.receive_buffer().len());
    to.receive_buffer()[..count].copy_from_slice(&from.pending_output()[..count]);
    to.on_received(count);
    from.on_sent(count);
}

fn shake_hands(one: &mut TlsConnection, other: &mut TlsConnection, most: usize) -> std::io::Result<()> {
    for _ in 0..10_000 {
        let awaits = (one.handshake()?, other.handshake()?);
        if awaits == (HandshakeState::Done, HandshakeState::Done) {
            return Ok(());
        }
        carry(one, other, most);
        carry(other, one, most);
    }
    panic!("no end of the handshake");
}

/// Whatever pieces the sockets and the readers take, both directions get the bytes that were written.
#[test]
fn bytes_arrive_in_order_in_both_directions() {
    let authority = Authority::new();
    for (most, read_bytes) in [(1, 100), (700, 7), (5000, 64 << 10), (1 << 20, 256 << 10)] {
        let (mut client, mut server) = authority.ends(&authority);
        shake_hands(&mut client, &mut server, most).unwrap();
        assert!(client.certificate().is_some_and(|shown| has_name(shown, ANY_NODE) && !has_name(shown, "x")));
        assert!(server.certificate().is_none());
        let length = if most == 1 { 3000 } else { 300_000 };
        let bytes: Vec<u8> = (0..length).map(|at: u32| (at / 251 * 7 + at) as u8).collect();
        let (mut sent, mut there, mut back) = (0, Vec::new(), Vec::new());
        let mut buffer = vec![0; read_bytes];
        while there.len() < bytes.len() || back.len() < bytes.len() {
            // Both write before they read what has come.
            let end = bytes.len().min(sent + 40_000);
            client.write(&bytes[sent..end]).unwrap();
            server.write(&bytes[sent..end]).unwrap();
            sent = end;
            carry(&mut client, &mut server, most);
            carry(&mut server, &mut client, most);
            for (tunnel, read) in [(&mut server, &mut there), (&mut client, &mut back)] {
                let count = tunnel.read(&mut buffer).unwrap();
                read.extend_from_slice(&buffer[..count]);
            }
        }
        assert!(there == bytes && back == bytes, "pieces of {most} bytes");
    }
}

#[test]
fn bytes_that_begin_near_a_page_get_a_short_first_record_and_arrive_whole() {
    let authority = Authority::new();
    let (mut client, mut server) = authority.ends(&authority);
    shake_hands(&mut client, &mut server, 1 << 20).unwrap();
    let memory: Vec<u8> = (0..60_000).map(|at: u32| (at / 251 * 7 + at) as u8).collect();
    let page = memory.as_ptr().align_offset(4096);
    for (offset, is_shifted) in [(0, true), (4, true), (4090, true), (512, false)] {
        let bytes = &memory[page + offset..][..40_000];
        client.write(bytes).unwrap();
        let first_record = u16::from_be_bytes([client.pending_output()[3], client.pending_output()[4]]);
        assert_eq!(first_record < 1000, is_shifted, "at {offset}");
        carry(&mut client, &mut server, 1 << 20);
        let mut read = vec![0; 50_000];
        let count = server.read(&mut read).unwrap();
        assert!(read[..count] == *bytes, "at {offset}");
    }
}

#[test]
fn who_cannot_be_trusted_is_refused_with_the_remedy() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let (mut client, mut server) = theirs.ends(&ours);
    let error = shake_hands(&mut client, &mut server, 1 << 20).unwrap_err().to_string();
    assert!(error.contains("different clusters"), "{error}");
    // The other end is told, too.
    carry(&mut client, &mut server, 1 << 20);
    let error = server.handshake().unwrap_err().to_string();
    assert!(error.contains("different clusters"), "{error}");
    // Somebody who does not encrypt.
    let (mut client, _) = ours.ends(&ours);
    client.handshake().unwrap();
    client.receive_buffer()[..64].fill(b'H');
    client.on_received(64);
    let error = client.handshake().unwrap_err().to_string();
    assert!(error.contains("does not encrypt"), "{error}");
}
