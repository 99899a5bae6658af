//! `helio route test`: applies a route's rules to an image that the user describes.

use admin::access::connect::{self, Nodes};
use admin::inboxes::filters::parse_sender;
use admin::routing::routes;
use admin::text::{details, local_time};
use clap::Args;
use heliograph::{Description, DetailsError};
use serde_json::json;

use super::list;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices::Stderr;

#[derive(Args, Debug)]
#[command(after_help = "\
No file is read, and nothing is sent or counted. The exit code is 3 if the rules would refuse the image. The sender's rights \
and the limits of the inboxes are not checked.

Examples:
  helio route test line 2026-12-26/4711.jpg --from camera-1 --label verdict=fail
  helio route test sorted --from detect --origin camera-1 --content-type image/png")]
pub struct TestArguments {
    /// The route.
    name: String,
    /// The image's path or file name, as receivers would see it.
    path: Option<String>,
    /// The same as PATH, spelled as in a rule.
    #[arg(long = "path", value_name = "PATH", conflicts_with = "path")]
    path_flag: Option<String>,
    /// Its sender; NAME@LINK is one in another cluster.
    #[arg(long, visible_alias = "sender", default_value = "helio", value_name = "NAME", value_parser = parse_sender)]
    from: String,
    /// Its first sender [default: its sender]
    #[arg(long, value_name = "NAME")]
    origin: Option<String>,
    /// A label; may be given several times.
    #[arg(long = "label", value_name = "KEY=VALUE")]
    labels: Vec<String>,
    /// Its content type [default: guessed from PATH, as by `helio send`]
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// When its file was modified.
    #[arg(long, default_value = "now", value_name = "TIME", allow_hyphen_values = true)]
    modified: String,
    #[command(flatten)]
    nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

impl TestArguments {
    fn description(&self) -> Result<Description, Failure> {
        let invalid = |what: &str, error: DetailsError| Failure::new(Cause::Usage, format!("{what}: {error}"));
        let modified_ms = local_time::now()
            .and_then(|now| local_time::parse(&self.modified, &now))
            .map_err(|error| Failure::new(Cause::Usage, format!("--modified '{}': {error}", self.modified)))?;
        let mut given =
            details::from_worker_labels(&self.labels)?.with_modified_ns(modified_ms.saturating_mul(1_000_000));
        if let Some(origin) = &self.origin {
            given = given.with_origin(origin).map_err(|error| invalid("--origin", error))?;
        }
        if let Some(content_type) = &self.content_type {
            given = given.with_content_type(content_type).map_err(|error| invalid("--content-type", error))?;
        }
        let path = self.path.as_deref().or(self.path_flag.as_deref());
        if let Some(path) = path {
            given = given.with_path(path).map_err(|error| invalid("give the path as receivers would see it", error))?;
        }
        let name = path.and_then(|path| path.rsplit('/').next()).unwrap_or_default();
        watch::describe(name, path, None, &given, |text: &str| note!("{text}"))
            .map_err(|error| Failure::new(Cause::Usage, error))
    }
}

pub fn run(arguments: &TestArguments) -> Result<(), Failure> {
    let name = &arguments.name;
    let description = arguments.description()?;
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    let route = list::readable(&mut client, name)?.route;
    let choice = route.choose_in(client.status()?.enabled, &arguments.from, &description);
    let rules = choice.rules.iter().map(|position| &route.rules[*position]);
    let is_refused = choice.targets.is_empty();
    let is_default = choice.rules.is_empty() && !is_refused;
    if arguments.json {
        let numbers: Vec<u32> = rules.map(|rule| rule.number).collect();
        let line = json!({
            "name": name, "rules": numbers, "to": choice.targets, "is_default": is_default, "is_refused": is_refused,
        });
        say!("{line}");
    } else if !is_refused {
        for rule in rules {
            say!("rule {}: {} -> {}", rule.number, routes::conditions(rule), rule.to.join(", "));
        }
        let why = if is_default { "no rule matches; by default " } else { "" };
        say!("{name}: {why}the image would go to {}", choice.targets.join(", "));
    }
    for rule in choice.case_misses.iter().map(|position| &route.rules[*position]) {
        note!("rule {} misses it only by letter case: {}", rule.number, routes::conditions(rule));
    }
    if is_refused {
        let text = format!(
            "no rule of '{name}' matches this image from {}, so it would be refused; \
             `helio route add {name} --default --to INBOX` takes such images",
            arguments.from
        );
        return Err(Failure::new(Cause::Refused, text));
    }
    Ok(())
}
