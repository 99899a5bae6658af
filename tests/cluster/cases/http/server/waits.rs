//! Every wait for a client has a bound, and a client that makes progress never meets it.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use gateway::{GatewayConfig, GatewaySettings, RunningGateway, serve_with};
use heliograph::{KeySource, Routing};
use serde_json::json;
use socket2::{Domain, SockFilter, SockRef, Socket, Type};

use super::fixture::{Fixture, answer, bytes_until_closed, connect, connect_tls, exchange, head, is_held, until};
use crate::http::gateways::Judge;
use crate::setup::TIMEOUT;

const SILENCE: Duration = Duration::from_secs(2);
/// A slow client does something this often.
const STEP: Duration = Duration::from_millis(100);
/// In so many steps it takes twice the time that it may be silent.
const STEPS: usize = 40;
const PICTURE_BYTES: usize = 4_000_000;

/// A gateway in this process with the key of node 1.
pub fn gateway(fixture: &Fixture, change: impl FnOnce(&mut GatewaySettings)) -> RunningGateway {
    let mut options = fixture.cluster.options(Routing::Any, TIMEOUT);
    options.key = Some(KeySource::File(fixture.file("node-1.pem").into()));
    let mut settings = GatewaySettings::new(&options);
    change(&mut settings);
    let spool = fixture.cluster.folder().to_owned();
    let report = Arc::new(|| json!({}));
    let gateway = GatewayConfig { options, spool, names: Vec::new(), report, node: None, metrics: None };
    serve_with(TcpListener::bind("127.0.0.1:0").unwrap(), gateway, settings).unwrap()
}

/// A cluster with an image at place 1, and a gateway with a short idle timeout.
fn impatient() -> (Fixture, RunningGateway) {
    let fixture = Fixture::start(1, |_| Vec::new());
    let request = [fixture.post("localhost", PICTURE_BYTES, "").into_bytes(), vec![7; PICTURE_BYTES]].concat();
    assert_eq!(exchange(&mut connect(fixture.endpoints[0]), request).status, 201);
    let running = gateway(&fixture, |settings| settings.idle_timeout = SILENCE);
    (fixture, running)
}

fn get(fixture: &Fixture, path: &str) -> String {
    format!("GET /v1/inboxes/{path} HTTP/1.1\r\nHost: localhost\r\n{}\r\n", fixture.bearer())
}

/// A connection whose kernel takes little of an answer that is not read.
pub fn narrow(address: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_recv_buffer_size(8 << 10).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.connect(&address.into()).unwrap();
    socket.into()
}

#[test]
fn silent_client_loses_its_connection_at_every_stage() {
    let (fixture, running) = impatient();
    let endpoint = running.address();
    let begin = |bytes: &[u8]| {
        let mut stream = narrow(endpoint);
        stream.write_all(bytes).unwrap();
        stream
    };
    let half_a_body = fixture.post("localhost", 100, "") + "half";
    let mut in_body = begin(half_a_body.as_bytes());
    let mut encrypted = connect_tls(endpoint, "localhost", &fixture.file("camera.pem")).unwrap();
    encrypted.write_all(half_a_body.as_bytes()).unwrap();
    let mut idle = begin(b"GET /livez HTTP/1.1\r\n\r\n");
    let mut unread = begin(get(&fixture, "gallery/1").as_bytes());
    for mut stream in [begin(b""), begin(b"\x16\x03\x01\x02\x00\x01"), begin(b"GET /livez HTTP/1.1\r\nHo")] {
        bytes_until_closed(&mut stream);
    }
    answer(&mut in_body).fails(408, "no byte");
    answer(&mut encrypted).fails(408, "no byte");
    assert_eq!(answer(&mut idle).status, 200);
    assert_eq!([&mut in_body, &mut idle].map(bytes_until_closed), [0, 0]);
    assert_eq!(head(&mut unread).status, 200);
    until("the unread answer is given up", || !is_held(&unread));
    assert!(bytes_until_closed(&mut unread) < PICTURE_BYTES);
    assert_eq!(exchange(&mut connect(endpoint), get(&fixture, "gallery")).json()["waiting"], 1);
}

