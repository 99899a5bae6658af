//! Limits of the protocols. Every other queue, buffer and retry has its limit in `logic::io::limits` or
//! `transport::limits`.

/// The highest number of an image in its session. No sender gets there; it keeps sums from overflowing.
pub const SEQUENCE_MAX: u64 = 1 << 62;
/// Payload bytes of one chunk. An image is cut into chunks of exactly this size; only the last one may be shorter.
pub const CHUNK_BYTES_MAX: usize = 1 << 20;
/// Unit of O_DIRECT transfers and of the crash model.
pub const SECTOR_BYTES: usize = 512;
/// Unit of allocation in a chunk file.
pub const BLOCK_BYTES: usize = 4096;
/// Space in front of a chunk's payload, in its buffer and on disk.
pub const CHUNK_HEADER_BYTES: usize = SECTOR_BYTES;
/// Bytes of a slot, which says what lies in a chunk file and begins the header of each chunk.
pub const SLOT_BYTES: usize = 128;
/// Bytes of a buffer. It holds one chunk with its header, padded to whole blocks.
pub const DMA_BUFFER_BYTES: usize = CHUNK_BYTES_MAX + BLOCK_BYTES;
/// Meta of one frame. The largest is that of a raft message with many entries.
pub const FRAME_META_BYTES_MAX: usize = 2 << 20;
/// Meta of one frame from a client. The largest is that of a `Begin` with many receivers.
pub const CLIENT_META_BYTES_MAX: usize = 256 << 10;
/// Body of one frame.
pub const FRAME_BODY_BYTES_MAX: usize = CHUNK_BYTES_MAX;
/// Bytes of a client name or sender name.
pub const NAME_BYTES_MAX: usize = 128;
/// Bytes of the name of a link: as many as a cluster's id has as text.
pub const LINK_NAME_BYTES_MAX: usize = 32;
/// Bytes of `client@link`, and of any name that nodes use among themselves.
pub const INTERNAL_NAME_BYTES_MAX: usize = NAME_BYTES_MAX + 1 + LINK_NAME_BYTES_MAX;
/// Addresses of a linked cluster.
pub const LINK_ADDRESSES_MAX: usize = 16;
/// Links of one cluster.
pub const LINKS_MAX: usize = 64;
/// Bytes of the key file with which a cluster uses another one.
pub const KEY_FILE_BYTES_MAX: usize = 16 << 10;
/// Keys that a cluster knows.
pub const GRANTS_MAX: usize = 65_536;
/// Patterns in each list of a grant.
pub const PATTERNS_MAX: usize = 16;
/// Grants in one answer.
pub const GRANTS_PAGE: usize = 128;
/// Images that may wait in one outbox of a link.
pub const OUTBOX_IMAGES_MAX: u64 = 65_536;
/// Bytes of the file name that travels with an image.
pub const FILE_NAME_BYTES_MAX: usize = 255;
/// Bytes of the path of an image.
pub const PATH_BYTES_MAX: usize = 1024;
/// Bytes of an image's content type.
pub const CONTENT_TYPE_BYTES_MAX: usize = 255;
/// Labels that a sender may give an image.
pub const LABELS_MAX: usize = 32;
/// Bytes of all their keys and values.
pub const LABEL_BYTES_MAX: usize = 2048;
/// An image's labels after workers have added theirs: as many again. Those of `description::OWN_LABELS` do not count.
pub const WORKED_LABELS_MAX: usize = 2 * LABELS_MAX;
/// Bytes of all their keys and values.
pub const WORKED_LABEL_BYTES_MAX: usize = 2 * LABEL_BYTES_MAX;
/// Bytes of all labels, including `description::OWN_LABELS`.
pub const ALL_LABEL_BYTES_MAX: usize = WORKED_LABEL_BYTES_MAX + 512;
/// The number of `description::OWN_LABELS`.
pub(crate) const OWN_LABELS_MAX: usize = 3;
/// Bytes of an ETag.
pub const ETAG_BYTES_MAX: usize = 40;
/// Bytes of all details of an image when they are encoded.
pub const DETAILS_BYTES_MAX: usize = PATH_BYTES_MAX
    + CONTENT_TYPE_BYTES_MAX
    + ETAG_BYTES_MAX
    + ALL_LABEL_BYTES_MAX
    + (WORKED_LABELS_MAX + OWN_LABELS_MAX) * 13
    + INTERNAL_NAME_BYTES_MAX
    + 128;
