//! What the kernel knows of a TCP connection: whether the other end acknowledges what is sent. Also the socket options
//! that socket2 lacks.

#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use socket2::{SockRef, Socket};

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
        let info = tcp_info(socket)?;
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

pub(crate) fn tcp_info(socket: &impl AsRawFd) -> io::Result<libc::tcp_info> {
    // SAFETY: the struct has only integers, for which zero is valid.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut length = size_of::<libc::tcp_info>() as libc::socklen_t;
    let into = (&raw mut info).cast();
    // SAFETY: the kernel writes at most `length` bytes, the size of `info`.
    if unsafe { libc::getsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_INFO, into, &raw mut length) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(info)
}

/// Lets the kernel grow the socket's buffers, even if their size was set. Fails before Linux 5.14.
pub(crate) fn unlock_buffers(socket: &Socket) -> io::Result<()> {
    set_option(socket, libc::SOL_SOCKET, libc::SO_BUF_LOCK, 0)
}

/// Sets the largest window that the socket offers, until the kernel grows its buffer. 0 means no bound, and is refused
/// once the socket listens or is connected.
pub(crate) fn set_window_clamp(socket: &Socket, bytes: usize) -> io::Result<()> {
    set_option(socket, libc::IPPROTO_TCP, libc::TCP_WINDOW_CLAMP, bytes.try_into().unwrap_or(libc::c_int::MAX))
}

fn set_option(socket: &Socket, level: libc::c_int, name: libc::c_int, value: libc::c_int) -> io::Result<()> {
    let length = size_of_val(&value) as libc::socklen_t;
    // SAFETY: the kernel reads `length` bytes, the size of `value`.
    let result = unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const value).cast(), length) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Has the kernel drop what is unsent when the socket is closed. glommio's stream gives only the number of its
/// descriptor.
pub(crate) fn reset_on_close(socket: &impl AsRawFd) -> io::Result<()> {
    // SAFETY: `socket` owns the descriptor, and is borrowed until this returns.
    let descriptor = unsafe { BorrowedFd::borrow_raw(socket.as_raw_fd()) };
    SockRef::from(&descriptor).set_linger(Some(Duration::ZERO))
}
