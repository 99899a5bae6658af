//! One directory: what `helio log verify` says, what `helio node` does, and whether the two agree.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use cluster::address::{free_ports, own_address};
use cluster::random::Random;
use cluster::timeout::SHORT_TIMEOUT;
use cluster::wait::poll;
use cluster::{NodeProcess, Problem, Shape, discards, node_arguments, problem, run};
use heliograph::{ClientError, status_of};
use proto::ids::ClusterId;
use proto::refusal::Refusal;
use serde_json::Value;

use crate::HELIO;
use crate::damage::Damage;
use crate::template::Member;
use crate::template::{FileKind, Template};

const POLL: Duration = Duration::from_millis(1);
/// Exit codes of `helio log verify`, by its judgement.
const CODES: [(&str, i32); 7] =
    [("empty", 0), ("clean", 0), ("torn", 11), ("uncertain", 12), ("rot", 13), ("refuses", 14), ("incomplete", 16)];
/// Exit code of a node that refuses its directory.
const REFUSED: i32 = 5;

/// The outcome for one directory.
#[derive(Debug)]
pub struct Outcome {
    /// As `helio log verify` said.
    pub judgement: String,
    pub is_repaired: bool,
    /// The output of both, for people.
    pub said: String,
    /// What is wrong.
    pub wrong: Option<String>,
}

/// A place where directories are tried, one after the other.
pub struct TrialFolder {
    folder: PathBuf,
    ip: String,
    nobody: Vec<u16>,
    cores: u16,
}

impl TrialFolder {
    pub fn new(folder: PathBuf) -> Result<TrialFolder, Problem> {
        fs::create_dir_all(&folder).map_err(problem("cannot make a folder"))?;
        let ip = own_address();
        let nobody = free_ports(ip, 6).map_err(problem("no ports"))?;
        Ok(TrialFolder { folder, ip: ip.to_string(), nobody, cores: Shape::from_environment()?.cores })
    }

    /// Where the directory is.
    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Makes a fresh directory with this damage.
    pub fn lay_out(&self, template: &Template, damage: &Damage) -> Result<(), Problem> {
        let data = self.data();
        if data.exists() {
            fs::remove_dir_all(&data).map_err(problem("cannot remove the last directory"))?;
        }
        template.lay_out(&data)?;
        damage.apply(&data).map_err(problem(damage))
    }

    /// Verifies the directory, starts the node with it, ends the node, and verifies again.
    pub fn run(&self, member: Member, random: &mut Random, damage: Option<&Damage>) -> Result<Outcome, Problem> {
        let mut prediction = verify(&self.data())?;
        // Checked now, because a start that is killed may remove the evidence.
        let is_state_lost = prediction.is_state_lost();
        let is_lone = member.nodes == 1;
        let mut wrong = None;
        if random.percent(30) {
            // Killed in the middle of its repairs, or of its first writes.
            let seen =
                self.start(member, Ending::Early(Duration::from_micros(random.between(1_000, 25_000))), false)?;
            let after = verify(&self.data())?;
            wrong = compare_early(&prediction, &after, &seen, is_lone)
                .map(|wrong| format!("after an early kill: {wrong}: {}; before: {}", after.text, prediction.text));
            prediction = after;
        } else if random.percent(30) {
            let (code, text) = repair(&self.data())?;
            let after = verify(&self.data())?;
            wrong = compare_repaired(&prediction, code, &after, is_lone).map(|wrong| {
                format!("after `log repair --yes`: {wrong}: {text}{}; before: {}", after.text, prediction.text)
            });
            prediction = after;
        }
        let ending = if random.percent(50) { Ending::Kill } else { Ending::Stop };
        let seen = self.start(member, ending, is_state_lost)?;
        let after = verify(&self.data())?;
        let wrong = wrong
            .or_else(|| compare(&prediction, &seen, damage, is_lone))
            .or_else(|| {
                compare_after(&prediction, &after, is_lone)
                    .map(|wrong| format!("after the start: {wrong}: {}", after.text))
            })
            .map(|wrong| format!("{wrong}; `log verify` said: {}; the node said: {}", prediction.summary(), seen.log));
        Ok(Outcome {
            judgement: prediction.judgement().to_owned(),
            is_repaired: !prediction.repairs().is_empty(),
            said: format!("{}\n{}", prediction.text, seen.log),
            wrong,
        })
    }

