//! `helio register`.

use std::path::{Path, PathBuf};

use clap::Args;
use client::{Client, ClientError, Rules, text_file, warn_if_public};
use proto::ids::InboxId;
use proto::name::{check_name, check_receiver};
use seal::Keys;
use serde_json::json;

use super::rules::{self, RuleArguments};
use crate::connect::{self, Nodes};
use crate::exit::{Cause, Failure};
use crate::secret_file::{Draft, file_failure, make_folder};

#[derive(Args, Debug)]
#[command(after_help = "\
A name that is registered already keeps its inbox, and the rules that the command does not name.

An ordered inbox has one receiver, which gets the images in order. The images of a pool are shared by any number of workers: see \
`helio work`. The kind is chosen when a name is first registered.

With --seal, senders encrypt images for this receiver, and no server can see them. The command makes a private key on this machine and \
prints the public one: tell it to senders, so that they can compare. Make a copy of the private key. Without it nobody can open the \
images. It is a key of the program `age`. If the file exists, its last key is used.

Examples:
  helio register gallery archive
  helio register gallery --seal
  helio register detect --pool
  helio register archive --keep-for 2d --max-bytes 500G --when-full drop-oldest
  helio register gallery@east")]
pub struct RegisterArguments {
    /// Names: letters, digits, '.', '_' and '-', at most 128 of them. `gallery@east` is a client of a linked cluster.
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    /// Make it a pool, whose images are shared by workers.
    #[arg(long)]
    pub pool: bool,
    /// Accept only images that are encrypted for this receiver.
    #[arg(long)]
    pub seal: bool,
    /// File with the private key [default: ~/.config/heliograph/NAME.seal-key]
    #[arg(long, requires = "seal", value_name = "FILE")]
    pub seal_key: Option<PathBuf>,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub rules: RuleArguments,
}

impl RegisterArguments {
    /// Whether they say more than names and keys, which older clusters understand.
    fn has_rules(&self) -> bool {
        self.pool || self.rules.change() != Rules::default()
    }
}

/// Registers the names one after the other; a known one keeps its inbox.
pub fn run(arguments: &RegisterArguments) -> Result<(), Failure> {
    for name in &arguments.names {
        // A receiver in another cluster gets its key there.
        let checked = if arguments.seal || arguments.has_rules() { check_name(name) } else { check_receiver(name) };
        checked.map_err(|reason| ClientError::NameInvalid { name: name.clone(), reason })?;
    }
    let (watch, mut client) = connect::watched(&arguments.nodes)?;
    for name in &arguments.names {
        if arguments.seal {
            register_sealed(&mut client, arguments, name)?;
            watch.on_news();
            continue;
        }
        let (inbox, more) = match arguments.has_rules() {
            true => configure(&mut client, arguments, name, "")?,
            false => (client.register(name)?, String::new()),
        };
        watch.on_news();
        if arguments.json {
            say!("{}", json!({ "name": name, "inbox": inbox.0 }));
        } else {
            say!("{name}: inbox {inbox}{more}");
        }
    }
    Ok(())
}

/// Returns the inbox, and its kind and all its rules in words, each after a comma.
fn configure(
    client: &mut Client,
    arguments: &RegisterArguments,
    name: &str,
    public: &str,
) -> Result<(InboxId, String), Failure> {
    let inbox = client.configure(name, arguments.pool, arguments.rules.change(), public)?;
    let status = client.inbox(name)?;
    let parts = status.pool.map(|_| "a pool".to_owned()).into_iter().chain(rules::text_of(&status.rules));
    Ok((inbox, parts.map(|part| format!(", {part}")).collect()))
}

fn register_sealed(client: &mut Client, arguments: &RegisterArguments, name: &str) -> Result<(), Failure> {
    let path = match &arguments.seal_key {
        Some(path) => path.clone(),
        None => connect::seal_key_path(name)?,
    };
    let keys = load_or_make(&path)?;
    let public = keys.public();
    let before = client.seals(&[name.to_owned()])?;
    let (inbox, more) = match arguments.has_rules() {
        true => configure(client, arguments, name, &public)?,
        false => (client.register_sealed(name, &public)?, String::new()),
    };
    if arguments.json {
        say!("{}", json!({ "name": name, "inbox": inbox.0, "key": public, "key_file": path.to_string_lossy() }));
        return Ok(());
    }
    say!("{name}: inbox {inbox}{more}, sealed for {public}");
    note!("The private key is in {}. Keep a copy: without it nobody can open the images.", path.display());
    if let Some(before) = before.first().filter(|before| !before.is_empty() && **before != public) {
        note!("It replaces {before}. Tell the senders: their next image is refused until they confirm the new key.");
    }
    Ok(())
}

/// The keys in the file. If there is none, it gets a new one, which only this user can read.
fn load_or_make(path: &Path) -> Result<Keys, Failure> {
    if !path.exists() {
        // The key must be safe before anybody uses it. Of two commands at once, both use the one that was stored first.
        path.parent().map_or(Ok(()), make_folder).map_err(file_failure(path))?;
        Draft::new(path, Keys::generate().to_text()).and_then(Draft::create).map_err(file_failure(path))?;
    }
    let text = text_file::read(path).map_err(file_failure(path))?;
    warn_if_public(path);
    Keys::parse(&text).map_err(|error| Failure::new(Cause::File, format!("{}: {error}", path.display())))
}
