//! The texts of refusals and statuses that name a command or flag of `helio`.
//!
//! A node sends them to clients or peers, which show them as they are. `logic` decides which one applies, and itself
//! names no command or flag. Remedies that only the local operator reads are in `node`.

use std::collections::BTreeSet;

use crate::archives::ARCHIVES_MAX;
use crate::ids::{ClusterId, ImageId, Incarnation, NodeId};
use crate::limits::GRANTS_MAX;
use crate::links::link_of;
use crate::reasons::Reason;

/// The most nodes that a text lists.
const NODES_SHOWN: usize = 5;

// Nodes and their data directories.

pub const FOREIGN_DIRECTORY: &str = "the cluster exists, but this node's data directory does not belong to it: it \
    was emptied or is new. If the node lost its directory for good, start it with --rejoin to add it to the cluster \
    again. If it never was a member, start it with --join instead of a list of members";

pub const DIVERGED_LOG: &str = "most voters have applied other log entries than this node: somebody has restored a \
    node from a backup or a snapshot. This node may have the only copies of accepted images, and has kept them. Get \
    them with `helio salvage`, and then start it with --rejoin";

pub const NODE_REMOVED: &str = "this node was removed from its cluster. If that was done with --lose, its data \
    directory may have the last copies of images: run `helio cluster take-back` on it before you delete it. To add \
    the machine again, start it with a new directory and --join";

/// `known` is the incarnation that the cluster has, and `own` that of this directory.
pub fn directory_replaced(node: NodeId, known: Incarnation, own: Incarnation) -> String {
    format!(
        "node {node} rejoined as {known} with another data directory; this one belongs to {own} and must not be used \
         any more: start the node with the other one, or with --rejoin. If images are damaged, \
         `helio cluster take-back DIR` takes them from this one"
    )
}

pub fn rejoin_of_unknown_node(node: NodeId) -> String {
    format!("the cluster has no node {node}: start it with --join, and not with --rejoin")
}

pub fn node_id_taken(node: NodeId) -> String {
    let id = node.0;
    format!(
        "the cluster already has a node {id}: start the new one with another --id. If node {id} lost its data \
         directory for good, start it with --rejoin"
    )
}

/// `unconfirmed` are the nodes whose copies do not count.
pub fn rejoin_loses_last_copies(images: u64, unconfirmed: &BTreeSet<NodeId>) -> String {
    let unconfirmed = unconfirmed_copies(unconfirmed);
    format!(
        "this node's former data directory has the last copies of {images} images, and nothing was \
         changed.{unconfirmed} If you can, start the node with that directory, without --rejoin. Otherwise stop the \
         receivers, add --lose, and run `helio cluster take-back` on what is left of it"
    )
}

pub fn removal_leaves_one_copy(node: NodeId) -> String {
    format!(
        "without node {node}, two nodes would remain, which by default store each new image only once. Add a node \
         first, or start a lost one with --rejoin. Or choose: `helio cluster set --copies 2` keeps two copies, but then \
         both nodes must run; `--copies 1` accepts the risk"
    )
}

/// The names of the images come last, since a long text is cut.
pub fn removal_loses_last_copies(
    node: NodeId,
    images: u64,
    unconfirmed: &BTreeSet<NodeId>,
    names: &[String],
) -> String {
    let unconfirmed = unconfirmed_copies(unconfirmed);
    let names = names.join(", ");
    format!(
        "node {node} is down and has the only copy of {images} images. Start it, and repeat this command; or give \
         these images up with --lose.{unconfirmed} They are {names}"
    )
}

/// A sentence that names the nodes whose copies do not count, if there are any.
fn unconfirmed_copies(nodes: &BTreeSet<NodeId>) -> String {
    if nodes.is_empty() {
        return String::new();
    }
    let nodes: Vec<String> = nodes.iter().take(NODES_SHOWN).map(NodeId::to_string).collect();
    let nodes = nodes.join(", ");
    format!(" The copies on {nodes} cannot be relied on now: see `helio status`, mend that, and try again.")
}

/// Adds the steps by which every node gets the version that a request needs.
pub fn with_upgrade_steps(problem: &str, steps: &[String]) -> String {
    let steps = steps.join(", and ");
    format!("{problem}: {steps}; `helio status` shows the versions")
}

