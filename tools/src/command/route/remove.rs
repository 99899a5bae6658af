//! `helio route remove`: removes a rule or a whole route.

use admin::access::connect::{self, Nodes};
use admin::routing::{effects, routes};
use clap::{ArgGroup, Args};
use heliograph::{Route, RouteRule};
use serde_json::json;

use super::list;
use crate::terminal::consent::require_consent;
use crate::terminal::exit::Failure;
use crate::terminal::notices::Stderr;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("what").required(true).multiple(true))]
#[command(override_usage = "helio route remove [OPTIONS] <NAME> <NUMBER...|--default|--all>")]
#[command(after_help = "\
Accepted images stay in their inboxes, and the other rules keep their numbers. If the route is in use and images could be \
refused afterwards, or the inbox of its name would get none, the command asks first; a script needs --yes.

Examples:
  helio route remove line 2 3
  helio route remove line --default
  helio route remove line --all --yes")]
pub struct RemoveArguments {
    /// The route.
    name: String,
    /// The rules, as `helio route list` numbers them.
    #[arg(value_name = "NUMBER", group = "what")]
    numbers: Vec<u32>,
    /// Remove the default: images that match no rule are then refused.
    #[arg(long, group = "what")]
    default: bool,
    /// Remove the whole route. An inbox of its name gets all images again.
    #[arg(long, group = "what", conflicts_with_all = ["numbers", "default"])]
    all: bool,
    /// Do not ask, even if senders will be refused, or the inbox of this name will get no new images.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

impl RemoveArguments {
    fn removes(&self, rule: &RouteRule) -> bool {
        self.all || self.numbers.contains(&rule.number)
    }

    fn apply(&self, route: &mut Route) {
        route.rules.retain(|rule| !self.removes(rule));
        if self.default || self.all {
            route.default.clear();
        }
    }
}

pub fn run(arguments: &RemoveArguments) -> Result<(), Failure> {
    let name = &arguments.name;
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    let before = list::readable(&mut client, name)?;
    for number in &arguments.numbers {
        list::position_of(&before.route, *number)?;
    }
    let mut after = Route::clone(&before.route);
    arguments.apply(&mut after);
    let returns_to_inbox = arguments.all && before.has_inbox;
    let starves = !arguments.all && client.would_starve(Some(&before), &after)?;
    let mut risks = Vec::from_iter(effects::risk(&before, &after));
    if starves {
        risks.push(effects::starvation_warning(name));
    }
    let risk = risks.join("; ");
    if !returns_to_inbox && !risk.is_empty() {
        require_consent(arguments.yes, &format!("{risk}. Go on?"), &format!("{risk}. Nothing was removed"))?;
    }
    if arguments.all {
        client.remove_route(name)?;
    } else if starves {
        client.divert_route(name, |route| arguments.apply(route))?;
    } else {
        client.change_route(name, |route| arguments.apply(route))?;
    }
    report(arguments, &before.route, &after);
    if returns_to_inbox {
        note!("The inbox '{name}' gets every image again.");
    } else if !arguments.all {
        for remark in effects::remarks(&after, before.has_inbox) {
            note!("{remark}");
        }
    }
    Ok(())
}

/// Prints what was removed in full, so that it can be added again.
fn report(arguments: &RemoveArguments, before: &Route, after: &Route) {
    let name = &arguments.name;
    let rules = before.rules.iter().filter(|rule| arguments.removes(rule));
    let default = if after.default.is_empty() { &before.default[..] } else { &[] };
    if arguments.json {
        let rules: Vec<_> = rules.map(list::json_of_rule).collect();
        say!("{}", json!({ "name": name, "removed": { "rules": rules, "default": default, "route": arguments.all } }));
        return;
    }
    for rule in rules {
        say!("{name}: removed rule {}: {} -> {}", rule.number, routes::conditions(rule), rule.to.join(", "));
    }
    if !default.is_empty() {
        say!("{name}: removed the default -> {}", default.join(", "));
    } else if arguments.default {
        say!("{name}: it has no default");
    }
    if arguments.all {
        say!("{name}: removed the route");
    }
}
