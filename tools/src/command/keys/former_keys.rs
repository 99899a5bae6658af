//! Tells whoever makes a client's key again which former keys still work, and which rights the new one gains.

use std::collections::BTreeMap;
use std::env;

use admin::access::connect::{NODES_DEFAULT, Nodes};
use admin::keys::display::short_id;
use admin::text::utc_time::now_ms;
use heliograph::{Client, KnownKey};
use proto::grants::{Grant, KeyId, matches};
use proto::links::is_link;

use crate::terminal::exit::{Cause, Failure};

/// A key's rights.
#[derive(Clone, Copy)]
pub struct KeyRights<'a> {
    pub grant: &'a Grant,
    pub is_restricted: bool,
}

/// The keys of this client that are not revoked. A sign-in ends with the key that made it.
pub fn list(client: &mut Client, name: &str) -> Result<Vec<KnownKey>, Failure> {
    // A node that lags would not know a key that was just made.
    client.probe(&[])?;
    let mut former = client.keys()?;
    former.retain(|KnownKey { grant, parent, .. }| grant.name == name && parent.is_none() && !grant.is_revoked());
    Ok(former)
}

/// Fails unless the new key is the first, or one of the former keys allows all that it does.
pub fn refuse_gains(former: &[KnownKey], new: KeyRights<'_>) -> Result<(), Failure> {
    let gains_over = |key: &KnownKey| gains(KeyRights { grant: &key.grant, is_restricted: key.is_restricted }, new);
    let Some(closest) = former.iter().min_by_key(|key| gains_over(key).len()) else { return Ok(()) };
    let gains = gains_over(closest);
    if gains.is_empty() {
        return Ok(());
    }
    let text = format!(
        "no key was made, since it would have more rights than the key {} of {}: it {}. Give the options of that key, \
         which `helio keys list` shows, or add --more-rights",
        short_id(&closest.grant.key),
        new.grant.name,
        gains.join("; it ")
    );
    Err(Failure::new(Cause::Refused, text))
}

/// Reports the former keys that still work. `replaced` is the client's key that was in the file.
pub fn report(former: &[KnownKey], nodes: &Nodes, new: KeyRights<'_>, replaced: Option<KeyId>) {
    print_valid(former, &new.grant.name, nodes);
    warn_of_gains(former, new);
    if let Some(replaced) = replaced.filter(|replaced| former.iter().all(|key| key.grant.key != *replaced)) {
        let id = short_id(&replaced);
        note!("warning: the former key {id} is revoked, so its rights are unknown: check those of the new key");
    }
}

fn print_valid(former: &[KnownKey], name: &str, nodes: &Nodes) {
    let now_ms = now_ms();
    let valid = former.iter().filter(|key| !(1..=now_ms).contains(&key.grant.until_ms));
    let ids: Vec<String> = valid.map(|key| short_id(&key.grant.key)).collect();
    match &ids[..] {
        [] => return,
        [id] => say!("\nThe former key {id} of {name} still works. When the client has the new one, revoke it:"),
        _ => say!("\n{} former keys of {name} still work. When no client needs them, revoke them:", ids.len()),
    }
    say!("  helio keys revoke {}{}", ids.join(" "), flags_of(nodes));
}

fn warn_of_gains(former: &[KnownKey], new: KeyRights<'_>) {
    let mut ids_by_gains: BTreeMap<Vec<String>, Vec<String>> = BTreeMap::new();
    for KnownKey { grant, is_restricted, .. } in former {
        let gains = gains(KeyRights { grant, is_restricted: *is_restricted }, new);
        if !gains.is_empty() {
            ids_by_gains.entry(gains).or_default().push(short_id(&grant.key));
        }
    }
    for (gains, ids) in &ids_by_gains {
        note!("warning: the new key has more rights than {}: it {}", ids.join(", "), gains.join("; it "));
    }
}

/// What `new` allows and `former` does not. A later end is no gain, since that is why keys are made again.
fn gains(former: KeyRights<'_>, new: KeyRights<'_>) -> Vec<String> {
    let mut gains = match (former.grant.administer, new.grant.administer) {
        (true, _) => Vec::new(),
        (false, true) => vec!["may do everything (--admin)".to_owned()],
        (false, false) => gained_patterns(former, new),
    };
    if new.grant.may_audit() && !former.grant.may_audit() && !former.grant.administer {
        gains.push("may read the audit trail (--audit)".to_owned());
    }
    if former.grant.until_ms > 0 && new.grant.until_ms == 0 {
        gains.push("never expires (no --days)".to_owned());
    }
    gains
}