// Keys and rights.

pub const CLIENT_KEY_REVOKED: &str =
    "this key was revoked; an administrator can make a new one with `helio keys client NAME`";

pub const KEY_REVOKED: &str = "this key was revoked; an administrator can make a new one with `helio keys`";

pub const KEY_EXPIRED: &str = "this key has expired; an administrator can make a new one with `helio keys client NAME`";

/// The gateway recognises this refusal by its beginning.
pub const KEY_UNKNOWN: &str = "this cluster does not know the key: it was revoked, or is of another cluster. An \
    administrator can make one with `helio keys client NAME`";

pub const KEY_BEING_REVOKED: &str = "this key is being revoked; make a new one with `helio keys`";

pub const RESTRICTED_KEY_AS_ADMINISTRATOR: &str =
    "a restricted key cannot become an administrator's: make a new one with `helio keys`";

pub const NOT_A_SIGN_IN_LINK: &str = "this is no sign-in link: `helio console` prints one";

pub const TOO_MANY_KEYS_TO_SIGN_IN: &str = "the cluster knows too many keys: revoke some with `helio keys revoke`";

pub fn too_many_keys() -> String {
    format!("a cluster knows up to {GRANTS_MAX} keys: revoke some with `helio keys revoke`")
}

pub fn grant_to_revoked_key() -> String {
    let reason = Reason::KeyRevoked;
    format!("{reason}, which cannot be undone: make a new one with `helio keys`")
}

pub fn key_may_only_read(name: &str, wanted: &str) -> String {
    format!("the key {name:?} may only read {wanted:?}: `helio find --out` saves copies, and changes nothing")
}

pub fn key_may_not_audit(name: &str) -> String {
    format!("only administrators and keys with --audit may read the trail, and the key {name:?} is neither")
}

pub fn key_may_not_manage(inbox: &str) -> String {
    format!(
        "this key was made with --no-manage, so it may not change the rules, the history or the public key of \
         {inbox:?}, or unregister it: ask an administrator"
    )
}

// Inboxes and pools.

/// Why nobody can be reached under that name.
pub fn unknown_receiver(receiver: &str) -> String {
    match link_of(receiver) {
        Some(_) => {
            format!("{receiver:?} is not registered; `helio register {receiver}` does that, after `helio link add`")
        }
        None => format!("'{receiver}' is not registered"),
    }
}

/// Why an ordered inbox refuses what only a pool can do.
pub fn not_a_pool(name: &str) -> String {
    format!(
        "{name:?} is an ordered inbox, not a pool: a name becomes a pool when it is first registered, with \
         `helio register NAME --pool`"
    )
}

/// Why a name cannot be ordered as asked. `found` is what it is ordered by.
pub fn other_order(name: &str, found: Option<&str>) -> String {
    let state = found.map_or_else(|| "is not ordered by a key".to_owned(), |by| format!("is ordered by {by}"));
    format!(
        "{name:?} {state}: only a pool's first registration can set that, with `--pool --order-by`. Choose a new \
         name, or unregister this one once it is empty"
    )
}

/// Why an ordered pool gives no lease for a chosen place.
pub fn out_of_turn(name: &str) -> String {
    format!(
        "{name:?} is ordered by a key, so only its failed images can be chosen by their place: take the next image, as \
         `helio work` does"
    )
}

/// Why a pool refuses what only an ordered inbox can do.
pub fn is_a_pool(name: &str) -> String {
    format!("{name:?} is a pool: its images are leased and finished one by one, as `helio work` does")
}

pub fn subscription_to_pool(name: &str) -> String {
    format!("'{name}' is a pool: its images are leased, as `helio work` does")
}

pub fn is_a_route(name: &str) -> String {
    format!("{name:?} is a route, not an inbox: name one of the inboxes that `helio route list {name}` shows")
}

pub fn too_many_archives() -> String {
    format!(
        "the cluster knows {ARCHIVES_MAX} archives of pools, which is the most: `helio archive --list` shows them, \
         and `helio archive --forget` removes one that is gone"
    )
}

