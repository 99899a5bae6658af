//! Clients and links on slow lines. Commands run with their default timeouts, as users run them.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use cluster::Problem;
use cluster::timeout::TIMEOUT;

use crate::emulation::{Direction, EmulatedLink, LinkProfile};
use crate::hosts::{Host, Site};
use crate::images::ImageSet;
use crate::nodes::{Nodes, Running, User};
use crate::{ScenarioContext, ensure};

const KIB: usize = 1 << 10;
/// A transfer may take this many times as long as its bytes occupy the line, and `SLACK` more.
const SLOWDOWN_MAX: u32 = 3;
const SLACK: Duration = Duration::from_secs(60);
/// What may cross a line twice for each interruption.
const REPEATED_BYTES_MAX: u64 = 300 << 10;
/// Long enough that a client may give up its connection, and well below its timeout.
const CUT: Duration = Duration::from_secs(10);
/// How long a fast client may take to send or receive some images. One chunk of a slow client takes more than a minute.
const FAST_MAX: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(10);

/// What crosses the slow line.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TransferKind {
    /// `helio send`.
    Send,
    /// `helio inbox`.
    Inbox,
    /// A link from one cluster to another.
    Link,
}

/// How a transfer is interrupted.
#[derive(Clone, Copy)]
pub enum Break {
    /// Both ends see a reset.
    Reset,
    /// Packets vanish for a while.
    Cut,
}

/// 128 kbit/s, a round trip of 600 ms, and 2 % loss.
pub fn satellite(context: &ScenarioContext, way: TransferKind) -> Result<String, Problem> {
    let lengths = [2200 * KIB, 1, 300 * KIB];
    Transfer::start(context, way, LinkProfile::SATELLITE, &lengths)?.finish().map(|seen| seen.to_string())
}

/// Images of several chunks, each of which takes many seconds.
pub fn mobile(context: &ScenarioContext, way: TransferKind, profile: LinkProfile) -> Result<String, Problem> {
    let lengths = [12_000 * KIB, 2048 * KIB];
    Transfer::start(context, way, profile, &lengths)?.finish().map(|seen| seen.to_string())
}

/// An image is interrupted twice, late in its first chunk and late in a further one. What had arrived does not cross again.
pub fn interrupted(context: &ScenarioContext, way: TransferKind, kind: Break) -> Result<String, Problem> {
    let moments = [900, 9100];
    let mut transfer = Transfer::start(context, way, LinkProfile::mobile(2000), &[12_000 * KIB])?;
    let mut interruptions = 0;
    for moment in moments {
        if transfer.wait_crossed(moment << 10)? {
            transfer.interrupt(kind)?;
            interruptions += 1;
        }
    }
    let seen = transfer.finish()?;
    ensure(interruptions == moments.len(), || format!("{seen}: interrupted only {interruptions} times"))?;
    let repeated_max = REPEATED_BYTES_MAX * moments.len() as u64;
    ensure(seen.crossed <= seen.bytes + repeated_max, || format!("{seen}: over {} KiB twice", repeated_max >> 10))?;
    Ok(seen.to_string())
}

/// Images on their way over a slow line.
struct Transfer<'a> {
    way: TransferKind,
    uplink: Arc<EmulatedLink>,
    /// Those that connect across the line.
    callers: Vec<Host>,
    /// The cluster of the receiver, and the one that sends to it over a link.
    east: Nodes<'a>,
    west: Option<Nodes<'a>>,
    /// A client on a fast line to `east`.
    near: User<'a>,
    image_set: ImageSet,
    command: Running,
    bytes: u64,
    crossed_before: u64,
    start: Instant,
    timeout: Duration,
}

/// What a transfer cost.
struct TransferCost {
    bytes: u64,
    crossed: u64,
    time: Duration,
}

impl std::fmt::Display for TransferCost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} KiB in {:.0?}; {} KiB crossed the line", self.bytes >> 10, self.time, self.crossed >> 10)
    }
}

impl TransferKind {
    fn direction(self) -> Direction {
        if self == TransferKind::Inbox { Direction::Down } else { Direction::Up }
    }
}

