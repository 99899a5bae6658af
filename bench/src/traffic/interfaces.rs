//! Every way in and out of a cluster. A row replaces one end of the Rust client, or puts workers between the two.
//!
//! A turn moves a batch of images from end to end, and its time ends at the last arrival. Both ends run at once,
//! except that replays and the archiver begin with stored images.

pub mod arguments;
pub mod arrivals;
mod background;
pub mod batch;
mod command_line;
pub mod files;
mod ftp;
pub mod http;
pub mod modules;
pub mod native;
mod s3;
pub mod site;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;

use clap::ValueEnum;

use self::batch::Batch;
use self::ftp::FtpServer;
use self::modules::{Interpreters, Language, Script};
use self::site::Site;
use crate::failure::BenchError;
use crate::harness::testbed::{RECEIVER, Testbed};

/// A row of `bench interfaces`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Interface {
    /// The Rust client sends to an inbox, and receives from it
    Rust,
    /// The same through a route of 16 rules
    Route,
    /// The same with an idempotency key for each image
    Idempotency,
    /// The same with sealed images
    Sealed,
    /// The same to a second cluster, which shares this machine
    Link,
    /// The same as a replay from a history
    Replay,
    /// `helio send` sends a directory
    Send,
    /// `helio send --watch` finds a backlog
    Watch,
    /// `helio inbox` stores files
    Inbox,
    /// `helio archive` moves a backlog into a directory
    Archive,
    /// One POST for each image
    HttpSend,
    /// One GET for each image, on up to 16 connections
    HttpReceive,
    /// One PutObject for each image
    S3Send,
    /// One GetObject and DeleteObject for each image, on up to 16 connections
    S3Receive,
    /// Up to 16 cameras upload to the FTP server, without labels
    Ftp,
    /// A stream in Python
    PythonSend,
    /// A receiver in Python
    PythonReceive,
    /// A stream in Python's asyncio
    AsyncioSend,
    /// A receiver in Python's asyncio
    AsyncioReceive,
    /// A stream in TypeScript
    TypescriptSend,
    /// A receiver in TypeScript
    TypescriptReceive,
    /// 16 workers in Rust share a pool, and make no results
    Pool,
    /// Three pools in a row, each with a worker in Rust that passes the image on
    ThreePools,
    /// A worker in Rust makes small results
    RustWork,
    /// The same in Python
    PythonWork,
    /// The same in Python's asyncio
    AsyncioWork,
    /// The same in TypeScript
    TypescriptWork,
    /// The same with `helio work --jobs 4`, which starts a process for each image
    Work,
    /// A worker in Rust makes the images as outputs: 200 of each frame, or 16 MiB
    RustOutputs,
    /// The same in Python
    PythonOutputs,
    /// The same in TypeScript
    TypescriptOutputs,
    /// The same with `helio work`, whose command copies files
    WorkOutputs,
}

/// A cluster, and the further programs that the chosen rows need. The fields are dropped in this order.
pub struct Interfaces {
    scripts: BTreeMap<Language, Script>,
    ftp: Option<FtpServer>,
    linked: Option<Testbed>,
    pub site: Site,
    /// Counts the turns, so that each has its own idempotency keys.
    turn: u64,
}

impl Interface {
    /// Fails with the remedy if this machine lacks an interpreter or a module for the row.
    pub fn check(self, interpreters: &Interpreters) -> Result<(), BenchError> {
        if self == Interface::Ftp {
            return FtpServer::check(interpreters);
        }
        self.language().map_or(Ok(()), |language| interpreters.check(language))
    }

    pub fn uses_python(self) -> bool {
        self == Interface::Ftp || matches!(self.language(), Some(Language::Python | Language::Asyncio))
    }

    pub fn uses_node(self) -> bool {
        self.language() == Some(Language::TypeScript)
    }

