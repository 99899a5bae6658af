use std::ops::RangeInclusive;

use super::{Report, Span, Version};
use crate::client::ClientReply;
use crate::error::Refusal;
use crate::frame::{FrameHeader, FrameLimits, Kind};
use crate::generated::record::{Record, RecordBody};
use crate::ids::{Incarnation, NodeId};
use crate::limits::PROTOCOL_VERSION_MIN;
use crate::samples::{self, Message};

// What programs of protocol 7 know. They are built and in use, so these lists never change.
const REFUSALS_OF_7: RangeInclusive<u16> = 1..=25;
const REPLIES_OF_7: RangeInclusive<u16> = 0x0201..=0x021a;
const OTHER_KINDS_OF_7: [RangeInclusive<u16>; 5] =
    [0x0101..=0x0118, 0x0301..=0x0304, 0x0401..=0x040a, 0x040c..=0x0419, 0x0420..=0x0422];
const RECORDS_OF_7: RangeInclusive<u8> = 1..=24;

/// Every later kind of frame, and what protocol 7 gets instead.
const LATER_KINDS: [(Kind, &str); 53] = [
    (Kind::RequestChangeInbox, "nothing: a client sends it only once version 8 is enabled"),
    (Kind::RequestSlip, "nothing: a client sends it only once version 8 is enabled"),
    (Kind::RequestSearch, "nothing: a client sends it only to a node of version 8"),
    (Kind::RequestPreview, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestPostpone, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestPostponed, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestGiveUp, "nothing: a client sends it only to a node of version 9"),
    (Kind::RequestRestrict, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestSignIn, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestQuery, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestHistories, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestChangeHistory, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestForward, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestRoutes, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestChangeRoute, "nothing: a client sends it only once version 9 is enabled"),
    (Kind::RequestTimelines, "nothing: a client sends it only to a node of version 10"),
    (Kind::RequestPreviewHistory, "nothing: a client sends it only once version 10 is enabled"),
    (Kind::RequestAudit, "nothing: a client sends it only once version 10 is enabled"),
    (Kind::RequestMissing, "nothing: a client sends it only to a node of version 11"),
    (Kind::RequestTakeBack, "nothing: a client sends it only to a node of version 11"),
    (Kind::RequestRepairRate, "nothing: a client sends it only once version 11 is enabled"),
    (Kind::RequestCountRefusals, "nothing: a client sends it only to a node of version 11"),
    (Kind::RequestActivity, "nothing: a client sends it only once version 13 is enabled"),
    (Kind::ReplyInboxChanged, "nothing: it answers `ChangeInbox`"),
    (Kind::ReplySlip, "nothing: it answers `Slip`"),
    (Kind::ReplyFound, "nothing: it answers `Search`"),
    (Kind::ReplyPreviewed, "nothing: it answers `Preview`"),
    (Kind::ReplyPostponed, "nothing: it answers `Postponed`"),
    (Kind::ReplyFindings, "nothing: it answers `Query`"),
    (Kind::ReplyHistories, "nothing: it answers `Histories`"),
    (Kind::ReplyForwarded, "nothing: it answers `Forward`"),
    (Kind::ReplyRoutes, "nothing: it answers `Routes`"),
    (Kind::ReplyLeased, "nothing: it answers a request for a batch"),
    (Kind::ReplyTimelines, "nothing: it answers `Timelines`"),
    (Kind::ReplyAudit, "nothing: it answers `Audit`"),
    (Kind::ReplyMissing, "nothing: it answers `Missing`"),
    (Kind::ReplyActivity, "nothing: it answers `Activity`"),
    (Kind::LinkKept, "nothing: bodies are sent whole again"),
    (Kind::PeerLag, "nothing: it is sent only once version 8 is enabled"),
    (Kind::PeerReceiving, "nothing: it is sent only once version 8 is enabled"),
    (Kind::PeerCompare, "nothing: it is sent only once version 9 is enabled"),
    (Kind::PeerPing, "nothing: it is sent only once version 9 is enabled"),
    (Kind::PeerPong, "nothing: it is sent only once version 9 is enabled"),
    (Kind::PeerPageAsk, "nothing: it is sent only once version 9 is enabled"),
    (Kind::PeerPage, "nothing: it is sent only once version 9 is enabled"),
    (Kind::PeerDescriptionsAsk, "nothing: it is sent only once version 9 is enabled"),
    (Kind::PeerDescriptions, "nothing: it is sent only once version 9 is enabled"),
    (Kind::PeerCapacity, "nothing: it is sent only once version 9 is enabled"),
    (Kind::PeerWhole, "nothing: it is sent only once version 10 is enabled"),
    (Kind::PeerAccepted, "nothing: it is sent only once version 10 is enabled"),
    (Kind::PeerListening, "nothing: it is sent only once version 10 is enabled"),
    (Kind::PeerCopiesAsk, "nothing: it is sent only once version 11 is enabled"),
    (Kind::PeerCopiesTold, "nothing: it is sent only once version 11 is enabled"),
];

