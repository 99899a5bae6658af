//! An administrator who makes, changes and removes routes, takes over names in use, and tries to unregister and seal a
//! target. The images are those that other users send anyway.

use std::time::Duration;

use heliograph::administering::session::{Rpc, RpcReply};
use proto::ids::LogIndex;
use proto::inboxes::InboxDrop;
use proto::refusal::Refusal;
use proto::routes::{Route, RouteChange, RouteRule};
use proto::time::Timestamp;
use proto::versions::Version;

use crate::invariants::cluster::Checks;
use crate::random::Random;
use crate::users::caller::SimCaller;
use crate::world::{ClientEvent, World};

/// A route without an inbox of its name.
pub(crate) const ROUTE: &str = "line";
/// The administrator's own inbox, which comes and goes.
const SPARE: &str = "spare";

/// A simulated administrator who makes, changes and removes routes.
pub(crate) struct Administrator {
    /// From now on `SPARE` is only emptied.
    pub is_ending: bool,
    inboxes: Vec<String>,
    remote: Option<String>,
    random: Random,
    caller: SimCaller,
    asked: Option<(Rpc, LogIndex)>, // with the revision at that time
    next_at: Timestamp,
}

impl Administrator {
    /// Routes take over these inboxes, and lead to them. With a `remote` receiver, each inbox keeps exactly the images
    /// that name it, and `ROUTE` stands for that receiver.
    pub fn new(world: &mut World, inboxes: Vec<String>, remote: Option<String>) -> Administrator {
        let random = Random::new(world.plan.seed ^ 0x726f_7574_6573);
        Administrator {
            is_ending: false,
            inboxes,
            remote,
            random,
            caller: SimCaller::new(world),
            asked: None,
            next_at: Timestamp::ZERO,
        }
    }

    pub fn is_settled(&self, world: &World) -> bool {
        self.asked.is_none() && drop_spare(&world.checks, false).is_none()
    }

    pub fn step_with(&mut self, world: &mut World, client_events: &[ClientEvent]) {
        self.caller.listen(world, client_events);
        if let Some(answer) = self.caller.answer.take() {
            self.check(answer, &world.checks);
        }
        if self.asked.is_some() || world.now < self.next_at || world.checks.enabled() < Version::BASE {
            return;
        }
        self.next_at = world.now + self.random.duration(Duration::ZERO, Duration::from_millis(200));
        let query = if self.is_ending { drop_spare(&world.checks, false) } else { self.draw(&world.checks) };
        if let Some(query) = query {
            self.asked = Some((query.clone(), world.checks.routes.revision));
            self.caller.ask(world, query);
        }
    }

    /// The model checks the records.
    fn check(&mut self, answer: Result<RpcReply, Refusal>, checks: &Checks) {
        let (query, revision) = self.asked.take().expect("an answer has its question");
        match (&query, answer) {
            (_, Ok(RpcReply::Routes(page))) => {
                assert!(page.revision >= revision, "routes are listed as before revision {revision}: {page:?}");
                for status in page.routes {
                    assert_eq!(*status.route, checks.routes.revisions[&status.revision], "a route is listed wrongly");
                }
            }
            (Rpc::ChangeRoute(change), Ok(RpcReply::InboxChanged(changed))) if !changed.is_unfinished => {
                assert!(checks.routes.revision > revision, "{change:?} is confirmed, but was not made");
            }
            (_, Ok(_) | Err(Refusal::BadRequest | Refusal::UnknownReceiver | Refusal::NoSpace)) => {}
            (_, Err(refusal)) => panic!("{refusal:?} answers {query:?}"),
        }
    }

    fn draw(&mut self, checks: &Checks) -> Option<Rpc> {
        let name = if self.random.chance(30) { ROUTE.to_owned() } else { self.random.pick(&self.inboxes).clone() };
        Some(match self.random.within(0, 20) {
            _ if checks.state().inboxes().inbox_of(SPARE).is_none() => Rpc::Register(SPARE.to_owned(), String::new()),
            0 => Rpc::Register(SPARE.to_owned(), "age1spare".to_owned()),
            1..=3 => drop_spare(checks, self.random.chance(70))?,
            4 => Rpc::Routes(name, true),
            // A route would keep its owner from registering it.
            _ if name != ROUTE && checks.state().inboxes().inbox_of(&name).is_none() => return None,
            _ => Rpc::ChangeRoute(self.draw_change(&name, checks)),
        })
    }

    fn draw_change(&mut self, name: &str, checks: &Checks) -> RouteChange {
        let model = &checks.routes;
        let mut route = model.route(name).cloned().unwrap_or_else(|| Route::new(name));
        let is_removed = !route.rules.is_empty() && self.random.chance(25);
        route.rules.retain(|_| self.random.chance(70));
        route.add(&self.draw_rule(name));
        if self.random.chance(40) {
            // An arrival that matches nothing would stop its link.
            route.default =
                if self.remote.is_none() && self.random.chance(30) { Vec::new() } else { self.draw_targets(name) };
        }
        // As if the network had delayed it.
        let former = model.revisions.keys().nth_back(1).filter(|_| self.random.chance(10));
        RouteChange { revision: former.copied().unwrap_or(model.revision), route: route.into(), is_removed }
    }

    fn draw_rule(&mut self, name: &str) -> RouteRule {
        let mut rule = RouteRule::to(self.draw_targets(name));
        let random = &mut self.random;
        match random.within(0, 6) {
            0 | 1 if name != ROUTE && self.remote.is_some() => {
                // Only arrivals match, and those must not leave again.
                rule.sender = "*@*".to_owned();
                rule.to.extend(self.remote.clone());
            }
            0 => rule.origin = random.pick(&["feeder", "*ner"]).to_string(),
            1 | 4 => {
                let verdict = random.pick(&["réussi", "true", "True"]).to_string();
                rule.labels = rule.labels.with_label("verdict", &verdict).expect("it is a label");
            }
            2 => rule.sender = random.pick(&["worker", "*e*e*", "scanner"]).to_string(),
            3 => rule.path = random.pick(&["Card/*", "1*.IMG", "0*"]).to_string(),
            _ => {}
        }
        rule
    }

    fn draw_targets(&mut self, name: &str) -> Vec<String> {
        let first = match &self.remote {
            Some(remote) if name == ROUTE => remote,
            None if name == ROUTE || self.random.chance(40) => self.random.pick(&self.inboxes),
            _ => name,
        };
        [first].into_iter().chain(self.random.chance(20).then_some(SPARE)).map(str::to_owned).collect()
    }
}

/// `None` if there is nothing to do.
fn drop_spare(checks: &Checks, unregister: bool) -> Option<Rpc> {
    let (inbox, acked) = checks.state().inboxes().inbox_of(SPARE)?;
    let upto = checks.state().inboxes().last_of(inbox)?;
    if unregister || acked < upto {
        Some(Rpc::Drop(InboxDrop { name: SPARE.to_owned(), inbox, upto, unregister }))
    } else {
        None
    }
}
