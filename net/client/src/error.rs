//! The errors of the blocking calls: the facts, and one line with the remedy.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use proto::ids::{ClusterId, InboxSeq};
use proto::name::NameError;
use proto::reasons::Reason;
use proto::refusal::Refusal;
use seal::OpenError;

use crate::connecting::actions::{AddressError, ConnectFailure, SessionFailure};
use crate::connecting::address_errors::AddressErrors;
use crate::connecting::credentials::{KeyError, KeySource};

/// Why a call of the client failed. `Display` is one line for people, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No address was given.
    #[error("no node given: name at least one as host:port")]
    NoNodes,
    /// A text that is not an address.
    #[error("{address:?} is not an address: name each node as host:port, for example 127.0.0.1:7400")]
    AddressInvalid {
        /// As given.
        address: String,
    },
    /// A name that no client can have.
    #[error("{name:?} is not a valid name: {reason}")]
    NameInvalid {
        /// The name.
        name: String,
        /// The rule it breaks.
        reason: NameError,
    },
    /// The session as a whole ended.
    #[error("{}", describe_failure(.0))]
    Session(SessionFailure),
    /// The deadline passed.
    #[error("{what} timed out after {seconds} s{}", describe_address_errors(.last_errors))]
    TimedOut {
        /// What the call was doing.
        what: &'static str,
        /// How long it waited.
        seconds: u64,
        /// The last problem with each node.
        last_errors: AddressErrors,
    },
    /// A node refused permanently.
    #[error("{}", describe_refusal(*.refusal, .text))]
    Refused {
        /// The kind of refusal.
        refusal: Refusal,
        /// For people, from the node.
        text: String,
    },
    /// One connection failed. Only calls that are bound to one connection return this.
    #[error("connection to {address}: {text}")]
    Connection {
        /// The node's address.
        address: String,
        /// What happened.
        text: String,
    },
    /// A local file could not be read or written.
    #[error("{path}: {error}", path = path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// A sealed image cannot be opened. It stays in the inbox.
    #[error("the image at place {seq} from {sender} cannot be opened: {}", describe_unopened(.own, .error))]
    Unopened {
        /// Its place in the inbox.
        seq: InboxSeq,
        /// Who sent it.
        sender: String,
        /// The file with the receiver's private keys.
        own: Option<PathBuf>,
        /// Why not; `None` if there is no such file.
        error: Option<OpenError>,
    },
    /// The file with the receiver's private keys cannot be used.
    #[error("{path}: {error}", path = path.display())]
    SealKeyUnusable {
        /// The file.
        path: PathBuf,
        /// Why not.
        error: seal::KeyError,
    },
    /// The key file cannot be used.
    #[error("{key}: {error}")]
    KeyUnusable {
        /// The key's source.
        key: KeySource,
        /// The cause.
        error: KeyError,
    },
    /// A directory has images of another receiver.
    #[error("{path} has images of the receiver {found}: choose another directory", path = path.display())]
    DirectoryOfOtherReceiver {
        /// The directory.
        path: PathBuf,
        /// The receiver whose images it has.
        found: String,
    },
    /// A directory has images from another cluster than the one that answers.
    #[error(
        "{path} has images from another cluster ({found}): if yours was re-created, receive into a new directory; if not, \
         check the nodes' addresses",
        path = path.display()
    )]
    DirectoryOfOtherCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster that its images came from.
        found: ClusterId,
    },
    /// The sender was dropped before the image was accepted; it may still become accepted.
    #[error("the sender was closed before the image was accepted; it may still become accepted")]
    Closed,
    /// The system refused a thread or a file descriptor.
    #[error("cannot start a sender: {0}; raise the limits of open files and threads (`ulimit -n`, `ulimit -u`)")]
    Resources(#[source] io::Error),
    /// The background thread of a driver ended unexpectedly: a bug in this library.
    #[error("the sender's thread ended unexpectedly; please report this")]
    ThreadEnded,
}

