//! History on small volumes: the default one never costs an image its room, and one that was set by hand stays.
//!
//! With `HELIO_FULL`, three nodes with a volume each take the place of one.

use std::path::Path;
use std::sync::Arc;

use client::{Client, ClientError, Image, Inbox, Query, Retention, Routing, SendError, Sender};
use cluster::ledger::bytes_of;
use cluster::nodes::Place;
use cluster::{Cluster, Problem, Setup, problem};
use proto::error::Refusal;
use proto::ids::InboxSeq;

use crate::setup::{PATIENCE, is_full, register, shaped, wait_enabled};

/// Only for configurations and the nodes' output.
pub const FILESYSTEM_BYTES: u64 = 16 << 20;
/// For one chunk file, and in the long form for four.
const VOLUME_BYTES: [u64; 2] = [170 << 20, 370 << 20];
const IMAGE_BYTES: usize = 1_000_000;
/// Images between the sender and the receiver.
const BATCH: u64 = 8;

struct Site {
    client: Client,
    sender: Sender,
    inbox: Inbox,
    cluster: Cluster,
    pattern: Arc<Vec<u8>>,
    /// More images than all volumes have bytes for.
    volume_images: u64,
    passed: u64,
}

impl Site {
    fn new(folder: &Path) -> Site {
        let nodes = if is_full() { 3 } else { 1 };
        let bytes = VOLUME_BYTES[usize::from(is_full())] + crate::further_files_bytes();
        let places = (1..=nodes).map(|number| volume(&folder.join(number.to_string()), bytes)).collect();
        let mut cluster =
            Cluster::start(Setup { nodes, places, has_history: true, parent: Some(folder.into()), ..shaped() })
                .unwrap();
        wait_enabled(&mut cluster, 1);
        register(&cluster, &["gallery", "absent", "away", "offline"]);
        let options = cluster.options(Routing::Home, PATIENCE);
        Site {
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
            let delivery = self.inbox.receive(PATIENCE).unwrap().unwrap();
            assert!(delivery.bytes == self.bytes_at(place), "place {place}");
            self.inbox.acknowledge(delivery.head.seq).unwrap();
        }
        self.inbox.flush(PATIENCE).unwrap();
        self.passed += count;
        Ok(())
    }

    /// Repeats a step until its image is refused for lack of space.
    fn until_full(&mut self, step: impl Fn(&mut Site, u64) -> Result<(), SendError>) {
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

fn volume(point: &Path, bytes: u64) -> Place {
    std::fs::create_dir(point).unwrap();
    crate::small::mount(point, bytes);
    Place { data: Some(point.join("data")), ..Place::default() }
}

pub fn passing(folder: &Path) {
    let mut site = Site::new(folder);
    while site.passed < 10 * site.volume_images {
        site.pass(BATCH).unwrap();
    }
    site.check_retained(site.passed);
    let is_trimmed = |_: &mut Cluster| match site.client.histories().map_err(problem("history"))?.inboxes[0].images {
        images if images <= site.volume_images / 10 => Ok(()),
        images => Err(Problem(format!("{images} are retained"))),
    };
    site.cluster.wait_for("history takes at most a tenth", PATIENCE, is_trimmed).unwrap();
}

pub fn yielding(folder: &Path) {
    let mut site = Site::new(folder);
    (0..site.volume_images / 10).for_each(|_| site.pass(1).unwrap());
    assert!(site.retained() > 1);
    site.until_full(|site, number| {
        let receiver = ["absent", "away", "offline"][number as usize % 3];
        site.sender.send(Image::from_bytes(site.bytes_at(number), "b.png").to([receiver])).map(drop)
    });
    assert_eq!(site.retained(), 0, "an image was refused while history had room to give");
}

pub fn kept(folder: &Path) {
    let mut site = Site::new(folder);
    let gallery = site.client.inbox("gallery").unwrap();
    site.client.retain(&gallery, Some(Retention::new(Some(3_600_000), None))).unwrap();
    site.until_full(|site, _| site.pass(1));
    assert!(site.passed > site.volume_images / 5, "only {} images fitted", site.passed);
    site.cluster.kill(1).unwrap();
    site.cluster.bring_up(1, &[]);
    site.until_full(|site, _| site.pass(1));
    (1..=site.passed).for_each(|place| site.check_retained(place));

    let gallery = site.client.inbox("gallery").unwrap();
    assert_eq!(site.client.delete_retained(&gallery, InboxSeq(site.passed)).unwrap(), site.passed);
    let send = |_: &mut Cluster| {
        site.sender.send(Image::from_bytes(site.pattern.to_vec(), "c.png").to(["absent"])).map_err(problem("sending"))
    };
    site.cluster.wait_for("an image fits again", PATIENCE, send).unwrap();
}
