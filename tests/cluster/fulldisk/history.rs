//! History on small volumes: the default one never costs an image its space, and one that was set by hand stays.
//!
//! With `HELIO_FULL`, three nodes with a volume each take the place of one.

use std::path::Path;
use std::sync::Arc;

use cluster::ledger::bytes_of;
use cluster::nodes::NodeLocation;
use cluster::{Cluster, Problem, Setup, problem};
use heliograph::{Client, ClientError, Image, Inbox, Query, Retention, Routing, SendError, Sender};
use proto::ids::InboxSeq;
use proto::refusal::Refusal;

use crate::setup::{TIMEOUT, is_full, register, shaped, wait_enabled};

/// Only for configurations and the nodes' output.
pub const FILESYSTEM_BYTES: u64 = 16 << 20;
/// For one chunk file, and in the long form for four.
const VOLUME_BYTES: [u64; 2] = [170 << 20, 370 << 20];
const IMAGE_BYTES: usize = 1_000_000;
/// Images between the sender and the receiver.
const BATCH: u64 = 8;

struct Fixture {
    client: Client,
    sender: Sender,
    inbox: Inbox,
    cluster: Cluster,
    pattern: Arc<Vec<u8>>,
    /// More images than all volumes have bytes for.
    volume_images: u64,
    passed: u64,
}

impl Fixture {
    fn new(folder: &Path) -> Fixture {
        let nodes = if is_full() { 3 } else { 1 };
        let bytes = VOLUME_BYTES[usize::from(is_full())] + crate::further_files_bytes();
        let locations = (1..=nodes).map(|number| volume(&folder.join(number.to_string()), bytes)).collect();
        let mut cluster =
            Cluster::start(Setup { nodes, locations, has_history: true, parent: Some(folder.into()), ..shaped() })
                .unwrap();
        wait_enabled(&mut cluster, 1);
        register(&cluster, &["gallery", "absent", "away", "offline"]);
        let options = cluster.options(Routing::Home, TIMEOUT);
        Fixture {
            client: Client::new(options.clone()).unwrap(),
            sender: Sender::connect(options.clone(), "camera").unwrap(),
            inbox: Inbox::open(options, "gallery").unwrap(),
            cluster,
            pattern: bytes_of(1, IMAGE_BYTES),
            volume_images: (nodes * bytes).div_ceil(IMAGE_BYTES as u64),
            passed: 0,
        }
    }

    fn bytes_at(&self, place: u64) -> Vec<u8> {
        [&place.to_le_bytes(), &self.pattern[8..]].concat()
    }

    /// Sends so many images at once, and receives them.
    fn pass(&mut self, count: u64) -> Result<(), SendError> {
        let places = self.passed + 1..=self.passed + count;
        let submit = |place| self.sender.start(Image::from_bytes(self.bytes_at(place), "a.png").to(["gallery"]));
        for pending in Vec::from_iter(places.clone().map(submit)) {
            pending?.wait()?;
        }
        for place in places {
            let delivery = self.inbox.receive(TIMEOUT).unwrap().unwrap();
            assert!(delivery.bytes == self.bytes_at(place), "place {place}");
            self.inbox.acknowledge(delivery.head.seq).unwrap();
        }
        self.inbox.flush(TIMEOUT).unwrap();
        self.passed += count;
        Ok(())
    }

    /// Repeats a step until its image is refused for lack of space.
    fn until_full(&mut self, step: impl Fn(&mut Fixture, u64) -> Result<(), SendError>) {
        let error = (0..self.volume_images).find_map(|number| step(self, number).err());
        assert!(matches!(error, Some(SendError::Refused { refusal: Refusal::NoSpace, .. })), "{error:?}");
    }

    fn retained(&mut self) -> u64 {
        self.client.find(&Query::of("gallery")).unwrap().history.unwrap().images
    }

    fn check_retained(&mut self, place: u64) {
        let found = self.client.find_first(&Query::of("gallery").at(place), 1).unwrap();
        let mut bytes = Vec::new();
        let take = |piece: Vec<u8>| {
            bytes.extend(piece);
            Ok::<_, ClientError>(())
        };
        self.client.read_found(&found[0], take).unwrap();
        assert!(bytes == self.bytes_at(place), "place {place}");
    }
}

fn volume(point: &Path, bytes: u64) -> NodeLocation {
    std::fs::create_dir(point).unwrap();
    crate::small::mount(point, bytes);
    NodeLocation { data: Some(point.join("data")), ..NodeLocation::default() }
}

pub fn passing(folder: &Path) {
    let mut fixture = Fixture::new(folder);
    while fixture.passed < 10 * fixture.volume_images {
        fixture.pass(BATCH).unwrap();
    }
    fixture.check_retained(fixture.passed);
    let is_trimmed = |_: &mut Cluster| match fixture.client.histories().map_err(problem("history"))?.inboxes[0].images {
        images if images <= fixture.volume_images / 10 => Ok(()),
        images => Err(Problem(format!("{images} are retained"))),
    };
    fixture.cluster.wait_for("history takes at most a tenth", TIMEOUT, is_trimmed).unwrap();
}

pub fn yielding(folder: &Path) {
    let mut fixture = Fixture::new(folder);
    for _ in 0..fixture.volume_images / 10 {
        fixture.pass(1).unwrap();
    }
    assert!(fixture.retained() > 1);
    fixture.until_full(|fixture, number| {
        let receiver = ["absent", "away", "offline"][number as usize % 3];
        fixture.sender.send(Image::from_bytes(fixture.bytes_at(number), "b.png").to([receiver])).map(drop)
    });
    assert_eq!(fixture.retained(), 0, "an image was refused while history had room to give");
}

pub fn kept(folder: &Path) {
    let mut fixture = Fixture::new(folder);
    let gallery = fixture.client.inbox("gallery").unwrap();
    fixture.client.retain(&gallery, Some(Retention::new(Some(3_600_000), None))).unwrap();
    fixture.until_full(|fixture, _| fixture.pass(1));
    assert!(fixture.passed > fixture.volume_images / 5, "only {} images fitted", fixture.passed);
    fixture.cluster.kill(1).unwrap();
    fixture.cluster.bring_up(1, &[]);
    fixture.until_full(|fixture, _| fixture.pass(1));
    for place in 1..=fixture.passed {
        fixture.check_retained(place);
    }

    let gallery = fixture.client.inbox("gallery").unwrap();
    assert_eq!(fixture.client.delete_retained(&gallery, InboxSeq(fixture.passed)).unwrap(), fixture.passed);
    let send = |_: &mut Cluster| {
        fixture
            .sender
            .send(Image::from_bytes(fixture.pattern.to_vec(), "c.png").to(["absent"]))
            .map_err(problem("sending"))
    };
    fixture.cluster.wait_for("an image fits again", TIMEOUT, send).unwrap();
}