    fn language(self) -> Option<Language> {
        use Interface as Row;
        match self {
            Row::PythonSend | Row::PythonReceive | Row::PythonWork | Row::PythonOutputs => Some(Language::Python),
            Row::AsyncioSend | Row::AsyncioReceive | Row::AsyncioWork => Some(Language::Asyncio),
            Row::TypescriptSend | Row::TypescriptReceive | Row::TypescriptWork | Row::TypescriptOutputs => {
                Some(Language::TypeScript)
            }
            _ => None,
        }
    }
}

impl Interfaces {
    /// Starts nodes of `helio` below `dir`, and what these rows need. Only they can be measured, and `Interface::Rust`.
    pub fn start(
        helio: &Path,
        dir: &Path,
        interpreters: &Interpreters,
        rows: &[Interface],
    ) -> Result<Interfaces, BenchError> {
        let site = Site::start(helio, dir)?;
        let mut scripts = BTreeMap::new();
        for language in rows.iter().filter_map(|row| row.language()) {
            if let Entry::Vacant(entry) = scripts.entry(language) {
                entry.insert(Script::start(&site, &site.testbed.urls(), interpreters, language)?);
            }
        }
        let ftp = if rows.contains(&Interface::Ftp) { Some(FtpServer::start(&site, interpreters)?) } else { None };
        let linked = if rows.contains(&Interface::Link) { Some(site.link(native::LINK, dir)?) } else { None };
        Ok(Interfaces { scripts, ftp, linked, site, turn: 0 })
    }

    /// Runs one turn, and returns its images a second. Fails unless each image has arrived once, and intact.
    pub fn measure(&mut self, row: Interface, batch: &Batch) -> Result<f64, BenchError> {
        use Interface as Row;
        const STARTED: &str = "`start` got this row";
        self.turn += 1;
        let site = &self.site;
        let script = row.language().and_then(|language| self.scripts.get_mut(&language));
        let rate = match row {
            Row::Rust => native::direct(site, batch, RECEIVER),
            Row::Route => native::direct(site, batch, &site.route),
            Row::Idempotency => native::with_idempotency_keys(site, batch, self.turn),
            Row::Sealed => native::sealed(site, batch),
            Row::Link => native::linked(site, batch, self.linked.as_ref().expect(STARTED)),
            Row::Replay => native::replayed(site, batch, self.turn),
            Row::Send => command_line::send(site, batch),
            Row::Watch => command_line::watch(site, batch),
            Row::Inbox => command_line::inbox(site, batch),
            Row::Archive => command_line::archive(site, batch),
            Row::HttpSend => http::send(site, batch),
            Row::HttpReceive => http::receive(site, batch),
            Row::S3Send => s3::send(site, batch, self.turn),
            Row::S3Receive => s3::receive(site, batch),
            Row::Ftp => self.ftp.as_mut().expect(STARTED).send(site, batch),
            Row::PythonSend | Row::AsyncioSend | Row::TypescriptSend => script.expect(STARTED).send(site, batch),
            Row::PythonReceive | Row::AsyncioReceive | Row::TypescriptReceive => {
                script.expect(STARTED).receive(site, batch)
            }
            Row::Pool => native::pool(site, batch),
            Row::ThreePools => native::three_pools(site, batch),
            Row::RustWork => native::worker(site, batch),
            Row::PythonWork | Row::AsyncioWork | Row::TypescriptWork => script.expect(STARTED).work(site, batch),
            Row::Work => command_line::work(site, batch),
            Row::RustOutputs => native::outputs(site, batch),
            Row::PythonOutputs | Row::TypescriptOutputs => script.expect(STARTED).outputs(site, batch, RECEIVER),
            Row::WorkOutputs => command_line::outputs(site, batch),
        }?;
        site.clear()?;
        Ok(rate)
    }

    /// As `measure`, for the outputs of a module, and to another inbox, which the caller clears.
    pub fn measure_outputs(&mut self, row: Interface, batch: &Batch, to: &str) -> Result<f64, BenchError> {
        let script = row.language().and_then(|language| self.scripts.get_mut(&language));
        let rate = script.expect("`start` got this row").outputs(&self.site, batch, to)?;
        self.site.clear()?;
        Ok(rate)
    }
}
