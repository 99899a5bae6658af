//! Samples of what is asked and said about routes.

use proto::description::Details;
use proto::ids::{InboxId, LogIndex};
use proto::routes::{Route, RouteChange, RoutePage, RouteRule, RouteSender, RouteStatus, Routed};

pub(super) fn change() -> RouteChange {
    let mut route = literal!(Route { default: vec!["line".into()], ..Route::new("line") });
    route.add(&literal!(RouteRule {
        sender: "camera-*".into(),
        origin: "camera-7".into(),
        path: "*.jpg".into(),
        content_type: "image/*".into(),
        labels: Details::default().with_label("verdict", "fail").expect("it is valid"),
        modified_since_ms: Some(0),
        ..RouteRule::to(["review", "archive@east"])
    }));
    RouteChange { revision: LogIndex(7), route: route.into(), is_removed: false }
}

pub(super) fn page() -> RoutePage {
    let status = literal!(RouteStatus {
        route: change().route,
        id: InboxId(4),
        revision: LogIndex(7),
        matched: vec![3],
        defaulted: 2,
        senders: vec![literal!(RouteSender { name: "camera-7".into(), images: 5, last_ms: 9000 })],
        has_inbox: true,
        is_hidden: false,
        case_misses: Vec::new(),
    });
    RoutePage { revision: LogIndex(8), routes: vec![status], next: "sorted".into() }
}

pub(super) fn routed() -> Routed {
    Routed { revision: LogIndex(8), names: vec!["line".into()], matched: vec![0], case_misses: Vec::new() }
}
