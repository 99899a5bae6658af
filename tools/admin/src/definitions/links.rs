//! Asks other clusters about the links and receivers that a file adds.
//!
//! An export has all that a link needs but its key file. So a rebuild does not wait for a cluster that is away.

// Only a new link needs its key file. A known link gets another one by `helio link add`, and another cluster by
// `helio link reset`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use heliograph::files::text_file;
use heliograph::{Client, ClientError, Credentials, KeySource, Options, find_link, warn_if_public};
use proto::limits::LINK_ADDRESSES_MAX;
use proto::links::{Link, link_of};
use proto::refusal::Refusal;

use super::current::CurrentDefinitions;
use super::desired::{DesiredDefinitions, DesiredLink};
use crate::error::{ApplyError, Error};
use crate::observer::{Notice, Observer};

/// The timeout for each address of another cluster.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct RemoteClusters {
    /// The links that are new or change.
    pub links: BTreeMap<String, Link>,
    /// The public keys that new receivers have in their clusters; empty for plain ones.
    pub seals: BTreeMap<String, String>,
}

impl RemoteClusters {
    pub fn query(
        desired: &DesiredDefinitions,
        current: &CurrentDefinitions,
        observer: &dyn Observer,
    ) -> Result<RemoteClusters, Error> {
        let mut remotes = RemoteClusters::default();
        let mut unreachable = Vec::new();
        for (name, entry) in &desired.links {
            let known = current.links.get(name);
            if known.is_some_and(|known| entry.cluster.is_some_and(|cluster| cluster != known.cluster)) {
                observer.on_notice(Notice::LinkLeadsElsewhere { link: name });
            } else if !known.is_some_and(|known| is_satisfied(entry, known)) {
                let located = |error: Error| desired.error_at(entry.offset, error.about(format!("link {name}")));
                let (link, has_answered) = link_for(name, entry, known, observer).map_err(located)?;
                if !has_answered {
                    unreachable.push(name.as_str());
                }
                remotes.links.insert(name.clone(), link);
            }
        }
        for (receiver, entry) in desired.inboxes.iter().filter(|(name, _)| !current.inboxes.contains_key(*name)) {
            let Some(name) = link_of(receiver).filter(|name| !unreachable.contains(name)) else { continue };
            let Some(link) = remotes.links.get(name).or(current.links.get(name)) else { continue };
            match remote_seal(link, receiver) {
                Ok(seal) if entry.seal.as_ref().is_some_and(|own| *own != seal) => {
                    observer.on_notice(Notice::RemoteSealDiffers { receiver });
                }
                Ok(seal) => _ = remotes.seals.insert(receiver.clone(), seal),
                Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) => {
                    let error = ApplyError::UnknownRemoteReceiver { link: name.to_owned(), receiver: receiver.clone() };
                    return Err(desired.error_at(entry.offset, error));
                }
                // An interrupted rebuild continues, too.
                Err(error) if desired.links.get(name).is_some_and(|link| link.cluster.is_some()) => {
                    observer.on_notice(Notice::ReceiversUnchecked { link: name, cause: &error });
                    unreachable.push(name);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(remotes)
    }
}

/// Whether a known link matches the file. A link learns further addresses from the other cluster, so the file need not
/// have them all.
fn is_satisfied(entry: &DesiredLink, known: &Link) -> bool {
    known.is_open
        && entry.addresses.iter().all(|address| known.addresses.contains(address))
        && entry.image_bytes_max.is_none_or(|bytes| bytes == known.image_bytes_max)
}

/// The link that a definition asks for, and whether the other cluster has answered.
fn link_for(
    name: &str,
    entry: &DesiredLink,
    known: Option<&Link>,
    observer: &dyn Observer,
) -> Result<(Link, bool), Error> {
    let access = match known {
        Some(known) => known.access.clone(),
        None => read_access(name, entry)?,
    };
    let cluster = entry.cluster.or(known.map(|known| known.cluster));
    let contact = |address: &String| -> Result<Link, Error> {
        let link = find_link(name, address, &access, CONTACT_TIMEOUT)?;
        if cluster.is_some_and(|cluster| cluster != link.cluster) {
            return Err(ApplyError::OtherCluster { address: address.clone(), cluster: link.cluster }.into());
        }
        Ok(link)
    };
    let (first, others) = entry.addresses.split_first().expect("parsing refuses a link without an address");
    let mut found = contact(first);
    for address in others {
        found = found.or_else(|_| contact(address));
    }
    let addresses = entry.addresses.clone();
    let Some((cluster, image_bytes_max)) = entry.cluster.zip(entry.image_bytes_max) else {
        let mut link = found?;
        let further = link.addresses.into_iter().filter(|address| !entry.addresses.contains(address));
        link.addresses = addresses.into_iter().chain(further).take(LINK_ADDRESSES_MAX).collect();
        link.image_bytes_max = entry.image_bytes_max.unwrap_or(link.image_bytes_max);
        return Ok((link, true));
    };
    if let Err(cause) = &found {
        observer.on_notice(Notice::LinkUnreachable { link: name, cause });
    }
    let mut key = [0; 16];
    getrandom::fill(&mut key).map_err(|error| ApplyError::NoRandomKey { error })?;
    let key = u128::from_le_bytes(key);
    Ok((Link { addresses, name: name.to_owned(), cluster, key, image_bytes_max, is_open: true, access }, found.is_ok()))
}

fn read_access(name: &str, entry: &DesiredLink) -> Result<String, Error> {
    let Some(path) = &entry.access else { return Ok(String::new()) };
    let unusable = |reason| ApplyError::AccessUnusable { link: name.to_owned(), path: path.clone(), reason };
    let text = text_file::read(path).map_err(|error| unusable(error.to_string()))?;
    // `find_link` refuses such a key too, but a rebuild goes on after its errors.
    if Credentials::parse(&text).map_err(|error| unusable(error.to_string()))?.certificate().is_some() {
        let reason = "it allows everything in that cluster: make a key there with `helio keys client NAME --link`";
        return Err(unusable(reason.to_owned()).into());
    }
    warn_if_public(path);
    Ok(text)
}

fn remote_seal(link: &Link, receiver: &str) -> Result<String, ClientError> {
    let mut options = Options::new(link.addresses.clone());
    if !link.access.is_empty() {
        options.key = Some(KeySource::Text(Arc::from(link.access.as_str())));
    }
    options.cluster = link.cluster;
    options.deadline = Some(2 * CONTACT_TIMEOUT);
    Ok(Client::new(options)?.inbox(receiver.split('@').next().unwrap_or_default())?.seal)
}
