//! A key that was revoked, has expired or was narrowed gets nothing from any route of HTTP and S3, whatever it began
//! before: uploads, sessions, thumbnails, sign-ins, presigned URLs, streams, and requests whose body is under way.
//!
//! The routes come from `/openapi.json` and from the S3 endpoint's `Operation`, so a new one fails this test until
//! `table` has it. A key that keeps its rights makes the same requests, and each must succeed.

// The unfinished uploads of such a key are deleted only when they have been idle for the usual time. A narrowed key
// that repeats an image which was already accepted may still get its receipt.

mod key_owner;
mod request;
mod signing;
mod table;

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use cluster::http::Answer;
use cluster::{Problem, problem};
use gateway::{GatewayConfig, GatewaySettings, RunningGateway, S3Endpoint, S3Secret, ThumbnailDecoder};
use proto::cluster_change::ClusterChange;
use proto::grants::Grant;
use serde_json::{Value, json};

use self::key_owner::KeyOwner;
use self::request::{Open, Request};
use self::table::{Need, Route};
use crate::fixture::{Fixture, TIMEOUT, ensure, helio, text};

const OPERATIONS: &str = include_str!("../../../net/gateway/src/s3/operation.rs");
/// After so long, `SECURITY.md` lets a key do nothing more.
const PROMISE: Duration = Duration::from_secs(1);
/// Images whose events are far more than the buffers of a connection hold.
const CROWD: usize = 256;

/// What happens to a key.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    Revoked,
    Expired,
    /// It may no longer send as `camera`.
    Name,
    /// It may no longer send to its inboxes, or read them.
    Inboxes,
}

/// A cluster, and one gateway with both endpoints.
struct Site {
    fixture: Fixture,
    http: SocketAddr,
    s3: SocketAddr,
    _gateway: RunningGateway,
}

/// A key that is about to lose rights, and what it has under way.
struct Loser {
    loss: Loss,
    owner: KeyOwner,
    requests: Vec<(Route, Request)>,
    unfinished: Vec<(Route, Open)>,
    streams: Vec<Open>,
}

pub fn run(_: bool) -> Result<String, Problem> {
    let site = Site::start()?;
    let count = check_table_is_whole(&site)?;
    check_valid_key_is_served(&site)?;

    let losses = [Loss::Revoked, Loss::Expired, Loss::Name, Loss::Inboxes];
    let mut losers = losses.into_iter().map(|loss| Loser::prepare(&site, loss)).collect::<Result<Vec<_>, _>>()?;
    site.fill_crowd()?;
    site.fixture.run("admin", "keys revoke --file lost.pem")?;
    let contents = || site.fixture.run("admin", "find --everywhere --sender camera --json");
    let before = contents()?;
    for loser in losers.iter_mut() {
        loser.begin_requests(&site)?;
    }
    for loser in losers.iter() {
        loser.lose(&site)?;
    }
    // The time is the subject here: the keys must be refused at the first try.
    thread::sleep(2 * PROMISE);

    let mut served = Vec::new();
    for loser in losers {
        let loss = loser.loss;
        served.extend(loser.still_served()?.into_iter().map(|what| format!("{loss:?}: {what}")));
    }
    ensure(served.is_empty(), || served.join("\n"))?;
    ensure(contents()? == before, || "a key without rights has changed something".to_owned())?;
    Ok(format!("{count} routes refused keys that had lost their rights"))
}