/// Why one image was not accepted. `Display` is one line for people, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// Refused permanently.
    #[error("{}", describe_refusal(*.refusal, .text))]
    Refused {
        /// The kind of refusal.
        refusal: Refusal,
        /// For people, from the node.
        text: String,
    },
    /// No confirmation until the deadline: if it was begun, it may still be accepted later.
    #[error(
        "not accepted within {seconds} s{}{}",
        describe_address_errors(.last_errors),
        if *.begun { "; it may still become accepted" } else { "" }
    )]
    Unconfirmed {
        /// Whether the image was ever announced to a node.
        begun: bool,
        /// How long it waited without progress.
        seconds: u64,
        /// The last problem with each node.
        last_errors: AddressErrors,
    },
    /// The bytes could not be read.
    #[error("{name}: {error}")]
    Source {
        /// The file or source.
        name: String,
        /// The system's error.
        error: io::Error,
    },
    /// The bytes changed between computing the checksum and sending them.
    #[error("{name}: changed while it was being sent; send it again when nobody writes to it")]
    SourceChanged {
        /// The file or source.
        name: String,
    },
    /// A receiver has another public key than before, or none any more.
    #[error(
        "the key of {name} was {known} and is {} now: ask its owner. If that is right, send once with {}",
        if .found.is_empty() { "gone" } else { .found },
        if .found.is_empty() { format!("its lines removed from {}", .file.display()) } else { format!("--receiver-key {found}") }
    )]
    KeyChanged {
        /// The receiver.
        name: String,
        /// The key that was expected.
        known: String,
        /// The one that it has.
        found: String,
        /// Where keys are remembered.
        file: PathBuf,
    },
    /// A receiver has none of the keys that the user named.
    #[error("{name} has {}, not the one that you named: ask its owner", if .found.is_empty() { "no key" } else { .found })]
    KeyNotPinned {
        /// The receiver.
        name: String,
        /// The key that it has.
        found: String,
    },
    /// Some receivers have a public key and others do not, but they all get the same bytes.
    #[error(
        "{sealed} takes only sealed images, which {open} could not open: send to each of them, or register {open} with --seal"
    )]
    MixedSeals {
        /// A receiver without a key.
        open: String,
        /// One with a key.
        sealed: String,
    },
    /// The session ended first.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl ClientError {
    /// The error of a call that is bound to the node at `address`.
    #[doc(hidden)]
    pub fn from_connect_failure(address: &str, failure: ConnectFailure) -> ClientError {
        match failure {
            ConnectFailure::Unreachable { text } | ConnectFailure::Untrusted { text } => {
                ClientError::Connection { address: address.to_owned(), text }
            }
            ConnectFailure::Refused { refusal, text } => ClientError::Refused { refusal, text },
        }
    }

    /// A finer code for some refusals.
    pub fn reason(&self) -> Option<Reason> {
        if let ClientError::Refused { refusal, text } = self { Reason::from_refusal(*refusal, text) } else { None }
    }
}

impl SendError {
    /// A finer code for some refusals.
    pub fn reason(&self) -> Option<Reason> {
        if let SendError::Refused { refusal, text } = self { Reason::from_refusal(*refusal, text) } else { None }
    }

    /// Whether this is a refusal of the kind that `Sender::halt_at_temporary_refusal` describes.
    #[doc(hidden)]
    pub fn halts_strict_sender(&self) -> bool {
        matches!(self, SendError::Refused { refusal, .. } if may_clear_up(*refusal))
    }

    /// Reading the image failed.
    pub(crate) fn source(name: &str, error: io::Error) -> SendError {
        match error.kind() {
            ErrorKind::UnexpectedEof => SendError::SourceChanged { name: name.to_owned() },
            _ => SendError::Source { name: name.to_owned(), error },
        }
    }
}

