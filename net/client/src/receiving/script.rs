//! Scripts against the inbox session. A line of a script is `MS INPUT`; the text is what the session did.
//!
//! Image `S` of a script has length `S` chunks and a checksum that follows from its chunks' checksums, each of which is
//! `seq * 1000 + number`.

use proto::checksum::{CRC64_EMPTY, crc64_combine};
use proto::client::{ClientReply, ImageHead};
use proto::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, RequestId, Sequence, SessionId};
use proto::refusal::Refusal;

use crate::connecting::actions::{BodyFacts, ConnectionInput, Routing, SessionAction};
use crate::connecting::scripted::{CHUNK, ScriptedConnections, at_ms, bytes, client_of, number, options};
use crate::receiving::session::{InboxEvent, InboxInput, InboxSession};

const INBOX: InboxId = InboxId(4);

fn crc(seq: u64, part: u64) -> u64 {
    seq * 1000 + part
}

fn head(seq: u64) -> ImageHead {
    let checksum = (0..seq).fold(CRC64_EMPTY, |whole, part| crc64_combine(whole, crc(seq, part), CHUNK));
    ImageHead {
        inbox: INBOX,
        seq: InboxSeq(seq),
        image: ImageId { session: SessionId(1), sequence: Sequence(seq) },
        fingerprint: Fingerprint { length: seq * CHUNK, checksum },
        sender: "sender".to_owned(),
        name: "x".to_owned(),
        details: Default::default(),
        index: LogIndex(seq + 100),
        is_damaged: false,
        receivers: Vec::new(),
    }
}

pub(crate) struct InboxScript {
    pub(crate) session: InboxSession,
    pub(crate) connections: ScriptedConnections,
    pub(crate) name: String,
    pub(crate) text: String,
}

impl InboxScript {
    /// A receiver whose home is node 1, not yet started.
    pub(crate) fn new() -> InboxScript {
        let name = client_of(1);
        let session = InboxSession::new(options(&["a", "b"], Routing::Home), &name, None).unwrap();
        InboxScript { session, connections: ScriptedConnections::default(), name, text: String::new() }
    }

    /// With the inbox open at its home and nothing acknowledged.
    pub(crate) fn open() -> InboxScript {
        let mut script = InboxScript::new();
        script.run("0 start\n 0 up 1\n 0 opened 0");
        script.text.clear();
        script
    }

    pub(crate) fn run(&mut self, lines: &str) {
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let words: Vec<&str> = line.split_whitespace().collect();
            if let [time, "moved", ring @ ..] = &words[..] {
                self.run(&format!("{time} ring {}\n{time} failure NotHome", ring.join(" ")));
                continue;
            }
            let now = at_ms(number(words[0]));
            let mut actions = Vec::new();
            self.session.step(now, self.input(&words[1..]), &mut actions);
            for action in &actions {
                let line = self.connections.text(action).unwrap_or_else(|| event(action));
                self.text.push_str(&line.replace(&self.name, "ME"));
                self.text.push('\n');
            }
        }
    }

    fn input(&self, words: &[&str]) -> InboxInput {
        if let Some(input) = self.connections.input(words) {
            return InboxInput::Connection(input);
        }
        let mut body = None;
        let seq = |word: &str| InboxSeq(number(word));
        let reply = match words {
            ["start"] => return InboxInput::Start,
            ["tick"] => return InboxInput::Tick,
            ["stored", word] => return InboxInput::Stored(seq(word)),
            ["had", word] => return InboxInput::AlreadyStored(seq(word)),
            ["lost", word] => return InboxInput::Lost(seq(word)),
            ["ask"] => return InboxInput::AskCaughtUp,
            ["end", request, last] => ClientReply::InboxEnd { request: RequestId(number(request)), last: seq(last) },
            ["no-end", request] => ClientReply::Failure {
                request: Some(RequestId(number(request))),
                refusal: Refusal::NoLeader,
                text: "no".to_owned(),
            },
            ["opened", upto] => ClientReply::InboxOpened { inbox: INBOX, acked_upto: seq(upto) },
            ["opened-other"] => ClientReply::InboxOpened { inbox: InboxId(9), acked_upto: InboxSeq(0) },
            ["damaged", word] => ClientReply::Head(ImageHead { is_damaged: true, ..head(number(word)) }),
            ["head", word] => ClientReply::Head(head(number(word))),
            ["other-head", word] => {
                let image = ImageId { session: SessionId(2), sequence: Sequence(1) };
                ClientReply::Head(ImageHead { image, ..head(number(word)) })
            }
            ["chunk", word, part] | ["bad-chunk", word, part] => {
                let (number_of, part) = (number(word), number(part));
                let wrong = u64::from(words[0] == "bad-chunk");
                body = Some(BodyFacts { length: CHUNK, crc64: crc(number_of, part) + wrong });
                ClientReply::Chunk { inbox: INBOX, seq: seq(word), offset: part * CHUNK, crc32: 0 }
            }
            ["acked", word] => ClientReply::Acked { inbox: INBOX, upto: seq(word) },
            ["unknown"] => {
                ClientReply::Failure { request: None, refusal: Refusal::UnknownReceiver, text: "no".to_owned() }
            }
            other => panic!("{other:?}"),
        };
        InboxInput::Connection(ConnectionInput::Reply { connection: self.connections.connection(), reply, body })
    }
}

fn event(action: &SessionAction<InboxEvent>) -> String {
    let SessionAction::Event(event) = action else { unreachable!() };
    match event {
        InboxEvent::Opened { inbox, acked_upto } => format!("! opened {inbox} acked {acked_upto}"),
        InboxEvent::Begin { head } => format!("! begin {}", head.seq),
        InboxEvent::Write { seq, offset } => format!("! write {seq} @{}", bytes(*offset)),
        InboxEvent::Finish { seq } => format!("! finish {seq}"),
        InboxEvent::Abort { seq } => format!("! abort {seq}"),
        InboxEvent::Damaged { head } => format!("! damaged {}", head.seq),
        InboxEvent::Corrupt { seq, .. } => format!("! corrupt {seq}"),
        InboxEvent::Acked { upto } => format!("! acked {upto}"),
        InboxEvent::Failed(failure) => {
            format!("! failed {}", format!("{failure:?}").split_whitespace().next().unwrap())
        }
    }
}
