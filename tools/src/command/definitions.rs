//! `helio definitions`: exports a cluster's configuration to a file, or applies such a file.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use admin::access::connect::{self, Nodes};
use admin::definitions::current::CurrentDefinitions;
use admin::definitions::desired::DesiredDefinitions;
use admin::definitions::links::RemoteClusters;
use admin::definitions::plan::ApplyPlan;
use admin::definitions::step::StepOutcome;
use admin::definitions::{export, limits, risks};
use admin::secret_file::StagedFile;
use admin::text::numbers::counted;
use clap::{Args, Subcommand};
use heliograph::files::text_file;
use serde_json::json;

use crate::terminal::consent::require_consent;
use crate::terminal::exit::{Cause, Failure, file_failure};
use crate::terminal::notices::{self, Stderr};

#[derive(Subcommand, Debug)]
pub enum DefinitionsCommand {
    /// Write the cluster's definitions as TOML, without any secret
    Export(ExportArguments),
    /// Show how the cluster differs from a file, and change it to match
    Apply(ApplyArguments),
}

#[derive(Args, Debug)]
#[command(after_help = "\
The file has the settings, inboxes, routes, links and the rights of keys, but no images and no secrets. The \
command needs an administrator's key.

It includes the present inbox_images_max and inbox_bytes_max. Delete these two lines if the limits should keep \
growing with the machines.

Examples:
  helio definitions export
  helio definitions export --out definitions.toml

Manual: docs/operate/production.md")]
pub struct ExportArguments {
    /// Write this file, whole or not at all, instead of printing.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    nodes: Nodes,
}

#[derive(Args, Debug)]
#[command(after_help = "\
The command checks the whole file, prints the changes, and makes them. What the file does not name stays, unless \
you add --prune. It asks before it deletes images, replaces a public key, or prunes keys or routes that are in \
use; a script needs --yes for that. It also asks before a route that is in use would refuse more images, or leave \
the inbox of its name without any. If it is interrupted, run it again.

The file's tables are [settings], [inbox.NAME], [route.NAME], [[route.NAME.rule]], [link.NAME] and [[key]]; an \
export shows their fields. Limits change at once. --prune never removes settings, public keys or receivers in \
linked clusters.

A [[key]] has `name` and `id` from an export, and `send_as`, `send_to`, `receive`, `read`, `audit`, `admin`, \
`no_manage`, `expires` or `revoked`; these replace its rights. An inbox's `seal` is its public key. A link with \
`cluster` and `image_bytes_max` needs no connection to the other cluster. --prune adds before it removes, so in a \
full cluster apply the removals first.

Examples:
  helio definitions apply definitions.toml --dry-run
  helio definitions apply definitions.toml --access east=west.pem
  helio definitions apply definitions.toml --prune

Manual: docs/operate/production.md")]
pub struct ApplyArguments {
    /// What `helio definitions export` wrote, or a file of your own.
    file: PathBuf,
    /// Only show what would change.
    #[arg(long)]
    dry_run: bool,
    /// Also remove the inboxes, limits, routes, rules and links that the file lacks, and revoke such keys.
    #[arg(long)]
    prune: bool,
    /// Do not ask, even if images are deleted or keys revoked.
    #[arg(long)]
    yes: bool,
    /// The key file for a new link, in place of its `access` in the file; may be given several times.
    #[arg(long, value_name = "LINK=FILE", value_parser = parse_access)]
    access: Vec<(String, PathBuf)>,
    #[command(flatten)]
    nodes: Nodes,
    /// Print the plan as JSON: `changes`, each with `action`, `subject` and `details`, and `kept`.
    #[arg(long)]
    json: bool,
}

/// Runs the subcommand.
pub fn run(command: &DefinitionsCommand) -> Result<(), Failure> {
    match command {
        DefinitionsCommand::Export(arguments) => export(arguments),
        DefinitionsCommand::Apply(arguments) => apply(arguments),
    }
}

fn export(arguments: &ExportArguments) -> Result<(), Failure> {
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    let former = arguments.out.as_deref().map(former_export).transpose()?.unwrap_or_default();
    let current = CurrentDefinitions::read(&mut client, arguments.nodes.deadline())?;
    let text = export::to_toml(&current);
    match &arguments.out {
        Some(path) => {
            // A nightly export must not replace the only record of a lost cluster with that of its empty successor.
            let had_names = !former.inboxes.is_empty() || !former.keys.is_empty();
            if had_names && current.inboxes.is_empty() && current.keys.is_empty() {
                return Err(irreplaceable(path, "has inboxes or keys, and this cluster has none"));
            }
            StagedFile::new(path, &text).and_then(StagedFile::renew).map_err(file_failure(path))?;
        }
        None => say!("{}", text.trim_end()),
    }
    if current.has_postponed_limits {
        note!("Some limits are postponed. The file has the values that they will have.");
    }
    // Programs can set values that the commands refuse. The day of a rebuild is too late to hear of that.
    let path = arguments.out.as_deref().unwrap_or(Path::new("the export"));
    DesiredDefinitions::parse(path, text).map(drop).map_err(|failure| {
        Failure::new(Cause::Failed, format!("the export is complete, but needs an edit before it applies: {failure}"))
    })
}

