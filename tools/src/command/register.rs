//! `helio register`: creates inboxes and pools, or changes their rules.

use std::path::{Path, PathBuf};

use admin::access::connect::{self, Nodes};
use admin::inboxes::history;
use admin::inboxes::limit_changes::{DeletionEstimate, GRACE, postponed_of};
use admin::inboxes::retention::{self, RetentionArguments};
use admin::inboxes::rules::{self, RuleArguments};
use admin::secret_file::{StagedFile, make_folder};
use clap::Args;
use heliograph::{Client, ClientError, PostponedLimits, Query, Retention, Rules};
use proto::ids::InboxId;
use proto::inboxes::InboxStatus;
use proto::key_order::ORDER_BY_ORIGIN;
use proto::name::{check_name, check_receiver};
use proto::refusal::Refusal;
use seal::Keys;
use serde_json::json;

use crate::terminal::exit::{Cause, Failure, file_failure};
use crate::terminal::limit_changes::{self, LimitStart, note_grace};
use crate::terminal::notices::Stderr;

#[derive(Args, Debug)]
#[command(after_help = "\
An inbox has one receiver, which gets its images in order. A pool shares its images among any number of workers. \
The kind and a pool's order are fixed when a name is first registered. Run the command again to change limits; those that you do not \
name stay.

If a change would delete waiting or retained images, the command asks first. In a script, a limit on waiting \
images is postponed by ten minutes, and a shorter retention needs --yes.

Examples:
  helio register gallery archive
  helio register track --pool --order-by origin --retain-for 7d --retain-bytes 2T
  helio register preview --ttl 2d --max-bytes 500G --when-full drop-oldest

Manual: docs/guides/workers.md, docs/guides/history.md, docs/operate/security.md")]
pub struct RegisterArguments {
    /// Names: letters, digits, '.', '_' and '-', at most 128 of them. `gallery@east` is a receiver in a linked cluster.
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    /// Make it a pool, whose images are shared by workers.
    #[arg(long)]
    pub pool: bool,
    /// Keep the pool's images in order within each key, at one worker. The key is the `origin` of an image, which is its
    /// first sender, or else the value of the label with this name.
    #[arg(long, value_name = "KEY", requires = "pool", value_parser = parse_order)]
    pub order_by: Option<String>,
    /// Apply a limit at once and without asking, even if it deletes waiting or retained images.
    #[arg(long)]
    pub yes: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub rules: RuleArguments,
    #[command(flatten)]
    pub retention: RetentionArguments,
    #[arg(long, hide = true, value_name = "DURATION", value_parser = refuse_keep_for)]
    keep_for: Option<String>,
    /// Accept only images that are encrypted end to end for this receiver. This makes a private key on this machine,
    /// and prints the public one. Back up the private key: without it, nobody can open the images.
    #[arg(long, help_heading = "Sealed images")]
    pub seal: bool,
    /// File with the private key, in the format of `age`. If it exists, its last key is used [default:
    /// ~/.config/heliograph/NAME.seal-key]
    #[arg(long, requires = "seal", value_name = "FILE", help_heading = "Sealed images")]
    pub seal_key: Option<PathBuf>,
    /// Replace the receiver's public key by this machine's. Machines with only the former key cannot open new images.
    #[arg(long, requires = "seal", help_heading = "Sealed images")]
    pub replace_key: bool,
    #[command(flatten)]
    pub nodes: Nodes,
}

fn refuse_keep_for(_: &str) -> Result<String, &'static str> {
    Err("this flag is now --ttl, and needs a unit. `--ttl 7d` deletes images after seven days, received or not. \
         To keep received images, use --retain-for")
}

fn parse_order(text: &str) -> Result<String, String> {
    if text != ORDER_BY_ORIGIN && text.eq_ignore_ascii_case(ORDER_BY_ORIGIN) {
        return Err("write `origin` in lower case".to_owned());
    }
    check_name(text)
        .map(|()| text.to_owned())
        .map_err(|error| format!("give `origin`, or the name of a label: {error}"))
}

impl RegisterArguments {
    /// Whether the arguments set more than names and keys.
    fn has_rules(&self) -> bool {
        self.pool || self.rules.change() != Rules::default()
    }
}

