//! `helio console`: signs the user in to the web console with their key, wherever the nodes serve HTTP.

use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use admin::access::connect::{self, Nodes, StallMonitor};
use clap::Args;
use heliograph::{Client, ClientError, KeySource, Options, SignInKey, read_key_file};
use proto::refusal::Refusal;

use crate::process::signals;
use crate::server::gateways;
use crate::terminal::exit::{Failure, refusal_of};
use crate::terminal::notices;

/// How often the command checks whether it should end.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Args, Debug)]
#[command(after_help = "\
This serves the console on this machine until Ctrl-C, and prints a link that signs you in. The link works once, \
and gives that browser the rights of your key for up to 12 hours.

Examples:
  helio console
  helio console --url https://images.example

Manual: docs/guides/console.md")]
pub struct ConsoleArguments {
    /// Only print a link to the console that is served at this address. The sign-in outlasts this command, for up to 12
    /// hours.
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    url: Option<String>,
    #[command(flatten)]
    nodes: Nodes,
}

/// Prints the link, and runs until stopped unless the console is elsewhere.
pub fn run(arguments: &ConsoleArguments) -> Result<(), Failure> {
    let options = connect::verified_options(&arguments.nodes)?;
    let signer = with_present_key(options.clone())?;
    let code = SignInKey::random();
    if let Some(url) = &arguments.url {
        return print_link(url, &signer, &code).map(drop);
    }
    let running = gateways::open("", options.clone(), std::env::temp_dir())?;
    // Before the link exists, so that no signal leaves it behind.
    let is_over = signals::on_any_end()?;
    let has_code = print_link(&format!("http://{}", running.address()), &signer, &code)?;
    note!("Open that in a browser on this machine. Ctrl-C ends the console.");
    while !is_over.load(Ordering::Relaxed) {
        thread::sleep(POLL_INTERVAL);
    }
    // Stopping the command also ends the sign-in of its link. With `--url`, the command has ended already.
    // The sign-in outlasts a command that is killed, or whose cluster has no leader now.
    if has_code { sign_out(&arguments.nodes, signer, &code) } else { Ok(()) }
}

/// Prints the link, and returns whether it has a sign-in code.
fn print_link(url: &str, options: &Options, code: &SignInKey) -> Result<bool, Failure> {
    let Some(key) = &options.key else {
        say!("{url}/");
        return Ok(false);
    };
    let Err(error) = Client::new(options.clone())?.make_sign_in_link(code) else {
        say!("{url}/#/sign-in/{}", code.reveal());
        note!("Keep the link secret until you have used it. It works once, within 12 hours.");
        return Ok(true);
    };
    // The page takes a client's key file even while the cluster records nothing.
    let is_client = key.load().is_ok_and(|credentials| credentials.certificate().is_none());
    match refusal_of(&error) {
        Some(Refusal::NotPermitted) => Err(error.into()),
        _ if is_client => {
            say!("{url}/");
            note!("This link does not sign you in, so choose your key file on the page ({error}).");
            Ok(false)
        }
        _ => Err(explained("signing in needs a cluster that works; `helio status` says what is wrong", error)),
    }
}

fn sign_out(nodes: &Nodes, options: Options, code: &SignInKey) -> Result<(), Failure> {
    let _monitor = StallMonitor::start(nodes, notices::print);
    match Client::new(options).and_then(|mut client| client.sign_out(code)) {
        // A key that has ended took its sign-ins with it.
        Err(error) if refusal_of(&error) != Some(Refusal::NotPermitted) => {
            Err(explained("the sign-in is not revoked; `helio keys revoke console-sign-in` ends them all", error))
        }
        _ => Ok(()),
    }
}

/// Pins the key as it is now. Only the key that made a link can end it, and its file may be replaced meanwhile.
fn with_present_key(mut options: Options) -> Result<Options, ClientError> {
    if let Some(key @ KeySource::File(path)) = &options.key {
        let text = read_key_file(path).map_err(|error| ClientError::KeyUnusable { key: key.clone(), error })?;
        options.key = Some(KeySource::Text(text.into()));
    }
    Ok(options)
}

fn explained(what: &str, error: ClientError) -> Failure {
    let Failure { cause, text } = error.into();
    Failure::new(cause, format!("{what}. {text}"))
}

fn parse_url(text: &str) -> Result<String, &'static str> {
    let is_page = text.starts_with("http://") || text.starts_with("https://");
    if !is_page {
        return Err("begin it with https:// or http://");
    }
    Ok(text.trim_end_matches('/').to_owned())
}
