//! A node whose clock is wrong admits valid keys, and refuses expired ones, at every entrance.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use cluster::nodes::NodeLocation;
use cluster::{Problem, Setup, http, problem};
use heliograph::SignInKey;
use proto::cluster_change::ClusterChange;
use proto::grants::Grant;
use proto::refusal::Refusal;
use proto::time::millis;
use serde_json::Value;

use crate::fixture::{Fixture, HELIO, TIMEOUT, dated_key, ensure, ensure_refused, eventually, folder, text};

/// Twice the time for which others remember a clock that was ahead. With a second one, that would be a majority. Nothing
/// shows from outside when it is forgotten.
const CLOCK_MEMORY: Duration = Duration::from_secs(3);

/// A cluster whose nodes have gateways, and clocks that can be shifted.
struct Site {
    fixture: Fixture,
    /// The addresses of HTTP and S3 of each node.
    gateways: Vec<[SocketAddr; 2]>,
    clocks: tempfile::TempDir,
}

pub fn run(_: bool) -> Result<String, Problem> {
    if cfg!(target_feature = "crt-static") {
        return Ok("not run: the clock of a static program cannot be shifted".to_owned());
    }
    let mut site = Site::new()?;
    site.make_keys()?;
    for (leads, days) in [(false, 120), (true, -5), (true, 120), (false, -5)] {
        let leader = site.fixture.cluster.wait_ready(TIMEOUT)?.0;
        let victim = if leads { leader } else { leader % 3 + 1 };
        symlink(days.to_string(), site.clocks.path().join(victim.to_string())).map_err(problem("shift a clock"))?;
        site.check_entrances(victim).map_err(problem(format!("n{victim} is {days} days ahead")))?;
        site.await_status(victim, days)?;
        if !leads {
            // A node does not start before its own key is valid. The others make new TLS connections to it.
            site.restart(if days > 0 { victim } else { victim % 3 + 1 })?;
            // Until it has learnt the majority's time, it judges certificates by its own clock.
            site.await_status(victim, days)?;
            eventually(|| site.check_native(victim))?;
            site.check_entrances(victim)
                .map_err(problem(format!("n{victim} is {days} days ahead, after a restart")))?;
        }
        fs::remove_file(site.clocks.path().join(victim.to_string())).map_err(problem("correct a clock"))?;
        if days > 0 {
            std::thread::sleep(CLOCK_MEMORY);
        }
    }
    eventually(|| site.wrong_clocks().and_then(|found| ensure(found.is_empty(), || format!("{found:?}"))))?;
    Ok("the majority's clocks decide when keys expire".to_owned())
}

impl Site {
    fn new() -> Result<Site, Problem> {
        let clocks = folder()?;
        fs::write(clocks.path().join("shift.c"), include_str!("shifted_clock.c")).map_err(problem("write"))?;
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o", "shift.so", "shift.c"]).current_dir(clocks.path());
        cluster::run(compiler).result()?;
        let at = text(clocks.path());
        let location = |number| {
            let prefix =
                vec!["env".to_owned(), format!("LD_PRELOAD={at}/shift.so"), format!("CLOCK_SHIFT={at}/{number}")];
            NodeLocation { prefix, ..NodeLocation::default() }
        };
        let fixture = Fixture::prepare(Setup { locations: (1..=3).map(location).collect(), ..Setup::shaped(HELIO) })?;
        let ports: Result<Vec<_>, _> = (0..6).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
        let addresses: Result<Vec<_>, _> = ports.and_then(|ports| ports.iter().map(TcpListener::local_addr).collect());
        let gateways = addresses.map_err(problem("free ports"))?.as_chunks().0.to_vec();
        let mut site = Site { fixture, gateways, clocks };
        for number in 1..=3 {
            site.start(number)?;
        }
        site.fixture.cluster.wait_ready(TIMEOUT)?;
        Ok(site)
    }

    fn start(&mut self, number: u64) -> Result<(), Problem> {
        let [http, s3] = self.gateways[number as usize - 1].map(|address| address.to_string());
        let secret = self.fixture.file("s3.secret");
        self.fixture.cluster.start_node_with(number, &["--http", &http, "--s3", &s3, "--s3-secret", text(&secret)])
    }

    fn restart(&mut self, number: u64) -> Result<(), Problem> {
        self.fixture.cluster.kill(number)?;
        self.start(number)?;
        self.fixture.cluster.wait_ready(TIMEOUT).map(drop)
    }

