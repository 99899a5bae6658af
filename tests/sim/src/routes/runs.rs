//! A directed schedule, which catches all mutants of routes.

use std::time::Duration;

use proto::client::ClientRequest;
use proto::ids::{LogIndex, RequestId};
use proto::routes::{Route, RouteChange, RouteRule};
use proto::rules::Rules;

use crate::history::draws::{ARCHIVE, ATTIC, TRIAGE};
use crate::history::tasks::HistoryTask;
use crate::scenario::Run;

/// Images that are sent around each change.
const STREAM_IMAGES: usize = 12;

impl Run {
    /// A route takes over a name and changes, with images under way. Then a change comes late, somebody tries to seal a
    /// target, and a target is full. Returns how many records the changes have overtaken.
    pub fn route_changes_while_images_are_sent(&mut self) -> u64 {
        let [archive, ..] = self.add_history_user();
        self.scan(&[ARCHIVE], &[100]);
        self.reroute(self.world.checks.routes.revision, TRIAGE);
        let first = self.world.checks.routes.revision;
        self.reroute(first, ATTIC);
        self.reroute(first, TRIAGE);
        self.send_to_any_node(ClientRequest::Register {
            request: RequestId(1),
            name: ATTIC.into(),
            seal: "age1x".into(),
        });
        self.carry_out([HistoryTask::configure(ATTIC, false, Rules { max_images: Some(1), ..Rules::default() })]);
        self.scan(&[ARCHIVE], &[100]);
        let arrived = self.world.checks.history.waiting.iter().filter(|place| place.0 == archive).count();
        assert_eq!(arrived, 1 + 3 * STREAM_IMAGES, "only the last image is refused");
        self.receive_all();
        self.world.checks.routes.outdated
    }

    fn reroute(&mut self, revision: LogIndex, second: &str) {
        let mut route = Route::new(ARCHIVE);
        route.add(&RouteRule::to([ARCHIVE, second]));
        let change = RouteChange { revision, route: route.into(), is_removed: false };
        for number in 0..STREAM_IMAGES {
            if number == STREAM_IMAGES / 2 {
                self.send_to_any_node(ClientRequest::ChangeRoute { request: RequestId(1), change: change.clone() });
            }
            self.history_user.as_mut().expect("he was hired").send(&mut self.world, &[ARCHIVE], 100);
            self.pass(Duration::from_millis(1));
        }
        self.carry_out([]);
    }
}