#[test]
fn slow_client_is_waited_for() {
    let (fixture, running) = impatient();
    let endpoint = running.address();
    let trickle = |stream: &mut TcpStream, bytes: &[u8]| {
        for step in 0..STEPS {
            stream.write_all(&bytes[bytes.len() * step / STEPS..bytes.len() * (step + 1) / STEPS]).unwrap();
            thread::sleep(STEP);
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut stream = connect(endpoint);
            trickle(&mut stream, fixture.post("localhost", STEPS, "").as_bytes());
            trickle(&mut stream, &[1; STEPS]);
            assert_eq!(answer(&mut stream).status, 201);
        });
        // The whole request is one record of TLS, so nothing can be decrypted until its end.
        scope.spawn(|| {
            let mut stream = connect_tls(endpoint, "localhost", &fixture.file("camera.pem")).unwrap();
            let mut record = Vec::new();
            stream.conn.writer().write_all((fixture.post("localhost", 7, "") + "picture").as_bytes()).unwrap();
            stream.conn.write_tls(&mut record).unwrap();
            trickle(&mut stream.sock, &record);
            assert_eq!(answer(&mut stream).status, 201);
        });
        scope.spawn(|| {
            let mut stream = narrow(endpoint);
            let mut picture = vec![0; PICTURE_BYTES];
            stream.write_all(get(&fixture, "gallery/1").as_bytes()).unwrap();
            assert_eq!(head(&mut stream).status, 200);
            let (early, late) = picture.split_at_mut(STEPS * 8000);
            for piece in early.chunks_mut(8000) {
                stream.read_exact(piece).unwrap();
                thread::sleep(STEP);
            }
            stream.read_exact(late).unwrap();
            assert!(picture == vec![7; PICTURE_BYTES]);
        });
    });
}

#[test]
fn events_outlast_silence_and_end_with_their_client() {
    let (fixture, running) = impatient();
    let endpoint = running.address();
    let events = get(&fixture, "gallery/events?after=1");
    let mut quiet = connect(endpoint);
    let mut vanished = connect(endpoint);
    let mut closed = connect_tls(endpoint, "localhost", &fixture.file("camera.pem")).unwrap();
    let statuses = [exchange(&mut quiet, &events), exchange(&mut vanished, &events), exchange(&mut closed, &events)];
    assert_eq!(statuses.map(|answer| answer.status), [200; 3]);
    closed.conn.send_close_notify();
    closed.flush().unwrap();
    closed.sock.shutdown(Shutdown::Write).unwrap();
    until("the stream of a client that has closed ends", || !is_held(&closed.sock));

    // This filter, "return 0", drops every packet: the client acknowledges nothing any more.
    SockRef::from(&vanished).attach_filter(&[SockFilter::new(0x06, 0, 0, 0)]).unwrap();
    let send =
        || assert_eq!(exchange(&mut connect(endpoint), fixture.post("localhost", 7, "") + "picture").status, 201);
    until("the stream is seen to be open", || is_held(&vanished));
    send();
    until("the vanished client is given up", || !is_held(&vanished));
    // This takes as long as a client may be silent.
    bytes_until_closed(&mut connect(endpoint));
    send();
    let mut heard = String::new();
    let mut piece = [0; 1000];
    while !heard.contains("id: 3") {
        let count = quiet.read(&mut piece).unwrap();
        assert!(count > 0, "it ended after {heard}");
        heard += &String::from_utf8_lossy(&piece[..count]);
    }
}

#[test]
fn answer_reaches_a_client_that_writes_everything_first() {
    let fixture = Fixture::start(1, |_| Vec::new());
    let head = "POST /v1/images?from=camera&to=gallery HTTP/1.1\r\nHost: localhost\r\nContent-Length: 30000000\r\n\r\n";
    let request = [head.as_bytes(), &vec![7; 30_000_000]].concat();
    let mut encrypted = connect_tls(fixture.endpoints[0], "localhost", &fixture.file("camera.pem")).unwrap();
    for early in [exchange(&mut connect(fixture.endpoints[0]), &request), exchange(&mut encrypted, &request)] {
        assert!(early.head.contains("connection: close"), "{early:?}");
        early.fails(401, "Bearer");
    }
    let mut stream = connect(fixture.endpoints[0]);
    stream.write_all((fixture.post("localhost", 7, "") + "picture").as_bytes()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(answer(&mut stream).status, 201);
}