/// As part of an error: the likely cause after a colon, or nothing.
impl fmt::Display for AddressErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe_address_errors(self))
    }
}

/// The likely cause with its remedy, then what each node said.
fn describe_address_errors(last_errors: &AddressErrors) -> String {
    let list = last_errors.list();
    let cause = match (last_errors.cause(), list) {
        (_, []) => return String::new(),
        _ if let Some(text) = last_errors.shared_distrust() => {
            let addresses = list.iter().take(ADDRESS_ERRORS_SHOWN_MAX).map(|last_error| last_error.address.as_str());
            return format!(": {} [{}]", sanitize(text), addresses.collect::<Vec<_>>().join(", "));
        }
        (None, [AddressError { address, text, .. }]) => {
            return format!(": {address}: {} (is the node running, and is this its client address?)", sanitize(text));
        }
        (Some(refusal), [AddressError { refusal: Some(said), text, .. }]) if refusal == *said => {
            return format!(": {}", describe_refusal(refusal, text));
        }
        (Some(refusal), _) => describe_refusal(refusal, ""),
        (None, _) => "no node answers: are they running, and are these their client addresses?".to_owned(),
    };
    let mut details: Vec<String> = list.iter().take(ADDRESS_ERRORS_SHOWN_MAX).map(describe_address_error).collect();
    details.sort_unstable();
    let more = list.len() - details.len();
    let more = if more > 0 { format!(", and {more} more") } else { String::new() };
    format!(": {cause} [{}{more}]", details.join(", "))
}

/// What one node said, or why it could not be reached.
fn describe_address_error(last_error: &AddressError) -> String {
    let said = match last_error.refusal {
        Some(refusal) if last_error.text.is_empty() => meaning_and_remedy(refusal).0.to_owned(),
        _ => sanitize(&last_error.text),
    };
    format!("{}: {said}", last_error.address)
}

/// Whether a refusal is final for its image, but the same bytes may be accepted as a new one.
pub(crate) fn may_clear_up(refusal: Refusal) -> bool {
    matches!(refusal, Refusal::NoSpace | Refusal::SessionUnknown | Refusal::Withdrawn)
}

/// What a refusal means for people, the node's own words, and what to do.
#[doc(hidden)]
pub fn describe_refusal(refusal: Refusal, text: &str) -> String {
    let (meaning, remedy) = meaning_and_remedy(refusal);
    let text = sanitize(text);
    match text.as_str() {
        "" => format!("{meaning}: {remedy}"),
        // These have many causes, so only the text knows the remedy.
        text if refusal == Refusal::BadRequest || text.contains("`helio ") => format!("{meaning}: {text}"),
        text if text.contains(": ") && matches!(refusal, Refusal::NotPermitted | Refusal::WrongSeal) => {
            format!("{meaning}: {text}")
        }
        text if refusal == Refusal::DifferentBytes && text.contains("; use a new ") => format!("{meaning}: {text}"),
        text => format!("{meaning} ({text}): {remedy}"),
    }
}

/// Makes text from the network safe for a terminal: one line, no control characters.
pub(crate) fn sanitize(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(TEXT_CHARACTERS_MAX).collect()
}

