//! The reasons with which a node refuses a request.

/// Declares each reason once.
macro_rules! refusals {
    ($($(#[$doc:meta])* $name:ident = $code:literal,)*) => {
        /// Why a request was refused. Programs decide by this code; the text sent with it is for people.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
        #[repr(u16)]
        pub enum Refusal {
            $($(#[$doc])* $name = $code,)*
        }

        impl Refusal {
            /// All reasons.
            pub const ALL: [Refusal; [$($code),*].len()] = [$(Refusal::$name),*];
        }
    };
}

refusals! {
    /// A receiver's name is not registered.
    UnknownReceiver = 1,
    /// The image is larger than the cluster accepts.
    ImageTooLarge = 2,
    /// The image has no bytes.
    ImageEmpty = 3,
    /// The disk that would store the image is full. Images accepted earlier are safe.
    NoSpace = 4,
    /// A queue is full: try again after a while.
    Busy = 5,
    /// No leader is known, perhaps because no majority of the voters can be reached.
    NoLeader = 6,
    /// The client or node belongs to another cluster.
    WrongCluster = 7,
    /// The message breaks the protocol.
    BadRequest = 8,
    /// The cluster knows another image under this id.
    DifferentBytes = 9,
    /// The session has expired or never existed, so nobody can tell whether a retry was accepted before.
    SessionUnknown = 10,
    /// The sequence is too far above the low-water mark.
    OutOfWindow = 11,
    /// The sequence is below the session's low-water mark: the sender has declared the image finished.
    AlreadyFinished = 12,
    /// The two ends have no protocol version in common.
    VersionUnsupported = 13,
    /// This node is not the home of that client now. The ring in the message shows which node is.
    NotHome = 14,
    /// The name breaks the rules for names.
    NameInvalid = 15,
    /// The node is not part of a cluster yet.
    NotReady = 16,
    /// The same inbox was opened again, and the newer receiver took over.
    Superseded = 17,
    /// This node does not have the bytes, or not all of them.
    NotHeld = 18,
    /// The other end breaks the rules of its connection: its hello names another node, is not a member of the cluster,
    /// or sends a second hello.
    NotMember = 19,
    /// The image was accepted, but no node has its bytes any more. Send it again under a new id.
    Damaged = 20,
    /// The image was given up before it was accepted.
    Withdrawn = 21,
    /// A link to another cluster cannot be changed like that.
    LinkInvalid = 22,
    /// The client has no key of this cluster, or its key does not allow that.
    NotPermitted = 23,
    /// No such image waits in the inbox: it was received, or never was there.
    NotWaiting = 24,
    /// The image is not sealed for the keys that its receivers have now.
    WrongSeal = 25,
    /// The same image was accepted a short while ago, and arrives once: see `dedup`.
    Repeated = 26,
}

impl Refusal {
    /// The code on the wire.
    pub fn code(self) -> u16 {
        self as u16
    }

    /// The reason with that code, if this build knows it.
    pub fn from_code(code: u16) -> Option<Refusal> {
        Refusal::ALL.into_iter().find(|refusal| refusal.code() == code)
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(self) -> bool {
        matches!(self, Refusal::Busy | Refusal::NoLeader | Refusal::NotHome | Refusal::NotReady | Refusal::NotHeld)
    }
}
