//! What is sent, and where each revision must lead it. The expected inboxes are worked out without the product's matching.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster::ledger::bytes_of;
use cluster::random::Random;
use cluster::{Problem, problem};
use heliograph::{Client, Details, Options, Route, RouteRule};

/// The cameras' route. It takes over the inbox of this name, and always leads to the pool, too.
pub const LINE: &str = "line";
/// The workers' route.
pub const SORTED: &str = "sorted";
pub const POOL: &str = "detect";
/// The first one is the default of both routes.
pub const INBOXES: [&str; 4] = [LINE, "archive", "review", "train"];
pub const CAMERAS: u64 = 4;
const CLASSES: u64 = 5;
const IMAGE_BYTES: usize = 300;

/// In the order in which they must be accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Image,
    FirstCrop,
    SecondCrop,
    Result,
}

const PARTS: [Part; 4] = [Part::Image, Part::FirstCrop, Part::SecondCrop, Part::Result];

/// A camera's image, or something that a worker makes of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Item {
    pub number: u64,
    pub part: Part,
}

impl Item {
    /// An image has up to two crops.
    pub fn all_of(number: u64) -> impl Iterator<Item = Item> {
        PARTS.into_iter().take(1 + number as usize % 3).chain([Part::Result]).map(move |part| Item { number, part })
    }

    pub fn named(name: &str) -> Option<Item> {
        Item::all_of(name.split_once('-')?.0.parse().ok()?).find(|item| item.name() == name)
    }

    pub fn name(self) -> String {
        format!("{}-{:?}", self.number, self.part)
    }

    pub fn camera(self) -> u64 {
        self.number % CAMERAS
    }

    pub fn class(self) -> u64 {
        (self.number + self.part as u64) % CLASSES
    }

    pub fn is_passed_on(self) -> bool {
        self.part == Part::Result && self.number % 7 < 4
    }

    pub fn bytes(self) -> Vec<u8> {
        let part = if self.is_passed_on() { Part::Image } else { self.part };
        bytes_of(self.number * PARTS.len() as u64 + part as u64, IMAGE_BYTES).to_vec()
    }
}

/// One revision: the target, if any, for each class and for each camera.
struct Targets {
    of_class: [Option<&'static str>; CLASSES as usize],
    of_camera: [Option<&'static str>; CAMERAS as usize],
}

impl Targets {
    fn write_into(&self, route: &mut Route) {
        let pool = (route.name == LINE).then_some(POOL);
        let rule_to = |target| RouteRule::to(pool.into_iter().chain([target]));
        route.rules.clear();
        route.default = rule_to(INBOXES[0]).to;
        for (class, target) in self.of_class.iter().enumerate() {
            let Some(mut rule) = target.map(rule_to) else { continue };
            rule.labels = Details::default().with_label("class", &class.to_string()).expect("it is valid");
            route.add(&rule);
        }
        for (camera, target) in self.of_camera.iter().enumerate() {
            let Some(mut rule) = target.map(rule_to) else { continue };
            rule.origin = format!("*-{camera}");
            route.add(&rule);
        }
    }
}

/// Changes the routes, and remembers each revision. Nobody else may change them.
pub struct Revisions {
    writer: Client,
    reader: Client,
    random: Random,
    known: BTreeMap<(&'static str, u64), Targets>,
}

impl Revisions {
    pub fn begin(options: &Options, random: Random) -> Result<Revisions, Problem> {
        let client = || Client::new(options.clone()).map_err(problem("client"));
        let mut revisions = Revisions { writer: client()?, reader: client()?, random, known: BTreeMap::new() };
        revisions.change(LINE)?;
        revisions.change(SORTED)?;
        Ok(revisions)
    }

    pub fn keep_changing(&mut self, is_over: &AtomicBool) -> Result<(), Problem> {
        for name in [LINE, SORTED].into_iter().cycle().take_while(|_| !is_over.load(Ordering::Acquire)) {
            self.change(name)?;
            std::thread::sleep(Duration::from_millis(self.random.between(0, 60)));
        }
        Ok(())
    }

    /// The revision in force at a record, and the inboxes to which it leads an item.
    pub fn at(&self, record: u64, item: Item) -> (u64, BTreeSet<&'static str>) {
        let name = if item.part == Part::Image { LINE } else { SORTED };
        let (&(_, revision), targets) =
            self.known.range((name, 0)..(name, record)).next_back().expect("the routes were made first");
        let matched = [targets.of_class[item.class() as usize], targets.of_camera[item.camera() as usize]];
        let inboxes = BTreeSet::from_iter(matched.into_iter().flatten());
        (revision, if inboxes.is_empty() { [INBOXES[0]].into() } else { inboxes })
    }

    fn change(&mut self, name: &'static str) -> Result<(), Problem> {
        let mut draw = |_| self.random.percent(60).then(|| self.random.one(&INBOXES));
        let targets = Targets { of_class: std::array::from_fn(&mut draw), of_camera: std::array::from_fn(&mut draw) };
        // A change whose answer is lost is made twice. It is in force from its first record on.
        let mut seen = Vec::new();
        let mut look = || seen.push(self.reader.route(name).map(|found| found.map_or(0, |status| status.revision.0)));
        let changed = self.writer.change_route(name, |route| {
            look();
            targets.write_into(route);
        });
        changed.map_err(problem(name))?;
        look();
        let seen: Vec<u64> = seen.into_iter().collect::<Result<_, _>>().map_err(problem(name))?;
        let revision = seen.iter().find(|revision| **revision > seen[0]);
        let revision = revision.ok_or_else(|| Problem(format!("a confirmed change of {name} left no revision")))?;
        self.known.insert((name, *revision), targets);
        Ok(())
    }
}