/// Registers the names one after the other; a known one keeps its inbox.
pub fn run(arguments: &RegisterArguments) -> Result<(), Failure> {
    arguments.retention.check()?;
    // Before a key file is made.
    if arguments.seal && arguments.order_by.as_deref().is_some_and(|by| by != ORDER_BY_ORIGIN) {
        let text = "no node can read the labels of sealed images: use `--order-by origin`, or leave out --seal";
        return Err(Failure::new(Cause::Usage, text.to_owned()));
    }
    let is_local = arguments.seal || arguments.has_rules() || arguments.retention.is_given();
    for name in &arguments.names {
        check_receiver(name).map_err(|reason| ClientError::NameInvalid { name: name.clone(), reason })?;
        if is_local && let Some((there, link)) = name.split_once('@') {
            let text = format!(
                "{name} gets its rules and its key in its own cluster: run `helio register {there}` with these flags in {link}, \
                 and `helio register {name}` without them here"
            );
            return Err(Failure::new(Cause::Usage, text));
        }
    }
    let (monitor, mut client) = connect::monitored_for(&arguments.nodes, arguments.names.first(), &Stderr)?;
    for name in &arguments.names {
        register(&mut client, arguments, name)?;
        monitor.on_progress();
    }
    Ok(())
}

fn register(client: &mut Client, arguments: &RegisterArguments, name: &str) -> Result<(), Failure> {
    let mut loss = explain_limits(client, name, arguments.rules.change().limits())?;
    let mut retention = None;
    if arguments.retention.is_given() {
        retention = Some(explain_retention(client, arguments, name, &mut loss)?);
    }
    let start = limit_changes::confirm(loss, arguments.yes)?;
    let sealing = if arguments.seal { Some(RecipientKey::prepare(client, arguments, name)?) } else { None };
    let public = sealing.as_ref().map_or("", |sealing| &sealing.public);
    let RegisterOutcome { inbox, mut words, postponed } = match (arguments.has_rules(), arguments.seal) {
        (true, _) => configure(client, arguments, name, public, start)?,
        (false, true) => RegisterOutcome { inbox: client.register_sealed(name, public)?, ..RegisterOutcome::default() },
        // A full log refuses registering, but must take the retention that frees space.
        (false, false)
            if retention.is_some()
                && let Some(known) = history::for_inbox(client, name)? =>
        {
            RegisterOutcome { inbox: known.inbox, ..RegisterOutcome::default() }
        }
        (false, false) => RegisterOutcome { inbox: client.register(name)?, ..RegisterOutcome::default() },
    };
    let mut fields = json!({ "name": name, "inbox": inbox.0 });
    // `deletes` and `deletes_retained` count the waiting and the retained images that the change deletes. `postponed`
    // has a change that begins later.
    if arguments.has_rules() {
        fields["deletes"] = json!(loss.images);
        fields["postponed"] = json!(postponed.as_ref().map(rules::json_of_postponed));
    }
    if let Some([before, retention]) = retention {
        client.change_retention(
            &InboxStatus { name: name.to_owned(), inbox, ..InboxStatus::default() },
            before,
            retention,
        )?;
        fields["retention"] = retention::json_of(retention);
        words.push(retention::text_of(retention));
    }
    if arguments.has_rules() || retention.is_some() {
        fields["deletes_retained"] = json!(loss.retained());
    }
    if let Some(sealing) = &sealing {
        fields["key"] = json!(public);
        fields["key_file"] = json!(sealing.path.to_string_lossy());
        words.push(format!("sealed for {public}"));
    }
    if arguments.json {
        say!("{fields}");
    } else {
        if !arguments.has_rules() && is_pool(client, name) {
            words.insert(0, "a pool".to_owned());
        }
        words.insert(0, format!("inbox {inbox}"));
        words.extend(postponed.as_ref().map(rules::text_of_postponed));
        say!("{name}: {}", words.join(", "));
        if let Some(sealing) = &sealing {
            sealing.advise();
        }
    }
    if let Some(postponed) = postponed.filter(|_| start == LimitStart::AfterGrace) {
        note_grace(postponed.begins_in);
    }
    Ok(())
}

/// Only for the output. The name is registered already, so a lookup that fails must not fail the command.
fn is_pool(client: &mut Client, name: &str) -> bool {
    client.inbox(name).is_ok_and(|status| status.pool.is_some())
}

/// Says what the limits mean, and how many images they delete.
fn explain_limits(client: &mut Client, name: &str, change: Rules) -> Result<DeletionEstimate, Failure> {
    let mut loss = DeletionEstimate::default();
    if change == Rules::default() {
        return Ok(loss);
    }
    let inbox = match client.inbox(name) {
        Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) => InboxStatus::default(),
        inbox => inbox?,
    };
    let postponed = postponed_of(client, Some(inbox.inbox))?.map(|postponed| postponed.change);
    let meaning =
        rules::describe_limits(change, inbox.rules.changed_by(postponed.unwrap_or_default()).changed_by(change));
    for sentence in &meaning {
        note!("{name}: {sentence}.");
    }
    if inbox.inbox != InboxId::default() {
        loss.add(client, &inbox, change, &Stderr)?;
        loss.add_expiring(client, &inbox, change, &Stderr)?;
    }
    if loss.images == 0 && !meaning.is_empty() {
        note!("{name}: this change deletes no waiting image now.");
    }
    Ok(loss)
}

