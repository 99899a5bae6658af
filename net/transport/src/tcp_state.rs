//! What the kernel knows of a TCP connection: whether the other end acknowledges what is sent.

#![allow(unsafe_code)]

use std::io;
use std::net::TcpListener;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use socket2::SockRef;

/// Fewer packets may only wait for a delayed acknowledgement.
const QUEUED_PACKETS_MIN: u32 = 4;

/// The fields of `TCP_INFO` that show whether the peer acknowledges data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TcpState {
    pub backlog: TcpBacklog,
    pub since_acknowledged: Duration,
    pub round_trip: Duration,
    pub round_trip_min: Duration,
    /// Whether bytes wait in this kernel for the network, or in a queue on the way.
    pub is_congested: bool,
    /// The payload of a full packet.
    pub segment_bytes: u32,
    /// Packets with data, retransmissions included.
    pub sent_packets: u32,
    /// Retransmissions, without those that the peer has reported as duplicates.
    pub lost_packets: u32,
    pub acknowledged_bytes: u64,
}

/// What the bytes in the kernel wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TcpBacklog {
    /// All are acknowledged.
    None,
    /// The other end has closed its receive window.
    Reader,
    /// The bytes are in flight, or the local network interface has refused them.
    Network { has_timed_out: bool },
}

impl TcpState {
    pub(crate) fn from_socket(socket: &impl AsRawFd) -> io::Result<TcpState> {
        // SAFETY: the struct has only integers, for which zero is valid.
        let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
        let mut length = size_of::<libc::tcp_info>() as libc::socklen_t;
        let into = (&raw mut info).cast();
        // SAFETY: the kernel writes at most `length` bytes, the size of `info`.
        if unsafe { libc::getsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_INFO, into, &raw mut length) }
            != 0
        {
            return Err(io::Error::last_os_error());
        }
        let has_unsent = info.tcpi_notsent_bytes > 0;
        let backlog = if info.tcpi_unacked > 0 || has_unsent && info.tcpi_snd_wnd >= info.tcpi_snd_mss {
            TcpBacklog::Network { has_timed_out: info.tcpi_retransmits > 0 || info.tcpi_probes > 0 }
        } else if has_unsent {
            TcpBacklog::Reader
        } else {
            TcpBacklog::None
        };
        let is_delayed = info.tcpi_unacked >= QUEUED_PACKETS_MIN && info.tcpi_rtt / 2 > info.tcpi_min_rtt;
        Ok(TcpState {
            backlog,
            is_congested: (has_unsent || is_delayed) && matches!(backlog, TcpBacklog::Network { .. }),
            round_trip_min: Duration::from_micros(info.tcpi_min_rtt.min(info.tcpi_rtt).into()),
            since_acknowledged: Duration::from_millis(info.tcpi_last_ack_recv.into()),
            round_trip: Duration::from_micros(info.tcpi_rtt.into()),
            segment_bytes: info.tcpi_snd_mss,
            sent_packets: info.tcpi_data_segs_out,
            lost_packets: info.tcpi_total_retrans.wrapping_sub(info.tcpi_dsack_dups),
            acknowledged_bytes: info.tcpi_bytes_acked,
        })
    }
}

/// Sets the receive buffer with which connections begin. The kernel still grows it as they are read. Before Linux 5.14
/// it could not, so this fails there, and changes nothing.
pub(crate) fn set_initial_receive_buffer(listener: &TcpListener, bytes: usize) -> io::Result<()> {
    let unlock = || {
        let locks: libc::c_int = 0;
        let length = size_of_val(&locks) as libc::socklen_t;
        let from = (&raw const locks).cast();
        // SAFETY: the kernel reads `length` bytes, the size of `locks`.
        let result =
            unsafe { libc::setsockopt(listener.as_raw_fd(), libc::SOL_SOCKET, libc::SO_BUF_LOCK, from, length) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    };
    unlock()?;
    // The kernel doubles the value, and takes it as a wish never to change it.
    SockRef::from(listener).set_recv_buffer_size(bytes / 2)?;
    unlock()
}

/// Has the kernel drop what is unsent when the socket is closed. glommio's stream gives only the number of its
/// descriptor.
pub(crate) fn reset_on_close(socket: &impl AsRawFd) -> io::Result<()> {
    // SAFETY: `socket` owns the descriptor, and is borrowed until this returns.
    let descriptor = unsafe { BorrowedFd::borrow_raw(socket.as_raw_fd()) };
    SockRef::from(&descriptor).set_linger(Some(Duration::ZERO))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io::Read;
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn small_initial_buffer_grows_as_the_connection_is_read() {
        const BYTES: usize = 24 << 10;
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let usual = SockRef::from(&listener).recv_buffer_size().unwrap();
        let initial = if set_initial_receive_buffer(&listener, BYTES).is_ok() { BYTES } else { usual };
        let mut sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut accepted, _) = listener.accept().unwrap();
        assert_eq!(SockRef::from(&accepted).recv_buffer_size().unwrap(), initial);
        let sending = std::thread::spawn(move || io::copy(&mut io::repeat(0).take(64 << 20), &mut sender).unwrap());
        let mut buffer = vec![0; 1 << 20];
        while accepted.read(&mut buffer).unwrap() > 0 {}
        sending.join().unwrap();
        assert!(SockRef::from(&accepted).recv_buffer_size().unwrap() > BYTES);
    }
}