    /// A client's and an administrator's key that last for some more days, and two that expired yesterday.
    fn make_keys(&self) -> Result<(), Problem> {
        let fixture = &self.fixture;
        let secret = fixture.file("s3.secret");
        fixture.helio(&["register", "gallery"])?;
        for (name, end) in [("valid", 4), ("expired", -1)] {
            fixture.client(name, &["--send-to", "gallery", "--days", "90", "--s3", "--s3-secret", text(&secret)])?;
            let path = fixture.file(&format!("{name}-admin.pem"));
            fs::write(&path, dated_key(&fixture.file("authority.pem"), "admin.heliograph", end)?)
                .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o600)))
                .map_err(problem("write a key"))?;
        }
        let mut administrator = fixture.administrator()?;
        let grants = administrator.grants().map_err(problem("list the keys"))?;
        let known = grants.into_iter().find(|grant| grant.name == "expired").expect("it was made above");
        let until_ms = now_ms() - millis(Duration::from_hours(24));
        administrator.change_cluster(ClusterChange::Grant(Grant { until_ms, ..known })).map_err(problem("expire"))?;
        for number in 1..=3 {
            eventually(|| self.check_native(number))?;
        }
        fs::write(fixture.file("a.png"), "a picture").map_err(problem("write a picture"))
    }

    fn check_native(&self, number: u64) -> Result<(), Problem> {
        let refusal = |name: &str| self.fixture.refusal(number, &self.fixture.file(&format!("{name}.pem")));
        for (name, expected) in [("valid", None), ("valid-admin", None), ("expired", Some(Refusal::NotPermitted))] {
            let found = refusal(name)?;
            ensure(found == expected, || format!("node {number} answers the key {name} with {found:?}"))?;
        }
        ensure_refused(refusal("expired-admin"), "expired")
    }

    fn check_entrances(&self, number: u64) -> Result<(), Problem> {
        self.check_native(number)?;
        let [http, s3] = self.gateways[number as usize - 1];
        // The leader dates a console's sign-in.
        let token = SignInKey::random();
        let mut administrator = self.fixture.administrator()?;
        administrator.sign_in(&token).map_err(problem("sign in"))?;
        let grants = administrator.grants().map_err(problem("list the keys"))?;
        let until_ms = grants.iter().find(|grant| grant.key == token.id()).map_or(0, |grant| grant.until_ms);
        let hours = until_ms.saturating_sub(now_ms()) / 3_600_000;
        ensure((11..=12).contains(&hours), || format!("a sign-in lasts {hours} hours"))?;
        let console = format!("Bearer {}", token.reveal());
        for (bearer, status) in
            [(console, 200), (self.fixture.bearer("valid")?, 200), (self.fixture.bearer("expired")?, 403)]
        {
            let answer = http::ask(http, "GET /v1/rights", &[("Authorization", &bearer)], b"")?;
            ensure(answer.status == status, || format!("node {number}, expected {status}: {}", answer.head))?;
            // S3's clients set their clocks by this header.
            let date = answer.head.lines().find_map(|line| line.strip_prefix("date: ")).unwrap_or_default();
            let date = jiff::fmt::rfc2822::parse(date).map_err(problem(&answer.head))?.timestamp().as_millisecond();
            ensure(date.unsigned_abs().abs_diff(now_ms()) < 3_600_000, || answer.head.clone())?;
        }
        for (name, status) in [("valid", "200"), ("expired", "403")] {
            let said = self.upload(s3, name)?;
            ensure(said.ends_with(status), || format!("S3 of node {number} answers the key {name}: {said}"))?;
        }
        Ok(())
    }

    /// Returns the answer's body and status.
    fn upload(&self, s3: SocketAddr, name: &str) -> Result<String, Problem> {
        let credentials = fs::read_to_string(self.fixture.file(&format!("{name}.s3"))).map_err(problem(name))?;
        let user: Vec<&str> = credentials.lines().filter_map(|line| Some(line.split_once(" = ")?.1)).collect();
        let mut curl = self.fixture.command("curl", &self.fixture.file("admin.pem"));
        curl.args(["--silent", "--max-time", "60", "--noproxy", "*", "--write-out", "%{http_code}"]);
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &user.join(":")]);
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.args(["--upload-file", "a.png", &format!("http://{s3}/gallery/{}.png", now_ms())]);
        Ok(cluster::run(curl).stdout)
    }

    fn await_status(&self, victim: u64, days: i64) -> Result<(), Problem> {
        let direction = if days > 0 { "ahead of" } else { "behind" };
        let expected = format!("the clock of n{victim} is {} days {direction} the majority's", days.abs());
        eventually(|| self.wrong_clocks().and_then(|found| ensure(found == [&*expected], || format!("{found:?}"))))
    }

    /// What the status says about clocks.
    fn wrong_clocks(&self) -> Result<Vec<String>, Problem> {
        let mut status = self.fixture.command(HELIO, &self.fixture.file("admin.pem"));
        let said = cluster::run(status.args(["status", "--json"])).stdout;
        let status: Value = serde_json::from_str(&said).map_err(problem(&said))?;
        let troubles = status["health"]["troubles"].as_array().into_iter().flatten();
        let clocks = troubles.filter(|trouble| trouble["kind"] == "wrong_clock");
        Ok(clocks.filter_map(|trouble| trouble["reason"].as_str().map(str::to_owned)).collect())
    }
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, millis)
}
