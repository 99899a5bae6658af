//! The command line of `helio keys`.

use std::path::PathBuf;

use admin::access::connect::Nodes;
use admin::keys::authority::parse_host;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};
use proto::units::DAYS;

#[derive(Subcommand, Debug)]
pub enum KeysCommand {
    /// Make the first keys of a cluster: for its nodes, and for an administrator
    #[command(after_help = "\
Nodes with keys encrypt all connections, and admit only those with a key of the same cluster. Either all nodes of \
a cluster have keys, or none.

Examples:
  helio keys init --nodes 3
  helio keys init --nodes 3 --hosts 10.0.0.1,10.0.0.2,10.0.0.3,images.example

Manual: docs/operate/security.md")]
    Init {
        /// How many nodes the cluster has. `helio keys node` makes keys for more.
        #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1000))]
        nodes: u64,
        /// Names and addresses at which clients of HTTPS reach the nodes. Each node's certificate gets all of them.
        #[arg(long, value_name = "HOST,...", value_delimiter = ',', value_parser = parse_host)]
        hosts: Vec<String>,
        /// The directory for the keys.
        #[arg(long, default_value = "heliograph-keys", value_name = "DIR")]
        dir: PathBuf,
        /// How long the keys are valid.
        #[arg(long, default_value_t = 730, value_name = "DAYS", value_parser = proto::units::whole::<u32>(DAYS, 1..=3650))]
        days: u32,
    },
    /// Make keys for further nodes
    #[command(after_help = "\
This replaces the node's former key in the directory. Copy the new file over the node's old one; the node needs no \
restart.

Examples:
  helio keys node 4 5
  helio keys node 1 --hosts 10.0.0.1,n1.example")]
    Node {
        /// The ids of the nodes.
        #[arg(required = true, value_name = "ID", value_parser = crate::arguments::node_id)]
        nodes: Vec<u64>,
        /// Names and addresses at which clients of HTTPS reach them [default: those of the node's former key]
        #[arg(long, value_name = "HOST,...", value_delimiter = ',', value_parser = parse_host)]
        hosts: Option<Vec<String>>,
        /// The directory that `helio keys init` made.
        #[arg(long, default_value = "heliograph-keys", value_name = "DIR")]
        dir: PathBuf,
        /// How long the keys are valid.
        #[arg(long, default_value_t = 730, value_name = "DAYS", value_parser = proto::units::whole::<u32>(DAYS, 1..=3650))]
        days: u32,
    },
    /// Make a certificate with which `helio gateway` serves HTTPS
    #[command(after_help = "\
Clients with a key of the cluster trust this certificate. It grants no rights, and cannot pose as a node.

Examples:
  helio keys gateway images.example
  helio keys gateway images.example 10.0.0.9 --days 90")]
    Gateway {
        /// Names and addresses at which clients reach the gateway. The first one names the file.
        #[arg(required = true, value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
        hosts: Vec<String>,
        /// The directory that `helio keys init` made.
        #[arg(long, default_value = "heliograph-keys", value_name = "DIR")]
        dir: PathBuf,
        /// How long the certificate is valid.
        #[arg(long, default_value_t = 730, value_name = "DAYS", value_parser = proto::units::whole::<u32>(DAYS, 1..=3650))]
        days: u32,
    },
    /// Make a key for a client, and grant its rights
    Client(KeysClientArguments),
    /// List the clients' keys
    #[command(after_help = "\
Revoked tokens are left out, and a revoked certificate is listed twice.

Examples:
  helio keys list
  helio keys list --json | jq 'select(.name == \"camera-1\")'")]
    List {
        #[command(flatten)]
        nodes: Nodes,
        /// Print one JSON object for each key.
        #[arg(long)]
        json: bool,
    },
    /// Revoke keys, with immediate effect
    #[command(after_help = "\
Connections that use a revoked key are closed within a second. A revocation cannot be undone. The name \
`console-sign-in` stands for all sign-ins to the console.

Examples:
  helio keys revoke camera-1             all keys of that client
  helio keys revoke 5f1c09ab             one key, by the start of its id in `helio keys list`
  helio keys revoke --file node-3.pem    any key, also a node's or an administrator's")]
    Revoke {
        /// Names of clients, or ids of keys.
        #[arg(value_name = "NAME|ID", required_unless_present = "file")]
        keys: Vec<String>,
        /// The key in this file.
        #[arg(long, value_name = "FILE")]
        file: Vec<PathBuf>,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Renew all keys in a directory, before they expire
    #[command(after_help = "\
Copy the new files over the old ones. Nodes and clients use them at once, without a restart. When the command \
renews a file, a symbolic link stays and its target is replaced, and a node's key file keeps its owner.

If the authority's file may have leaked, rotate it in three steps, and copy all files after each: --authority add \
makes everybody trust a new authority, `use` signs the keys with it, and `drop` ends the trust in the old one.

Examples (in the directory where you ran `helio keys init`):
  helio keys renew
  helio keys renew --authority add

Manual: docs/operate/security.md")]
    Renew {
        /// A step in rotating the certificate authority: `add`, `use` or `drop`.
        #[arg(long, value_name = "STEP", hide_possible_values = true)]
        authority: Option<AuthorityStep>,
        /// The directory that `helio keys init` made.
        #[arg(long, default_value = "heliograph-keys", value_name = "DIR")]
        dir: PathBuf,
        /// How long the keys are valid.
        #[arg(long, default_value_t = 730, value_name = "DAYS", value_parser = proto::units::whole::<u32>(DAYS, 1..=3650))]
        days: u32,
    },
}

#[derive(Args, Debug)]
#[command(after_help = "\
Without flags, a client may send to everybody under its own name, and receive for that name. In a pattern, * \
stands for any text. To rotate a key, make it again with the same flags, give it to the client, and revoke the old \
one by its id.

Examples:
  helio keys client camera-1 --send-to gallery
  helio keys client detect --no-manage                         a worker that cannot change its pool
  helio keys client auditor --read gallery,archive --audit

Manual: docs/operate/security.md")]
pub struct KeysClientArguments {
    /// Whose key it is.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// It may send to these names. For a route, it needs no right to the inboxes behind it.
    #[arg(long, value_name = "PATTERN", help_heading = "Rights")]
    pub send_to: Vec<String>,
    /// It may send under these names [default: its own]
    #[arg(long, value_name = "PATTERN", help_heading = "Rights")]
    pub send_as: Vec<String>,
    /// It may receive for these names.
    #[arg(long, value_name = "PATTERN", help_heading = "Rights")]
    pub receive: Vec<String>,
    /// It may not change the rules or the public key of those receivers, nor unregister them.
    #[arg(long, conflicts_with = "admin", help_heading = "Rights")]
    pub no_manage: bool,
    /// It may search, view and download the images of these names, and change nothing there.
    #[arg(long, value_name = "PATTERN", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    #[arg(help_heading = "Rights")]
    #[arg(conflicts_with_all = ["admin", "link"])]
    pub read: Vec<String>,
    /// It may read the audit trail, which names all inboxes and keys.
    #[arg(long, conflicts_with_all = ["admin", "link"], help_heading = "Rights")]
    pub audit: bool,
    /// It is another cluster, which uses the key with `helio link add --access`.
    #[arg(long, conflicts_with = "send_as", help_heading = "Rights")]
    pub link: bool,
    /// It may do everything.
    #[arg(long, help_heading = "Rights")]
    pub admin: bool,
    /// How long the key is valid [default: until it is revoked]
    #[arg(long, value_name = "DAYS", value_parser = proto::units::whole::<u32>(DAYS, 1..=36500))]
    pub days: Option<u32>,
    /// Make the key even if it allows more than this client's present keys.
    #[arg(long, help_heading = "Rights")]
    pub more_rights: bool,
    /// Also write credentials for S3 tools, beside the key, as NAME.s3
    #[arg(long, conflicts_with = "link")]
    pub s3: bool,
    /// The secret of the S3 endpoints. It is created if its directory has none
    #[arg(long, requires = "s3", default_value = "heliograph-keys/s3.secret", value_name = "FILE")]
    pub s3_secret: PathBuf,
    /// The file for the key. If it has the key of another client or cluster, that is kept as FILE.~1~ [default: NAME.pem]
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub nodes: Nodes,
}

/// See `helio keys renew`.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorityStep {
    /// Trust a new authority.
    Add,
    /// Let it sign.
    Use,
    /// Trust only that one.
    Drop,
}

impl AuthorityStep {
    /// The name as it is typed on the command line.
    pub fn name(self) -> &'static str {
        match self {
            AuthorityStep::Add => "add",
            AuthorityStep::Use => "use",
            AuthorityStep::Drop => "drop",
        }
    }
}
