//! What a backlog of small images costs on thin lines, beside a modest load.

use std::fs::{self, File};
use std::io::Write;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use cluster::timeout::{LONG_TIMEOUT, TIMEOUT};
use cluster::{Ledger, Problem, problem, receive};
use heliograph::Routing;
use proto::ids::InboxSeq;

use super::entrances::{CAMERAS, Crowd, Entrance, REFUSED, STOCK, node_of};
use super::{POOL, Role, Scene, pass, troubles, verdict};
use crate::nodes::name_at;
use crate::{ScenarioContext, ensure, images};

pub const IMAGE_BYTES: usize = 4096;
/// More than a camera can send while it is watched.
const CARD_IMAGES: usize = 2000;
const PORT_KILOBITS_PER_SECOND: u64 = 4000;
/// The images that each camera has in flight.
const MODEST: usize = 16;
const CROWDED: usize = 256;
const PERCENT_MIN: f64 = 80.0;

/// A camera's memory card: a directory of images.
pub struct Card {
    pub folder: String,
    ledger: Ledger,
}

impl Card {
    pub fn fill(context: &ScenarioContext, image_bytes: usize, receivers: &[String]) -> Result<Card, Problem> {
        let mut card = Card { folder: format!("{}/card", context.folder.display()), ledger: Ledger::new() };
        fs::create_dir(&card.folder).map_err(problem(&card.folder))?;
        // Nobody waits for so old a file to settle.
        let written = SystemTime::now() - Duration::from_secs(3600);
        for _ in 0..CARD_IMAGES {
            let number = images::make(&mut card.ledger, image_bytes, receivers);
            let image = &card.ledger.sent()[number];
            let mut file = File::create(format!("{}/{}", card.folder, image.name)).map_err(problem(&image.name))?;
            file.write_all(&image.bytes).and_then(|()| file.set_modified(written)).map_err(problem(&image.name))?;
        }
        Ok(card)
    }
}

/// A dozen cameras have thousands of images under way. The rate holds, the leader stays, and no node seems slow.
pub fn backlog(context: &ScenarioContext, entrance: Entrance) -> Result<String, Problem> {
    let mut scene = Scene::start(context, Role::Follower)?;
    let formed = scene.nodes.wait_ready()?;
    let pool = vec![POOL.to_owned(); CAMERAS];
    // These get an inbox each, so that their images can be checked.
    let inbox_of = |camera| name_at(&formed.ring, &format!("inbox-{camera}"), 0, node_of(camera));
    let receivers = if entrance == Entrance::Send { (0..CAMERAS).map(inbox_of).collect() } else { pool.clone() };
    let mut card = Card::fill(context, IMAGE_BYTES, &receivers)?;
    // Before any image: a port that has once carried far more is rightly taken for a broken one.
    scene.nodes.numbers().try_for_each(|number| scene.limit(number, PORT_KILOBITS_PER_SECOND))?;
    let administrator = scene.nodes.administrator();
    if entrance == Entrance::Send {
        administrator.register(&receivers)?;
    }
    if entrance == Entrance::Replay {
        administrator.run(&["cluster", "set", "--retain-for", "1d"])?;
        administrator.run(&["register", STOCK])?;
        administrator.run(&["send", &card.folder, "--to", STOCK])?;
    }

    let modest = Crowd::start(&scene, entrance.control(), &card.folder, &pool, MODEST)?;
    pass(8);
    let usual = scene.rate(Duration::from_secs(15))?;
    drop(modest);
    let mut crowd = Crowd::start(&scene, entrance, &card.folder, &receivers, CROWDED)?;
    pass(25);
    let percent = 100.0 * scene.rate(Duration::from_secs(30))? / usual;
    let status = verdict(&troubles(&scene.nodes)?);
    let elections = scene.nodes.wait_ready()?.term.0 - formed.term.0;
    let refused = REFUSED.load(Ordering::Relaxed);
    let seen =
        format!("{percent:.0} % of {usual:.0} images/s, {refused} refused, {elections} elections; status: {status}");
    ensure(usual > 0.0 && percent >= PERCENT_MIN && elections == 0 && !status.contains("slower"), || seen.clone())?;

    if entrance == Entrance::Send {
        scene.nodes.hosts.iter().try_for_each(|host| scene.site.unlimit(host))?;
        crowd.commands.drain(..).try_for_each(|command| command.finish(LONG_TIMEOUT).map(drop))?;
        for number in 0..CARD_IMAGES {
            card.ledger.accepted(number);
        }
        for name in &receivers {
            let options = scene.user.options(Routing::Home);
            let received = scene.user.host.inside(|| receive(options, name, CARD_IMAGES, TIMEOUT))?;
            let found = images::judge(&card.ledger, name, InboxSeq(0), &received);
            ensure(found.wrong() == 0, || format!("{seen}; {found:?}"))?;
        }
    }
    Ok(seen)
}
