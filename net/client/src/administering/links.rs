//! Calls about links to other clusters.

use std::sync::Arc;
use std::time::Duration;

use heliograph_macros::blocking;
use proto::client::CoreSelector;
use proto::ids::ClusterId;
use proto::limits::LINK_ADDRESSES_MAX;
use proto::links::{Link, LinkAction, LinkChange, link_of};
use proto::name::check_link_name;
use proto::refusal::Refusal;

use crate::administering::client::{AsyncClient, Client, mismatched_reply};
use crate::administering::session::{Rpc, RpcReply};
use crate::connecting::connection::Connection;
use crate::connecting::credentials::{Credentials, KeySource};
use crate::connecting::options::Options;
use crate::error::ClientError;

/// Asks the node at `address` about its cluster, for a link called `name`. The link has a new key, and the addresses of
/// the voters and some other nodes. `access` is the text of the key file that the other cluster made for this one;
/// empty if it admits everybody.
pub fn find_link(name: &str, address: &str, access: &str, timeout: Duration) -> Result<Link, ClientError> {
    check_link_name(name).map_err(|reason| ClientError::NameInvalid { name: name.to_owned(), reason })?;
    Options::new([address]).check()?;
    if Credentials::parse(access).is_ok_and(|key| key.certificate().is_some()) {
        let text = format!(
            "this key allows everything in {name}, and a link's key is stored by all nodes here: make one there with \
             `helio keys client NAME --link`"
        );
        return Err(ClientError::Refused { refusal: Refusal::LinkInvalid, text });
    }
    let failed = |failure| ClientError::from_connect_failure(address, failure);
    let (_, welcome) =
        Connection::open(address, key_of(access).as_ref(), CoreSelector::Any, ClusterId::UNKNOWN, timeout)
            .map_err(failed)?;
    let mut addresses = vec![address.to_owned()];
    for contact in welcome.home_info.contacts {
        if !addresses.contains(&contact.address) && !contact.address.is_empty() {
            addresses.push(contact.address);
        }
    }
    addresses.truncate(LINK_ADDRESSES_MAX);
    let random = || getrandom::u64().map_err(|_| ClientError::ThreadEnded);
    let key = u128::from(random()?) << 64 | u128::from(random()?);
    let name = name.to_owned();
    let image_bytes_max = welcome.image_bytes_max;
    Ok(Link {
        name,
        addresses,
        cluster: welcome.cluster,
        key,
        image_bytes_max,
        is_open: true,
        access: access.to_owned(),
    })
}

/// The key with which a cluster uses another one.
fn key_of(access: &str) -> Option<KeySource> {
    if access.is_empty() { None } else { Some(KeySource::Text(Arc::from(access))) }
}

#[blocking(Client)]
impl AsyncClient {
    /// The links of this cluster, by name, as one of the nodes knows them.
    pub async fn links(&mut self) -> Result<Vec<Link>, ClientError> {
        self.links_known(false).await
    }

    /// The link with this name. A node that does not know it asks the leader first.
    pub async fn link(&mut self, name: &str) -> Result<Option<Link>, ClientError> {
        for is_fresh in [false, true] {
            let found = self.links_known(is_fresh).await?.into_iter().find(|link| link.name == name);
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    async fn links_known(&mut self, is_fresh: bool) -> Result<Vec<Link>, ClientError> {
        let RpcReply::Links(links) = self.ask("asking for the links", Rpc::Links(is_fresh)).await? else {
            mismatched_reply()
        };
        Ok(links)
    }

    /// Changes a link. `find_link` makes the one to add or to reset.
    #[doc(hidden)]
    pub async fn change_link(&mut self, action: LinkAction, link: Link) -> Result<(), ClientError> {
        let RpcReply::Probed(_) = self.ask("changing the link", Rpc::ChangeLink(LinkChange { action, link })).await?
        else {
            mismatched_reply()
        };
        Ok(())
    }

    /// The public key that a receiver `client@link` has in its cluster, which must know it; `None` for a client of this
    /// cluster.
    pub(crate) async fn remote_seal(&mut self, receiver: &str) -> Result<Option<String>, ClientError> {
        let Some(name) = link_of(receiver) else { return Ok(None) };
        let client = receiver.split('@').next().unwrap_or_default();
        let unknown = |text| ClientError::Refused { refusal: Refusal::UnknownReceiver, text };
        let Some(link) = self.link(name).await? else {
            let text = format!("this cluster has no link {name:?}: add it with `helio link add {name} HOST:PORT`");
            return Err(unknown(text));
        };
        let key = key_of(&link.access);
        let options = Options { key, cluster: link.cluster, deadline: self.deadline, ..Options::new(link.addresses) };
        match Box::pin(AsyncClient::on(self.runtime, options)?.inbox(client)).await {
            Ok(inbox) => Ok(Some(inbox.seal)),
            Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) => {
                Err(unknown(format!("the cluster {name:?} has no receiver {client:?}: register it there first")))
            }
            Err(error) => Err(error),
        }
    }
}