/// A limit on what may wait in an inbox, with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InboxLimit {
    /// The inbox's own rule.
    Images(u64),
    Bytes(u64),
    /// The cluster's setting for all inboxes.
    ClusterImages(u64),
    ClusterBytes(u64),
}

impl InboxLimit {
    fn flag_and_value(self) -> (&'static str, u64) {
        match self {
            InboxLimit::Images(value) => ("max-images", value),
            InboxLimit::Bytes(value) => ("max-bytes", value),
            InboxLimit::ClusterImages(value) => ("inbox-images-max", value),
            InboxLimit::ClusterBytes(value) => ("inbox-bytes-max", value),
        }
    }
}

/// An inbox's rule was to allow more than this limit of the cluster.
pub fn rule_above_cluster_limit(limit: InboxLimit) -> String {
    let (flag, value) = limit.flag_and_value();
    format!("the cluster allows {value} for each inbox: raise that first with `helio cluster set --{flag}`")
}

/// `failed` counts the failed images of a pool, which take up space too.
pub fn inbox_full(name: &str, limit: InboxLimit, failed: u64) -> String {
    let (flag, value) = limit.flag_and_value();
    let command = match limit {
        InboxLimit::Images(_) | InboxLimit::Bytes(_) => format!("register {name}"),
        InboxLimit::ClusterImages(_) | InboxLimit::ClusterBytes(_) => "cluster set".to_owned(),
    };
    let remedy = match failed {
        0 => "it must receive some".to_owned(),
        failed => format!("{failed} have failed, and stay until `helio retry` or `helio drop`"),
    };
    format!("too much waits for {name:?} ({flag} {value}): {remedy}, or `helio {command} --{flag}` allows more")
}

// Routes.

/// The end of each refusal of an image that matches no rule of the route.
pub fn default_rule(name: &str) -> String {
    format!("`helio route add {name} --default --to INBOX` takes such images")
}

pub fn image_unrouted(image: ImageId) -> String {
    let reason = Reason::Unrouted;
    format!("{reason}: a route refused image {image}; `helio route test` tells where it would go now")
}

pub fn inbox_used_by_route(name: &str, route: &str) -> String {
    format!("the route {route:?} sends to {name:?}: change it first, with `helio route remove`")
}

pub fn not_a_target(route: &str, target: &str) -> String {
    format!(
        "the route {route:?} sends nothing to {target:?}: name one of the targets that `helio route list {route}` \
         shows, or add a rule with its conditions first"
    )
}

pub fn replay_bypasses_route(receiver: &str, sender: &str) -> String {
    format!(
        "the route {receiver:?} decides which images of {sender:?} reach that inbox, and a replay follows no rules: \
         save them with `helio find --out` and send them, or ask an administrator to replay them"
    )
}

pub fn result_returns_to_pool(route: &str, pool: &str) -> String {
    format!(
        "{route:?} leads this result back into its pool {pool:?}; send results to another route, which \
         `helio route add` makes"
    )
}

// Links.

pub fn unknown_link(link: &str) -> String {
    format!("this cluster has no link {link:?}: add it with `helio link add {link} HOST:PORT`")
}

pub fn link_removed(name: &str) -> String {
    format!("the link {name:?} was removed; `helio link add` opens it again")
}

pub fn too_large_for_link(name: &str, bytes_max: u64) -> String {
    format!("the cluster {name:?} accepts images up to {bytes_max} bytes; if that has changed, repeat `helio link add`")
}

pub const LINK_KEY_NEEDS_UPGRADE: &str =
    "a link gets another key file only after all nodes are upgraded: see `helio cluster upgraded`";

pub fn link_used_by_route(name: &str, route: &str) -> String {
    format!("the route {route:?} sends over {name:?}: change it first, with `helio route remove`")
}

pub fn link_leads_elsewhere(name: &str, cluster: ClusterId) -> String {
    format!(
        "{name:?} is another cluster than before ({cluster}). If it was formed anew, `helio link reset {name}` \
         accepts that"
    )
}

pub fn outbox_full(receiver: &str, limit: u64) -> String {
    format!(
        "{limit} images wait for {receiver:?} already; `helio link list` shows why, and `helio link drop` deletes them"
    )
}
