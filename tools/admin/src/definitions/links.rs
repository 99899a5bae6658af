//! Asks other clusters about the links and receivers that a file adds.
//!
//! An export has all that a link needs but its key file. So a rebuild does not wait for a cluster that is away.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use heliograph::files::text_file;
use heliograph::{Client, ClientError, Credentials, KeySource, Options, find_link, warn_if_public};
use proto::limits::LINK_ADDRESSES_MAX;
use proto::links::{Link, link_of};
use proto::refusal::Refusal;
use terminal::exit::{Cause, Failure};

use super::current::CurrentDefinitions;
use super::desired::{DesiredDefinitions, DesiredLink};

/// For each address of another cluster.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct RemoteClusters {
    /// The links that are new or change.
    pub links: BTreeMap<String, Link>,
    /// The public keys that new receivers have in their clusters; empty for plain ones.
    pub seals: BTreeMap<String, String>,
}

impl RemoteClusters {
    pub fn query(desired: &DesiredDefinitions, current: &CurrentDefinitions) -> Result<RemoteClusters, Failure> {
        let mut remotes = RemoteClusters::default();
        let mut unreachable = Vec::new();
        for (name, entry) in &desired.links {
            let known = current.links.get(name);
            if known.is_some_and(|known| entry.cluster.is_some_and(|cluster| cluster != known.cluster)) {
                note!("link {name}: it leads to another cluster than the file says, and stays as it is.");
            } else if !known.is_some_and(|known| is_satisfied(entry, known)) {
                let located =
                    |failure: Failure| desired.failure(failure.cause, entry.offset, &format!("link {name}: {failure}"));
                let (link, has_answered) = link_for(name, entry, known).map_err(located)?;
                unreachable.extend((!has_answered).then_some(name.as_str()));
                remotes.links.insert(name.clone(), link);
            }
        }
        for (receiver, entry) in desired.inboxes.iter().filter(|(name, _)| !current.inboxes.contains_key(*name)) {
            let Some(name) = link_of(receiver).filter(|name| !unreachable.contains(name)) else { continue };
            let Some(link) = remotes.links.get(name).or(current.links.get(name)) else { continue };
            match remote_seal(link, receiver) {
                Ok(seal) if entry.seal.as_ref().is_some_and(|own| *own != seal) => {
                    note!("{receiver} has another public key there: `helio register {receiver}` fetches it.");
                }
                Ok(seal) => _ = remotes.seals.insert(receiver.clone(), seal),
                Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) => {
                    let text = format!("the cluster '{name}' does not know {receiver}: register it there first");
                    return Err(desired.failure(Cause::Refused, entry.offset, &text));
                }
                // An interrupted rebuild continues, too.
                Err(error) if desired.links.get(name).is_some_and(|link| link.cluster.is_some()) => {
                    note!("link {name}: its receivers are registered unchecked: {error}");
                    unreachable.push(name);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(remotes)
    }
}

/// A link learns further addresses from the other cluster, so the file need not have them all.
fn is_satisfied(entry: &DesiredLink, known: &Link) -> bool {
    known.is_open
        && entry.addresses.iter().all(|address| known.addresses.contains(address))
        && entry.image_bytes_max.is_none_or(|bytes| bytes == known.image_bytes_max)
}

/// Also returns whether the other cluster has answered.
fn link_for(name: &str, entry: &DesiredLink, known: Option<&Link>) -> Result<(Link, bool), Failure> {
    let access = match known {
        Some(known) => known.access.clone(),
        None => read_access(name, entry)?,
    };
    let cluster = entry.cluster.or(known.map(|known| known.cluster));
    let mut found = Err(Failure::already_printed(Cause::Unreachable));
    for address in &entry.addresses {
        found = found.or_else(|_| match find_link(name, address, &access, CONTACT_TIMEOUT)? {
            link if cluster.is_none_or(|cluster| cluster == link.cluster) => Ok(link),
            link => Err(Failure::new(Cause::Refused, format!("{address} is of another cluster, {}", link.cluster))),
        });
    }
    let addresses = entry.addresses.clone();
    let Some((cluster, image_bytes_max)) = entry.cluster.zip(entry.image_bytes_max) else {
        let mut link = found?;
        let further = link.addresses.into_iter().filter(|address| !entry.addresses.contains(address));
        link.addresses = addresses.into_iter().chain(further).take(LINK_ADDRESSES_MAX).collect();
        link.image_bytes_max = entry.image_bytes_max.unwrap_or(link.image_bytes_max);
        return Ok((link, true));
    };
    if let Err(failure) = &found {
        note!("link {name}: {failure}");
        note!("Its images will wait here. If that cluster is new or refuses the key, use `helio link reset`.");
    }
    let mut key = [0; 16];
    getrandom::fill(&mut key).map_err(|error| Failure::new(Cause::Machine, error))?;
    let key = u128::from_le_bytes(key);
    Ok((Link { addresses, name: name.to_owned(), cluster, key, image_bytes_max, is_open: true, access }, found.is_ok()))
}

fn read_access(name: &str, entry: &DesiredLink) -> Result<String, Failure> {
    let Some(path) = &entry.access else { return Ok(String::new()) };
    let unusable = |error: String| {
        let remedy = format!("name the key file that '{name}' made for this cluster with --access {name}=FILE");
        Failure::new(Cause::File, format!("{}: {error}; {remedy}", path.display()))
    };
    let text = text_file::read(path).map_err(|error| unusable(error.to_string()))?;
    Credentials::parse(&text).map_err(|error| unusable(error.to_string()))?;
    warn_if_public(path);
    Ok(text)
}

fn remote_seal(link: &Link, receiver: &str) -> Result<String, ClientError> {
    let mut options = Options::new(link.addresses.clone());
    options.key = (!link.access.is_empty()).then(|| KeySource::Text(Arc::from(link.access.as_str())));
    options.cluster = link.cluster;
    options.deadline = Some(2 * CONTACT_TIMEOUT);
    Ok(Client::new(options)?.inbox(receiver.split('@').next().unwrap_or_default())?.seal)
}