impl<'a> Transfer<'a> {
    fn start(
        context: &'a ScenarioContext,
        way: TransferKind,
        profile: LinkProfile,
        lengths: &[usize],
    ) -> Result<Transfer<'a>, Problem> {
        let site = Site::first()?;
        let east = Nodes::form(context, &site, "east")?;
        let receivers = ["gallery".to_owned()];
        east.administrator().register(&receivers)?;
        let near = east.user(&site.host()?, "near")?;
        let (far, uplink, west) = if way == TransferKind::Link {
            let (site, uplink) = site.second(profile)?;
            let west = Nodes::form(context, &site, "west")?;
            west.link_to(&east)?;
            west.administrator().register(&["gallery@east".to_owned()])?;
            (west.user(&site.host()?, "far")?, uplink, Some(west))
        } else {
            let (host, uplink) = site.slow_host(profile)?;
            (east.user(&host, "far")?, uplink, None)
        };
        let callers = west.as_ref().map_or_else(|| vec![far.host.clone()], |west| west.hosts.clone());
        let mut image_set = ImageSet::new(&receivers);
        let start = Instant::now();
        let crossed_before = uplink.crossed(way.direction());
        let command = match way {
            TransferKind::Send => image_set.start_send(&far, lengths, "")?,
            TransferKind::Link => image_set.start_send(&far, lengths, "@east")?,
            TransferKind::Inbox => image_set.send(&near, lengths).and_then(|()| image_set.start_inbox(&far, 0))?,
        };
        let bytes: usize = lengths.iter().sum();
        let (bytes, timeout) = (bytes as u64, profile.time_of(bytes) * SLOWDOWN_MAX + SLACK);
        Ok(Transfer {
            way,
            uplink,
            callers,
            east,
            west,
            near,
            image_set,
            command,
            bytes,
            crossed_before,
            start,
            timeout,
        })
    }

    fn crossed(&self) -> u64 {
        self.uplink.crossed(self.way.direction()) - self.crossed_before
    }

    /// Waits until so many bytes have crossed. False if the command ends or hangs before; `finish` then says why.
    fn wait_crossed(&mut self, bytes: u64) -> Result<bool, Problem> {
        while self.crossed() < bytes {
            if self.start.elapsed() > self.timeout || self.way != TransferKind::Link && self.command.has_ended() {
                return Ok(false);
            }
            self.east.check_alive()?;
            thread::sleep(POLL);
        }
        Ok(true)
    }

    fn interrupt(&self, kind: Break) -> Result<(), Problem> {
        match kind {
            Break::Cut => {
                self.uplink.cut();
                thread::sleep(CUT);
                self.uplink.mend();
            }
            Break::Reset => {
                let reset = self.callers.iter().map(|host| host.reset_connections("10.86.0.0/24"));
                let is_hit = reset.sum::<Result<usize, Problem>>()? > 0;
                ensure(is_hit, || "ss --kill reset nothing: no connection, or no CONFIG_INET_DIAG_DESTROY".into())?;
            }
        }
        Ok(())
    }

    /// Waits for the end, and checks the images.
    fn finish(self) -> Result<TransferCost, Problem> {
        let Transfer { way, uplink, mut east, west, near, mut image_set, command, bytes, start, .. } = self;
        let left = || self.timeout.saturating_sub(start.elapsed());
        let sent = match way {
            TransferKind::Inbox => image_set.finish_inbox(command, 0, left()),
            TransferKind::Send | TransferKind::Link => image_set.finish_send(command, left()),
        };
        let arrived = sent.and_then(|()| west.map_or(Ok(()), |mut west| wait_empty(&mut west, left())));
        let seen = TransferCost {
            bytes,
            crossed: uplink.crossed(way.direction()) - self.crossed_before,
            time: start.elapsed(),
        };
        arrived.map_err(|problem| Problem(format!("not {seen}: {problem}")))?;
        ensure(seen.crossed >= bytes, || format!("{seen}: the pictures went another way"))?;
        if way != TransferKind::Inbox {
            image_set.receive(&near)?;
        }
        wait_empty(&mut east, TIMEOUT)?;
        Ok(seen)
    }
}

/// Waits until a cluster has delivered everything, and knows it.
pub fn wait_empty(nodes: &mut Nodes<'_>, timeout: Duration) -> Result<(), Problem> {
    nodes.wait_for("all images are acknowledged", timeout, |nodes| {
        let all = nodes.numbers().map(|number| nodes.status(number)).collect::<Result<Vec<_>, _>>()?;
        let relays: Vec<_> = all.iter().flat_map(|status| &status.relays).filter(|relay| !relay.up).collect();
        let waiting = all.iter().map(|status| status.undelivered).max().unwrap_or(0);
        ensure(waiting == 0, || format!("{waiting} wait; relays that are down: {relays:?}"))
    })
}

/// Each node has a slow sender and a slow receiver in the middle of large images. A fast client with the same key does not
/// wait for them, although it moves more bytes than the nodes' windows and caches hold.
pub fn beside_fast(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let mut nodes = Nodes::form(context, &site, "east")?;
    let fast = nodes.user(&site.host()?, "cameras")?;
    let mut slow = Vec::new();
    let receiving = nodes.register_at_each("slow-receiver")?;
    let sending = nodes.register_at_each("slow-sender")?;
    for (receiver, target) in receiving.into_iter().zip(sending) {
        let (host, uplink) = site.slow_host(LinkProfile { loss_percent: 0, ..LinkProfile::SATELLITE })?;
        let user = User { host, ..fast.clone() };
        let mut down = ImageSet::new(&[receiver]);
        let mut up = ImageSet::new(&[target]);
        down.send(&fast, &[3000 * KIB; 4])?;
        let inbox = down.start_inbox(&user, 0)?;
        let send = up.start_send(&user, &[3000 * KIB; 4], "")?;
        slow.push((uplink, down, inbox, up, send));
    }
    nodes.wait_for("the slow clients are under way", TIMEOUT, |_| {
        let crossed =
            slow.iter().flat_map(|(uplink, ..)| [uplink.crossed(Direction::Up), uplink.crossed(Direction::Down)]);
        ensure(crossed.min() >= Some(32 << 10), || "a line has carried less than 32 KiB".into())
    })?;
    let mut albums: Vec<ImageSet> = nodes.register_at_each("fast")?.chunks(1).map(ImageSet::new).collect();
    let mut longest = Duration::ZERO;
    for _ in 0..24 {
        for image_set in &mut albums {
            let start = Instant::now();
            image_set.send(&fast, &[2500 * KIB, 4 * KIB, 1500 * KIB])?;
            let sent = start.elapsed();
            let start = Instant::now();
            image_set.receive(&fast)?;
            longest = longest.max(sent).max(start.elapsed());
            ensure(longest <= FAST_MAX, || format!("a fast command took {longest:.1?}"))?;
        }
    }
    // The slow clients get their images through, too. On their lines that would take a quarter of an hour.
    for (uplink, mut down, inbox, mut up, send) in slow {
        uplink.set_profile(LinkProfile::QUICK);
        down.finish_inbox(inbox, 0, TIMEOUT)?;
        up.finish_send(send, TIMEOUT)?;
        up.receive(&fast)?;
    }
    wait_empty(&mut nodes, TIMEOUT)?;
    Ok(format!("the longest fast command took {longest:.1?}"))
}
