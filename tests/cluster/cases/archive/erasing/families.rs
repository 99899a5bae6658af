//! One story of the archive's model of families, with a real node and the real commands.

#[path = "../../../../../net/archive/tests/schedules/stages/model.rs"]
#[expect(dead_code, reason = "one story has one clock")]
mod model;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::mem::discriminant;

use archive::{Archive, ArchiveLocation, IndexRow, ObjectName, OpenMode};
use cluster::Setup;
use heliograph::Query;

use self::model::{CameraClock, Dice, ModelErasure, ModelScenario, ModelStep, TrueIdentity};
use crate::archive::fixture::{Fixture, REGISTER, single};
use crate::archive::store::Kind;
use crate::setup::TIMEOUT;

const STEPS: usize = 24;

/// Each step that works on an image has a pool of its own, `step-N`. `gallery` gets every image.
struct PlayedScenario {
    fixture: Fixture,
    scenario: ModelScenario,
    identities: Vec<Option<TrueIdentity>>,
    expected: BTreeMap<usize, IndexRow>,
}

impl PlayedScenario {
    fn play(scenario: ModelScenario) -> PlayedScenario {
        // One directory has all data, and with one core the ids repeat.
        let fixture = Fixture::with(Kind::Folder, Setup { drives: 1, cores: 1, ..single() });
        let mut played = PlayedScenario { fixture, scenario, identities: vec![None; STEPS], expected: BTreeMap::new() };
        played.register();
        for at in 0..STEPS {
            match played.scenario.steps[at] {
                ModelStep::Backup => played.restart_after("rm -rf backup; cp -a $D backup"),
                ModelStep::Restore => played.restart_after("rm -r $D; cp -a backup $D"),
                ModelStep::Rebuild => {
                    played.restart_after("rm -r $D");
                    played.register();
                }
                _ => played.make(at),
            }
        }
        played.fixture.ok("archive");
        played
    }

    fn register(&self) {
        let pools = Vec::from_iter((0..STEPS).map(|at| format!("step-{at}"))).join(" ");
        self.fixture.ok(&format!("{REGISTER}; helio register {pools} --pool"));
    }

    /// In another second, so that a time tells two images with one id apart.
    fn restart_after(&mut self, script: &str) {
        self.fixture.ok("archive");
        self.fixture.restart_after(&format!("{script}; sleep 1"));
    }

    fn make(&mut self, at: usize) {
        self.fixture.ok(&self.command(at));
        let mut client = self.fixture.cluster.client();
        let timelines = client.timelines().unwrap();
        let found = client.find_first(&Query::of("gallery"), STEPS).unwrap().pop().unwrap();
        self.identities[at] = Some(TrueIdentity {
            cluster: client.cluster(),
            id: found.image,
            record: found.record,
            accepted_ms: found.accepted_ms,
        });
        self.expected.insert(at, self.scenario.row(at, &self.identities).with_timelines(&timelines));
    }

    fn command(&self, at: usize) -> String {
        let model::ModelImage { bytes, modified_s, .. } = self.scenario.image(at);
        let to = self.receivers(at);
        let send = format!("--from camera --label step={at} --to {to}");
        let work = format!("helio work step-{at} --label step={at} --result-to {to}");
        match (self.scenario.steps[at], modified_s) {
            (ModelStep::Shoot, None) => format!("printf {bytes} | helio send - {send}"),
            (ModelStep::Shoot, Some(time)) => {
                format!("printf {bytes} >{at}; touch -d @{time} {at}; helio send {at} {send}")
            }
            (ModelStep::Pass(_), _) => format!("{work} --pass-on -- true"),
            (ModelStep::Crop(_), _) => format!("{work} -- printf {bytes}"),
            (ModelStep::Forward(_), _) => format!("helio replay step-{at} --to {to}"),
            (ModelStep::Replay(source), _) => {
                let name = self.expected[&source].object;
                let times = format!("--since {} --until {}", name.accepted_s(), name.accepted_s() + 1);
                format!("archive; helio replay --archive $A --image {} {times} --to {to}", name.image())
            }
            (step, _) => panic!("{step:?} makes no image"),
        }
    }

    fn receivers(&self, at: usize) -> String {
        let takes_it =
            |step: &ModelStep| [ModelStep::Pass(at), ModelStep::Crop(at), ModelStep::Forward(at)].contains(step);
        let pools = self.scenario.steps.iter().enumerate().filter(|(_, step)| takes_it(step));
        let mut names = Vec::from_iter(pools.map(|(later, _)| format!("step-{later}")));
        if self.scenario.image(at).is_archived {
            names.push("records".to_owned());
        }
        names.push("gallery".to_owned());
        names.join(",")
    }

    fn step_of(&self, name: ObjectName) -> usize {
        *self.expected.iter().find(|(_, row)| row.object == name).unwrap_or_else(|| panic!("{name} is unknown")).0
    }

