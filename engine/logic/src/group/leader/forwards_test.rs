use proto::checksum::session_key;
use proto::history::HistoryAction;

use super::*;
use crate::group::state::TestCluster;

#[test]
fn repeated_forward_is_not_missing_although_its_source_has_gone() {
    let mut site = TestCluster::new();
    for _ in 0..2 {
        site.send(&["a"]);
    }
    assert!(site.forward("ops", "a", 1, "b"));
    site.change("a", HistoryAction::DeleteWaiting { upto: InboxSeq(2) });
    let is_missing = |place| {
        let forwarding = ForwardRequest {
            sender: "ops".into(),
            key: session_key("ops", ""),
            name: "a".into(),
            inbox: site.id("a"),
            places: vec![InboxSeq(place)],
            receivers: vec!["b".into()],
            is_send_only: false,
        };
        let mut admitter = Admitter {
            proposer: &mut Default::default(),
            state: &site.state,
            now: Default::default(),
            out: &mut Vec::new(),
        };
        assert_eq!(admitter.forward_images(Default::default(), forwarding, false), Ok(()));
        !admitter.out.is_empty()
    };
    assert!(!is_missing(1) && is_missing(2));
    assert!(Mutant::SourceBeforeSession.while_planted(|| is_missing(1)));
}
