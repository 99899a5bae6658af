//! The network between the commands and a bucket. Its threads end with the process.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Fault {
    #[default]
    None,
    /// Every connection is closed.
    Down,
    /// Images are stored, and the answers lost.
    LosesAnswers,
    /// Uploads of images wait.
    HoldsImages,
}

#[derive(Default)]
struct State {
    fault: Fault,
    uploads: usize, // of images, since the fault was set
}

pub struct Proxy {
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Proxy {
    pub fn to(server: SocketAddr) -> Proxy {
        assert!(server.ip().is_loopback(), "{server} is not on this machine");
        let state = Arc::<Mutex<State>>::default();
        let shared = state.clone();
        Proxy { address: listen(move |client| relay(client, &TcpStream::connect(server)?, &shared)), state }
    }

    pub fn set(&self, fault: Fault) {
        *self.state.lock().unwrap() = State { fault, uploads: 0 };
    }

    pub fn uploads(&self) -> usize {
        self.state.lock().unwrap().uploads
    }
}

/// Serves each connection to a free port in a thread.
pub fn listen(serve: impl Fn(&TcpStream) -> io::Result<()> + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || client.set_nodelay(true).and_then(|()| serve(&client)));
        }
    });
    address
}

fn relay(client: &TcpStream, server: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    server.set_nodelay(true)?;
    let fault = || state.lock().unwrap().fault;
    let is_lost = Mutex::new(false);
    thread::scope(|scope| {
        scope.spawn(|| copy(server, client, |_| !*is_lost.lock().unwrap()));
        copy(client, server, |bytes| {
            if bytes.starts_with(b"PUT ") && bytes.split(|byte| *byte == b'/').nth(3) == Some(b"images") {
                state.lock().unwrap().uploads += 1;
                while fault() == Fault::HoldsImages {
                    thread::sleep(Duration::from_millis(10));
                }
                *is_lost.lock().unwrap() = fault() == Fault::LosesAnswers;
            }
            fault() != Fault::Down
        })
    })
}

fn copy(mut source: &TcpStream, mut target: &TcpStream, passes: impl Fn(&[u8]) -> bool) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = source.read(&mut buffer) {
        if !passes(&buffer[..length]) || target.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    target.shutdown(Shutdown::Both)
}