fn gained_patterns(former: KeyRights<'_>, new: KeyRights<'_>) -> Vec<String> {
    let received = |key: KeyRights<'_>| Vec::from_iter(key.grant.receiving().map(str::to_owned));
    let read = |key: KeyRights<'_>| Vec::from_iter(key.grant.reading().map(str::to_owned));
    let managed = |key: KeyRights<'_>| if key.is_restricted { Vec::new() } else { received(key) };
    let kinds = [
        ("send as", uncovered(&former.grant.send_as, &new.grant.send_as), ""),
        ("send to", uncovered(&former.grant.send_to, &new.grant.send_to), ""),
        ("receive for", uncovered(&received(former), &received(new)), ""),
        ("read", uncovered(&[received(former), read(former)].concat(), &read(new)), ""),
        ("change or unregister", uncovered(&managed(former), &managed(new)), " (no --no-manage)"),
    ];
    let gained = kinds.into_iter().filter(|(_, patterns, _)| !patterns.is_empty());
    gained.map(|(verb, patterns, cause)| format!("may {verb} {}{cause}", patterns.join(", "))).collect()
}

/// The `new` patterns that match more than the `former` ones. Only a * matches a *, so patterns compare like names.
fn uncovered(former: &[String], new: &[String]) -> Vec<String> {
    let is_covered = |new: &str| former.iter().any(|former| matches(former, new) && is_link(former) == is_link(new));
    new.iter().filter(|new| !is_covered(new)).cloned().collect()
}

/// The flags with which another command in the same shell reaches the same cluster.
fn flags_of(nodes: &Nodes) -> String {
    let usual_nodes = env::var("HELIO_NODES").unwrap_or_else(|_| NODES_DEFAULT.to_owned());
    let usual_key = env::var_os("HELIO_KEY");
    let key = nodes.key.as_ref().filter(|key| usual_key.as_deref() != Some(key.as_os_str()));
    let flags = [
        ("nodes", Some(nodes.nodes.join(",")).filter(|given| *given != usual_nodes)),
        ("key", key.map(|key| key.display().to_string())),
        ("cluster", nodes.cluster.clone()),
    ];
    flags.into_iter().filter_map(|(flag, value)| Some(format!(" --{flag} {}", shell_word(&value?)))).collect()
}

fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|letter| letter.is_ascii_alphanumeric() || "/.,:_-".contains(letter));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each key is given by words: `as:`, `to:` or `for:` with a pattern, `admin`, `days` and `no-manage`.
    fn check(former: &str, new: &str, expected: &str) {
        let grants = [former, new].map(|words| {
            let patterns = |kind: &str| -> Vec<String> {
                words.split(' ').filter_map(|word| word.strip_prefix(kind)).map(str::to_owned).collect()
            };
            Grant {
                send_as: patterns("as:"),
                send_to: patterns("to:"),
                receive: patterns("for:"),
                administer: words.contains("admin"),
                until_ms: words.contains("days").into(),
                ..Grant::default()
            }
        });
        let former = KeyRights { grant: &grants[0], is_restricted: former.contains("no-manage") };
        let new = KeyRights { grant: &grants[1], is_restricted: new.contains("no-manage") };
        assert_eq!(gains(former, new).join("; "), expected);
    }

    #[test]
    fn equal_or_narrower_key_gains_nothing() {
        check("as:a to:b for:c no-manage days", "as:a to:b for:c no-manage days", "");
        check("as:* to:line-* for:*", "as:a to:line-1* for:c no-manage days", "");
        check("admin", "as:* to:* for:*", "");
    }

    #[test]
    fn each_gain_is_named() {
        check("as:a to:line-1*", "as:a to:line-* to:line-12", "may send to line-*");
        check("as:* to:*", "as:@* to:*", "may send as @*");
        check("for:a no-manage", "for:a", "may change or unregister a (no --no-manage)");
        check("for:a", "for:a for:b no-manage", "may receive for b");
        check("for:a days", "admin", "may do everything (--admin); never expires (no --days)");
    }
}
