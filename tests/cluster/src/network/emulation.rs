//! A slow line: two TUN devices, and threads that carry packets from each to the other.
//!
//! ```text
//! device -> queue, drops when full -> rate -> loss -> delay and jitter -> cut? -> other device
//! ```
//!
//! The kernel's netem does the same, but not every kernel has it, and it cannot count what TCP carries.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use tun_rs::{DeviceBuilder, SyncDevice};

use crate::random::Random;
use crate::{Problem, problem};

const PACKET_BYTES_MAX: usize = 1500;
/// Packets in the queue and on the line, in one direction.
const PACKETS_MAX: usize = 8192;

/// What a line does to packets, in each direction.
#[derive(Clone, Copy, Debug)]
pub struct LinkProfile {
    pub kilobits_per_second: u64,
    /// On an idle line.
    pub round_trip: Duration,
    /// The most that is added to a packet's delay. Packets stay in order.
    pub jitter: Duration,
    pub loss_percent: u64,
    /// A packet that would wait longer for its turn is dropped.
    pub queue: Duration,
}

impl LinkProfile {
    /// The worst line that clients and links must work on.
    pub const SATELLITE: LinkProfile = LinkProfile::new(128, 600, 2, 1000);
    /// From a node to the router. Two nodes are two such lines apart: 300 ms.
    pub const FAR: LinkProfile = LinkProfile::new(20_000, 150, 0, 50);
    /// For a line that is no longer meant to be slow.
    pub const QUICK: LinkProfile = LinkProfile::new(200_000, 2, 0, 50);

    /// A mobile connection of this rate.
    pub const fn mobile(kilobits_per_second: u64) -> LinkProfile {
        LinkProfile::new(kilobits_per_second, 80, 0, 300)
    }

    pub const fn new(kilobits_per_second: u64, round_trip_ms: u64, loss_percent: u64, queue_ms: u64) -> LinkProfile {
        let round_trip = Duration::from_millis(round_trip_ms);
        let queue = Duration::from_millis(queue_ms);
        LinkProfile { kilobits_per_second, round_trip, jitter: Duration::ZERO, loss_percent, queue }
    }

    /// How long these bytes occupy the line.
    pub fn time_of(&self, bytes: usize) -> Duration {
        Duration::from_nanos(bytes as u64 * 8_000_000 / self.kilobits_per_second)
    }
}

/// Seen from the host at the end of the line.
#[derive(Clone, Copy, Debug)]
pub enum Direction {
    Up,
    Down,
}

/// A line that carries packets until the process ends.
#[derive(Debug)]
pub struct EmulatedLink {
    // By direction.
    profiles: [Mutex<LinkProfile>; 2],
    is_cut: AtomicBool,
    // By direction.
    crossed: [AtomicU64; 2],
}

/// A packet, and when it reaches the other end.
type InFlight = (Instant, Vec<u8>);

impl EmulatedLink {
    /// Makes both devices in the network of this thread. They may be moved to others.
    pub fn start(host_device: &str, router_device: &str, profile: LinkProfile) -> Result<Arc<EmulatedLink>, Problem> {
        let open = |name: &str| {
            let device = DeviceBuilder::new().name(name).mtu(PACKET_BYTES_MAX as u16).build_sync();
            device.map(Arc::new).map_err(problem(format!("cannot make the device {name}")))
        };
        let host = open(host_device)?;
        let router = open(router_device)?;
        let profiles = [profile; 2].map(Mutex::new);
        let link = Arc::new(EmulatedLink { profiles, is_cut: false.into(), crossed: Default::default() });
        for (direction, source, target) in
            [(Direction::Up, host.clone(), router.clone()), (Direction::Down, router, host)]
        {
            let (entry, exit) = mpsc::sync_channel(PACKETS_MAX);
            let taking = link.clone();
            let giving = link.clone();
            thread::spawn(move || taking.take_packets(&source, &entry, direction));
            thread::spawn(move || giving.give_packets(&exit, &target, direction));
        }
        Ok(link)
    }

    /// Packets that enter from now on get this shape.
    pub fn set_profile(&self, profile: LinkProfile) {
        self.set_direction(Direction::Up, profile);
        self.set_direction(Direction::Down, profile);
    }

    /// As `set_profile`, for one direction. That has half of the round trip.
    pub fn set_direction(&self, direction: Direction, profile: LinkProfile) {
        *self.profiles[direction as usize].lock().unwrap_or_else(PoisonError::into_inner) = profile;
    }

    /// All packets vanish silently until `mend`.
    pub fn cut(&self) {
        self.is_cut.store(true, Ordering::Release);
    }

    pub fn mend(&self) {
        self.is_cut.store(false, Ordering::Release);
    }

    /// Bytes that reached the other end, without the headers of IP and TCP.
    pub fn crossed(&self, direction: Direction) -> u64 {
        self.crossed[direction as usize].load(Ordering::Acquire)
    }

    fn take_packets(&self, source: &SyncDevice, entry: &SyncSender<InFlight>, direction: Direction) {
        let mut random = Random::new(direction as u64, "loss");
        let mut packet = [0; PACKET_BYTES_MAX];
        let mut busy_until = Instant::now();
        // Reading fails when the device is removed with its host.
        while let Ok(length) = source.recv(&mut packet) {
            let now = Instant::now();
            let profile = *self.profiles[direction as usize].lock().unwrap_or_else(PoisonError::into_inner);
            if busy_until > now + profile.queue {
                continue;
            }
            busy_until = busy_until.max(now) + profile.time_of(length);
            if !random.percent(profile.loss_percent) {
                let jitter = Duration::from_micros(random.between(0, profile.jitter.as_micros() as u64));
                // A full line drops, too.
                let _ = entry.try_send((busy_until + profile.round_trip / 2 + jitter, packet[..length].to_vec()));
            }
        }
    }

    fn give_packets(&self, exit: &Receiver<InFlight>, target: &SyncDevice, direction: Direction) {
        for (arrival, packet) in exit {
            thread::sleep(arrival.saturating_duration_since(Instant::now()));
            if !self.is_cut.load(Ordering::Acquire) && target.send(&packet).is_ok() {
                self.crossed[direction as usize].fetch_add(tcp_payload(&packet).unwrap_or(0) as u64, Ordering::AcqRel);
            }
        }
    }
}

/// The length of the data in an IPv4 packet of TCP. Both headers give their own length in words of four bytes.
fn tcp_payload(packet: &[u8]) -> Option<usize> {
    const TCP: u8 = 6;
    if packet.first()? >> 4 != 4 || *packet.get(9)? != TCP {
        return None;
    }
    let segment = packet.get(usize::from(packet[0] & 0xF) * 4..)?;
    segment.len().checked_sub(usize::from(segment.get(12)? >> 4) * 4)
}
