//! `helio keys list`. A grant has no date, so the audit trail tells when a key was made.

use std::collections::BTreeMap;

use admin::keys::display::{RESTRICTION_SUFFIX, json_of, rights, short_id};
use admin::text::utc_time;
use heliograph::{Client, KnownKey};
use proto::audit::AuditAction;
use serde_json::json;

use crate::terminal::exit::Failure;
use crate::terminal::notices::warn_if_outdated;
use crate::terminal::table::Table;

struct KeyRow {
    key: KnownKey,
    made: Option<Creation>,
    /// Whether no other key of its name was made later. False if that is unknown, and for sign-ins and revoked keys.
    is_newest: bool,
    /// Whether it is the last of several keys with one name.
    has_namesakes: bool,
}

/// The first event of a key. Records give the order, since the leaders' clocks may differ.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Creation {
    record: u64,
    time_ms: u64,
}

pub fn list(client: &mut Client, is_json: bool) -> Result<(), Failure> {
    let keys = client.keys()?;
    warn_if_outdated(client);
    let rows = rows_of(keys, &first_events(client));
    if is_json {
        for row in &rows {
            say!("{}", json_of_row(row));
        }
    } else if rows.is_empty() {
        say!("no clients have keys; `helio keys client NAME` makes one");
    } else {
        let mut table = Table::new(&["name", "key", "made", "expires", "rights"]);
        for row in &rows {
            table.row(cells_of(row));
        }
        say!("{}", table.render());
    }
    Ok(())
}

/// The first audit event of each key, by its name and `KeyId::short`. Empty if the trail cannot be read.
fn first_events(client: &mut Client) -> BTreeMap<(String, String), Creation> {
    let action = AuditAction::Key.as_str();
    let mut first = BTreeMap::new();
    for event in client.audit().unwrap_or_default().events {
        if event.action == action
            && let Some((id, _)) = event.detail.split_once(':')
        {
            let made = Creation { record: event.record.0, time_ms: event.time_ms };
            first.entry((event.subject.clone(), id.to_owned())).or_insert(made);
        }
    }
    first
}

/// Sorts the keys by name, and the oldest first. A key without an event is older than the trail.
fn rows_of(keys: Vec<KnownKey>, events: &BTreeMap<(String, String), Creation>) -> Vec<KeyRow> {
    let mut rows = Vec::new();
    for key in keys {
        let made = events.get(&(key.grant.name.clone(), key.grant.key.short())).copied();
        rows.push(KeyRow { made: made.filter(|_| is_own(&key)), key, is_newest: false, has_namesakes: false });
    }
    rows.sort_by(|one, other| (&one.key.grant.name, one.made).cmp(&(&other.key.grant.name, other.made)));
    for namesakes in rows.chunk_by_mut(|one, other| one.key.grant.name == other.key.grant.name) {
        let count = namesakes.iter().filter(|row| is_own(&row.key)).count();
        if let Some(last) = namesakes.iter_mut().rfind(|row| is_own(&row.key)) {
            last.is_newest = count == 1 || last.made.is_some();
            last.has_namesakes = count > 1;
        }
    }
    rows
}

/// Whether it was made for a client, and is no sign-in or revoked certificate.
fn is_own(key: &KnownKey) -> bool {
    key.parent.is_none() && !key.grant.is_revoked()
}

fn json_of_row(row: &KeyRow) -> serde_json::Value {
    let mut fields = json_of(&row.key.grant);
    fields["no_manage"] = json!(row.key.is_restricted);
    fields["sign_in_of"] = json!(row.key.parent.map(|parent| parent.to_string()));
    fields["made_ms"] = json!(row.made.map(|made| made.time_ms));
    fields["newest"] = json!(row.is_newest);
    fields
}

fn cells_of(row: &KeyRow) -> Vec<String> {
    let KnownKey { grant, is_restricted, parent, .. } = &row.key;
    let made = row.made.map_or_else(|| "-".to_owned(), |made| utc_time::format(made.time_ms));
    let expires = if grant.until_ms == 0 { "never".to_owned() } else { utc_time::format(grant.until_ms) };
    let restriction = if *is_restricted { RESTRICTION_SUFFIX } else { "" };
    let remark = match parent {
        Some(parent) => format!(" (a sign-in of {})", short_id(parent)),
        None if row.is_newest && row.has_namesakes => " (the newest key of this name)".to_owned(),
        None => String::new(),
    };
    vec![grant.name.clone(), short_id(&grant.key), made, expires, rights(grant) + restriction + &remark]
}