    fn rows(&self) -> BTreeMap<usize, IndexRow> {
        let folder = ArchiveLocation::Folder(self.fixture.ok("printf %s \"$A\"").into());
        let archive = Archive::open(&folder, OpenMode::Open, TIMEOUT).unwrap();
        let rows = archive.search(&Query::everywhere()).unwrap().next_rows(usize::MAX).unwrap();
        rows.into_iter().map(|row| (self.step_of(row.object), row)).collect()
    }

    fn live(&self) -> BTreeSet<usize> {
        let mut client = self.fixture.cluster.client();
        let found = client.find_first(&Query::of("gallery"), STEPS).unwrap();
        let found = found.iter().filter(|image| !image.is_erased);
        found.map(|image| self.step_of(ObjectName::from_found(client.cluster(), image))).collect()
    }

    fn erase(&self, label: usize, is_everywhere: bool, takes_results: bool) -> ModelErasure {
        let present = || {
            let rows = BTreeSet::from_iter(self.rows().into_keys());
            let live = if is_everywhere { self.live() } else { BTreeSet::new() };
            (rows, live)
        };
        let (rows, live) = present();
        let reach = if is_everywhere { "--everywhere" } else { "--archive-only" };
        let derived = if takes_results { "--derived" } else { "" };
        let erase = |filter: &str| {
            self.fixture.json(&format!("helio erase {reach} --archive $A {filter} {derived} --yes")).remove(0)
        };
        let mut reports = vec![erase(&format!("--label step={label}"))];
        // A later stage has another step, so such a picture goes only by its id.
        if !reports[0]["overturned"].as_array().unwrap().is_empty() {
            for at in rows.union(&live).filter(|at| self.scenario.image(**at).label == label) {
                let name = self.expected[at].object;
                let second = name.accepted_s();
                reports.push(erase(&format!("--image {} --since {second} --until {}", name.image(), second + 1)));
            }
        }
        let lists = reports.iter().flat_map(|report| ["results", "suspected"].map(|list| &report["archives"][0][list]));
        let ids = Vec::from_iter(lists.flat_map(|list| list.as_array().unwrap().clone()));
        let is_named = |at: &usize| ids.contains(&self.expected[at].object.image().to_string().into());
        let (rows_left, live_left) = present();
        let erased = &(&rows - &rows_left) | &(&live - &live_left);
        assert!(erased.is_disjoint(&(&rows_left | &live_left)), "one side has kept some of {erased:?}");
        ModelErasure {
            matches: rows.union(&live).copied().filter(|at| self.scenario.image(*at).label == label).collect(),
            takes_results,
            named: rows_left.into_iter().filter(is_named).collect(),
            rows,
            erased,
        }
    }
}

/// The first one with every kind of step, and with results that have a file time and none.
fn scenario() -> ModelScenario {
    let is_rich = |scenario: &ModelScenario| {
        let crops = scenario.archived().into_iter().filter(|at| matches!(scenario.steps[*at], ModelStep::Crop(_)));
        let restarts = scenario.images.iter().filter(|image| image.is_none()).count();
        HashSet::<_>::from_iter(scenario.steps.iter().map(discriminant)).len() == 8
            && BTreeSet::from_iter(crops.map(|at| scenario.image(at).modified_s.is_some())).len() == 2
            && restarts == 3
            && scenario.live.len() >= 8
    };
    (0..10_000)
        .map(|seed| ModelScenario::draw(&mut Dice(seed), STEPS, CameraClock::Sometimes, false))
        .find(is_rich)
        .unwrap()
}

#[test]
fn product_writes_the_rows_of_the_model_and_erases_its_families() {
    let played = PlayedScenario::play(scenario());
    let rows = played.rows();
    assert_eq!(Vec::from_iter(rows.keys().copied()), played.scenario.archived());
    assert_eq!(Vec::from_iter(played.live()), played.scenario.live);
    let facts = |row: &IndexRow| {
        let details = row.description.details();
        let labels = Vec::from_iter(details.labels());
        let inherited = (row.first_sender(), details.origin(), details.modified_ns(), labels);
        format!("{} {} {:?} {:?} {inherited:?}", row.object, row.bytes, row.original, row.records)
    };
    for (at, row) in &rows {
        assert_eq!(facts(row), facts(&played.expected[at]), "step {at} of {:?}", played.scenario.steps);
    }
    let shots = (0..STEPS).filter(|at| matches!(played.scenario.steps[*at], ModelStep::Shoot | ModelStep::Pass(_)));
    let mut relatives = 0;
    for (turn, label) in shots.enumerate() {
        let erasure = played.erase(label, turn % 2 == 0, turn % 3 != 1);
        assert_eq!(
            played.scenario.judge(&erasure, &BTreeSet::new()),
            Ok(()),
            "{erasure:?} in {:?}",
            played.scenario.steps
        );
        relatives += erasure.erased.len() - erasure.matches.len();
    }
    assert!(relatives > 0);
}