/// What `--out` would replace. Any other kind of file is refused.
fn former_export(path: &Path) -> Result<DesiredDefinitions, Failure> {
    let text = match text_file::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.map_err(file_failure(path))?,
    };
    let is_replaceable = text.trim().is_empty() || text.starts_with(export::HEADER);
    match DesiredDefinitions::parse(path, text) {
        Err(_) if !is_replaceable => Err(irreplaceable(path, "is not a file of definitions")),
        parsed => Ok(parsed.unwrap_or_default()),
    }
}

fn irreplaceable(path: &Path, reason: &str) -> Failure {
    Failure::new(Cause::File, format!("{} {reason}: move it away, or name another file", path.display()))
}

fn apply(arguments: &ApplyArguments) -> Result<(), Failure> {
    let path = &arguments.file;
    let mut desired = DesiredDefinitions::parse(path, text_file::read(path).map_err(file_failure(path))?)?;
    for (name, access) in &arguments.access {
        let unknown = || Failure::new(Cause::Usage, format!("--access: {} has no link '{name}'", path.display()));
        desired.links.get_mut(name).ok_or_else(unknown)?.access = Some(access.clone());
    }
    let options = connect::verified_options(&arguments.nodes)?;
    let monitor = connect::StallMonitor::start(&arguments.nodes, notices::print)?;
    let mut client = heliograph::Client::new(options.clone())?;
    let current = CurrentDefinitions::read(&mut client, arguments.nodes.deadline())?;
    let remotes = RemoteClusters::query(&desired, &current, &Stderr)?;
    let plan = ApplyPlan::new(&desired, &current, &remotes, arguments.prune, &Stderr)?;
    limits::check(&plan, &current, &options)?;
    risks::check_own_key(&plan, &options)?;
    show(&plan, arguments.json);
    let risks = risks::risks(&mut client, &plan, &current, &Stderr)?.join("; ");
    if !risks.is_empty() && arguments.dry_run {
        note!("This needs your consent: {risks}.");
    } else if !risks.is_empty() {
        require_consent(arguments.yes, &format!("{risks}. Go on?"), &format!("{risks}. Nothing was changed"))?;
    }
    let mut revoked = Vec::new();
    for change in plan.changes.iter().filter(|_| !arguments.dry_run) {
        let outcome = change.step.apply(&mut client).map_err(|error| {
            let failure = Failure::from(error);
            let text = format!("{}: {failure}. The changes before it are made; apply the file again", change.subject);
            Failure::new(failure.cause, text)
        })?;
        if outcome == StepOutcome::StaysRevoked {
            revoked.push(change.subject.as_str());
        }
        monitor.on_progress();
    }
    if !arguments.json {
        match plan.changes.len() - revoked.len() {
            0 => say!("nothing changes"),
            count if arguments.dry_run => say!("{} to make; this was a dry run", counted(count as u64, "change")),
            count => say!("{} made", counted(count as u64, "change")),
        }
    }
    if revoked.is_empty() {
        return Ok(());
    }
    let remedy = "All else is applied. Write `revoked = true` there, or a new cluster would admit it";
    Err(Failure::new(Cause::Refused, format!("{}: stays revoked. {remedy}", revoked.join(", "))))
}

fn show(plan: &ApplyPlan<'_>, is_json: bool) {
    if is_json {
        let changes = plan.changes.iter().map(
            |change| json!({ "action": change.action.word(), "subject": change.subject, "details": change.details }),
        );
        say!("{}", json!({ "changes": changes.collect::<Vec<_>>(), "kept": plan.kept }));
        return;
    }
    for change in &plan.changes {
        let colon = if change.details.is_empty() { "" } else { ": " };
        say!("{:<7}{}{colon}{}", change.action.word(), change.subject, change.details.join(", "));
    }
    for subject in &plan.kept {
        say!("keep   {subject} (not in the file; --prune removes it)");
    }
}

fn parse_access(text: &str) -> Result<(String, PathBuf), &'static str> {
    let (link, path) = text.split_once('=').ok_or("name the link and its key file, as in east=west.pem")?;
    Ok((link.to_owned(), path.into()))
}
