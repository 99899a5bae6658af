//! A TCP proxy that adds latency on loopback, to imitate a long-distance network.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};
use std::{fs, thread};

use cluster::Cluster;

use crate::failure::{BenchError, failed};

/// The most pieces of one connection that are being delayed at a time.
const PIECES_MAX: usize = 1024;
const PIECE_BYTES: usize = 256 << 10;

/// Starts a proxy to `target` that runs until the process ends, and returns its address. It delays each byte by `by`,
/// in both directions.
pub fn front_of(target: String, by: Duration) -> Result<String, BenchError> {
    let listener = TcpListener::bind("127.0.0.1:0").map_err(failed("listen"))?;
    let front = listener.local_addr().map_err(failed("listen"))?;
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(&target) else { continue };
            let _ = pass(&near, &far, by).and_then(|()| pass(&far, &near, by));
        }
    });
    Ok(front.to_string())
}

/// Puts a delay in front of each node: the cluster tells its clients these addresses instead of its own.
pub fn put_before_nodes(cluster: &Cluster, by: Duration) -> Result<(), BenchError> {
    let fronts = cluster.numbers().into_iter().map(|number| {
        let own = cluster.address(number).client.clone();
        Ok((own.clone(), front_of(own, by)?))
    });
    let fronts = fronts.collect::<Result<Vec<_>, BenchError>>()?;
    for number in cluster.numbers() {
        let path = cluster.config_path(number);
        let text = fs::read_to_string(&path).map_err(failed("configuration"))?;
        let (head, mut members) = text.split_once("[[members]]").map(|(a, b)| (a, b.to_owned())).ok_or("no members")?;
        for (own, front) in &fronts {
            members = members.replace(own.as_str(), front);
        }
        fs::write(&path, format!("{head}[[members]]{members}")).map_err(failed("configuration"))?;
    }
    Ok(())
}

/// Forwards one direction of a connection, delayed by `by`. Its two threads run until either end closes.
fn pass(from: &TcpStream, to: &TcpStream, by: Duration) -> std::io::Result<()> {
    from.set_nodelay(true)?;
    let mut from = from.try_clone()?;
    let mut to = to.try_clone()?;
    let (sender, pieces): (_, Receiver<(Instant, Vec<u8>)>) = sync_channel(PIECES_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; PIECE_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            if sender.send((Instant::now() + by, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (at, piece) in pieces {
            thread::sleep(at.saturating_duration_since(Instant::now()));
            if to.write_all(&piece).is_err() {
                break;
            }
        }
        let _ = to.shutdown(std::net::Shutdown::Both);
    });
    Ok(())
}
