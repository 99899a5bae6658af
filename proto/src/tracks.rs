//! A track is a session that does not expire, and carries one image at a time. So its sender can ask after any length
//! of time whether its last image was accepted. It is known by the first bits of its secret.

use crate::checksum::session_key;

const PREFIX: u128 = u32::from_be_bytes(*b"TRAK") as u128;
const PREFIX_SHIFT: u32 = 96;

/// A cluster that has more tracks than this lets them expire like other sessions.
pub const TRACKS_MAX: usize = 1 << 20;

/// The secret of a sender's track with this random name.
pub fn track_secret(sender: &str, name: u128) -> u128 {
    PREFIX << PREFIX_SHIFT | session_key(sender, &format!("{name:x}")) >> (128 - PREFIX_SHIFT)
}

/// Whether the session with this secret is a track.
pub fn is_track(secret: u128) -> bool {
    secret >> PREFIX_SHIFT == PREFIX
}