/// Returns the former retention and the new one. Says both, and adds what the change deletes.
fn explain_retention(
    client: &mut Client,
    arguments: &RegisterArguments,
    name: &str,
    loss: &mut DeletionEstimate,
) -> Result<[Option<Retention>; 2], Failure> {
    // The node must be up to date.
    client.find(&Query::everywhere().at(0))?;
    let Some(inbox) = history::for_inbox(client, name)? else {
        return Ok([None, arguments.retention.applied_to(None)]);
    };
    let after = arguments.retention.applied_to(inbox.retention);
    if after != inbox.retention {
        note!(
            "{name}: so far it {}; after this change it {}.",
            retention::text_of(inbox.retention),
            retention::text_of(after)
        );
    }
    let keep_ms = client.inbox(name)?.rules.changed_by(arguments.rules.change()).keep_ms;
    let is_shorter =
        |keep_ms: &u64| after.is_some_and(|after| !after.is_off() && *keep_ms < after.for_ms.unwrap_or(u64::MAX));
    if let Some(keep_ms) = keep_ms.filter(is_shorter) {
        note!(
            "{name}: --ttl deletes retained images sooner, {} after they were accepted.",
            rules::duration_in_words(keep_ms)
        );
    }
    loss.add_trimmed(client, &inbox, after, &Stderr)?;
    Ok([inbox.retention, after])
}

#[derive(Default)]
struct RegisterOutcome {
    inbox: InboxId,
    /// The inbox's kind and its rules, in words.
    words: Vec<String>,
    postponed: Option<PostponedLimits>,
}

fn configure(
    client: &mut Client,
    arguments: &RegisterArguments,
    name: &str,
    public: &str,
    start: LimitStart,
) -> Result<RegisterOutcome, Failure> {
    let change = arguments.rules.change();
    let at_once = if start == LimitStart::Now { change } else { change.without_limits() };
    let inbox = client.configure_as(
        name,
        arguments.pool,
        arguments.order_by.as_deref().unwrap_or_default(),
        at_once,
        public,
    )?;
    let status = client.inbox(name)?;
    if start == LimitStart::AfterGrace {
        client.postpone_limits(Some(&status), change.limits(), GRACE)?;
    }
    let order = status.order.as_deref().map(admin::inboxes::order::rule_of);
    let words = status
        .pool
        .map(|_| "a pool".to_owned())
        .into_iter()
        .chain(order)
        .chain(rules::text_of(&status.rules))
        .collect();
    Ok(RegisterOutcome { inbox, words, postponed: postponed_of(client, Some(inbox))? })
}

/// The recipient key of a name that is being registered.
struct RecipientKey {
    path: PathBuf,
    public: String,
    replaced: Option<String>,
}

impl RecipientKey {
    fn prepare(client: &mut Client, arguments: &RegisterArguments, name: &str) -> Result<RecipientKey, Failure> {
        let path = match &arguments.seal_key {
            Some(path) => path.clone(),
            None => connect::seal_key_path(name)?,
        };
        let before = client.seals(&[name.to_owned()])?.pop().filter(|before| !before.is_empty());
        // A new file would stand where the receiver's real key belongs.
        if let Some(before) = &before
            && !arguments.replace_key
            && (!path.exists() || connect::seal_keys(&path)?.public() != *before)
        {
            let text = format!(
                "{name} is sealed for {before}, which is not the last key in {}. Nothing was changed. Copy the file \
                 with that key there. If it is lost, add --replace-key",
                path.display()
            );
            return Err(Failure::new(Cause::Refused, text));
        }
        let public = load_or_make(&path)?.public();
        let replaced = before.filter(|before| *before != public);
        Ok(RecipientKey { path, public, replaced })
    }

    fn advise(&self) {
        note!("The private key is in {}. Keep a copy: without it nobody can open the images.", self.path.display());
        if let Some(before) = &self.replaced {
            note!(
                "It replaces {before}. Tell the senders: their next image is refused until they confirm the new key."
            );
            note!("Keep the former private key, too: images that wait already open only with that one.");
        }
    }
}

/// The keys in the file. If there is none, it gets a new one, which only this user can read.
fn load_or_make(path: &Path) -> Result<Keys, Failure> {
    if !path.exists() {
        // The key must be safe before anybody uses it. Of two commands at once, both use the one that was stored first.
        path.parent().map_or(Ok(()), make_folder).map_err(file_failure(path))?;
        StagedFile::new(path, Keys::generate().to_text()).and_then(StagedFile::create).map_err(file_failure(path))?;
    }
    Ok(connect::seal_keys(path)?)
}
