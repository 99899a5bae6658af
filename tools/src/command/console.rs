//! `helio console`: gets an administrator into the console, wherever the nodes serve HTTP.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use ::gateway::ConsoleToken;
use clap::Args;
use client::{Client, ClientError, Options};
use proto::error::Refusal;

use super::gateway;
use crate::connect::{self, Nodes};
use crate::exit::{Cause, Failure};
use crate::moment;
use crate::signals::{Second, on_stop};

/// How often it looks whether it is to end.
const LOOK: Duration = Duration::from_millis(100);

#[derive(Args, Debug)]
#[command(after_help = "\
It serves the console on this machine until Ctrl-C, and prints a link that signs you in. With an administrator's key, the link has \
a new token that may do everything for 12 hours, or until you sign out or end the command.

Examples:
  helio console
  helio console --url https://pictures.example")]
pub struct ConsoleArguments {
    /// Only print a link to the console that is served at this address.
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    url: Option<String>,
    #[command(flatten)]
    nodes: Nodes,
}

/// Prints the link, and runs until stopped unless the console is elsewhere.
pub fn run(arguments: &ConsoleArguments) -> Result<(), Failure> {
    let options = connect::options(&arguments.nodes)?;
    if let Some(url) = &arguments.url {
        return print_link(url, &options).map(drop);
    }
    let running = gateway::open("", options.clone(), std::env::temp_dir())?;
    let made = print_link(&format!("http://{}", running.address()), &options)?;
    let is_over = on_stop(Arc::default(), Second::Exits)?;
    note!("Open that in a browser on this machine. Ctrl-C ends the console.");
    while !is_over.load(Ordering::Relaxed) {
        thread::sleep(LOOK);
    }
    made.map_or(Ok(()), |token| Ok(token.revoke(&mut Client::new(options)?)?))
}

/// Returns the token, if one had to be made.
fn print_link(url: &str, options: &Options) -> Result<Option<ConsoleToken>, Failure> {
    let Some(key) = &options.key else {
        say!("{url}/");
        return Ok(None);
    };
    let credentials = key.load().map_err(|error| Failure::new(Cause::Usage, format!("{key}: {error}")))?;
    if credentials.certificate().is_none() {
        say!("{url}/#/sign-in/{}", credentials.token().iter().map(|byte| format!("{byte:02x}")).collect::<String>());
        return Ok(None);
    }
    let made = ConsoleToken::make(&mut Client::new(options.clone())?).map_err(|error| match error {
        ClientError::Refused { refusal: Refusal::NotPermitted, .. } => error.into(),
        _ => {
            let Failure { cause, text } = error.into();
            Failure::new(
                cause,
                format!("signing in needs a cluster that works; `helio status` says what is wrong. {text}"),
            )
        }
    })?;
    say!("{url}/#/sign-in/{}", made.token);
    note!("Keep the link secret: it may do everything until {}.", moment::show(made.until_ms));
    Ok(Some(made))
}

fn parse_url(text: &str) -> Result<String, &'static str> {
    let is_page = text.starts_with("http://") || text.starts_with("https://");
    is_page.then(|| text.trim_end_matches('/').to_owned()).ok_or("begin it with https:// or http://")
}