/// Returns how many routes the gateway has.
fn check_table_is_whole(site: &Site) -> Result<usize, Problem> {
    let document = Request::new(site.http, "GET /openapi.json").send()?;
    let document: Value = serde_json::from_slice(&document.body).map_err(problem("/openapi.json"))?;
    let mut offered = BTreeSet::new();
    for (path, operations) in document["paths"].as_object().into_iter().flatten() {
        let methods = operations.as_object().into_iter().flat_map(|operations| operations.keys());
        offered.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let variants = OPERATIONS.lines().skip_while(|line| !line.starts_with("pub enum Operation")).skip(1);
    let variants = variants.take_while(|line| *line != "}").filter_map(|line| line.trim().strip_suffix(','));
    offered.extend(variants.chain([table::FORM]).map(str::to_owned));
    let known: BTreeSet<String> = table::routes().iter().map(|route| route.name.to_owned()).collect();
    let differing: Vec<_> = offered.symmetric_difference(&known).collect();
    ensure(differing.is_empty(), || format!("the gateway and `table` do not both have {differing:?}"))?;
    Ok(offered.len())
}

/// So a refusal is due to the key, and not to a mistake in the table.
fn check_valid_key_is_served(site: &Site) -> Result<(), Problem> {
    let owner = KeyOwner::prepare(site, "keeper", "admin.pem")?;
    let mut failed = Vec::new();
    for route in table::routes() {
        let answer = owner.request(site, &route).send()?;
        if answer.status >= 300 {
            failed.push(shown(&route, &answer));
        }
    }
    ensure(failed.is_empty(), || format!("with a valid key:\n{}", failed.join("\n")))
}

fn shown(route: &Route, answer: &Answer) -> String {
    format!("{} ({}): {} {:.200}", route.name, route.line, answer.status, String::from_utf8_lossy(&answer.body))
}

impl Site {
    fn start() -> Result<Site, Problem> {
        let fixture = Fixture::make(&[])?;
        fs::copy(fixture.file("admin.pem"), fixture.file("lost.pem")).map_err(problem("copy"))?;
        helio(&["keys", "renew", "--dir", text(&fixture.file(""))])?;
        fs::write(fixture.file("s3.secret"), S3Secret::new_text().map_err(problem("secret"))?)
            .map_err(problem("write"))?;
        let bind = || TcpListener::bind("127.0.0.1:0").map_err(problem("listen"));
        let listener = bind()?;
        let s3 = listener.local_addr().map_err(problem("listen"))?;
        let options = fixture.options(&fixture.file("admin.pem"));
        let mut settings = GatewaySettings::new(&options);
        // Only the loss of a right may end what waits.
        settings.idle_timeout = 10 * TIMEOUT;
        let secret = Some(S3Secret::load(&fixture.file("s3.secret")).map_err(problem("secret"))?);
        settings.s3 = Some(S3Endpoint { listener, secret, upload_idle: 10 * TIMEOUT });
        let arguments = vec!["-c".to_owned(), "echo thumbnail".to_owned()];
        settings.decoder = Some(ThumbnailDecoder { program: "/bin/sh".into(), arguments, environment: Vec::new() });
        let gateway = GatewayConfig {
            options,
            spool: fixture.file(""),
            names: Vec::new(),
            report: Arc::new(|| json!({ "leader": 1, "health": { "can_stop": [1] } })),
            node: None,
            metrics: Some(Arc::new(|| Ok("images 0\n".to_owned()))),
        };
        let gateway = gateway::serve_with(bind()?, gateway, settings).map_err(problem("HTTP"))?;
        Ok(Site { fixture, http: gateway.address(), s3, _gateway: gateway })
    }

    fn fill_crowd(&self) -> Result<(), Problem> {
        let names: Vec<String> = (0..CROWD).map(|number| format!("{number}.png")).collect();
        names.iter().try_for_each(|name| fs::write(self.fixture.file(name), name)).map_err(problem("write"))?;
        self.fixture.run("admin", "register crowd")?;
        // JSON needs six bytes for each of these characters.
        let label = "\u{1}".repeat(1000);
        let words = format!("send {} --to crowd --label a={label} --label b={label}", names.join(" "));
        self.fixture.run("admin", &words).map(drop)
    }
}

impl Loss {
    fn takes(self, need: Need) -> bool {
        match need {
            Need::Nothing => false,
            Need::Key => self.is_total(),
            Need::Reading => self != Loss::Name,
            Need::Sending | Need::Administering | Need::SameRights => true,
        }
    }

    fn is_total(self) -> bool {
        matches!(self, Loss::Revoked | Loss::Expired)
    }

    /// A narrowed key may also find nothing, find its idempotency key used up, or have each image of a request refused.
    fn is_refusal(self, answer: &Answer) -> bool {
        let is_partial =
            [404, 409, 422].contains(&answer.status) || String::from_utf8_lossy(&answer.body).contains("may not send");
        answer.status == 403 || !self.is_total() && is_partial
    }
}

impl Loser {
    fn prepare(site: &Site, loss: Loss) -> Result<Loser, Problem> {
        let owner = KeyOwner::prepare(site, &format!("{loss:?}").to_lowercase(), "lost.pem")?;
        let mut requests = Vec::new();
        for route in table::routes().into_iter().filter(|route| loss.takes(route.need)) {
            // This fills the gateway's caches.
            if route.line.starts_with("GET") {
                owner.request(site, &route).send()?;
            }
            let request = owner.request(site, &route);
            requests.push((route, request));
        }
        Ok(Loser { loss, owner, requests, unfinished: Vec::new(), streams: Vec::new() })
    }

    /// Sends each request that has a body up to its last byte, and opens streams without reading them.
    fn begin_requests(&mut self, site: &Site) -> Result<(), Problem> {
        for (route, request) in self.requests.iter().filter(|(_, request)| request.has_body()) {
            self.unfinished.push((*route, request.begin()?));
        }
        if self.loss.takes(Need::Reading) {
            for line in ["GET /v1/inboxes/crowd/events", "GET {inbox}/events", "POST {inbox}/claim"] {
                let mut stream = self.owner.with_token(site, line).begin()?;
                let status = stream.finish()?.status;
                ensure(status == 200, || format!("{line}: {status}"))?;
                self.streams.push(stream);
            }
        }
        Ok(())
    }

    fn lose(&self, site: &Site) -> Result<(), Problem> {
        let mut administrator = site.fixture.administrator()?;
        let grants = administrator.grants().map_err(problem("list"))?;
        // A revoked certificate is listed under the name "revoked", which one holder has, too.
        let is_own = |grant: &Grant| grant.name == self.owner.name && grant.until_ms == 0 && !grant.is_revoked();
        let own = grants.into_iter().find(is_own);
        let own = own.ok_or_else(|| Problem(format!("{} has no grant", self.owner.name)))?;
        let narrowed = |name: &str, inboxes: &str| Grant {
            administer: false,
            send_as: vec![name.to_owned()],
            send_to: vec![inboxes.to_owned()],
            receive: vec![inboxes.to_owned()],
            ..own.clone()
        };
        let soon = (SystemTime::now() + PROMISE).duration_since(SystemTime::UNIX_EPOCH).map_err(problem("clock"))?;
        let change = match self.loss {
            Loss::Revoked => ClusterChange::Revoke(own.key),
            Loss::Expired => ClusterChange::Grant(Grant { until_ms: soon.as_millis() as u64, ..own.clone() }),
            Loss::Name => ClusterChange::Grant(narrowed("other", "*")),
            Loss::Inboxes => ClusterChange::Grant(narrowed("*", "other")),
        };
        administrator.change_cluster(change).map_err(problem("change the key"))
    }

    /// What the gateway has not refused.
    fn still_served(self) -> Result<Vec<String>, Problem> {
        let mut served = Vec::new();
        for (route, mut open) in self.unfinished {
            let answer = open.finish()?;
            if !self.loss.is_refusal(&answer) {
                served.push(format!("begun before, {}", shown(&route, &answer)));
            }
        }
        for stream in self.streams {
            let events = stream.rest()?.matches("event: image").count();
            if events >= CROWD {
                served.push(format!("a stream has told of all {events} images"));
            }
        }
        for (route, request) in &self.requests {
            let answer = request.send()?;
            if !self.loss.is_refusal(&answer) {
                served.push(shown(route, &answer));
            }
        }
        Ok(served)
    }
}
