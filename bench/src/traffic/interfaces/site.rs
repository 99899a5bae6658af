//! A cluster as users deploy it, with HTTP, S3, a client's key, and the names that the rows use.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use heliograph::{Client, Details, RouteRule};
use proto::ids::InboxSeq;
use seal::Keys;

use crate::failure::{BenchError, failed};
use crate::harness::endpoints::NodeEndpoints;
use crate::harness::programs::finish;
use crate::harness::testbed::{RECEIVER, TIMEOUT, Testbed, TestbedLayout};

/// The name under which all images are sent, and that of the client's key.
pub const SENDER: &str = "bench-camera";
pub const POOLS: [&str; 3] = ["first", "second", "third"];
/// Gets the frames of which outputs were made.
pub const FRAMES: &str = "frames";
/// Only the last rule of the route matches.
const RULES: u32 = 16;
const NAMES_TRIED: u32 = 10_000;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Site {
    pub testbed: Testbed,
    /// The key of the modules, HTTP and FTP. Its credentials for S3 lie beside it.
    pub key_file: PathBuf,
    /// The endpoints of the node that is home to `RECEIVER`, where the Rust client sends, too.
    pub http: SocketAddr,
    pub s3: SocketAddr,
    /// These names have the same nodes as `RECEIVER`, since a rate depends on whether one of those leads.
    pub route: String,
    pub sealed: String,
    pub replayed: String,
    /// The private key of `sealed`.
    pub seal_keys: Keys,
    helio: PathBuf,
    folder: PathBuf,
    /// Dropped last, because the nodes read the secret in it.
    _endpoints: NodeEndpoints,
}

impl Site {
    /// Starts three nodes of `helio`, with their data below `dir`.
    pub fn start(helio: &Path, dir: &Path) -> Result<Site, BenchError> {
        let helio = std::path::absolute(helio).map_err(failed("the program"))?;
        let mut layout = TestbedLayout::new(dir, 0)?.deployed(true).run_by(Some(&helio))?;
        let endpoints = NodeEndpoints::add_to(&mut layout)?;
        let testbed = layout.start()?;

        let ring = testbed.client()?.status().map_err(failed("the status"))?.ring;
        let nodes_of = |name: &str| Vec::from_iter(ring.successors(name).map(|member| member.node));
        let name_like = |stem: &str| {
            let mut names = (0..NAMES_TRIED).map(|number| format!("{stem}-{number}"));
            names.find(|name| nodes_of(name) == nodes_of(RECEIVER)).ok_or("no name has the nodes of the inbox")
        };
        let home = ring.home(RECEIVER).ok_or("the inbox has no home")?.node.0 as usize - 1;
        let folder = std::path::absolute(testbed.cluster.folder()).map_err(failed("--dir"))?;
        let site = Site {
            key_file: endpoints.make_key(&testbed, &helio, SENDER)?,
            http: testbed.gateways[home],
            s3: endpoints.s3[home],
            route: name_like("route")?,
            sealed: name_like("sealed")?,
            replayed: name_like("replayed")?,
            seal_keys: Keys::generate(),
            helio,
            folder,
            testbed,
            _endpoints: endpoints,
        };
        site.register()?;
        Ok(site)
    }

    /// Starts a second cluster of the same build, and links this one to it as `name`.
    pub fn link(&self, name: &str, dir: &Path) -> Result<Testbed, BenchError> {
        let other = TestbedLayout::new(dir, 0)?.deployed(true).run_by(Some(&self.helio))?.start()?;
        other.register(&[RECEIVER])?;
        let access = self.key_file.with_file_name("link.pem");
        finish(other.helio(&self.helio, &["keys", "client", "near", "--link", "--out"]).arg(&access))?;
        finish(self.helio(&["link", "add", name, &other.options.nodes[0], "--access"]).arg(&access))?;
        self.testbed.register(&[format!("{RECEIVER}@{name}")])?;
        Ok(other)
    }

    /// A command of this build, with the administrator's key.
    pub fn helio(&self, arguments: &[&str]) -> Command {
        let mut command = self.testbed.helio(&self.helio, arguments);
        command.env("HOME", &self.folder);
        command.envs(["PATH", "TMPDIR"].into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command
    }

    /// Ends a turn: no image may be left, and the histories are deleted.
    pub fn clear(&self) -> Result<(), BenchError> {
        let mut client = self.testbed.client()?;
        let names = [RECEIVER, FRAMES, &self.sealed, &self.replayed].into_iter().chain(POOLS);
        names.into_iter().try_for_each(|name| clear(&mut client, name))
    }

    fn register(&self) -> Result<(), BenchError> {
        self.testbed.register(&[RECEIVER, FRAMES, &self.replayed])?;
        POOLS.into_iter().try_for_each(|pool| self.testbed.register_pool(pool))?;
        let mut client = self.testbed.client()?;
        client.register_sealed(&self.sealed, &self.seal_keys.public()).map_err(failed("registering"))?;
        let rule = |line: u32| {
            let mut rule = RouteRule::to([RECEIVER]);
            rule.labels = Details::default().with_label("line", &line.to_string()).expect("it is a valid label");
            rule
        };
        let rules = Vec::from_iter((1..=RULES).rev().map(rule));
        let changed = client.change_route(&self.route, |route| {
            for rule in &rules {
                route.add(rule);
            }
        });
        changed.map_err(failed("making a route"))
    }
}

/// Waits until no image waits for this name, for as long as they become fewer and `check` succeeds.
pub fn wait_until_empty(
    client: &mut Client,
    name: &str,
    mut check: impl FnMut() -> Result<(), BenchError>,
) -> Result<(), BenchError> {
    let mut left = u64::MAX;
    let mut progressed = Instant::now();
    loop {
        check()?;
        let found = client.inbox(name).map_err(failed(name))?.images;
        if found == 0 {
            return Ok(());
        }
        if found < left {
            left = found;
            progressed = Instant::now();
        } else if progressed.elapsed() > TIMEOUT {
            return Err(BenchError::Check(format!("{found} images are left in {name}")));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Deletes what an inbox retains, so that a long run needs only the disk space of one turn. No image may wait there.
pub fn clear(client: &mut Client, name: &str) -> Result<(), BenchError> {
    let inbox = client.inbox(name).map_err(failed(name))?;
    if inbox.images > 0 {
        return Err(BenchError::Check(format!("{} images are left in {name}", inbox.images)));
    }
    client.delete_retained(&inbox, InboxSeq(u64::MAX)).map(drop).map_err(failed(name))
}