    /// Starts the node alone: nothing listens at the addresses of the others.
    fn start(&self, member: Member, ending: Ending, is_state_lost: bool) -> Result<Observation, Problem> {
        let log = self.folder.join("node.log");
        let seen = self.run_node(member, ending, is_state_lost, &log)?;
        discards::check(&log)?;
        Ok(seen)
    }

    fn run_node(
        &self,
        member: Member,
        ending: Ending,
        is_state_lost: bool,
        log: &Path,
    ) -> Result<Observation, Problem> {
        if log.exists() {
            fs::remove_file(log).map_err(problem("cannot remove the last log"))?;
        }
        let mut process = NodeProcess::start(&mut self.command(member), log).map_err(problem("cannot start a node"))?;
        let mut seen = Observation::default();
        if let Ending::Early(after) = ending {
            thread::sleep(after);
            process.kill().map_err(problem("cannot kill a node"))?;
            seen.log = fs::read_to_string(log).map_err(problem("a node's log"))?;
            return Ok(seen);
        }
        // A line is complete only with its end.
        let address_in = |text: &str| {
            let line = text.lines().find(|line| line.contains("listening") && text.ends_with('\n'))?;
            Some(line.split("clients=").nth(1)?.split(' ').next()?.to_owned())
        };
        let look = || (process.ended(), fs::read_to_string(log).ok().and_then(|text| address_in(&text)));
        let (ended, address) = poll(SHORT_TIMEOUT, POLL, look, |found| !matches!(found, (Ok(None), None)));
        seen.log = fs::read_to_string(log).map_err(problem("a node's log"))?;
        if let Some(status) = ended.map_err(problem("a node"))? {
            seen.code = status.code().or(Some(-1));
            return Ok(seen);
        }
        let Some(address) = address else {
            seen.error = Some(format!("it neither serves nor ends within {SHORT_TIMEOUT:?}"));
            return Ok(seen);
        };
        seen.is_healing = is_healing(&address, is_state_lost);
        if let Some(status) = process.ended().map_err(problem("a node"))? {
            seen.error = Some(format!("it ended by itself: {status}"));
        } else if ending == Ending::Kill {
            process.kill().map_err(problem("cannot kill a node"))?;
        } else {
            process.terminate().map_err(problem("cannot stop a node"))?;
            match process.wait(SHORT_TIMEOUT).map_err(problem("a node"))? {
                Some(status) if status.success() => {}
                other => seen.error = Some(format!("it does not stop cleanly: {other:?}")),
            }
        }
        seen.log = fs::read_to_string(log).map_err(problem("a node's log"))?;
        Ok(seen)
    }

    fn command(&self, member: Member) -> Command {
        let Member { node, nodes } = member;
        let ip = &self.ip;
        let mut command = cluster::command(HELIO);
        command.args(node_arguments(node, self.cores, self.data())).arg("--exit-with-parent");
        command.args([format!("--client={ip}:0"), format!("--peer={ip}:0")]);
        command.args(["--segment-bytes=1048576", "--cache-bytes=8388608", "--reserve-bytes=67108864"]);
        for (number, ports) in (1..=nodes).zip(self.nobody.chunks(2)) {
            command.arg(format!("--member={number}={ip}:{},{ip}:{}", ports[0], ports[1]));
        }
        command
    }
}

/// Asks a node whether its log heals. A node that lost its state takes no clients, because it does not know the members.
fn is_healing(address: &str, is_state_lost: bool) -> Result<bool, String> {
    let ask = || match status_of(address, None, ClusterId::UNKNOWN, SHORT_TIMEOUT) {
        Err(ClientError::Refused { refusal: Refusal::NotReady, .. }) if is_state_lost => Ok(true),
        answer => answer.map(|status| status.is_repairing_log),
    };
    // It refuses until it is ready.
    let answer = poll(SHORT_TIMEOUT, POLL, ask, |answer| !matches!(answer, Err(ClientError::Refused { .. })));
    answer.map_err(|error| error.to_string())
}

/// How a start ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// SIGKILL after this time, however far the start is.
    Early(Duration),
    /// SIGKILL once it serves.
    Kill,
    /// SIGTERM once it serves.
    Stop,
}

/// What a node did.
#[derive(Debug)]
struct Observation {
    log: String,
    /// Its exit code, if it ended by itself.
    code: Option<i32>,
    is_healing: Result<bool, String>,
    error: Option<String>,
}