/// Bytes of the public key with which images for a receiver are sealed.
pub const SEAL_BYTES_MAX: usize = 128;
/// Bytes of an address, "host:port".
pub const ADDRESS_BYTES_MAX: usize = 100;
/// Bytes of a text for people. A longer one is cut when it is sent.
pub const TEXT_BYTES_MAX: usize = 1024;
/// Bytes of credentials in a handshake.
pub const CREDENTIALS_BYTES_MAX: usize = 4096;
/// Receivers of one image.
pub const RECEIVERS_MAX: usize = 1000;
/// Inboxes that a `Ready` record names: its receivers, and an outbox for each link among them.
pub const READY_INBOXES_MAX: usize = RECEIVERS_MAX + LINKS_MAX;
/// Nodes that store the bytes of one image.
pub const HOLDERS_MAX: usize = 7;
/// Payload of a probe record.
pub const PROBE_BYTES_MAX: usize = 1024;
/// The largest image that a cluster can be configured to accept.
pub const IMAGE_BYTES_MAX: u64 = 1 << 30;
/// The largest image that a cluster accepts by default.
pub const IMAGE_BYTES_MAX_DEFAULT: u64 = 64 << 20;
/// Images that a session may have between its low-water mark and its newest sequence.
pub const SESSION_WINDOW: u64 = 1024;
/// Nodes of one cluster.
pub const NODES_MAX: usize = 3000;
/// Nodes that were removed from a cluster: it remembers them, so that none comes back with images of its former
/// incarnation.
pub const NODES_REMOVED_MAX: usize = 10_000;
/// Nodes that vote. One more than the largest setting: while one takes the place of another, both do.
pub const VOTERS_MAX: usize = 8;
/// Weight of a node on the ring.
pub const WEIGHT_MAX: u8 = 16;
/// Bytes of the name of a zone.
pub const ZONE_BYTES_MAX: usize = 32;
/// Nodes on the ring that a client learns besides the voters, in case the first ones fail.
pub const HOME_INFO_SUCCESSORS: usize = 4;
/// Cores of one node.
pub const CORES_MAX: usize = 256;
/// Directories in which one node stores images.
pub const DRIVES_MAX: usize = 64;
/// Entries of one raft message.
pub const RAFT_ENTRIES_MAX: usize = 4096;
/// Bytes of entries in one raft message.
pub const RAFT_MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Bytes of a snapshot that one message carries.
pub const SNAPSHOT_PART_BYTES_MAX: usize = 64 << 10;
/// Bytes of the context of one raft message.
pub const RAFT_CONTEXT_BYTES_MAX: usize = 256;
/// Inboxes in one record or message of acknowledgements.
pub const ACKS_MAX: usize = 4096;
/// Images in one answer about an inbox.
pub const WAITING_PAGE: usize = 256;
/// Inboxes in one answer about them.
pub const INBOXES_MAX: usize = 128;
/// Images that one `Dropped` record deletes at most, so that applying it stays fast. Changing it changes the meaning of
/// old records.
pub const DROP_IMAGES_MAX: u64 = 256;
/// Milliseconds that a node waits for receivers at most before it answers `ClientRequest::Received`.
pub const RECEIVED_WAIT_MS_MAX: u32 = 5_000;
/// Records named in one record or message of lost copies.
pub const LOST_RECORDS_MAX: usize = 256;
/// Chunk bytes that a sender may have in flight on one connection before the node gives back credit for them.
pub const UPLOAD_CREDIT_BYTES: u64 = 8 << 20;
/// Chunk bytes that one lane between two cores may have in flight.
pub const LANE_CREDIT_BYTES: u64 = 16 << 20;
/// The oldest protocol version that this build speaks: that of release 0.7.0.
pub const PROTOCOL_VERSION_MIN: u16 = 14;
/// The newest protocol version that this build speaks.
pub const PROTOCOL_VERSION_MAX: u16 = 15;

const _: () = assert!(CHUNK_HEADER_BYTES + CHUNK_BYTES_MAX <= DMA_BUFFER_BYTES);
const _: () = assert!(DMA_BUFFER_BYTES.is_multiple_of(BLOCK_BYTES));
const _: () = assert!(BLOCK_BYTES.is_multiple_of(SECTOR_BYTES));
/// A body fits into one buffer, so reading never has to split it.
const _: () = assert!(FRAME_BODY_BYTES_MAX <= DMA_BUFFER_BYTES - CHUNK_HEADER_BYTES);
const _: () = assert!(RAFT_MESSAGE_BYTES_MAX + RAFT_ENTRIES_MAX * 64 < FRAME_META_BYTES_MAX);
const _: () = assert!(
    SNAPSHOT_PART_BYTES_MAX + 64 < FRAME_META_BYTES_MAX && SNAPSHOT_PART_BYTES_MAX.is_multiple_of(SECTOR_BYTES)
);
const _: () = assert!(UPLOAD_CREDIT_BYTES >= CHUNK_BYTES_MAX as u64);
const _: () = assert!(LANE_CREDIT_BYTES >= CHUNK_BYTES_MAX as u64);
/// All members of the largest cluster fit into one record, and with their seats into one frame. Each takes about 64
/// bytes besides its texts.
const MEMBER_BYTES_MAX: usize = 2 * ADDRESS_BYTES_MAX + ZONE_BYTES_MAX + 64;
const _: () = assert!(NODES_MAX * MEMBER_BYTES_MAX <= RAFT_MESSAGE_BYTES_MAX);
const _: () = assert!(NODES_MAX * (MEMBER_BYTES_MAX + 8 * WEIGHT_MAX as usize) <= FRAME_META_BYTES_MAX);
const _: () =
    assert!(RECEIVERS_MAX * (INTERNAL_NAME_BYTES_MAX + 12) + DETAILS_BYTES_MAX + 1024 < CLIENT_META_BYTES_MAX);
const _: () = assert!(WAITING_PAGE * (DETAILS_BYTES_MAX + 1024) < FRAME_META_BYTES_MAX);
const _: () = assert!(RECEIVERS_MAX * (INTERNAL_NAME_BYTES_MAX + HOLDERS_MAX * 16 + 40) < FRAME_META_BYTES_MAX);
