//! The list of commands in `helio --help`, grouped by who uses them.

use std::fmt::Write;

use clap::Command;

const GROUPS: [(&str, &[&str]); 5] = [
    (
        "For senders, receivers and workers",
        &["send", "inbox", "work", "workers", "archive", "list", "peek", "find", "where", "replay", "retry"],
    ),
    (
        "For administrators",
        &["register", "unregister", "route", "link", "keys", "definitions", "drop", "erase", "audit"],
    ),
    ("For operators", &["node", "gateway", "doctor", "status", "console", "cluster"]),
    ("For those who inspect or rescue a node's files", &["log", "snapshot", "trace", "salvage", "migrate"]),
    ("For new users", &["demo", "completions", "manual"]),
];

/// Groups the commands in the help, which clap cannot do. Those that a build lacks are left out.
pub fn grouped(helio: Command) -> Command {
    let header = *helio.get_styles().get_header();
    let literal = *helio.get_styles().get_literal();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let commands = names.iter().filter_map(|name| helio.find_subcommand(name));
        let lines = String::from_iter(commands.filter(|command| !command.is_hide_set()).map(|command| {
            format!("  {literal}{:<12}{literal:#} {}\n", command.get_name(), command.get_about().unwrap_or_default())
        }));
        if !lines.is_empty() {
            write!(template, "\n{header}{heading}:{header:#}\n{lines}").expect("a string has room");
        }
    }
    helio.help_template(format!("{template}\n{header}Options:{header:#}\n{{options}}{{after-help}}"))
}