impl Default for Observation {
    fn default() -> Observation {
        Observation { log: String::new(), code: None, is_healing: Err("it was not asked".to_owned()), error: None }
    }
}

impl Observation {
    fn repairs(&self) -> BTreeSet<&str> {
        self.log.lines().filter_map(|line| line.split("repaired: ").nth(1)).collect()
    }
}

/// What `helio log verify` said.
pub struct Prediction {
    code: i32,
    value: Value,
    pub text: String,
}

/// Runs `helio log verify`.
pub fn verify(data: &Path) -> Result<Prediction, Problem> {
    let ran = run(cluster::command(HELIO).args(["log", "verify", "--json"]).arg(data));
    Ok(Prediction { code: ran.code, value: ran.stdout.parse().unwrap_or(Value::Null), text: ran.said() })
}

/// Runs `helio log repair --yes`. Returns exit code and output.
pub fn repair(data: &Path) -> Result<(i32, String), Problem> {
    let ran = run(cluster::command(HELIO).args(["log", "repair", "--yes"]).arg(data));
    Ok((ran.code, ran.said()))
}

impl Prediction {
    /// The judgement of the log, in one word.
    pub fn judgement(&self) -> &str {
        self.value["log"]["judgement"].as_str().unwrap_or("nothing")
    }

    /// Whether it found nothing wrong, also in single files.
    pub fn is_whole(&self) -> bool {
        self.code == 0 && self.value["faults"].as_array().is_some_and(Vec::is_empty)
    }

    fn next_start(&self) -> &str {
        self.value["log"]["next_start"].as_str().unwrap_or_default()
    }