/// What a refusal means, and what to do.
fn meaning_and_remedy(refusal: Refusal) -> (&'static str, &'static str) {
    match refusal {
        Refusal::UnknownReceiver => ("unknown receiver", "register it first, or look for the name in `helio list`"),
        Refusal::ImageTooLarge => {
            ("image too large", "send a smaller one, or raise the limit with `helio cluster set --image-bytes-max`")
        }
        Refusal::ImageEmpty => ("image empty", "an image has at least one byte"),
        Refusal::NoSpace => ("no space", "`helio status` shows what is full, and the remedy"),
        Refusal::Busy => ("the cluster is busy", "try again later"),
        Refusal::NoLeader => ("no majority of the nodes is reachable", "start the nodes that are down"),
        Refusal::WrongCluster => ("wrong cluster", "check the node's address and the cluster id"),
        Refusal::BadRequest => ("bad request", "use a client of the same version as the nodes"),
        Refusal::DifferentBytes => ("the image id or key was already used for something else", "use a new one"),
        Refusal::SessionUnknown => {
            ("the sending session has expired", "ask the receiver what arrived, then send the rest again")
        }
        Refusal::OutOfWindow => ("too many images in flight", "wait for earlier ones"),
        Refusal::AlreadyFinished => ("the image is already finished", "nothing is left to do"),
        Refusal::VersionUnsupported => (
            "no common protocol version",
            "upgrade that node. If its whole cluster is older than 0.7.0, stop all its nodes, and start them with this program",
        ),
        Refusal::NotHome => ("another node serves this receiver now", "try again in a moment"),
        Refusal::NameInvalid => ("invalid name", "use letters, digits, '.', '_' and '-'"),
        Refusal::NotReady => ("the node is not ready", "wait until the cluster is formed, or look at the node's log"),
        Refusal::Superseded => ("a newer receiver opened the same inbox", "run one receiver for each name"),
        Refusal::NotHeld => ("the image's bytes are unavailable", "start the nodes that store them"),
        Refusal::Damaged => ("accepted earlier, but all copies are lost", "send it as a new image"),
        Refusal::Withdrawn => ("the image was given up before it was accepted", "send it as a new image"),
        Refusal::LinkInvalid => ("the link cannot be changed like that", "see `helio link list`"),
        Refusal::NotPermitted => ("not permitted", "ask an administrator for a key that allows it"),
        Refusal::NotWaiting => ("no such image waits", "list the inbox to see which images do"),
        Refusal::Repeated => ("it was accepted a short while ago", "it arrives once; nothing needs to be done"),
        Refusal::WrongSeal => ("not sealed for its receivers", "send it again, with a client that seals images"),
        Refusal::NotMember => ("not a member of the cluster", "check the node's address"),
    }
}

fn describe_unopened(own: &Option<PathBuf>, error: &Option<OpenError>) -> String {
    let file = own.as_ref().map_or_else(|| "the key file".to_owned(), |path| path.display().to_string());
    let remedy = "or store it as it is with `helio inbox --keep-sealed`";
    match error {
        None => format!("it is sealed, and its key is not on this machine. Copy the key to {file}, {remedy}"),
        Some(error @ OpenError::OtherKey) => {
            format!("{error} than those in {file}. Add that key to the file, {remedy}")
        }
        Some(error) => format!("{error}. Ask for it again, {remedy}"),
    }
}

fn describe_failure(failure: &SessionFailure) -> String {
    match failure {
        SessionFailure::WrongCluster { address, text } => {
            format!(
                "{address}: {}; if the cluster was re-created, start again",
                describe_refusal(Refusal::WrongCluster, text)
            )
        }
        SessionFailure::VersionUnsupported { address, text } => {
            format!("{address}: {}", describe_refusal(Refusal::VersionUnsupported, text))
        }
        SessionFailure::SessionUnknown { text } => describe_refusal(Refusal::SessionUnknown, text),
        SessionFailure::Superseded { text } => describe_refusal(Refusal::Superseded, text),
        SessionFailure::UnknownReceiver { name } => {
            format!("no receiver {name:?} is registered: register it first, unless it is a route")
        }
        SessionFailure::InboxChanged { expected, found } => format!(
            "the name has a new inbox ({found}, it was {expected}): start the receiver again, with a new \
             directory if it writes files"
        ),
        SessionFailure::Refused { refusal, text, .. } => describe_refusal(*refusal, text),
    }
}

/// Nodes that one error line lists.
const ADDRESS_ERRORS_SHOWN_MAX: usize = 7;
/// Characters of a node's text that are shown.
const TEXT_CHARACTERS_MAX: usize = 300;

#[cfg(test)]
mod tests {
    use proto::refusal::Refusal;