#[test]
fn clients_of_protocol_7_are_welcome() {
    assert_eq!((PROTOCOL_VERSION_MIN, Version::FIRST), (7, Version(7)));
}

#[test]
fn every_new_kind_of_frame_says_what_protocol_7_gets_instead() {
    let is_known = |code: u16| OTHER_KINDS_OF_7.iter().chain([&REPLIES_OF_7]).any(|known| known.contains(&code));
    let later: Vec<Kind> = Kind::all().into_iter().filter(|kind| !is_known(kind.code())).collect();
    assert_eq!(later, LATER_KINDS.map(|(kind, _)| kind));
    let gone: Vec<u16> = (0..=u16::MAX).filter(|&code| is_known(code) && Kind::from_code(code).is_none()).collect();
    assert!(gone.is_empty(), "protocol 7 needs the kinds {gone:x?}");
}

#[test]
fn every_new_refusal_has_one_that_protocol_7_knows_and_treats_alike() {
    assert!(REFUSALS_OF_7.clone().all(|code| Refusal::from_code(code).is_some()));
    for refusal in Refusal::ALL {
        let told = refusal.known_in(Version::FIRST);
        assert!(REFUSALS_OF_7.contains(&told.code()), "{refusal:?} needs a line in `Refusal::added`");
        assert_eq!(told == refusal, REFUSALS_OF_7.contains(&refusal.code()), "{refusal:?}");
        assert_eq!(told.is_transient(), refusal.is_transient(), "{refusal:?} is told as {told:?}");
        assert_eq!(refusal.known_in(Version::OWN), refusal);
    }
}

#[test]
fn every_reply_reaches_protocol_7_in_a_frame_and_with_codes_that_it_knows() {
    for (message, refusal) in Message::samples().iter().flat_map(|message| Refusal::ALL.map(|code| (message, code))) {
        let Message::Reply(mut reply) = message.clone() else { continue };
        if matches!(
            reply,
            ClientReply::InboxChanged { .. }
                | ClientReply::Slip { .. }
                | ClientReply::Found { .. }
                | ClientReply::Previewed { .. }
                | ClientReply::Postponed { .. }
                | ClientReply::Findings { .. }
                | ClientReply::Histories { .. }
                | ClientReply::Forwarded { .. }
                | ClientReply::Routes { .. }
                | ClientReply::Leased { .. }
                | ClientReply::Timelines { .. }
                | ClientReply::Audit { .. }
                | ClientReply::Missing { .. }
                | ClientReply::Activity { .. }
        ) {
            continue; // Protocol 7 cannot ask for it.
        }
        refusals_in(&mut reply).into_iter().for_each(|place| *place = refusal);
        let mut told = reply.known_in(Version::FIRST);
        assert!(refusals_in(&mut told).iter().all(|told| REFUSALS_OF_7.contains(&told.code())), "{told:?}");
        let bytes = Message::Reply(told).encode(&mut Default::default());
        let header = FrameHeader::parse(bytes.first_chunk().expect("a header"), FrameLimits::CLIENT_REPLY);
        let kind = header.expect("a valid header").kind();
        assert!(REPLIES_OF_7.contains(&kind.code()), "{kind:?} needs a line in `ClientReply::known_in`");
    }
}

fn refusals_in(reply: &mut ClientReply) -> Vec<&mut Refusal> {
    match reply {
        ClientReply::Refused { refusal, .. } | ClientReply::Failure { refusal, .. } => vec![refusal],
        ClientReply::Status { status, .. } => status.counts.refused.iter_mut().map(|(refusal, _)| refusal).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn every_new_kind_of_record_needs_a_later_version() {
    for record in samples::records() {
        let bytes = crate::codec::encode_record(&record);
        let RecordBody(code) = flatbuffers::root::<Record<'_>>(&bytes).expect("a record").body_type();
        let needs = record.body.needs();
        assert!(RECORDS_OF_7.contains(&code) || needs > Version::FIRST, "{record:?}");
        assert!(needs <= Version::OWN, "{record:?}");
    }
}

#[test]
fn report_keeps_its_layout_and_other_payloads_are_none() {
    let span = Span { floor: Version(7), runs: Version(8) };
    let report = Report { node: NodeId(3), incarnation: Incarnation(2), span };
    let bytes = b"HELIOVER\x03\0\0\0\0\0\0\0\x02\0\0\0\x07\0\x08\0";
    assert_eq!(report.encode(), bytes);
    assert_eq!(Report::decode(&[&bytes[..], b"of a later version"].concat()), Some(report));
    assert!((0..bytes.len()).all(|end| Report::decode(&bytes[..end]).is_none()));
    assert_eq!(Report::decode(&Report { span: Span { floor: Version(9), ..span }, ..report }.encode()), None);
    assert_eq!(Report::decode(&[0; 64]), None);
}