    fn repairs(&self) -> BTreeSet<&str> {
        self.value["repairs"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
    }

    fn unusable_snapshots(&self) -> Vec<u64> {
        let snapshots = self.value["snapshots"].as_array().into_iter().flatten();
        let unusable = snapshots.filter(|snapshot| snapshot["usable"] == false);
        unusable.filter_map(|snapshot| snapshot["index"].as_u64()).collect()
    }

    /// Neither a snapshot nor an entry is left.
    fn is_state_lost(&self) -> bool {
        let snapshots = self.value["snapshots"].as_array().map_or(0, Vec::len);
        let evidence = self.value["evidence"].as_str().unwrap_or_default();
        evidence.contains("(intact up to index 0,") && self.unusable_snapshots().len() == snapshots
    }

    fn summary(&self) -> String {
        match self.value.is_null() {
            true => self.text.clone(),
            false => {
                format!("{} evidence {} repairs {}", self.next_start(), self.value["evidence"], self.value["repairs"])
            }
        }
    }
}

/// Returns where the start differs from what `helio log verify` said.
fn compare(prediction: &Prediction, seen: &Observation, damage: Option<&Damage>, is_lone: bool) -> Option<String> {
    if prediction.text.contains("panicked") || seen.log.contains("panicked") {
        return Some("a panic".to_owned());
    }
    if let Some(error) = &seen.error {
        return Some(error.clone());
    }
    let known = CODES.iter().find(|(judgement, _)| *judgement == prediction.value["judgement"]);
    if known.is_none_or(|(_, code)| *code != prediction.code) {
        return Some(format!("`log verify` ended with {} and {:?}", prediction.code, prediction.judgement()));
    }
    if prediction.code == 16
        && damage.is_some_and(|damage| damage.paths().all(|path| path.extension() != Some("chk".as_ref())))
    {
        return Some("`log verify` misses images in chunk files that are whole".to_owned());
    }
    if prediction.judgement() == "refuses" {
        let text = prediction.next_start().trim_start_matches("the node will refuse to start: ").split_whitespace();
        let is_same = seen.log.contains(&text.collect::<Vec<_>>().join(" "))
            || damage.is_some_and(|damage| explains_other_reason(damage, prediction, seen));
        return match seen.code {
            Some(REFUSED) if is_same => None,
            Some(REFUSED) => Some("the node refuses for another reason".to_owned()),
            other => Some(format!("the node should have refused to start: {other:?}")),
        };
    }
    if let Some(code) = seen.code {
        return Some(format!("the node should have started, but ended with {code}"));
    }
    let mut found =
        format!("found {} unusable_snapshots={:?}", prediction.next_start(), prediction.unusable_snapshots());
    if let Some(evidence) = prediction.value["evidence"].as_str() {
        found.push_str(&format!(" evidence={evidence}"));
    }
    if !seen.log.lines().any(|line| line.ends_with(&found)) {
        return Some(format!("the node should have said {found:?}"));
    }
    if prediction.repairs() != seen.repairs() {
        return Some("the repairs differ".to_owned());
    }
    let heals = matches!(prediction.judgement(), "rot" | "uncertain");
    if heals && is_lone && seen.is_healing == Ok(false) {
        return None; // A lone node is healed as soon as it leads.
    }
    if seen.is_healing != Ok(heals) {
        return Some(format!("asked whether its log heals, it said {:?}", seen.is_healing));
    }
    None
}

/// Whether the node is right to refuse in other words than `log verify`.
fn explains_other_reason(damage: &Damage, prediction: &Prediction, seen: &Observation) -> bool {
    // `log verify` takes the node's number from the marker; the node knows it from its configuration.
    if damage.file_kind == FileKind::Marker {
        return true;
    }
    // Cores read their files side by side, so either of two damaged chunk files may be found first.
    let named_by = |text: &str| damage.paths().find(|path| text.contains(&format!("{}: ", path.display())));
    let refusal = seen.log.lines().last().unwrap_or_default();
    let files = named_by(prediction.next_start()).zip(named_by(refusal));
    damage.file_kind == FileKind::ChunkFile && files.is_some_and(|(one, other)| one.parent() != other.parent())
}

/// Checks the directory after a start that went as expected.
fn compare_after(prediction: &Prediction, after: &Prediction, is_lone: bool) -> Option<String> {
    if prediction.judgement() == "refuses" {
        if prediction.value != after.value {
            return Some("a node that refused to start changed something".to_owned());
        }
        return None;
    }
    if !after.repairs().is_empty() {
        return Some("something still has to be repaired".to_owned());
    }
    let expected = may_follow(prediction.judgement(), is_lone);
    if !expected.contains(&after.judgement()) {
        return Some(format!("expected {expected:?}, found {:?}", after.judgement()));
    }
    None
}

/// Checks the directory after `log repair --yes`.
fn compare_repaired(prediction: &Prediction, code: i32, after: &Prediction, is_lone: bool) -> Option<String> {
    let expected = if prediction.judgement() == "refuses" { prediction.code } else { 0 };
    if code != expected {
        return Some(format!("it ended with {code}"));
    }
    if after.judgement() == "torn" {
        return Some("an unfinished last round is still there".to_owned());
    }
    compare_after(prediction, after, is_lone)
}

/// Checks the directory after a start that was killed at any moment.
fn compare_early(prediction: &Prediction, after: &Prediction, seen: &Observation, is_lone: bool) -> Option<String> {
    if seen.log.contains("panicked") {
        return Some("a panic".to_owned());
    }
    if prediction.judgement() == "refuses" {
        if prediction.value != after.value {
            return Some("a node that refused to start changed something".to_owned());
        }
        return None;
    }
    // A log that heals may have lost segments, so that another one is the last.
    let heals = matches!(prediction.judgement(), "rot" | "uncertain");
    if !heals && !without_lengths(&after.repairs()).is_subset(&without_lengths(&prediction.repairs())) {
        return Some("there is more to repair".to_owned());
    }
    let expected = may_follow(prediction.judgement(), is_lone);
    if !expected.contains(&after.judgement()) {
        return Some(format!("expected {expected:?}, found {:?}", after.judgement()));
    }
    None
}

/// A kill in the middle of a repair may leave a file at any length between the damaged and the right one.
fn without_lengths(repairs: &BTreeSet<&str>) -> BTreeSet<String> {
    let without = |repair: &&str| match repair.split_once(" at ").zip(repair.split_once(" bytes")) {
        Some(((before, _), (_, after))) => format!("{before}{after}"),
        None => (*repair).to_owned(),
    };
    repairs.iter().map(without).collect()
}

/// Possible judgements of a directory after its node ran and was killed at any moment.
fn may_follow(judgement: &str, is_lone: bool) -> &'static [&'static str] {
    match judgement {
        // A lone node leads, and may be killed in the middle of a round.
        "clean" | "torn" | "uncertain" if is_lone => &["clean", "torn", "uncertain"],
        "clean" => &["clean"],
        // Killed before the torn round was dropped.
        "torn" => &["torn", "clean"],
        "uncertain" => &["uncertain"],
        "rot" => &["rot"],
        _ => &["empty"],
    }
}