    use super::{ClientError, SendError};
    use crate::connecting::actions::{AddressError, SessionFailure};

    fn check(error: impl std::fmt::Display, expected: &str) {
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn error_is_one_line_with_the_remedy() {
        check(ClientError::NoNodes, "no node given: name at least one as host:port");
        check(
            SendError::Refused { refusal: Refusal::UnknownReceiver, text: "\"nobody\"\n\x1b[2J".to_owned() },
            "unknown receiver (\"nobody\"  [2J): register it first, or look for the name in `helio list`",
        );
        let last_error =
            |refusal, text: &str| AddressError { address: "127.0.0.1:9".to_owned(), refusal, text: text.to_owned() };
        let only = |refusal, text: &str| [last_error(refusal, text)].into_iter().collect();
        check(
            SendError::Unconfirmed {
                begun: true,
                seconds: 60,
                last_errors: only(Some(Refusal::NoLeader), "1 of 3 up"),
            },
            "not accepted within 60 s: no majority of the nodes is reachable (1 of 3 up): start the nodes that are down; \
             it may still become accepted",
        );
        check(
            ClientError::TimedOut {
                what: "opening a session",
                seconds: 5,
                last_errors: only(None, "connection refused"),
            },
            "opening a session timed out after 5 s: 127.0.0.1:9: connection refused (is the node running, and is \
             this its client address?)",
        );
        check(
            ClientError::Session(SessionFailure::WrongCluster { address: "h:1".to_owned(), text: String::new() }),
            "h:1: wrong cluster: check the node's address and the cluster id; if the cluster was re-created, start again",
        );
        let text = "this node speaks protocol versions 7 to 12, the client 14 to 15; use matching releases";
        check(
            ClientError::Session(SessionFailure::VersionUnsupported {
                address: "h:1".to_owned(),
                text: text.to_owned(),
            }),
            &format!(
                "h:1: no common protocol version ({text}): upgrade that node. If its whole cluster is older than \
                 0.7.0, stop all its nodes, and start them with this program"
            ),
        );
    }

    #[test]
    fn cause_is_followed_by_what_each_node_said() {
        let last_error = |address: &str, refusal, text: &str| AddressError {
            address: address.to_owned(),
            refusal,
            text: text.to_owned(),
        };
        let timed_out = |list: &[AddressError]| ClientError::TimedOut {
            what: "opening a session",
            seconds: 5,
            last_errors: list.iter().rev().cloned().collect(),
        };
        let (down, busy) = (last_error("a:1", None, "refused"), last_error("b:1", Some(Refusal::Busy), ""));
        let silent = last_error("c:1", Some(Refusal::NoLeader), "no\tanswer");
        check(
            timed_out(&[down.clone(), busy, silent.clone()]),
            "opening a session timed out after 5 s: the cluster is busy: try again later [a:1: refused, b:1: the \
             cluster is busy, c:1: no answer]",
        );
        check(
            timed_out(&[down.clone(), silent]),
            "opening a session timed out after 5 s: no majority of the nodes is reachable: start the nodes that are \
             down [a:1: refused, c:1: no answer]",
        );
        let many: Vec<AddressError> = (0..9).map(|number| last_error(&format!("n{number}"), None, "refused")).collect();
        check(
            timed_out(&many),
            "opening a session timed out after 5 s: no node answers: are they running, and are these their client \
             addresses? [n0: refused, n1: refused, n2: refused, n3: refused, n4: refused, n5: refused, n6: refused, and 2 \
             more]",
        );
        check(timed_out(&[]), "opening a session timed out after 5 s");
    }

    #[test]
    fn every_refusal_has_a_line_of_its_own() {
        let lines: std::collections::BTreeSet<String> =
            Refusal::ALL.iter().map(|refusal| super::describe_refusal(*refusal, "")).collect();
        assert_eq!(lines.len(), Refusal::ALL.len());
    }
}
